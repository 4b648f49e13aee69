package operate_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestAdminAuthentication checks who may purge a queue through the admin API over HTTPS. A token with the read role is
// refused. A token with the operate role is accepted, and so is a trusted client certificate.
func TestAdminAuthentication(t *testing.T) {
	t.Parallel()
	adminTokenSetting := func(name, secret, role string) string {
		hash, err := bcrypt.GenerateFromPassword([]byte(secret), bcrypt.MinCost)
		if err != nil {
			t.Fatal(err)
		}
		return name + ":" + string(hash) + ":" + role
	}
	authority := rig.Authority()
	cert, key := authority.ServerCertFiles(t)
	ca := rig.WriteFile(t, "ca.pem", string(authority.PEM()))
	s := rig.Start(t, func(c *connector.Config) {
		c.Listeners.Admin = connector.AdminListener{
			Address: "127.0.0.1:0", CertFile: cert, KeyFile: key, ClientCAFile: ca,
			Tokens: []string{adminTokenSetting("ann", "looks", "read"), adminTokenSetting("ben", "acts", "operate")},
		}
	})
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	c.SendFrameWithReceipt(rig.Send("/queue/guarded", "x"))
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	runPurgeCommand := func(token string, flags ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), binary, append([]string{"queues", "purge", "guarded", "--yes", "--admin-url", "https://" + s.ListenerAddr("admin"), "--tls-ca", ca}, flags...)...)
		cmd.Env = append(os.Environ(), "NATSTOMP_ADMIN_TOKEN="+token)
		// The exit status is ignored, because the test checks the command's output instead.
		out, _ := cmd.CombinedOutput()
		return string(out)
	}
	if out := runPurgeCommand("looks"); !strings.Contains(out, "this admin token is read-only") {
		t.Errorf("got %s", out)
	}
	if out := runPurgeCommand("eve"); !strings.Contains(out, "invalid admin token") {
		t.Errorf("got %s", out)
	}
	if out := runPurgeCommand("acts"); !strings.Contains(out, "Purged 1 message from") {
		t.Errorf("got %s", out)
	}
	if out := runPurgeCommand("", "--admin-token-file", rig.WriteFile(t, "token", "ben:acts\n")); !strings.Contains(out, "Purged 0 messages") {
		t.Errorf("got %s", out)
	}
	clientCert, clientKey := rig.WriteKeyPair(t, authority.ClientCert(t, "urn:admin", time.Now().Add(time.Hour)))
	if out := runPurgeCommand("", "--tls-cert", clientCert, "--tls-key", clientKey); !strings.Contains(out, "Purged 0 messages") {
		t.Errorf("got %s", out)
	}
	untrustedCert, untrustedKey := rig.WriteKeyPair(t, rig.NewIssuer().ClientCert(t, "urn:admin", time.Now().Add(time.Hour)))
	if out := runPurgeCommand("acts", "--tls-cert", untrustedCert, "--tls-key", untrustedKey); strings.Contains(out, "Purged") {
		t.Errorf("a certificate from an untrusted authority: got %s", out)
	}
	for _, actorField := range []string{`"by":"ben"`, `"by":"admin"`} {
		if !strings.Contains(s.Log.String(), actorField) {
			t.Errorf("the audit log has no %s", actorField)
		}
	}
}

// TestAdminCommandsSignIn checks that the admin commands sign in with a user and a password, and then do not use the
// node's token file.
func TestAdminCommandsSignIn(t *testing.T) {
	t.Parallel()
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	n := &node{testserver.Start(t, "--auth-mode", "users", "--auth-users-file", rig.WriteFile(t, "users", "ann:"+string(hash)+":shop\n"),
		"--authz-policy", rig.WriteFile(t, "policy.csv", "p, role:shop, *, shop.>, *, allow\n"),
		"--listeners-admin-roles-team", "shop", "--queues-declare", "shop.orders,hr.pay"), t}
	asAnn := []string{"--admin-user", "ann", "--admin-password-file", rig.WriteFile(t, "password", "secret\n")}
	if out := n.run(append([]string{"queues", "ls"}, asAnn...)...); !strings.Contains(out, "shop.orders") || strings.Contains(out, "hr.pay") {
		t.Errorf("got %s", out)
	}
	for want, args := range map[string][]string{
		"for administrators only": append([]string{"status"}, asAnn...),
		"needs both":              {"queues", "ls", "--admin-user", "ann"},
		"authentication failed":   {"queues", "ls", "--admin-user", "ann", "--admin-password-file", rig.WriteFile(t, "wrong", "guess")},
	} {
		if out, err := n.tryRun(args...); err == nil || !strings.Contains(out, want) {
			t.Errorf("%v: got %v, %s", args, err, out)
		}
	}
}
