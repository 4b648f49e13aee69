package security_test

import (
	"crypto/tls"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// usersFileLine returns the line of the users file for one user.
func usersFileLine(t *testing.T, name, passcode, roles string) string {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(passcode), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return name + ":" + string(hash) + ":" + roles + "\n"
}

// TestUsers checks logins against the users file on every transport, and how changes to the file affect open sessions.
func TestUsers(t *testing.T) {
	t.Parallel()
	aliceLine, bobLine, carolLine := usersFileLine(t, "alice", "secret-a", "reader"), usersFileLine(t, "bob", "secret-b", ""), usersFileLine(t, "carol", "secret-c", "reader")
	file := rig.WriteFile(t, "users.txt", aliceLine+bobLine+carolLine)
	srv := startServer(t, func(c *connector.Config) {
		c.Auth.Mode, c.Auth.UsersFile = "users", file
		c.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, role:reader, *, >, *, allow\np, bob, events, own.{sub}, *, allow\n")
	})
	for _, transport := range []string{"tcp", "tls", "ws", "wss"} {
		if got := srv.dial(rig.DialOptions{Listener: transport}).Login("login", "alice", "passcode", "secret-a").Get("session"); got != "alice" {
			t.Errorf("over %s: got the session %q", transport, got)
		}
		for _, credentials := range [][]string{
			{"login", "alice", "passcode", "secret-b"},
			{"login", "alice"},
			{"passcode", "secret-a"},
			{"login", "nobody", "passcode", "secret-a"},
			{"login", "ALICE", "passcode", "secret-a"},
			{"login", "alice ", "passcode", "secret-a"},
			{"login", "alice", "passcode", "secret-a "},
			{"client-id", "alice", "passcode", "secret-a"},
			{"login", "bob", "passcode", "secret-a", "login", "alice"},
			{},
		} {
			c := srv.dial(rig.DialOptions{Listener: transport})
			c.SendCommand("CONNECT", append(credentials, "accept-version", "1.2")...)
			if got := c.ExpectError("").Get("message"); got != auth.AuthFailedText {
				t.Errorf("over %s, %q: got %q", transport, credentials, got)
			}
		}
	}
	a, b, c := srv.login("login", "alice", "passcode", "secret-a"), srv.login("login", "bob", "passcode", "secret-b"), srv.login("login", "carol", "passcode", "secret-c")
	a.Subscribe("1", "/topic/any")
	b.Subscribe("1", "/topic/own/bob")
	c.Subscribe("1", "/topic/any")
	b.SendCommand("BEGIN", "transaction", "t", "receipt", "t")
	b.ExpectReceipt("t")

	// If the new users file is invalid, the reload fails and all sessions stay open.
	rig.ReplaceFile(t, file, aliceLine+"broken\n")
	if err := srv.Reload(); err == nil || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("a broken file: got %v", err)
	}
	a.ExpectIdle()
	b.ExpectIdle()
	c.ExpectIdle()

	// Change alice's passcode, remove carol's role and leave bob unchanged. The server must close alice's session and
	// deny carol's subscription at once. Bob's session must continue.
	rig.ReplaceFile(t, file, usersFileLine(t, "alice", "secret-new", "reader")+strings.Replace(carolLine, ":reader", ":", 1)+bobLine)
	if err := srv.Reload(); err != nil {
		t.Fatal(err)
	}
	a.ExpectError(auth.AuthFailedText)
	c.ExpectError("access denied, no permission to read /topic/any")
	b.Publish("/topic/own/bob", "still there")
	if got := b.ExpectFrame("MESSAGE"); string(got.Body) != "still there" {
		t.Errorf("got %s", got)
	}
	b.ExpectIdle()
	oldPasscodeClient := srv.dial(rig.DialOptions{})
	oldPasscodeClient.SendCommand("CONNECT", "accept-version", "1.2", "login", "alice", "passcode", "secret-a")
	oldPasscodeClient.ExpectError(auth.AuthFailedText)
	srv.login("login", "alice", "passcode", "secret-new").ExpectIdle()

	rig.ReplaceFile(t, file, usersFileLine(t, "alice", "secret-new", "reader"))
	if err := srv.Reload(); err != nil {
		t.Fatal(err)
	}
	b.ExpectError(auth.AuthFailedText)
}

// TestDefaultUser checks that only a client without any credentials becomes auth.default_user, that it has this user's
// permissions and no others, and that it is disconnected when the user is removed.
func TestDefaultUser(t *testing.T) {
	t.Parallel()
	aliceLine := usersFileLine(t, "alice", "secret-a", "")
	file := rig.WriteFile(t, "users.txt", aliceLine+usersFileLine(t, "guest", "secret-g", "reader"))
	srv := startServer(t, func(c *connector.Config) {
		c.Auth.Mode, c.Auth.UsersFile, c.Auth.DefaultUser = "users", file, "guest"
		c.Headers.Dialect = "rabbitmq"
		c.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, role:reader, *, >, read, allow\np, alice, *, >, *, allow\n")
	})
	expectRejection := func(credentials ...string) {
		c := srv.dial(rig.DialOptions{})
		c.SendCommand("CONNECT", append(credentials, "accept-version", "1.2")...)
		c.ExpectError(auth.AuthFailedText)
	}
	expectRejection("login", "alice")
	expectRejection("passcode", "secret-a")
	reader, writer := srv.dial(rig.DialOptions{}), srv.dial(rig.DialOptions{})
	first, second := reader.Login().Get("session"), writer.Login("client-id", "alice").Get("session")
	if first == second || !strings.HasPrefix(first, "guest-") || !strings.HasPrefix(second, "guest-") {
		t.Errorf("got the sessions %q and %q, want two different ones of guest", first, second)
	}
	reader.Subscribe("1", "/topic/news")
	writer.SendCommand("SEND", "destination", "/topic/news")
	writer.ExpectError("access denied")

	rig.ReplaceFile(t, file, aliceLine)
	if err := srv.Reload(); err != nil {
		t.Fatal(err)
	}
	reader.ExpectError(auth.AuthFailedText)
	expectRejection()
}

