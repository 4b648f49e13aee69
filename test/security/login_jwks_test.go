package security_test

import (
	"crypto/elliptic"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// jwksServer is an HTTPS server that serves a JSON Web Key Set and counts its requests.
type jwksServer struct {
	*httptest.Server
	mu             sync.Mutex
	keySet         []byte // guarded by mu; if nil, the server responds with status 500
	requestsServed int    // guarded by mu
}

func newJWKSServer(t *testing.T, keySet []byte) *jwksServer {
	t.Helper()
	k := &jwksServer{keySet: keySet}
	k.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		k.mu.Lock()
		defer k.mu.Unlock()
		k.requestsServed++
		if k.keySet == nil {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		_, _ = w.Write(k.keySet) // The client may have disconnected.
	}))
	k.TLS = &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{
		rig.Authority().Sign(x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}, time.Now().Add(time.Hour)),
	}}
	k.StartTLS()
	t.Cleanup(k.Close)
	return k
}

func (k *jwksServer) setKeys(keySet []byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.keySet = keySet
}

func (k *jwksServer) requestCount() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.requestsServed
}

func newES256Signer() tokens.Signer {
	return tokens.Signer{Algorithm: "ES256", Key: tokens.NewECKey(elliptic.P256())}
}

// TestUnknownKeyID sends a token whose key id is unknown. The server must fetch the issuer's key set again, and never a
// URL that the token names. After that fetch, the server must accept a newly added key and reject a removed key. If the
// issuer later becomes unavailable, the cached keys must stay valid.
// Regression test for openfga/openfga#3099.
func TestUnknownKeyID(t *testing.T) {
	t.Parallel()
	oldSigner, newSigner := newES256Signer(), newES256Signer()
	issuerServer := newJWKSServer(t, tokens.KeySet(t, tokens.JWK("first", "ES256", oldSigner.Key)))
	attackerSite := newJWKSServer(t, nil)
	srv := startServer(t, func(c *connector.Config) {
		enableJWT(t, c)
		c.Auth.JWT.HMACSecret, c.Auth.JWT.JWKS = "", issuerServer.URL+"/keys"
	})
	firstToken := tokens.Sign(t, time.Now(), oldSigner, tokens.Values{"kid": "first"}, nil)
	connectedClient := srv.login("passcode", firstToken)
	if n := issuerServer.requestCount(); n != 1 {
		t.Errorf("the key set was fetched %d times by the first login", n)
	}
	issuerServer.setKeys(tokens.KeySet(t, tokens.JWK("second", "ES256", newSigner.Key)))
	header := tokens.Values{"kid": "unknown", "jku": attackerSite.URL, "x5u": attackerSite.URL}
	attempt := &loginAttempt{server: srv, token: tokens.Sign(t, time.Now(), newSigner, header, nil)}
	attempt.connect("passcode", attempt.token)
	attempt.expectRejected(t, "unknown kid", "")
	if n := attackerSite.requestCount(); n != 0 {
		t.Errorf("an attacker's URL was fetched %d times", n)
	}
	secondToken := tokens.Sign(t, time.Now(), newSigner, tokens.Values{"kid": "second"}, nil)
	srv.login("passcode", secondToken)
	connectedClient.ExpectIdle() // An open session stays valid until its token expires.

	issuerServer.setKeys(nil)
	if err := srv.Reload(); err != nil {
		t.Error(err)
	}
	poll.True(t, "another attempt", func() bool { return issuerServer.requestCount() == 3 })
	srv.login("passcode", secondToken)
	c := srv.dial(rig.DialOptions{})
	c.SendCommand("CONNECT", "accept-version", "1.2", "passcode", firstToken)
	c.ExpectError(auth.UnavailableText)
	if records := srv.auditRecords("client.auth_failed"); len(records) != 1 {
		t.Errorf("got the failed logins %v, want only that of the unknown key", records)
	}
}

// TestRefreshWhileIssuerIsDown checks that a token with a new key is not reported as wrong while the key set cannot be
// fetched. With close_on_error: false, the connection must keep its old token.
func TestRefreshWhileIssuerIsDown(t *testing.T) {
	t.Parallel()
	oldSigner := newES256Signer()
	oldToken := tokens.Sign(t, time.Now(), oldSigner, tokens.Values{"kid": "old"}, nil)
	rotatedToken := tokens.Sign(t, time.Now(), newES256Signer(), tokens.Values{"kid": "new"}, nil)
	issuerServer := newJWKSServer(t, tokens.KeySet(t, tokens.JWK("old", "ES256", oldSigner.Key)))
	srv := startServer(t, func(c *connector.Config) {
		enableJWT(t, c)
		c.Auth.JWT.JWKS = issuerServer.URL
		c.CloseOnError = false
	})
	c := srv.login("passcode", oldToken)
	issuerServer.setKeys(nil)
	c.ExpectRefusal(rig.Send("/$auth/refresh", rotatedToken), auth.UnavailableText)
	c.PublishWithReceipt("/$auth/refresh", oldToken)

	newcomer := srv.dial(rig.DialOptions{})
	newcomer.SendCommand("CONNECT", "accept-version", "1.2", "passcode", rotatedToken)
	newcomer.ExpectError(auth.UnavailableText)
	if records := srv.auditRecords("client.auth_failed"); len(records) > 0 {
		t.Errorf("got the failed logins %v", records)
	}
}
