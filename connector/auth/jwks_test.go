package auth_test

import (
	"bytes"
	"context"
	"crypto/elliptic"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/tier"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// fakeIssuer serves a JSON Web Key Set over HTTPS and counts the requests.
type fakeIssuer struct {
	*httptest.Server
	requestCount atomic.Int64
	mu           sync.Mutex
	handler      http.HandlerFunc
}

func newFakeIssuer(t *testing.T, set []byte) *fakeIssuer {
	t.Helper()
	i := &fakeIssuer{}
	i.serveKeySet(set)
	i.Server = httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		i.requestCount.Add(1)
		i.mu.Lock()
		handler := i.handler
		i.mu.Unlock()
		handler(w, r)
	}))
	t.Cleanup(i.Close)
	return i
}

func (i *fakeIssuer) setHandler(handler http.HandlerFunc) {
	i.mu.Lock()
	i.handler = handler
	i.mu.Unlock()
}

func (i *fakeIssuer) serveKeySet(set []byte) {
	// The write error can be ignored. After a failed write the service under test has no keys, which fails the test.
	i.setHandler(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(set) })
}

func (i *fakeIssuer) serveError() {
	i.setHandler(func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "down", http.StatusBadGateway) })
}

// config returns a configuration whose only keys are those of the issuer.
func (i *fakeIssuer) config(t *testing.T) auth.Config {
	t.Helper()
	cfg := jwtConfig(t)
	cfg.JWT.HMACSecret, cfg.JWT.PublicKeyFiles, cfg.JWT.JWKS = "", nil, i.URL+"/keys?canary"
	cfg.RootCAs = x509.NewCertPool()
	cfg.RootCAs.AddCert(i.Certificate())
	return cfg
}

// runService calls s.Run in a goroutine. The test's cleanup stops it and waits for it.
func runService(t *testing.T, s *auth.Service) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.Run(ctx)
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
}

// timeoutContext returns a context that keeps a failing test from blocking forever.
func timeoutContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	t.Cleanup(cancel)
	return ctx
}

// TestKeyRotation checks that a token signed with a new key of the issuer is accepted without waiting for the next
// periodic fetch.
// Regression test for openfga/openfga#3099.
func TestKeyRotation(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	oldSigner, newSigner := signersByAlgorithm()["RS256"], signersByAlgorithm()["ES256"]
	i := newFakeIssuer(t, encodeJWKS(t, newJWK("old", "", oldSigner.Key)))
	s := mustNewService(t, i.config(t), c)
	if s.Ready() == nil {
		t.Error("ready without keys")
	}
	runService(t, s)
	oldKeyToken := signToken(t, c.Now(), oldSigner, jsonFields{"kid": "old"}, nil)
	freshKeyToken := signToken(t, c.Now(), newSigner, jsonFields{"kid": "fresh"}, nil)
	// Authenticate blocks until the service has fetched the key set for the first time.
	if _, err := s.Authenticate(timeoutContext(t), auth.Credentials{Passcode: oldKeyToken}); err != nil {
		t.Fatalf("got %v (%s)", err, refusalReason(err))
	}
	if err := s.Ready(); err != nil {
		t.Error(err)
	}
	i.serveKeySet(encodeJWKS(t, newJWK("fresh", "", newSigner.Key)))
	// A token with an unknown key ID makes the service fetch the key set again, and is then accepted.
	if _, err := s.Authenticate(timeoutContext(t), auth.Credentials{Passcode: freshKeyToken}); err != nil {
		t.Fatalf("got %v (%s)", err, refusalReason(err))
	}
	if got := i.requestCount.Load(); got != 2 {
		t.Errorf("the issuer was asked %d times, want 2", got)
	}
	c.advance(10 * time.Second)
	if code := requireRefused(t, s, auth.Credentials{Passcode: oldKeyToken}); code != auth.CodeUnknownKey {
		t.Errorf("rotated out: got code %s", code)
	}
	i.serveKeySet(encodeJWKS(t, newJWK("old", "", oldSigner.Key)))
	if err := s.Reload(); err != nil {
		t.Error(err)
	}
	poll.True(t, "fetch by Reload", func() bool {
		_, err := s.Authenticate(t.Context(), auth.Credentials{Passcode: oldKeyToken})
		return err == nil
	})
}