// TestUsersFileIsWatched checks that the server applies a change to the users file without a call to Reload.
func TestUsersFileIsWatched(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		aliceLine, bobLine := usersFileLine(t, "alice", "secret-a", ""), usersFileLine(t, "bob", "secret-b", "")
		file := rig.WriteFile(t, "users.txt", aliceLine+bobLine)
		srv := startServer(t, func(c *connector.Config) {
			c.Auth.Mode, c.Auth.UsersFile = "users", file
			setAllowAllPolicy(t, c)
		})
		a, b := srv.login("login", "alice", "passcode", "secret-a"), srv.login("login", "bob", "passcode", "secret-b")
		rig.ReplaceFile(t, file, aliceLine)
		b.ExpectError(auth.AuthFailedText)
		a.ExpectIdle()
	})
}

// TestClientCertificate checks that a client's identity is the URI in its certificate, not the distinguished name. That
// identity is used in CONNECTED, in the policy and for durable subscriptions. If the client also sends a passcode, the
// passcode must be valid.
// Regression test for apache/artemis#622.
func TestClientCertificate(t *testing.T) {
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) {
		enableJWT(t, c)
		c.Listeners.TLS.ClientCAFile = rig.WriteFile(t, "authority.pem", string(rig.Authority().PEM()))
		c.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, spiffe://example.org/billing, *, >, *, allow\np, spiffe://example.org/other, *, >, *, allow\np, alice, events, >, *, allow\n")
	})
	certExpiry := time.Now().Add(time.Hour)
	dialOptionsWithCert := func(uri string) rig.DialOptions {
		return rig.DialOptions{Listener: "tls", TLS: rig.Authority().ClientConfig(rig.Authority().ClientCert(t, uri, certExpiry))}
	}
	billingClient := srv.dial(dialOptionsWithCert("spiffe://example.org/billing"))
	if got := billingClient.Login("login", "admin", "client-id", "admin").Get("session"); got != "spiffe___example_org_billing" {
		t.Errorf("got the session %q", got)
	}
	durableHeaders := []string{"durable-subscription-name", "d", "ack", "client"}
	billingClient.Subscribe("1", "/topic-store/kept", durableHeaders...)
	_ = billingClient.Close()
	poll.True(t, "end of the session", func() bool { return len(srv.Connections()) == 0 })
	otherIdentityClient := srv.dial(dialOptionsWithCert("spiffe://example.org/other"))
	otherIdentityClient.Login("client-id", "admin")
	otherIdentityClient.Subscribe("1", "/topic-store/kept", durableHeaders...)
	// Both clients use the same durable subscription name, but have different identities. This UNSUBSCRIBE must delete
	// only the subscription of otherIdentityClient.
	otherIdentityClient.SendCommand("UNSUBSCRIBE", append([]string{"id", "1", "receipt", "gone"}, durableHeaders[:2]...)...)
	otherIdentityClient.ExpectReceipt("gone")
	otherIdentityClient.Publish("/topic-store/kept", "meanwhile", "receipt", "stored")
	otherIdentityClient.ExpectReceipt("stored")
	resumedClient := srv.dial(dialOptionsWithCert("spiffe://example.org/billing"))
	resumedClient.Login("client-id", "admin") // The client-id is part of the subscription's name.
	resumedClient.Subscribe("1", "/topic-store/kept", durableHeaders...)
	if got := resumedClient.ExpectFrame("MESSAGE"); string(got.Body) != "meanwhile" {
		t.Errorf("got %s", got)
	}
	unknownIdentityClient := srv.dial(dialOptionsWithCert("spiffe://example.org/billing/x"))
	unknownIdentityClient.Login()
	unknownIdentityClient.SendCommand("SEND", "destination", "/topic/a")
	unknownIdentityClient.ExpectError("access denied")
	tokenClient := srv.dial(dialOptionsWithCert("spiffe://example.org/billing"))
	if got := tokenClient.Login("passcode", newToken(t, nil)).Get("session"); got != "alice" {
		t.Errorf("with a token: got the session %q", got)
	}
	tokenClient.SendCommand("SEND", "destination", "/queue/a")
	tokenClient.ExpectError("access denied")
	badPasscodeClient := srv.dial(dialOptionsWithCert("spiffe://example.org/billing"))
	badPasscodeClient.SendCommand("CONNECT", "accept-version", "1.2", "passcode", "x")
	badPasscodeClient.ExpectError(auth.AuthFailedText)
	roleNamedCertClient := srv.dial(dialOptionsWithCert("role:admin"))
	roleNamedCertClient.SendCommand("CONNECT", "accept-version", "1.2")
	roleNamedCertClient.ExpectError(auth.AuthFailedText)
	for name, cert := range map[string]tls.Certificate{
		"an untrusted certificate": rig.NewIssuer().ClientCert(t, "spiffe://example.org/billing", certExpiry),
		"an expired certificate":   rig.Authority().ClientCert(t, "spiffe://example.org/billing", time.Now().Add(-time.Second)),
		"a missing certificate":    {},
	} {
		c, err := srv.tryDial(rig.DialOptions{Listener: "tls", TLS: rig.Authority().ClientConfig(cert)})
		if err == nil {
			_, err = c.Connect("1.2") // With TLS 1.3 the client sees the rejection only at its first read.
			_ = c.Close()
		}
		if err == nil {
			t.Errorf("%s is accepted", name)
		}
	}
}
