package security_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/slapd"
)

// TestLDAP runs all three methods on one port. It checks that a policy sees the name and the groups from the directory,
// and that only the directory's users are affected when it stops. Package auth tests the details.
func TestLDAP(t *testing.T) {
	t.Parallel()
	const password = "canary-of-a-directory-user"
	directory := slapd.Start(t, slapd.User("bob", password), slapd.User("mallory", password), slapd.User("carol", password),
		slapd.Group("shop", "bob", "mallory"))
	srv := startServer(t, func(c *connector.Config) {
		enableJWT(t, c)
		c.Auth.Mode, c.Auth.LDAP = "users,ldap,jwt", directory.Config()
		c.Auth.UsersFile = rig.WriteFile(t, "users.txt", usersFileLine(t, "ann", "secret", "shop"))
		c.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, role:shop, *, >, *, allow\np, mallory, *, >, *, deny\n")
	})
	expectRefusal := func(login, passcode, text string) {
		t.Helper()
		c := srv.dial(rig.DialOptions{})
		c.SendCommand("CONNECT", "accept-version", "1.2", "login", login, "passcode", passcode)
		c.ExpectError(text)
	}
	bob := srv.login("login", "BOB", "passcode", password)
	bob.Subscribe("1", "/topic/news")
	for _, login := range []string{"mallory", "MALLORY", "mallory ", " mallory", "ｍallory"} {
		c := srv.login("login", login, "passcode", password)
		c.Publish("/topic/news", "denied")
		c.ExpectDenied("write", "/topic/news")
	}
	expectRefusal("Bob", password+"x", auth.AuthFailedText)

	directory.Stop()
	expectRefusal("carol", password, auth.UnavailableText)
	srv.login("passcode", newToken(t, nil)).ExpectIdle()
	srv.login("login", "ann", "passcode", "secret").Publish("/topic/news", "allowed")
	bob.ExpectMessage("allowed")

	if failures := srv.auditRecords("client.auth_failed"); len(failures) != 1 || failures[0]["identity"] != "bob" {
		t.Errorf("got the failed logins %v, want only that of bob", failures)
	}
	adminAddr := srv.ListenerAddr("admin")
	poll.Equal(t, "logins to try again", func() (got, want any) {
		return rig.Metric(t, adminAddr, `natstomp_errors_total{reason="auth_unavailable"}`), "1"
	})
	rig.HTTPGet(t, "http://"+adminAddr+"/readyz")
	expectNoLeak(t, []string{password, slapd.BindPassword}, srv.collectServerOutputs())
}
