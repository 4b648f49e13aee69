package operate_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// runInShell runs a command line in dir, with natstomp on the path and the given extra environment variables.
func runInShell(t *testing.T, dir, commandLine string, env ...string) (string, error) {
	t.Helper()
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-euc", commandLine)
	cmd.Dir, cmd.Env = dir, append(append(os.Environ(), "PATH="+filepath.Dir(binary)+":"+os.Getenv("PATH")), env...)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// TestBackupAndRestore checks that the commands in docs/guides/backup-and-upgrade.md return a queue to its earlier
// state, that they need the role operate, and that they are audited.
func TestBackupAndRestore(t *testing.T) {
	t.Parallel()
	commands := regexp.MustCompile(`(?m)^\$ (natstomp .*)$`).FindAllStringSubmatch(readDocPage(t, "guides/backup-and-upgrade.md"), -1)
	if len(commands) != 3 {
		t.Fatalf("the page has %d commands, want a backup, a restore, and a restore with --replace", len(commands))
	}
	s := rig.Start(t, func(c *connector.Config) {
		c.Listeners.Admin.Address = "127.0.0.1:0"
		for _, role := range []string{"read", "operate"} {
			hash, err := bcrypt.GenerateFromPassword([]byte(role), bcrypt.MinCost)
			if err != nil {
				t.Fatal(err)
			}
			c.Listeners.Admin.Tokens = append(c.Listeners.Admin.Tokens, role+"-user:"+string(hash)+":"+role)
		}
	})
	dir := t.TempDir()
	expectOutput := func(command int, token string, wantSuccess bool, want string) {
		t.Helper()
		out, err := runInShell(t, dir, commands[command][1], "NATSTOMP_ADMIN_URL=http://"+s.ListenerAddr("admin"), "NATSTOMP_ADMIN_TOKEN="+token)
		if (err == nil) != wantSuccess || !strings.Contains(out, want) {
			t.Fatalf("%s: got %v, %s; want %q", commands[command][1], err, out, want)
		}
	}
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	c.SendFrameWithReceipt(rig.Send("/queue/orders", "one"))
	expectOutput(0, "read", false, "this admin token is read-only")
	expectOutput(0, "operate", true, "1 message, 1 queue, 0 durable subscriptions.")
	files, err := os.ReadDir(dir)
	if err != nil || len(files) != 1 {
		t.Fatalf("got the files %v, %v", files, err)
	}
	if info, err := files[0].Info(); err != nil || info.Mode() != 0o600 {
		t.Errorf("got %v, %v; want mode 0600", info, err)
	}

	c.SendFrameWithReceipt(rig.Send("/queue/orders", "sent after the backup"))
	expectOutput(1, "operate", false, "would overwrite /queue/orders (messages: 2)")
	expectOutput(2, "read", false, "this admin token is read-only")
	expectOutput(2, "operate", true, "1 message, 1 queue, 0 durable subscriptions.")
	c = rig.Connect(t, s.ListenerAddr("tcp"))
	c.Subscribe("1", "/queue/orders")
	c.ExpectMessage("one")
	c.Publish("/queue/orders", "two")
	c.ExpectMessage("two")
	for _, event := range []string{"backup.started", "backup.finished", "restore.started", "restore.failed", "restore.finished"} {
		if !regexp.MustCompile(`"` + event + `".*"stream":"audit".*"by":"operate-user"`).MatchString(s.Log.String()) {
			t.Errorf("the audit log has no event %s", event)
		}
	}
}

// TestFailedBackupKeepsOldFile checks that an interrupted backup neither leaves a file behind nor replaces an existing
// file.
func TestFailedBackupKeepsOldFile(t *testing.T) {
	t.Parallel()
	for want, isAborted := range map[string]bool{"the backup failed: a stream is offline": true, "the received backup is damaged": false} {
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, "PK\nnatstomp backup failed: a stream is offline\n")
			if _ = http.NewResponseController(w).Flush(); isAborted {
				panic(http.ErrAbortHandler)
			}
		}))
		t.Cleanup(api.Close)
		path := rig.WriteFile(t, "backup.zip", "old")
		out, err := runInShell(t, filepath.Dir(path), "natstomp backup backup.zip", "NATSTOMP_ADMIN_URL="+api.URL)
		if err == nil || !strings.Contains(out, want) {
			t.Errorf("got %v, %s; want %q", err, out, want)
		}
		files, _ := os.ReadDir(filepath.Dir(path))
		if text, _ := os.ReadFile(path); string(text) != "old" || len(files) != 1 {
			t.Errorf("got the content %q and the files %v", text, files)
		}
	}
}
