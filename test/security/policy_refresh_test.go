package security_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// enableJWTLogins configures the server to authenticate clients with JSON Web Tokens.
func enableJWTLogins(cfg *connector.Config) {
	cfg.Auth.Mode = "jwt"
	cfg.Auth.JWT.HMACSecret = tokens.Secret
	cfg.Auth.JWT.Audience = tokens.Audience
	cfg.NATS.Embedded.Listen = "off"
}

// newUserToken returns a token for the given user and roles that is valid for an hour.
func newUserToken(t *testing.T, name string, roles ...string) string {
	t.Helper()
	return newToken(t, tokens.Values{"sub": name, "roles": roles})
}

// loginWithToken opens a session with a token. It also claims to be root in the login and client-id headers, which the
// server must ignore.
func (s *policyServer) loginWithToken(transport, token string) *rig.Client {
	s.t.Helper()
	c := s.dial(transport)
	if _, err := c.Connect("1.2", "login", "root", "client-id", "root", "passcode", token); err != nil {
		s.t.Fatal(err)
	}
	return c
}

// TestRefreshAppliesNewRoles checks that the roles of a refreshed token take effect immediately, both when they add and
// when they remove permissions.
func TestRefreshAppliesNewRoles(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, root, *, >, *, allow\np, role:reader, *, a, read, allow\np, role:writer, *, a, write, allow\n", enableJWTLogins)
	for _, transport := range transports {
		c := s.loginWithToken(transport, newUserToken(t, "anna", "reader", "writer"))
		c.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/a")
		c.SendWithReceipt("SEND", "destination", "/$auth/refresh", "body", newUserToken(t, "anna", "reader"))
		c.SendCommand("SEND", "destination", "/topic/a")
		c.ExpectDenied("write", "/topic/a")

		c = s.loginWithToken(transport, newUserToken(t, "anna", "reader"))
		c.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic-store/a")
		c.SendCommand("SEND", "destination", "/$auth/refresh", "body", newUserToken(t, "anna", "writer"), "receipt", "asked")
		c.ExpectDenied("read", "/topic-store/a")

		c = s.loginWithToken(transport, newUserToken(t, "anna"))
		c.SendWithReceipt("SEND", "destination", "/$auth/refresh", "body", newUserToken(t, "anna", "writer"))
		c.SendWithReceipt("SEND", "destination", "/queue/a", "body", "written")
		c.SendWithReceipt("BEGIN", "transaction", "t")
		c.SendWithReceipt("SEND", "destination", "/queue/a", "transaction", "t", "body", "never")
		c.SendWithReceipt("SEND", "destination", "/$auth/refresh", "body", newUserToken(t, "anna", "reader"))
		c.SendCommand("COMMIT", "transaction", "t")
		c.ExpectDenied("write", "/queue/a")
	}
	for _, attempt := range [][]string{
		{"body", newUserToken(t, "bob", "writer")}, {"body", newUserToken(t, "root")}, {"body", "none"}, {"transaction", "t", "body", newUserToken(t, "anna", "writer")},
	} {
		c := s.loginWithToken("tcp", newUserToken(t, "anna"))
		c.SendWithReceipt("BEGIN", "transaction", "t")
		c.SendCommand("SEND", append(attempt, "destination", "/$auth/refresh", "receipt", "asked")...)
		if errorText, _ := readReceiptOrError(t, c); errorText == "" {
			t.Errorf("a refresh with %q was accepted", attempt)
		}
	}
	for _, destination := range []string{"$auth/refresh", "/topic/$auth/refresh", "/$auth/refresh/", "/$auth.refresh"} {
		c := s.loginWithToken("tcp", newUserToken(t, "anna"))
		c.SendCommand("SEND", "destination", destination, "body", newUserToken(t, "anna", "writer"), "receipt", "asked")
		if errorText, _ := readReceiptOrError(t, c); errorText == "" {
			t.Errorf("a SEND to %s was accepted", destination)
		}
	}
}

// TestAuthWithoutPolicyDeniesEverything checks that a server with authentication but no policy denies every SEND and
// SUBSCRIBE.
func TestAuthWithoutPolicyDeniesEverything(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "", func(cfg *connector.Config) { enableJWTLogins(cfg); cfg.Authz.Policy = "" })
	for _, transport := range transports {
		for _, destination := range []string{"/topic/a", "/queue/a", "/topic-store/a", "/query/a"} {
			c := s.loginWithToken(transport, newUserToken(t, "anna", "admin"))
			c.SendCommand("SUBSCRIBE", "id", "1", "destination", destination)
			c.ExpectDenied("read", destination)
			c = s.loginWithToken(transport, newUserToken(t, "anna", "admin"))
			c.SendCommand("SEND", "destination", destination)
			c.ExpectDenied("write", destination)
		}
	}
}
