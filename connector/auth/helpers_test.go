package auth_test

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeClock is a clock that advances only when the test says so.
type fakeClock struct {
	mu  sync.Mutex
	now time.Time
}

func newFakeClock() *fakeClock { return &fakeClock{now: time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)} }

func (c *fakeClock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.now
}

func (c *fakeClock) advance(d time.Duration) {
	c.mu.Lock()
	c.now = c.now.Add(d)
	c.mu.Unlock()
}

// writeTempFile creates a file in a temporary directory and returns its path.
func writeTempFile(t *testing.T, name string, content []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	replaceFile(t, path, content)
	return path
}

// replaceFile replaces a file atomically.
func replaceFile(t *testing.T, path string, content []byte) {
	t.Helper()
	if err := os.WriteFile(path+".new", content, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}

// Short names for the helpers in package tokens.
type (
	signer     = tokens.Signer
	jsonFields = tokens.Values
)

const hmacSecret = tokens.Secret

var (
	signersByAlgorithm = tokens.Signers
	newECKey           = tokens.NewECKey
	encodePublicKeyPEM = tokens.PublicPEM
	newJWK             = tokens.JWK
	encodeJWKS         = tokens.KeySet
	signToken          = tokens.Sign
	jwtConfig          = tokens.Config
	encodeBase64       = tokens.Base64
)

func mustNewService(t *testing.T, cfg auth.Config, c *fakeClock) *auth.Service {
	t.Helper()
	s, err := auth.NewWithClock(cfg, c.Now)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// requireAccepted fails the test unless the token is accepted, and returns its identity.
func requireAccepted(t *testing.T, s *auth.Service, token string) auth.Identity {
	t.Helper()
	i, err := s.Authenticate(t.Context(), auth.Credentials{Passcode: token})
	if err != nil {
		t.Fatalf("got %v (%s), want an identity", err, refusalReason(err))
	}
	return i
}

// requireRefused fails the test unless the credentials are refused with AuthFailedText, and returns the refusal's code.
func requireRefused(t *testing.T, s *auth.Service, c auth.Credentials) string {
	t.Helper()
	i, err := s.Authenticate(t.Context(), c)
	var r *auth.RefusedError
	if !errors.As(err, &r) {
		t.Fatalf("got %+v, %v, want a refusal", i, err)
	}
	if err.Error() != auth.AuthFailedText || r.Reason == "" || r.Code == "" {
		t.Errorf("got %q with code %q and reason %q, want %q with both", err, r.Code, r.Reason, auth.AuthFailedText)
	}
	if i.Name != "" || i.Roles != nil {
		t.Errorf("got %+v together with a refusal", i)
	}
	return r.Code
}

func refusalReason(err error) string {
	var r *auth.RefusedError
	if errors.As(err, &r) {
		return r.Reason
	}
	return ""
}
