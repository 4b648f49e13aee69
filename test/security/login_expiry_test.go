package security_test

import (
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/tier"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// setUpExpiringSession prepares a session whose credentials expire in a second or two. It passes setup the expiry time
// and a function that opens the connection. It returns the client and the expiry time.
//
// On a slow machine the credentials can expire before setup is done, and the server then correctly rejects them. If
// setup fails after the expiry time, setUpExpiringSession closes the connection and tries again with credentials that
// last twice as long. Any earlier error fails the test.
func (srv *server) setUpExpiringSession(setup func(expiry time.Time, dial dialFunc) error) (*rig.Client, time.Time) {
	srv.t.Helper()
	for lifetime := time.Second; ; lifetime *= 2 {
		// Round the expiry time up, because tokens and certificates store it in whole seconds.
		expiry := time.Now().Add(lifetime).Truncate(time.Second).Add(time.Second)
		var c *rig.Client
		err := setup(expiry, func(opts rig.DialOptions) *stompclient.Conn {
			c = srv.dial(opts)
			return c.Conn
		})
		if err == nil {
			return c, expiry
		}
		if time.Now().Before(expiry) || lifetime > poll.Timeout {
			srv.t.Fatal(err)
		}
		srv.t.Logf("the credentials expired during the setup: %v", err)
		srv.mu.Lock()
		srv.abandonedClientAddrs = append(srv.abandonedClientAddrs, c.NetConn().LocalAddr().String())
		srv.mu.Unlock()
		_ = c.Close()
	}
}

// dialFunc opens a connection without sending CONNECT.
type dialFunc func(rig.DialOptions) *stompclient.Conn

// connectWithToken sends CONNECT with the given headers and a token for user that is valid until expiry.
func connectWithToken(t *testing.T, c *stompclient.Conn, user string, expiry time.Time, headerPairs ...string) error {
	t.Helper()
	token := newToken(t, tokens.Values{"sub": user, "exp": expiry.Unix()})
	_, err := c.Connect("1.2", append(headerPairs, "passcode", token)...)
	return err
}

// loginWithExpiringToken opens a session with a token that expires in a second or two, and returns the client and the
// expiry time.
func (srv *server) loginWithExpiringToken(transport, user string, headerPairs ...string) (*rig.Client, time.Time) {
	srv.t.Helper()
	return srv.setUpExpiringSession(func(expiry time.Time, dial dialFunc) error {
		return connectWithToken(srv.t, dial(rig.DialOptions{Listener: transport}), user, expiry, headerPairs...)
	})
}

// expectExpiry checks that the server sends an ERROR with the message wantMessage and closes the connection, but not
// before expiry. The long tier also checks that the ERROR arrives within 10 s of expiry.
func expectExpiry(t *testing.T, c *rig.Client, expiry time.Time, wantMessage string) {
	t.Helper()
	f := c.ExpectFrame("ERROR")
	if delay := time.Since(expiry); delay < 0 || tier.IsLong() && delay > 10*time.Second {
		t.Errorf("the session ended %v after %s", delay, expiry)
	}
	if got := f.Get("message"); got != wantMessage {
		t.Errorf("the ERROR says %q, want %q", got, wantMessage)
	}
	if err := c.ExpectClose(poll.Timeout); err != nil {
		t.Error(err)
	}
}

// enableJWTWithoutLeeway is like enableJWT, but sessions expire exactly at the exp claim of their token.
func enableJWTWithoutLeeway(t *testing.T, c *connector.Config) {
	t.Helper()
	enableJWT(t, c)
	c.Auth.JWT.Leeway = 0
}

// TestExpiry checks that a session is closed when its token or certificate expires, whether the client is idle or busy.
// Regression test for stomp-js/stompjs#560.
func TestExpiry(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) {
		enableJWTWithoutLeeway(t, c)
		c.Listeners.TLS.ClientCAFile = rig.WriteFile(t, "authority.pem", string(rig.Authority().PEM()))
	})
	clientsByName, expiryByName := map[string]*rig.Client{}, map[string]time.Time{}
	for _, transport := range []string{"tcp", "ws", "wss"} {
		name := "idle over " + transport
		clientsByName[name], expiryByName[name] = srv.loginWithExpiringToken(transport, "alice")
	}
	clientsByName["certificate"], expiryByName["certificate"] = srv.setUpExpiringSession(func(expiry time.Time, dial dialFunc) error {
		tlsConfig := rig.Authority().ClientConfig(rig.Authority().ClientCert(t, "urn:a", expiry))
		// In TLS 1.3 the client finishes its handshake before the server checks the certificate. If the certificate has
		// already expired, dial therefore succeeds and Connect returns the error.
		_, err := dial(rig.DialOptions{Listener: "tls", TLS: tlsConfig}).Connect("1.2")
		return err
	})
	longLivedClient := srv.login("passcode", newToken(t, nil))
	longLivedClient.SendFrameWithReceipt(rig.Send("/queue/held", "1"))
	clientsByName["consumer"], expiryByName["consumer"] = srv.setUpExpiringSession(func(expiry time.Time, dial dialFunc) error {
		c := dial(rig.DialOptions{})
		if err := connectWithToken(t, c, "alice", expiry); err != nil {
			return err
		}
		if err := c.Confirm(rig.Subscribe("1", "/queue/held", "ack", "client"), poll.Timeout); err != nil {
			return err
		}
		_, err := c.Expect("MESSAGE", poll.Timeout)
		return err
	})
	longLivedClient.Subscribe("1", "/queue/held", "ack", "client")

	clientsByName["publisher"], expiryByName["publisher"] = srv.loginWithExpiringToken("tcp", "alice")
	clientsByName["heart-beats"], expiryByName["heart-beats"] = srv.loginWithExpiringToken("tcp", "alice", "heart-beat", "100,0")
	publisher, heartbeatClient := clientsByName["publisher"], clientsByName["heart-beats"]
	var busyWriters sync.WaitGroup
	busyWriters.Go(func() { // Publish continuously, to check that a busy session expires too.
		frame := stompclient.New("SEND", "destination", "/topic/busy").WithBody(make([]byte, 512)).Encode("1.2")
		for publisher.Write(frame) == nil {
		}
	})
	busyWriters.Go(func() {
		for heartbeatClient.Write([]byte("\n")) == nil {
			<-time.After(50 * time.Millisecond)
		}
	})
	for name, c := range clientsByName {
		want := "token expired"
		if name == "certificate" {
			want = "client certificate expired"
		}
		expectExpiry(t, c, expiryByName[name], want)
		_ = c.Close()
	}
	busyWriters.Wait()
	// The consumer whose token expired had an unacked message. The server must requeue that message immediately,
	// without waiting for the ack timeout.
	if got := longLivedClient.ExpectFrame("MESSAGE"); string(got.Body) != "1" {
		t.Errorf("got %s", got)
	}
	if got := srv.auditRecords("session.expired"); len(got) != len(clientsByName) {
		t.Errorf("got %d audit lines for %d sessions: %v", len(got), len(clientsByName), got)
	}
}

