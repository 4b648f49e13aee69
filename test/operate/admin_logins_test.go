package operate_test

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// TestLoginsCloseAdminListener turns on logins and nothing else. The log must have the command that shows the token,
// but not the token.
func TestLoginsCloseAdminListener(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	dir := filepath.Join(t.TempDir(), "ann's data")
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	config := rig.WriteFile(t, "natstomp.yaml", "auth: {jwt: {hmac_secret: "+tokens.Secret+"}}")
	srv := testserver.StartBinary(t, "", dir, "--auth-mode", "jwt", "--config", config)
	expectAdminStatus(t, srv, "/api/v1/queues", "", http.StatusUnauthorized)
	for _, probe := range []string{"/livez", "/readyz", "/startupz"} {
		expectAdminStatus(t, srv, probe, "", http.StatusOK)
	}
	n := &node{srv, t}
	n.run("health")
	n.run("queues", "ls")

	command := regexp.MustCompile(`to show it, run natstomp (.*)`).FindStringSubmatch(srv.Log())
	binary, err := testserver.Binary()
	if command == nil || err != nil {
		t.Fatalf("the log has no command: %v", err)
	}
	out, err := exec.CommandContext(t.Context(), "sh", "-c", `"$0" `+command[1], binary).Output()
	token := strings.TrimSpace(string(out))
	if err != nil || strings.Contains(srv.Log(), token) {
		t.Fatalf("got the token %q and the error %v, want a token that is not in the log", token, err)
	}
	expectAdminStatus(t, srv, "/api/v1/queues", token, http.StatusOK)
}

// TestLoginsCloseAdminListenerOfHostApplication checks the token that a host application sets or reads, and that the
// commands need neither.
func TestLoginsCloseAdminListenerOfHostApplication(t *testing.T) {
	t.Setenv("HOME", t.TempDir())
	for _, ownToken := range []connector.Secret{"", "a-token-of-the-host-application"} {
		s := rig.Start(t, func(c *connector.Config) {
			c.Auth = tokens.HMACConfig().Auth
			c.Listeners.Admin.Address = "127.0.0.1:0"
			c.AdminToken = ownToken
			c.AdminTokenDirs = connector.DefaultConfig().AdminTokenDirs
		})
		if ownToken != "" && s.AdminToken() != ownToken {
			t.Error("AdminToken differs from Config.AdminToken")
		}
		srv := &testserver.Server{AdminAddr: s.ListenerAddr("admin")}
		expectAdminStatus(t, srv, "/api/v1/queues", "", http.StatusUnauthorized)
		expectAdminStatus(t, srv, "/api/v1/queues", s.AdminToken().Reveal(), http.StatusOK)
		(&node{srv, t}).run("queues", "ls")
	}
}
