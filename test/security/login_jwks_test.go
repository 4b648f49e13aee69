package security_test

import (
	"crypto/elliptic"
	"crypto/tls"
	"crypto/x509"
	"fmt"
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

// TestUnknownKeyID floods the server with tokens whose key ids are unknown. The server may fetch the issuer's key set
// again only once, and must never fetch a URL that a token names. After that fetch, the server must accept a newly
// added key and reject a removed key. If the issuer later becomes unavailable, the cached keys must stay valid.
// Regression test for openfga/openfga#3099.
func TestUnknownKeyID(t *testing.T) {
	t.Parallel()
	oldSigner := tokens.Signer{Algorithm: "ES256", Key: tokens.NewECKey(elliptic.P256())}
	newSigner := tokens.Signer{Algorithm: "ES256", Key: tokens.NewECKey(elliptic.P256())}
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
	const unknownTokenCount = 100
	runConcurrently(unknownTokenCount, func(i int) {
		header := tokens.Values{"kid": fmt.Sprint("unknown-", i), "jku": attackerSite.URL, "x5u": attackerSite.URL}
		s := &loginAttempt{server: srv, opts: rig.DialOptions{}, token: tokens.Sign(t, time.Now(), newSigner, header, nil)}
		s.connect("passcode", s.token)
		s.expectRejected(t, "unknown kid", "")
	})
	if n := issuerServer.requestCount(); n != 2 {
		t.Errorf("%d tokens with unknown keys caused the key set to be fetched %d times, want once", unknownTokenCount, n-1)
	}
	if n := attackerSite.requestCount(); n != 0 {
		t.Errorf("an attacker's URL was fetched %d times", n)
	}
	srv.login("passcode", tokens.Sign(t, time.Now(), newSigner, tokens.Values{"kid": "second"}, nil))
	c := srv.dial(rig.DialOptions{})
	// The issuer has removed the key that signed firstToken, so this login must fail.
	c.SendCommand("CONNECT", "accept-version", "1.2", "passcode", firstToken)
	c.ExpectError(auth.AuthFailedText)
	connectedClient.ExpectIdle() // An open session stays valid until its token expires.
	issuerServer.setKeys(nil)
	if err := srv.Reload(); err != nil {
		t.Error(err)
	}
	poll.True(t, "another attempt", func() bool { return issuerServer.requestCount() == 3 })
	srv.login("passcode", tokens.Sign(t, time.Now(), newSigner, tokens.Values{"kid": "second"}, nil))
	if failureRecords := srv.auditRecords("client.auth_failed"); len(failureRecords) != unknownTokenCount+1 {
		t.Errorf("got %d audit lines of refused logins, want %d", len(failureRecords), unknownTokenCount+1)
	}
}
