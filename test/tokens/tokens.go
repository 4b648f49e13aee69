package tokens

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"math/big"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"
)

// Secret is the HMAC secret that [Config] accepts.
const Secret = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"

// Signer is a private key and its algorithm.
type Signer struct {
	Algorithm string
	Key       any // Key is a crypto.Signer, or the []byte of an HMAC secret.
}

// Public returns the public key. It panics for an HMAC signer.
func (s Signer) Public() crypto.PublicKey { return s.Key.(crypto.Signer).Public() }

// Signers returns a signer for each supported algorithm, by algorithm name. The keys are generated on the first call.
// Each RSA algorithm has its own key.
var Signers = sync.OnceValue(func() map[string]Signer {
	signers := make(map[string]Signer)
	for _, alg := range []string{"HS256", "HS384", "HS512"} {
		signers[alg] = Signer{alg, []byte(Secret)}
	}
	for _, alg := range []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512"} {
		key, err := rsa.GenerateKey(rand.Reader, 2048)
		if err != nil {
			panic(err)
		}
		signers[alg] = Signer{alg, key}
	}
	for alg, curve := range map[string]elliptic.Curve{"ES256": elliptic.P256(), "ES384": elliptic.P384(), "ES512": elliptic.P521()} {
		signers[alg] = Signer{alg, NewECKey(curve)}
	}
	_, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		panic(err)
	}
	signers["EdDSA"] = Signer{"EdDSA", key}
	return signers
})

// NewECKey generates an ECDSA key on the given curve.
func NewECKey(curve elliptic.Curve) *ecdsa.PrivateKey {
	key, err := ecdsa.GenerateKey(curve, rand.Reader)
	if err != nil {
		panic(err)
	}
	return key
}

// PublicPEM encodes a public key as PEM.
func PublicPEM(t testing.TB, key crypto.PublicKey) []byte {
	t.Helper()
	der, err := x509.MarshalPKIXPublicKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
}

// JWK returns the public part of a private key, or an HMAC secret, as a JSON Web Key. An empty kid or alg is omitted.
func JWK(kid, alg string, key any) map[string]any {
	b64 := base64.RawURLEncoding.EncodeToString
	jwk := map[string]any{"use": "sig"}
	if kid != "" {
		jwk["kid"] = kid
	}
	if alg != "" {
		jwk["alg"] = alg
	}
	addJWKFields := func(members map[string]any) map[string]any {
		for name, value := range members {
			jwk[name] = value
		}
		return jwk
	}
	switch k := key.(type) {
	case *rsa.PrivateKey:
		return addJWKFields(map[string]any{"kty": "RSA", "n": b64(k.N.Bytes()), "e": b64(big.NewInt(int64(k.E)).Bytes())})
	case *ecdsa.PrivateKey:
		publicPoint, err := k.PublicKey.Bytes()
		if err != nil {
			panic(err)
		}
		coordinateSize := (len(publicPoint) - 1) / 2
		return addJWKFields(map[string]any{"kty": "EC", "crv": k.Params().Name, "x": b64(publicPoint[1 : 1+coordinateSize]), "y": b64(publicPoint[1+coordinateSize:])})
	case ed25519.PrivateKey:
		return addJWKFields(map[string]any{"kty": "OKP", "crv": "Ed25519", "x": b64(k.Public().(ed25519.PublicKey))})
	case []byte:
		return addJWKFields(map[string]any{"kty": "oct", "k": b64(k)})
	}
	panic("unsupported key type")
}

// KeySet encodes keys as a JSON Web Key Set.
func KeySet(t testing.TB, keys ...map[string]any) []byte {
	t.Helper()
	text, err := json.Marshal(map[string]any{"keys": keys})
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// SignRaw returns a signed token with exactly the given header and payload, which need not be valid JSON.
func SignRaw(t testing.TB, s Signer, header, payload string) string {
	t.Helper()
	signingInput := Base64(header) + "." + Base64(payload)
	signature, err := jwt.GetSigningMethod(s.Algorithm).Sign(signingInput, s.Key)
	if err != nil {
		t.Fatal(err)
	}
	return signingInput + "." + Base64(string(signature))
}

// Base64 encodes one part of a token as unpadded base64url.
func Base64(text string) string { return base64.RawURLEncoding.EncodeToString([]byte(text)) }

// Values holds members of a token's header or claims. In [Sign], a nil value removes the member.
type Values map[string]any

// mergeJSON applies changes to defaults and returns the result as a JSON object.
func mergeJSON(t testing.TB, defaults, changes Values) string {
	t.Helper()
	for name, value := range changes {
		defaults[name] = value
		if value == nil {
			delete(defaults, name)
		}
	}
	text, err := json.Marshal(defaults)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// Sign returns a token for the user alice that expires an hour after now. The values in header and payload override the
// default header members and claims.
func Sign(t testing.TB, now time.Time, s Signer, header, payload Values) string {
	t.Helper()
	return SignRaw(t, s,
		mergeJSON(t, Values{"alg": s.Algorithm, "typ": "JWT"}, header),
		mergeJSON(t, Values{"sub": "alice", "aud": Audience, "iss": Issuer, "exp": now.Add(time.Hour).Unix()}, payload))
}
