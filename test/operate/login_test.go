package operate_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestFailedLoginNamesKnownUser checks that status and the audit log name the user of a failed login, unless the name
// is unknown or forged. All clients must get the same ERROR.
func TestFailedLoginNamesKnownUser(t *testing.T) {
	t.Parallel()
	hash := hashPassword(t)
	token := func(secret, name string, lifetime time.Duration) []string {
		return []string{"passcode", signJWT(t, secret, fmt.Sprintf(`{"sub":%q,"exp":%d}`, name, time.Now().Add(lifetime).Unix()))}
	}
	policy := rig.WriteFile(t, "policy.csv", "p, *, *, >, *, allow\n")
	for _, tt := range []struct {
		flags  []string
		logins map[string][]string // by the name to show
	}{
		{[]string{"--auth-mode", "users", "--auth-users-file", rig.WriteFile(t, "users", fmt.Sprintf("ann:%s\nbob:%[1]s\n", hash))}, map[string][]string{
			"ann": {"login", "ann", "passcode", "stale"}, "bob": {"login", "bob"},
			"": {"login", "hidden", "passcode", "ann"},
		}},
		{jwtFlags(t), map[string][]string{
			"ann": token(jwtSecret, "ann", -time.Hour),
			"":    token(jwtSecret+"forged", "hidden", -time.Hour),
		}},
		{nil, map[string][]string{"": {"login", "role:hidden"}}},
	} {
		n := &node{testserver.Start(t, append(tt.flags, "--authz-policy", policy)...), t}
		errorTexts := map[string]bool{}
		for name, login := range tt.logins {
			_, err := rig.Open(n.TCPAddr, login...)
			errorTexts[fmt.Sprint(err)] = true
			n.WaitForLog(t, fmt.Sprintf(`"identity":%q,"code":`, name))
			n.waitForOutput("status", ` `+cmp.Or(name, "-")+` .*authentication failed: \w`)
		}
		if len(errorTexts) != 1 {
			t.Errorf("got different errors: %v", errorTexts)
		}
		if status, _ := n.tryRun("status"); strings.Contains(status+n.Log(), "hidden") {
			t.Errorf("an unknown name is shown:\n%s%s", status, n.Log())
		}
	}
}

// TestClientIDIsShown checks that the client-id tells the programs of one user apart, and is safe to print.
func TestClientIDIsShown(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t, "--auth-mode", "users", "--auth-users-file", rig.WriteFile(t, "users", "ann:"+hashPassword(t)+"\n"),
		"--authz-policy", rig.WriteFile(t, "policy.csv", "p, ann, *, >, *, allow\np, Billing-2, *, >, *, deny\n")), t}
	for _, clientID := range []string{"Billing-2", "\x1b[2J\t\u202e" + strings.Repeat("x", 2_000)} {
		rig.Connect(t, n.TCPAddr, "login", "ann", "passcode", "password", "client-id", clientID).Subscribe("1", "/queue/a")
	}
	n.waitForOutput("connections ls", ` ann +Billing-2 `, ` ann +\?\[2J\?\?x{58}\.\.\. `)
	n.waitForOutput("queues show a", ` ann +Billing-2 `)
	n.waitForOutput("connections ls --output json", `"connect_client_id": ?"\?\[2J\?\\u202ex{504}"`)
	ids, _ := n.listConnections("--search", "billing")
	if len(ids) != 1 {
		t.Fatalf("got the connections %v, want one", ids)
	}
	n.waitForOutput("connections show "+ids[0], `"connect_client_id": "Billing-2"`)
}