// TestExpiryOfAPausedSession checks that a session also expires while the server has stopped reading from it because
// memory_limit is exceeded.
func TestExpiryOfAPausedSession(t *testing.T) {
	tier.Full(t)
	heapBallast := make([]byte, 96<<20)
	for i := range heapBallast {
		heapBallast[i] = byte(i)
	}
	srv := startServer(t, func(c *connector.Config) {
		enableJWTWithoutLeeway(t, c)
		c.MemoryLimit = 64 << 20
	})
	poll.True(t, "pause", func() bool { return len(srv.logRecords("memory.paused")) > 0 })
	c, expiry := srv.setUpExpiringSession(func(expiry time.Time, dial dialFunc) error {
		c := dial(rig.DialOptions{})
		if err := connectWithToken(t, c, "alice", expiry); err != nil {
			return err
		}
		return c.Send(rig.Send("/topic/a", "1", "receipt", "never"))
	})
	expectExpiry(t, c, expiry, "token expired")
	if heapBallast[1] != 1 {
		t.Error("the ballast is gone")
	}
}

// TestRefresh checks that a SEND to /$auth/refresh renews a session, even if destinations without a prefix are
// disabled.
// Regression test for stomp-js/stompjs#560.
func TestRefresh(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) {
		enableJWTWithoutLeeway(t, c)
		c.Destinations.DefaultPattern = "none"
		c.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, role:reader, events, a, read, allow\np, role:writer, events, a, write, allow\n")
	})
	newTokenFor := func(expiry time.Time, sub string, roles ...string) string {
		return newToken(t, tokens.Values{"sub": sub, "exp": expiry.Unix(), "roles": roles})
	}
	const refreshDest = "/$auth/refresh"
	const lifetimeExtension = 2 * time.Second
	c, firstExpiry := srv.setUpExpiringSession(func(expiry time.Time, dial dialFunc) error {
		c := dial(rig.DialOptions{})
		if _, err := c.Connect("1.2", "passcode", newTokenFor(expiry, "alice", "reader")); err != nil {
			return err
		}
		if err := c.Confirm(rig.Subscribe("1", "/topic/a"), poll.Timeout); err != nil {
			return err
		}
		renewedToken := newTokenFor(expiry.Add(lifetimeExtension), "alice", "reader", "writer")
		if err := c.Confirm(rig.Send(refreshDest, renewedToken, "content-type", "application/jwt"), poll.Timeout); err != nil {
			return err
		}
		// The renewed token adds the role "writer", so the client may now publish.
		if err := c.Send(rig.Send("/topic/a", "with the new role")); err != nil {
			return err
		}
		f, err := c.Expect("MESSAGE", poll.Timeout)
		if err == nil && string(f.Body) != "with the new role" {
			t.Errorf("got %s", f)
		}
		return err
	})
	// The session must last until the renewed token expires.
	expectExpiry(t, c, firstExpiry.Add(lifetimeExtension), "token expired")

	distantExpiry := time.Now().Add(time.Hour)
	demotedClient := srv.login("passcode", newTokenFor(distantExpiry, "alice", "reader"))
	demotedClient.Subscribe("1", "/topic/a")
	demotedClient.Publish(refreshDest, newTokenFor(distantExpiry, "alice", "writer"))
	demotedClient.ExpectError("access denied, no permission to read /topic/a")

	for name, body := range map[string]string{
		"of another identity": newTokenFor(distantExpiry, "bob", "reader"), "not a token": "x", "empty": "", "expired": newTokenFor(time.Now().Add(-time.Second), "alice"),
	} {
		d := srv.login("passcode", newTokenFor(distantExpiry, "alice", "reader"))
		d.Publish(refreshDest, body, "receipt", "r")
		if got := d.ExpectError(auth.AuthFailedText); got.Get("receipt-id") != "r" {
			t.Errorf("%s: got %s", name, got)
		}
	}
	d := srv.login("passcode", newTokenFor(distantExpiry, "alice"))
	d.SendCommand("BEGIN", "transaction", "t")
	d.Publish(refreshDest, newTokenFor(distantExpiry, "alice"), "transaction", "t")
	d.ExpectError("a SEND to /$auth/refresh cannot be part of a transaction")
	d = srv.login("passcode", newTokenFor(distantExpiry, "alice"))
	d.SendCommand("SUBSCRIBE", "id", "1", "destination", refreshDest)
	d.ExpectError("it only accepts a SEND with a new token")
	for _, misspelled := range []string{"/$auth/refresh/", "/$AUTH/refresh", "$auth/refresh", "/topic/$auth/refresh", "/$auth"} {
		d = srv.login("passcode", newTokenFor(distantExpiry, "alice"))
		d.Publish(misspelled, newTokenFor(distantExpiry, "alice"))
		d.ExpectError("destination")
	}
	if got := srv.auditRecords("session.renewed"); len(got) != 2 || got[0]["session"] != "alice" {
		t.Errorf("got the audit lines %v", got)
	}
}

// TestRefreshWithoutToken checks that only a session that logged in with a token can be refreshed.
func TestRefreshWithoutToken(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const want = "is available only to connections that authenticated with a JWT"
	srv := startServer(t, nil)
	c := srv.login()
	c.Publish("/$auth/refresh", "x")
	c.ExpectError(want)
	srv = startServer(t, func(c *connector.Config) {
		enableJWT(t, c)
		c.Listeners.TLS.ClientCAFile = rig.WriteFile(t, "authority.pem", string(rig.Authority().PEM()))
	})
	c = srv.dial(rig.DialOptions{Listener: "tls", TLS: rig.Authority().ClientConfig(rig.Authority().ClientCert(t, "urn:a", time.Now().Add(time.Hour)))})
	c.Login()
	c.Publish("/$auth/refresh", newToken(t, tokens.Values{"sub": "urn:a"}))
	c.ExpectError(want)
}