// TestLoginWaitsForFirstFetch checks that a login waits for the first fetch, whether or not its token has a key ID.
func TestLoginWaitsForFirstFetch(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	key := signersByAlgorithm()["ES256"]
	i := newFakeIssuer(t, nil)
	unblock := make(chan struct{})
	i.setHandler(func(w http.ResponseWriter, _ *http.Request) {
		<-unblock
		_, _ = w.Write(encodeJWKS(t, newJWK("a", "", key.Key)))
	})
	s := mustNewService(t, i.config(t), c)
	runService(t, s)
	var wg sync.WaitGroup
	for _, kid := range []any{nil, "a"} {
		token := signToken(t, c.Now(), key, jsonFields{"kid": kid}, nil)
		wg.Go(func() {
			if _, err := s.Authenticate(timeoutContext(t), auth.Credentials{Passcode: token}); err != nil {
				t.Errorf("kid %v: got %v (%s)", kid, err, refusalReason(err))
			}
		})
	}
	poll.True(t, "fetch", func() bool { return i.requestCount.Load() == 1 })
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if _, err := s.Authenticate(ctx, auth.Credentials{Passcode: signToken(t, c.Now(), key, nil, nil)}); err == nil {
		t.Error("accepted without keys")
	}
	close(unblock)
	wg.Wait()
	if got := i.requestCount.Load(); got != 1 {
		t.Errorf("the issuer was asked %d times, want 1", got)
	}
}

// TestUnknownKeyIDLimitsFetches sends a flood of tokens with unknown key IDs. It checks that the service fetches the
// key set only once in 10 s. It also checks that the service never requests the key URLs (jku and x5u) in the tokens'
// headers.
func TestUnknownKeyIDLimitsFetches(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	key := signersByAlgorithm()["ES256"]
	i := newFakeIssuer(t, encodeJWKS(t, newJWK("known", "ES256", key.Key)))
	attackerServer := newFakeIssuer(t, encodeJWKS(t, newJWK("unknown", "ES256", key.Key)))
	s := mustNewService(t, i.config(t), c)
	runService(t, s)
	poll.True(t, "first fetch", func() bool { return s.Ready() == nil })
	for round := int64(0); round < 3; round++ {
		var wg sync.WaitGroup
		for n := range tier.Pick(100, 1000) {
			token := signToken(t, c.Now(), key, jsonFields{"kid": fmt.Sprint("unknown", n), "jku": attackerServer.URL, "x5u": attackerServer.URL}, nil)
			wg.Go(func() {
				if _, err := s.Authenticate(timeoutContext(t), auth.Credentials{Passcode: token}); err == nil {
					t.Error("a token with an unknown kid was accepted")
				}
			})
		}
		wg.Wait()
		if got, want := i.requestCount.Load(), 2+round; got != want {
			t.Fatalf("round %d: the issuer was asked %d times, want %d", round, got, want)
		}
		requireAccepted(t, s, signToken(t, c.Now(), key, jsonFields{"kid": "known"}, nil))
		c.advance(10 * time.Second)
	}
	if got := attackerServer.requestCount.Load(); got != 0 {
		t.Errorf("the attacker's server was asked %d times", got)
	}
}

