package identity_test

import (
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/tokens"
)

// expiryAfter returns the first whole second that is more than minDelay from now. Tokens and certificates expire on
// whole seconds.
func expiryAfter(minDelay time.Duration) time.Time {
	return time.Now().Add(minDelay).Truncate(time.Second).Add(time.Second)
}

// expectExpiry checks that the session is closed with the ERROR text, and not before expiry. The long tier also checks
// that this happens promptly.
func expectExpiry(t *testing.T, c *rig.Client, expiry time.Time, text string) {
	t.Helper()
	f := c.ExpectFrame("ERROR")
	if delay := time.Since(expiry); delay < 0 || delay > 10*time.Second {
		t.Errorf("the session ended %v after %s", delay, expiry)
	}
	if got := f.Get("message"); got != text {
		t.Errorf("the ERROR says %q, want %q", got, text)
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
// It covers the report FR-106.
func TestExpiry(t *testing.T) {
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) {
		enableJWTWithoutLeeway(t, c)
		c.Listeners.TLS.ClientCAFile = rig.WriteFile(t, "authority.pem", string(rig.Authority().PEM()))
	})
	expiry := expiryAfter(6 * time.Second)
	token := newToken(t, tokens.Values{"exp": expiry.Unix()})
	sessions := map[string]*rig.Client{}
	for _, transport := range []string{"tcp", "ws", "wss"} {
		c := srv.dial(rig.DialOptions{Listener: transport})
		c.Login("passcode", token)
		sessions["idle over "+transport] = c
	}
	sessions["certificate"] = srv.dial(rig.DialOptions{Listener: "tls", TLS: rig.Authority().ClientConfig(rig.Authority().ClientCert(t, "urn:a", expiry))})
	sessions["certificate"].Login()
	sessions["holds messages"] = srv.login("passcode", token)
	longLived := srv.login("passcode", newToken(t, nil))
	longLived.Publish("/queue/held", "1", "receipt", "stored")
	longLived.ExpectReceipt("stored")
	sessions["holds messages"].Subscribe("1", "/queue/held", "ack", "client")
	sessions["holds messages"].ExpectFrame("MESSAGE")
	longLived.Subscribe("1", "/queue/held", "ack", "client")

	publisher, heartbeater := srv.login("passcode", token), srv.dial(rig.DialOptions{})
	heartbeater.Login("passcode", token, "heart-beat", "100,0")
	sessions["sends"], sessions["beats"] = publisher, heartbeater
	var busy sync.WaitGroup
	busy.Go(func() { // Keep the server's read loop busy.
		frame := stompclient.New("SEND", "destination", "/topic/busy").WithBody(make([]byte, 512)).Encode("1.2")
		for publisher.Write(frame) == nil {
		}
	})
	busy.Go(func() {
		for heartbeater.Write([]byte("\n")) == nil {
			<-time.After(50 * time.Millisecond)
		}
	})
	for name, c := range sessions {
		want := "token expired"
		if name == "certificate" {
			want = "client certificate expired"
		}
		expectExpiry(t, c, expiry, want)
		_ = c.Close()
	}
	busy.Wait()
	if got := longLived.ExpectFrame("MESSAGE"); string(got.Body) != "1" { // The message is requeued before its ack wait ends.
		t.Errorf("got %s", got)
	}
	if got := srv.auditRecords("session.expired"); len(got) != len(sessions) {
		t.Errorf("got %d audit lines for %d sessions: %v", len(got), len(sessions), got)
	}
}

// TestExpiryOfAPausedSession checks that a session also expires while the server has stopped reading from it because
// memory_limit is exceeded.
func TestExpiryOfAPausedSession(t *testing.T) {
	ballast := make([]byte, 96<<20)
	for i := range ballast {
		ballast[i] = byte(i)
	}
	srv := startServer(t, func(c *connector.Config) {
		enableJWTWithoutLeeway(t, c)
		c.MemoryLimit = 64 << 20
	})
	poll.True(t, "pause", func() bool { return len(srv.logRecords("memory.paused")) > 0 })
	expiry := expiryAfter(6 * time.Second)
	c := srv.login("passcode", newToken(t, tokens.Values{"exp": expiry.Unix()}))
	c.Publish("/topic/a", "1", "receipt", "never")
	expectExpiry(t, c, expiry, "token expired")
	if ballast[1] != 1 {
		t.Error("the ballast is gone")
	}
}

