package operate_test

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestJournalIsReplayed kills a server and removes the end of a block, as a power cut would. Every reader of the data
// directory must then get the messages from the journal, or report that it is damaged.
func TestJournalIsReplayed(t *testing.T) {
	t.Parallel()
	srv, dir := testserver.StartWithEnv(t, natstest.DiskDir(t), nil, "--nats-embedded-durability", "fsync"), t.TempDir()
	c := rig.Connect(t, srv.TCPAddr)
	env := []string{"DATA=" + srv.StoreDir(), "BLOCK=jetstream/*/streams/Q_*/msgs/1.blk", "JOURNAL=jetstream/$G/.natstomp/journal"}
	if _, err := runInShell(t, srv.StoreDir(), `test "$(stat -c %W .)" -gt 0; test "$(stat -fc %T .)" != tmpfs`); err != nil ||
		strings.Contains(srv.Log(), "cannot use chattr") {
		t.Skip("natstomp uses no journal on this file system")
	}
	expectOutput := func(commandLine, want string) {
		t.Helper()
		if out, err := runInShell(t, dir, commandLine, env...); err != nil || !strings.Contains(out, want) {
			t.Fatalf("%s: got %v, %s; want %q", commandLine, err, out, want)
		}
	}
	c.PublishWithReceipt("/queue/orders", "one")
	expectOutput(`cp "$DATA"/$BLOCK synced`, "")
	c.PublishWithReceipt("/queue/orders", "two")
	c.PublishWithReceipt("/queue/orders", "three")
	srv.Kill()
	expectOutput(`cp synced "$DATA"/$BLOCK; cp -R "$DATA" copy`, "")
	expectOutput(`natstomp backup backup.zip --data-dir copy; diff -r "$DATA" copy`, "3 messages, 1 queue")
	// Earlier builds kept the journal in another place.
	expectOutput(`mv "$DATA"/jetstream/?G/.natstomp "$DATA"/jetstream; natstomp backup backup.zip --data-dir "$DATA"`, "3 messages, 1 queue")
	if err := srv.Restart(); err != nil {
		t.Fatal(err)
	}
	c = rig.Connect(t, srv.TCPAddr)
	c.SendFrame(rig.Subscribe("s", "/queue/orders"))
	for _, body := range []string{"one", "two", "three"} {
		c.ExpectMessage(body)
	}

	expectOutput(`LC_ALL=C sed -i s/two/2wo/ copy/$JOURNAL; ! natstomp backup backup.zip --data-dir copy`, "the journal copy/")
	expectOutput(`mv copy/jetstream/?G/.natstomp copy/jetstream`, "")
	damaged := testserver.StartWithEnv(t, dir+"/copy", nil)
	damaged.Kill() // The report must outlast the start that found the damage.
	if err := damaged.Restart(); err != nil {
		t.Fatal(err)
	}
	if got := rig.Metric(t, damaged.AdminAddr, `natstomp_warnings{kind="damaged_file"}`); got != "1" {
		t.Errorf("got %s warnings about damaged files, want 1", got)
	}
}
