package security_test

import (
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// nextExpiry returns a time in one to two seconds. It has whole seconds, like the expiry of a token or a certificate.
func nextExpiry() time.Time { return time.Now().Truncate(time.Second).Add(2 * time.Second) }

// loginUntil opens a session with a token that is valid until expiry.
func (srv *server) loginUntil(expiry time.Time, transport, user string, headerPairs ...string) *rig.Client {
	srv.t.Helper()
	c := srv.dial(rig.DialOptions{Listener: transport})
	c.Login(append(headerPairs, "passcode", newToken(srv.t, tokens.Values{"sub": user, "exp": expiry.Unix()}))...)
	return c
}

// expectExpiry checks that the server sends an ERROR with wantMessage and closes the connection at expiry.
func expectExpiry(t *testing.T, c *rig.Client, expiry time.Time, wantMessage string) {
	t.Helper()
	if got := c.ExpectError("").Get("message"); got != wantMessage {
		t.Errorf("the ERROR says %q, want %q", got, wantMessage)
	}
	expectElapsed(t, expiry, 0)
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
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := startServer(t, func(c *connector.Config) {
			enableJWTWithoutLeeway(t, c)
			c.Listeners.TLS.ClientCAFile = rig.WriteFile(t, "authority.pem", string(rig.Authority().PEM()))
		})
		expiry := nextExpiry()
		certExpiry := expiry.Add(time.Second)
		certClient := srv.dial(rig.DialOptions{Listener: "tls", TLS: rig.Authority().ClientConfig(rig.Authority().ClientCert(t, "urn:a", certExpiry))})
		certClient.Login()
		longLivedClient, consumer := srv.login("passcode", newToken(t, nil)), srv.loginUntil(expiry, "tcp", "alice")
		longLivedClient.SendFrameWithReceipt(rig.Send("/queue/held", "1"))
		consumer.Subscribe("1", "/queue/held", "ack", "client")
		consumer.ExpectMessage("1")
		longLivedClient.Subscribe("1", "/queue/held", "ack", "client")

		publisher, heartbeatClient := srv.loginUntil(expiry, "tcp", "alice"), srv.loginUntil(expiry, "tcp", "alice", "heart-beat", "100,0")
		tokenClients := []*rig.Client{publisher, heartbeatClient, consumer}
		for _, transport := range []string{"tcp", "ws", "wss"} {
			tokenClients = append(tokenClients, srv.loginUntil(expiry, transport, "alice"))
		}
		var busyWriters sync.WaitGroup
		busyWriters.Go(func() { // Publish continuously, to check that a busy session expires too.
			frame := stompclient.New("SEND", "destination", "/topic/busy").WithBody(make([]byte, 512)).Encode("1.2")
			for publisher.Write(frame) == nil {
				time.Sleep(10 * time.Millisecond)
			}
		})
		busyWriters.Go(func() {
			for heartbeatClient.Write([]byte("\n")) == nil {
				time.Sleep(50 * time.Millisecond)
			}
		})
		for _, c := range tokenClients {
			expectExpiry(t, c, expiry, "token expired")
			_ = c.Close()
		}
		longLivedClient.ExpectMessage("1") // The consumer's unacked message must be requeued at once.
		expectElapsed(t, expiry, 0)
		expectExpiry(t, certClient, certExpiry, "client certificate expired")
		busyWriters.Wait()
		if got, want := srv.auditRecords("session.expired"), len(tokenClients)+1; len(got) != want {
			t.Errorf("got %d audit lines for %d sessions: %v", len(got), want, got)
		}
	})
}

// TestExpiryOfAPausedSession checks that a session also expires while the server has stopped reading from it because
// memory_limit is exceeded.
func TestExpiryOfAPausedSession(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		defer runtime.KeepAlive(make([]byte, 96<<20))
		srv := startServer(t, func(c *connector.Config) {
			enableJWTWithoutLeeway(t, c)
			c.MemoryLimit = 64 << 20
		})
		poll.True(t, "pause", func() bool { return len(srv.logRecords("memory.paused")) > 0 })
		expiry := nextExpiry()
		c := srv.loginUntil(expiry, "tcp", "alice")
		c.Publish("/topic/a", "1", "receipt", "never")
		expectExpiry(t, c, expiry, "token expired")
	})
}

// TestRefresh checks that a SEND to /$auth/refresh renews a session, even if destinations without a prefix are
// disabled.
// Regression test for stomp-js/stompjs#560.
func TestRefresh(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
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
		firstExpiry := nextExpiry()
		c := srv.login("passcode", newTokenFor(firstExpiry, "alice", "reader"))
		c.Subscribe("1", "/topic/a")
		renewedToken := newTokenFor(firstExpiry.Add(lifetimeExtension), "alice", "reader", "writer")
		c.PublishWithReceipt(refreshDest, renewedToken, "content-type", "application/jwt")
		c.Publish("/topic/a", "with the new role")
		c.ExpectMessage("with the new role")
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
	})
}

// TestRefreshWithoutToken checks that only a session that logged in with a token can be refreshed.
func TestRefreshWithoutToken(t *testing.T) {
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
