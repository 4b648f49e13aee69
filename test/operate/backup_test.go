package operate_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
)

// upgrading begins the part of the page for operators that TestBackup runs.
const upgrading = "\n## Upgrading, backup and restore\n"

// TestBackup goes back to a backup with the commands of the page for operators.
func TestBackup(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../docs/operations.md")
	if err != nil {
		t.Fatal(err)
	}
	_, part, _ := strings.Cut(string(page), upgrading)
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(part, -1)
	if len(blocks) != 2 {
		t.Fatalf("the page has %d blocks of commands, want one to save and one to go back", len(blocks))
	}
	home := t.TempDir()
	run := func(commands string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-euc", strings.ReplaceAll(commands, "/var/lib/natstomp", home))
		cmd.Dir = home
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", commands, err, out)
		}
	}
	store := filepath.Join(home, "natstomp-data")
	if err := os.Mkdir(store, 0o700); err != nil {
		t.Fatal(err)
	}
	srv, err := testserver.Launch(store)
	if err != nil {
		t.Fatal(err)
	}
	restarted := func(between string) *rig.Client {
		t.Helper()
		if err := srv.Stop(); err != nil {
			t.Fatal(err)
		}
		run(between)
		if err := srv.Restart(); err != nil {
			t.Fatal(err)
		}
		return rig.Connect(t, srv.TCPAddr)
	}
	defer func() {
		if err := srv.Stop(); err != nil {
			t.Error(err)
		}
	}()

	c := rig.Connect(t, srv.TCPAddr)
	for _, body := range []string{"one", "two", "three"} {
		c.SendFrameWithReceipt(rig.Send("/queue/orders", body))
	}
	take := func(body string) {
		t.Helper()
		c.Subscribe("1", "/queue/orders", "ack", "client-individual", "prefetch-count", "1")
		c.SendCommand("ACK", "id", c.ExpectMessage(body).Get("ack"), "receipt", "acked")
		for { // The next message may come first. It goes back.
			f, err := c.Read(poll.Timeout)
			if err != nil {
				t.Fatal(err)
			}
			if f.Command == "RECEIPT" {
				return
			}
		}
	}
	take("one")

	c = restarted(blocks[0][1])
	c.SendFrameWithReceipt(rig.Send("/queue/orders", "four"))
	take("two")

	c = restarted(blocks[1][1])
	c.Subscribe("1", "/queue/orders", "ack", "client-individual")
	for _, body := range []string{"two", "three"} {
		if got := c.ExpectMessage(body).Get("redelivered"); got != "true" {
			t.Errorf("%s: got redelivered %q", body, got)
		}
	}
	c.Publish("/queue/orders", "five")
	c.ExpectMessage("five") // And not four.
}