// TestKeyRotationWithSameKeyID checks that the service fetches the issuer's new key even if the token reuses the old
// key ID or has no key ID. It then sends a flood of tokens with bad signatures. The flood must cause only one fetch of
// the key set and must not delay a valid token.
func TestKeyRotationWithSameKeyID(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	for _, kid := range []any{"key", nil} {
		oldSigner, newSigner, wrongSigner := signersByAlgorithm()["ES256"], signersByAlgorithm()["ES256"], signersByAlgorithm()["ES256"]
		newSigner.Key, wrongSigner.Key = tokens.NewECKey(elliptic.P256()), tokens.NewECKey(elliptic.P256())
		i := newFakeIssuer(t, encodeJWKS(t, newJWK("key", "", oldSigner.Key)))
		s := mustNewService(t, i.config(t), c)
		runService(t, s)
		poll.True(t, "first fetch", func() bool { return s.Ready() == nil })
		tokenHeader := jsonFields{"kid": kid}
		if _, err := s.Authenticate(timeoutContext(t), auth.Credentials{Passcode: signToken(t, c.Now(), oldSigner, tokenHeader, nil)}); err != nil {
			t.Fatalf("kid %v: got %v (%s)", kid, err, refusalReason(err))
		}
		i.serveKeySet(encodeJWKS(t, newJWK("key", "", newSigner.Key)))
		if _, err := s.Authenticate(timeoutContext(t), auth.Credentials{Passcode: signToken(t, c.Now(), newSigner, tokenHeader, nil)}); err != nil {
			t.Errorf("kid %v, new key: got %v (%s)", kid, err, refusalReason(err))
		}
		c.advance(time.Minute)
		unblock := make(chan struct{})
		i.setHandler(func(w http.ResponseWriter, _ *http.Request) {
			<-unblock
			_, _ = w.Write(encodeJWKS(t, newJWK("key", "", newSigner.Key)))
		})
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() {
				if _, err := s.Authenticate(timeoutContext(t), auth.Credentials{Passcode: signToken(t, c.Now(), wrongSigner, tokenHeader, nil)}); err == nil {
					t.Error("a wrong signature was accepted")
				}
			})
		}
		poll.True(t, "fetch", func() bool { return i.requestCount.Load() == 3 })
		// A token with a known key must be accepted even while a fetch of the key set is blocked.
		requireAccepted(t, s, signToken(t, c.Now(), newSigner, tokenHeader, nil))
		close(unblock)
		wg.Wait()
		if got := i.requestCount.Load(); got != 3 {
			t.Errorf("kid %v: the issuer was asked %d times, want 3", kid, got)
		}
	}
}

func TestStaleKeysAreUsedForADay(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	key := signersByAlgorithm()["EdDSA"]
	i := newFakeIssuer(t, encodeJWKS(t, newJWK("a", "", key.Key)))
	s := mustNewService(t, i.config(t), c)
	runService(t, s)
	poll.True(t, "first fetch", func() bool { return s.Ready() == nil })
	for name, handler := range map[string]http.HandlerFunc{
		"error":      func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "x", http.StatusInternalServerError) },
		"no content": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusNoContent) },
		"no set":     func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(`{"error":"busy"}`)) },
		"no JSON":    func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(`<html>`)) },
		"2 MiB":      func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(bytes.Repeat([]byte(" "), 2<<20)) },
		"a redirect": func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "http://"+r.Host, http.StatusFound) },
		"a loop":     func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, r.URL.String(), http.StatusFound) },
		"cut off":    func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		i.setHandler(handler)
		c.advance(time.Minute)
		unknownKeyToken := signToken(t, c.Now(), key, jsonFields{"kid": "b"}, nil)
		if _, err := s.Authenticate(timeoutContext(t), auth.Credentials{Passcode: unknownKeyToken}); !auth.IsUnavailable(err) {
			t.Errorf("%s: got %v, want %q", name, err, auth.UnavailableText)
		}
		if err := s.LoadError(); err == nil || strings.Contains(err.Error(), "canary") {
			t.Errorf("%s: got the load error %v", name, err)
		}
		requireAccepted(t, s, signToken(t, c.Now(), key, jsonFields{"kid": "a"}, nil))
	}
	c.advance(24*time.Hour + time.Second)
	if s.Ready() == nil {
		t.Error("ready with keys that are too old")
	}
	i.serveError()
	if _, err := s.Authenticate(t.Context(), auth.Credentials{Passcode: signToken(t, c.Now(), key, nil, nil)}); !auth.IsUnavailable(err) {
		t.Errorf("got %v without usable keys", err)
	}
}

// TestKeyFetchRequiresTrustedHTTPS checks that keys are fetched neither over plain HTTP nor from a server with an
// untrusted certificate.
func TestKeyFetchRequiresTrustedHTTPS(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	plainServer := httptest.NewServer(http.NotFoundHandler())
	defer plainServer.Close()
	cfg := jwtConfig(t)
	for _, url := range []string{plainServer.URL, "ftp://x/y", "https://", "https://%zz"} {
		cfg.JWT.JWKS = url
		if _, err := auth.NewWithClock(cfg, c.Now); err == nil {
			t.Errorf("%s: got no error", url)
		}
	}
	i := newFakeIssuer(t, encodeJWKS(t, newJWK("a", "", signersByAlgorithm()["EdDSA"].Key)))
	cfg = i.config(t)
	cfg.RootCAs = x509.NewCertPool()
	s := mustNewService(t, cfg, c)
	i.Config.ErrorLog = discardLogger()
	runService(t, s)
	poll.True(t, "load error", func() bool { return s.LoadError() != nil })
	if i.requestCount.Load() != 0 || s.Ready() == nil {
		t.Error("keys were fetched from an untrusted server")
	}
}

