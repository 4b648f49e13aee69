package operate_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

func TestUnreadableDirectoryIsLeftUntouched(t *testing.T) {
	t.Parallel()
	for change, want := range map[string]string{
		"echo 4 >":  "has format 4, but this version of natstomp reads format 3",
		"echo 1x >": "is damaged",
		": >":       "is damaged",
		"rm":        "has data but no file natstomp-format",

		"rm data/natstomp-[ms]*": "has JetStream data that natstomp did not write",
	} {
		dir := t.TempDir()
		cfg := rig.Config(filepath.Join(dir, "data"))
		old := rig.Start(t, func(c *connector.Config) { c.NATS = cfg.NATS })
		rig.Connect(t, old.ListenerAddr("tcp")).PublishWithReceipt("/queue/orders", "one")
		old.Stop()
		if out, err := runInShell(t, dir, change+" data/natstomp-format; rm data/natstomp.lock; cp -R data before"); err != nil {
			t.Fatal(err, out)
		}
		s, err := connector.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Start(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("Start: got %v, want %q", err, want)
		}
		// With this admin address, serve generates a token, which belongs in the data directory.
		const serve = "natstomp serve --allow-insecure --nats-embedded-store-dir data --listeners-admin-address 192.0.2.1:0"
		for _, command := range []string{serve, "natstomp backup backup.zip --data-dir data", "natstomp check-config --nats-embedded-store-dir data"} {
			if out, err := runInShell(t, dir, command); err == nil || !strings.Contains(out, want) {
				t.Errorf("%s: got %v, %s; want %q", command, err, out, want)
			}
		}
		if out, err := runInShell(t, dir, "diff -r before data"); err != nil {
			t.Errorf("the directory has changed: %s", out)
		}
	}
}

// TestDirectoryWithoutDataIsAccepted uses unrelated files, and those that a crash during the first start can leave.
func TestDirectoryWithoutDataIsAccepted(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if out, err := runInShell(t, dir, "mkdir lost+found; touch notes admin-token natstomp.lock natstomp-format.new"); err != nil {
		t.Fatal(err, out)
	}
	rig.Start(t, func(c *connector.Config) { c.NATS.Embedded.StoreDir = dir })
	if text, err := os.ReadFile(filepath.Join(dir, "natstomp-format")); string(text) != "3\n" {
		t.Errorf("got the format %q, %v; want 3", text, err)
	}
}