// TestRefresh checks that a SEND to /$auth/refresh renews a session, even if destinations without a prefix are
// disabled. It covers the report FR-106.
func TestRefresh(t *testing.T) {
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) {
		enableJWTWithoutLeeway(t, c)
		c.Destinations.DefaultPattern = "none"
		c.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, role:reader, events, a, read, allow\np, role:writer, events, a, write, allow\n")
	})
	firstExpiry := expiryAfter(5 * time.Second)
	tokenFor := func(expiry time.Time, sub string, roles ...string) string {
		return newToken(t, tokens.Values{"sub": sub, "exp": expiry.Unix(), "roles": roles})
	}
	const refreshDest = "/$auth/refresh"
	c := srv.login("passcode", tokenFor(firstExpiry, "alice", "reader"))
	c.Subscribe("1", "/topic/a")
	secondExpiry := expiryAfter(12 * time.Second)
	c.Publish(refreshDest, tokenFor(secondExpiry, "alice", "reader", "writer"), "receipt", "renewed", "content-type", "application/jwt")
	c.ExpectReceipt("renewed")
	c.Publish("/topic/a", "with the new role") // The new roles apply immediately.
	if got := c.ExpectFrame("MESSAGE"); string(got.Body) != "with the new role" {
		t.Errorf("got %s", got)
	}
	demoted := srv.login("passcode", tokenFor(secondExpiry, "alice", "reader"))
	demoted.Subscribe("1", "/topic/a")
	demoted.Publish(refreshDest, tokenFor(secondExpiry, "alice", "writer"))
	demoted.ExpectError("access denied, no right to read /topic/a")

	for name, body := range map[string]string{
		"of another identity": tokenFor(secondExpiry, "bob", "reader"), "not a token": "x", "empty": "", "expired": tokenFor(time.Now().Add(-time.Second), "alice"),
	} {
		d := srv.login("passcode", tokenFor(secondExpiry, "alice", "reader"))
		d.Publish(refreshDest, body, "receipt", "r")
		if got := d.ExpectError(auth.RefusedText); got.Get("receipt-id") != "r" {
			t.Errorf("%s: got %s", name, got)
		}
	}
	d := srv.login("passcode", tokenFor(secondExpiry, "alice"))
	d.SendCommand("BEGIN", "transaction", "t")
	d.Publish(refreshDest, tokenFor(secondExpiry, "alice"), "transaction", "t")
	d.ExpectError("a SEND to /$auth/refresh cannot be in a transaction")
	d = srv.login("passcode", tokenFor(secondExpiry, "alice"))
	d.SendCommand("SUBSCRIBE", "id", "1", "destination", refreshDest)
	d.ExpectError("takes a SEND with a new token, nothing comes from it")
	for _, misspelled := range []string{"/$auth/refresh/", "/$AUTH/refresh", "$auth/refresh", "/topic/$auth/refresh", "/$auth"} {
		d = srv.login("passcode", tokenFor(secondExpiry, "alice"))
		d.Publish(misspelled, tokenFor(secondExpiry, "alice"))
		d.ExpectError("destination")
	}
	expectExpiry(t, c, secondExpiry, "token expired") // The session has outlived its first token.
	if got := srv.auditRecords("session.renewed"); len(got) != 2 || got[0]["session"] != "alice" {
		t.Errorf("got the audit lines %v", got)
	}
}

// TestRefreshWithoutToken checks that only a session that logged in with a token can be refreshed.
func TestRefreshWithoutToken(t *testing.T) {
	const want = "is for sessions that a token opened"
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
