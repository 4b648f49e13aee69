package operate_test

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
)

// TestOperators: a token for looking changes nothing, one for operating does, and so does a certificate; over HTTPS.
func TestOperators(t *testing.T) {
	entry := func(name, secret, role string) string {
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
			Tokens: []string{entry("ann", "looks", "read"), entry("ben", "acts", "operate")},
		}
	})
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	c.SendFrameWithReceipt(rig.Send("/queue/guarded", "x"))
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	purge := func(token string, flags ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), binary, append([]string{"queues", "purge", "guarded", "--admin-url", "https://" + s.ListenerAddr("admin"), "--tls-ca", ca}, flags...)...)
		cmd.Env = append(os.Environ(), "NATSTOMP_ADMIN_TOKEN="+token)
		out, _ := cmd.CombinedOutput() // What it says tells.
		return string(out)
	}
	if out := purge("looks"); !strings.Contains(out, "this token is for looking only") {
		t.Errorf("got %s", out)
	}
	if out := purge("eve"); !strings.Contains(out, "there is no such token") {
		t.Errorf("got %s", out)
	}
	if out := purge("acts"); !strings.Contains(out, "1 message went") {
		t.Errorf("got %s", out)
	}
	if out := purge("", "--admin-token-file", rig.WriteFile(t, "token", "ben:acts\n")); !strings.Contains(out, "0 messages went") {
		t.Errorf("got %s", out)
	}
	own, ownKey := rig.WriteKeyPair(t, authority.ClientCert(t, "urn:admin", time.Now().Add(time.Hour)))
	if out := purge("", "--tls-cert", own, "--tls-key", ownKey); !strings.Contains(out, "0 messages went") {
		t.Errorf("got %s", out)
	}
	foreign, foreignKey := rig.WriteKeyPair(t, rig.NewIssuer().ClientCert(t, "urn:admin", time.Now().Add(time.Hour)))
	if out := purge("acts", "--tls-cert", foreign, "--tls-key", foreignKey); strings.Contains(out, "went") {
		t.Errorf("a certificate of somebody else's authority: got %s", out)
	}
	for _, by := range []string{`"by":"ben"`, `"by":"admin"`} {
		if !strings.Contains(s.Log.String(), by) {
			t.Errorf("the audit log has no %s", by)
		}
	}
}