func TestKeySetFile(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	oldSigner, newSigner := signersByAlgorithm()["RS256"], signersByAlgorithm()["ES384"]
	path := writeTempFile(t, "set.json", encodeJWKS(t, newJWK("old", "", oldSigner.Key),
		map[string]any{"kty": "future"}, map[string]any{"kty": "RSA"}, newJWK("e", "RSA-OAEP", signersByAlgorithm()["RS384"].Key)))
	cfg := jwtConfig(t)
	cfg.JWT.HMACSecret, cfg.JWT.PublicKeyFiles, cfg.JWT.JWKS = "", nil, path
	s := mustNewService(t, cfg, c)
	runService(t, s)
	requireAccepted(t, s, signToken(t, c.Now(), oldSigner, nil, nil))
	replaceFile(t, path, []byte(`{"keys":[`))
	poll.True(t, "load error", func() bool { return s.LoadError() != nil })
	requireAccepted(t, s, signToken(t, c.Now(), oldSigner, nil, nil))
	replaceFile(t, path, encodeJWKS(t, newJWK("fresh", "", newSigner.Key)))
	poll.True(t, "rotation", func() bool {
		_, err := s.Authenticate(t.Context(), auth.Credentials{Passcode: signToken(t, c.Now(), newSigner, nil, nil)})
		return err == nil
	})
	// Reload installs the new keys before it clears the error of the previous load, so LoadError may still return that
	// error for a moment.
	poll.Until(t, s.LoadError)
	requireRefused(t, s, auth.Credentials{Passcode: signToken(t, c.Now(), oldSigner, nil, nil)})
}

func TestKeyConfigErrors(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	rsaSigner, ecSigner := signersByAlgorithm()["RS256"], signersByAlgorithm()["ES256"]
	for _, tt := range []struct {
		name         string
		modifyConfig func(*config.JWT)
		want         string
	}{
		{"no key", func(*config.JWT) {}, "no key"},
		{"short secret", func(j *config.JWT) { j.HMACSecret = "canary" }, "hmac_secret is too short (6 bytes, at least 32 are required for HS256)"},
		{"short for HS512", func(j *config.JWT) { j.HMACSecret = config.Secret("HS512:" + hmacSecret[:63]) }, "at least 64"},
		{"no file", func(j *config.JWT) { j.PublicKeyFiles = []string{"missing.pem"} }, "missing.pem"},
		{"no PEM", func(j *config.JWT) { j.PublicKeyFiles = []string{writeTempFile(t, "a", []byte("canary"))} }, "contains no PEM block"},
		{"private", func(j *config.JWT) {
			j.PublicKeyFiles = []string{writeTempFile(t, "a", encodePrivateKeyPEM(t, ecSigner.Key))}
		}, "block 1 is a private key"},
		{"other algorithm", func(j *config.JWT) {
			j.PublicKeyFiles = []string{"RS256:" + writeTempFile(t, "a", encodePublicKeyPEM(t, ecSigner.Public()))}
		}, "cannot be used with RS256"},
		{"wrong curve", func(j *config.JWT) {
			j.PublicKeyFiles = []string{"ES384:" + writeTempFile(t, "a", encodePublicKeyPEM(t, ecSigner.Public()))}
		}, "cannot be used with ES384"},
		{"small", func(j *config.JWT) {
			j.PublicKeyFiles = []string{writeTempFile(t, "a", encodePublicKeyPEM(t, undersizedRSAKey(t)))}
		}, "1024-bit"},
		{"no set", func(j *config.JWT) { j.JWKS = "missing.json" }, "missing.json"},
		{"broken set", func(j *config.JWT) { j.JWKS = writeTempFile(t, "a", []byte("{")) }, "is not a JSON Web Key Set"},
		{"empty set", func(j *config.JWT) { j.JWKS = writeTempFile(t, "a", []byte(`{"keys":[]}`)) }, "no usable key"},
		{"unusable set", func(j *config.JWT) { j.JWKS = writeTempFile(t, "a", []byte(`{"keys":[{}]}`)) }, "key 1 cannot be parsed"},
		{"single key", func(j *config.JWT) { j.JWKS = writeTempFile(t, "a", []byte(`{"k":"canary"}`)) }, `the form {"keys"`},
		{"empty file", func(j *config.JWT) { j.JWKS = writeTempFile(t, "a", nil) }, "invalid JSON in line 1"},
		{"invalid JSON", func(j *config.JWT) {
			j.JWKS = writeTempFile(t, "a", []byte("{\n\"keys\": [\ncanary\n]}"))
		}, "invalid JSON in line 3"},
		{"several errors", func(j *config.JWT) {
			j.JWKS, j.PublicKeyFiles = writeTempFile(t, "a", []byte("{")), []string{"missing.pem", writeTempFile(t, "b", encodePublicKeyPEM(t, rsaSigner.Public()))}
		}, "missing.pem"},
	} {
		cfg := auth.Config{Auth: config.Auth{Mode: auth.ModeJWT}}
		tt.modifyConfig(&cfg.JWT)
		_, err := auth.NewWithClock(cfg, c.Now)
		if err == nil || !strings.Contains(err.Error(), tt.want) || strings.Contains(err.Error(), "canary") {
			t.Errorf("%s: got %v, want %q", tt.name, err, tt.want)
		}
		if tt.name == "several errors" && (err == nil || !strings.Contains(err.Error(), "is not a JSON Web Key Set")) {
			t.Errorf("got %v, want both errors", err)
		}
	}
}

