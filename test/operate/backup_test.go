package operate_test

import (
	"crypto/rand"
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
	for want, response := range map[string]string{
		"the backup failed: a stream is offline": "PK\nnatstomp backup failed: a stream is offline\n",
		"the backup failed: unexpected EOF":      "PK",
		"the received backup is damaged":         "PK\x05\x06" + strings.Repeat("\x01", 18),
	} {
		api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, response)
			if _ = http.NewResponseController(w).Flush(); strings.Contains(response, "failed") {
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
		if strings.Contains(want, "damaged") {
			continue // Only a file is verified.
		}
		out, err = runInShell(t, filepath.Dir(path), "natstomp backup - >out", "NATSTOMP_ADMIN_URL="+api.URL)
		if text, _ := os.ReadFile(filepath.Join(filepath.Dir(path), "out")); err == nil || !strings.Contains(out, want) || len(text) > 0 {
			t.Errorf("backup -: got %v, %s and the output %q; want %q", err, out, text, want)
		}
	}
}

// TestBackupThroughPipe checks "backup -" and "restore -" with a backup that is larger than the command's buffer.
func TestBackupThroughPipe(t *testing.T) {
	t.Parallel()
	withAdmin := func(c *connector.Config) { c.Listeners.Admin.Address = "127.0.0.1:0" }
	source, target := rig.Start(t, withAdmin), rig.Start(t, withAdmin)
	var body strings.Builder
	for body.Len() < 1<<20 {
		body.WriteString(rand.Text())
	}
	rig.Connect(t, source.ListenerAddr("tcp")).SendFrameWithReceipt(rig.Send("/queue/orders", body.String()))
	backup := "natstomp backup - --admin-url http://" + source.ListenerAddr("admin")
	restore := "natstomp restore - --admin-url http://" + target.ListenerAddr("admin")
	dir := t.TempDir()
	if out, err := runInShell(t, dir, backup+" >out"); err != nil || out != "" {
		t.Fatalf("got %v, %s", err, out)
	}
	if out, err := runInShell(t, dir, "head -c 400000 out | "+restore); err == nil || !strings.Contains(out, "damaged or incomplete") {
		t.Errorf("restoring a truncated backup: got %v, %s", err, out)
	}
	if out, err := runInShell(t, dir, backup+" | "+restore); err != nil || !strings.Contains(out, "1 message, 1 queue") {
		t.Fatalf("got %v, %s", err, out)
	}
	c := rig.Connect(t, target.ListenerAddr("tcp"))
	c.Subscribe("1", "/queue/orders")
	c.ExpectMessage(body.String())
}

// TestBackupOfDirectory checks that backup --data-dir refuses a directory that is in use or damaged, and that it
// neither changes the directory nor leaves its copy behind.
func TestBackupOfDirectory(t *testing.T) {
	t.Parallel()
	srv, dir := testserver.Start(t), t.TempDir()
	rig.Connect(t, srv.TCPAddr).PublishWithReceipt("/queue/orders", "one")
	expectOutput := func(commandLine string, wantSuccess bool, want string) {
		t.Helper()
		out, err := runInShell(t, dir, commandLine, "DATA="+srv.StoreDir())
		if (err == nil) != wantSuccess || !strings.Contains(out, want) {
			t.Fatalf("%s: got %v, %s; want %q", commandLine, err, out, want)
		}
	}
	const backup = `natstomp backup backup.zip --data-dir "$DATA"`
	expectOutput(backup+"/jetstream", false, "reading the data directory")
	expectOutput(backup, false, "is in use")
	if err := srv.Stop(); err != nil {
		t.Fatal(err)
	}
	expectOutput(`cp -R "$DATA" before; `+backup+`; diff -r "$DATA" before; rm -r before`, true, "1 message, 1 queue")
	expectOutput(`rm "$DATA"/jetstream/*/streams/Q_*/msgs/1.blk; `+backup, false, "of queue orders is damaged")
	expectOutput(backup+" --cluster-allow-damaged-data", true, "0 messages, 1 queue")
	if files, err := os.ReadDir(dir); len(files) != 1 {
		t.Errorf("got the files %v, %v", files, err)
	}
}
