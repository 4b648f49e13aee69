package auth_test

import (
	"crypto/elliptic"
	"crypto/sha1"
	"encoding/base64"
	"encoding/binary"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

func newES256Signer() signer { return signer{Algorithm: "ES256", Key: newECKey(elliptic.P256())} }

// startWithKeys runs a Service, and waits until it has fetched its key set.
func startWithKeys(t *testing.T, cfg auth.Config, c *fakeClock) *auth.Service {
	t.Helper()
	s := mustNewService(t, cfg, c)
	runService(t, s)
	poll.True(t, "first fetch", s.HasKeySet)
	return s
}

// TestRotationIsNotAFailedLogin uses up the extra download, and then presents a token with the issuer's new key.
func TestRotationIsNotAFailedLogin(t *testing.T) {
	t.Parallel()
	const accepted = "jwt alice []"
	for _, kid := range []any{"new", nil} {
		c := newFakeClock()
		oldKey, newKey, strayKey := newES256Signer(), newES256Signer(), newES256Signer()
		i := newFakeIssuer(t, encodeJWKS(t, newJWK("old", "", oldKey.Key)))
		cfg := i.config(t)
		// This key has no ID, so it is tried for each token.
		cfg.JWT.PublicKeyFiles = []string{writeTempFile(t, "a.pem", encodePublicKeyPEM(t, newES256Signer().Public()))}
		s := startWithKeys(t, cfg, c)
		newToken := signToken(t, c.Now(), newKey, jsonFields{"kid": kid}, nil)
		expectLogin(t, s, "", signToken(t, c.Now(), strayKey, jsonFields{"kid": "stray"}, nil), auth.CodeBadSignature)
		i.serveKeySet(encodeJWKS(t, newJWK("old", "", oldKey.Key), newJWK("new", "", newKey.Key)))
		c.advance(10*time.Second - 1)
		expectLogin(t, s, "", newToken, auth.CodeUnavailable)

		// No download could make these tokens valid.
		expectLogin(t, s, "", signToken(t, c.Now(), strayKey, jsonFields{"kid": "old"}, nil), auth.CodeBadSignature)
		expectLogin(t, s, "", signToken(t, c.Now(), signersByAlgorithm()["HS256"], nil, nil), auth.CodeUnknownKey)

		c.advance(1)
		expectLogin(t, s, "", newToken, accepted)
	}
}

func TestWithdrawnKeysStopWorking(t *testing.T) {
	t.Parallel()
	key := newES256Signer()
	keySet := encodeJWKS(t, newJWK("a", "", key.Key))
	secretSet := string(encodeJWKS(t, newJWK("a", "HS256", []byte(hmacSecret))))
	for _, tt := range []struct {
		isFile    bool
		set, want string
	}{
		{true, `{"keys":[]}`, "has no usable key"},
		{false, `{"keys":[]}`, "has no usable key"},
		{false, `{"keys":[{"kty":"EC","crv":"P-256"}]}`, "key 1 cannot be parsed"},
		{false, secretSet, "key 1 is a symmetric key"},
	} {
		c := newFakeClock()
		i := newFakeIssuer(t, keySet)
		cfg := i.config(t)
		if tt.isFile {
			cfg.JWT.JWKS = writeTempFile(t, "set.json", keySet)
		}
		s := startWithKeys(t, cfg, c)
		token := signToken(t, c.Now(), key, jsonFields{"kid": "a"}, nil)
		requireAccepted(t, s, token)
		i.serveKeySet([]byte(tt.set))
		if tt.isFile {
			replaceFile(t, cfg.JWT.JWKS, []byte(tt.set))
		}
		if err := s.Reload(); err != nil {
			t.Fatal(err)
		}
		poll.True(t, "the withdrawal", func() bool { return s.Ready() != nil })
		if err := s.Ready(); !strings.Contains(err.Error(), tt.want) {
			t.Errorf("got %v, want %q", err, tt.want)
		}
		expectLogin(t, s, "", token, auth.CodeUnknownKey)
	}
}

// TestKeySetWithUnusualKeys checks a key whose x5t encodes the digest in hexadecimal, as Auth0 does. Only the skipped
// signature key must be logged, and only once.
func TestKeySetWithUnusualKeys(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	key := newES256Signer()
	certificate, _ := pem.Decode(selfSignedPEM(t, key.Key))
	auth0Key := newJWK("a", "ES256", key.Key)
	auth0Key["x5c"] = []string{base64.StdEncoding.EncodeToString(certificate.Bytes)}
	auth0Key["x5t"] = encodeBase64(fmt.Sprintf("%X", sha1.Sum(certificate.Bytes)))
	encryptionKey := newJWK("b", "ECDH-ES", key.Key)
	encryptionKey["use"] = "enc"
	var log rig.Log
	cfg := tokens.HMACConfig()
	cfg.Logger = log.Logger()
	cfg.JWT.JWKS = writeTempFile(t, "set.json", encodeJWKS(t, auth0Key, encryptionKey, newJWK("c", "RS256", key.Key)))
	s := mustNewService(t, cfg, c)
	requireAccepted(t, s, signToken(t, c.Now(), key, jsonFields{"kid": "a"}, nil))
	if err := s.Reload(); err != nil {
		t.Fatal(err)
	}
	if got := log.String(); strings.Count(got, "key 3 cannot be used with RS256") != 1 || strings.Contains(got, "key 2") {
		t.Errorf("got the log %q, want only key 3, once", got)
	}
}

func TestKeysWithByteOrderMark(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	key := newES256Signer()
	for _, order := range []binary.ByteOrder{nil, binary.LittleEndian, binary.BigEndian} {
		encode := func(text []byte) []byte {
			marked := "\ufeff" + strings.ReplaceAll(string(text), "\n", "\r\n")
			if order == nil {
				return []byte(marked)
			}
			encoded, _ := binary.Append(nil, order, utf16.Encode([]rune(marked)))
			return encoded
		}
		keySet := encode(encodeJWKS(t, newJWK("a", "", key.Key)))
		withPEM, withFile := tokens.HMACConfig(), tokens.HMACConfig()
		withPEM.JWT.PublicKeyFiles = []string{writeTempFile(t, "a.pem", encode(encodePublicKeyPEM(t, key.Public())))}
		withFile.JWT.JWKS = writeTempFile(t, "set.json", keySet)
		for _, cfg := range []auth.Config{withPEM, withFile, newFakeIssuer(t, keySet).config(t)} {
			s := mustNewService(t, cfg, c)
			runService(t, s)
			requireAccepted(t, s, signToken(t, c.Now(), key, nil, nil))
		}
	}
}