// TestCertificateAsKey checks that a PEM file may contain several keys, including certificates.
func TestCertificateAsKey(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	key := signersByAlgorithm()["ES256"]
	pemData := append(encodePublicKeyPEM(t, signersByAlgorithm()["RS256"].Public()), selfSignedPEM(t, key.Key)...)
	s := mustNewService(t, auth.Config{Auth: config.Auth{Mode: auth.ModeJWT, JWT: config.JWT{PublicKeyFiles: []string{writeTempFile(t, "a", pemData)}, ClientIDClaims: []string{"sub"}}}}, c)
	for _, alg := range []string{"ES256", "RS256"} {
		requireAccepted(t, s, signToken(t, c.Now(), signersByAlgorithm()[alg], jsonFields{"kid": "any"}, jsonFields{"aud": nil}))
	}
}

// TestRefetchAfterOutdatedFetch starts a login while a fetch of the key set is in progress. That fetch returns an old
// key set without the token's key. The test checks that the service fetches the key set again and accepts the token.
func TestRefetchAfterOutdatedFetch(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	oldKeySet, newSigner := encodeJWKS(t, newJWK("old", "", signersByAlgorithm()["RS256"].Key)), signersByAlgorithm()["ES256"]
	i := newFakeIssuer(t, nil)
	fetchStarted := make(chan struct{})
	verifyStarted, signalVerifyStarted := context.WithCancel(t.Context())
	defer signalVerifyStarted()
	i.setHandler(func(w http.ResponseWriter, _ *http.Request) {
		close(fetchStarted)
		<-verifyStarted.Done()
		_, _ = w.Write(oldKeySet)
	})
	var isVerifying atomic.Bool
	s, err := auth.NewWithClock(i.config(t), func() time.Time {
		if isVerifying.Load() {
			// The service calls this clock function when it verifies a token, to check the age of its keys. The test
			// uses the call as a signal that verification has started.
			signalVerifyStarted()
		}
		return c.Now()
	})
	if err != nil {
		t.Fatal(err)
	}
	runService(t, s)
	<-fetchStarted
	i.serveKeySet(encodeJWKS(t, newJWK("fresh", "", newSigner.Key)))
	token := signToken(t, c.Now(), newSigner, jsonFields{"kid": "fresh"}, nil)
	isVerifying.Store(true)
	requireAccepted(t, s, token)
}
