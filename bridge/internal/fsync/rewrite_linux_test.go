package fsync

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// writesThrough says that the system puts each write to a file on disk at once.
func writesThrough(t *testing.T, path string) bool {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	flags, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
	if err != nil {
		t.Skipf("the file system of %s has no attributes: %v", path, err)
	}
	return flags&syncAttribute != 0
}

func TestRewrittenBlocksAreWrittenThrough(t *testing.T) {
	js, dir := serve(t)
	s := start(dir, never, lookupIn(js), false)
	defer s.Stop()
	c := queue(t, js, "Q")
	publish(t, js, "Q", 1000, 10_000)
	if err := s.wait("Q"); err != nil {
		t.Fatal(err)
	}
	msgs := filepath.Join(dir, own+"Q", "msgs")
	if writesThrough(t, filepath.Join(msgs, "1.blk")) {
		t.Error("so are ordinary blocks")
	}
	consume(t, c, 1000)
	if !writesThrough(t, filepath.Join(msgs, "1.blk")) {
		t.Error("a block that was written anew is not")
	}
	again := filepath.Join(msgs, "1.new") // As JetStream makes it for the next time, which may be before any sync.
	if err := os.WriteFile(again, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if !writesThrough(t, again) {
		t.Error("a block that is written anew twice is not")
	}
}

func TestNewBlocksAreNotWrittenThroughUntilASync(t *testing.T) {
	r := newRewrites()
	defer r.close()
	if r.events == nil {
		t.Skip("the system has no inotify instance to spare")
	}
	blocks := &dir{path: t.TempDir()}
	if err := r.prepare(blocks); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(blocks.file("2.blk"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(30 * time.Second); writesThrough(t, blocks.file("2.blk")); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("it is")
		}
	}
}

func TestPositionsAreWrittenThrough(t *testing.T) {
	js, dir := serve(t)
	s := start(dir, never, lookupIn(js), false)
	defer s.Stop()
	c := queue(t, js, "Q")
	if err := s.wait("Q"); err != nil {
		t.Fatal(err)
	}
	publish(t, js, "Q", 10, 100)
	consume(t, c, 10)
	position := filepath.Join(dir, own+"Q", "obs", "d", "o.dat")
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); {
		if writesThrough(t, position) {
			return
		}
		publish(t, js, "Q", 1, 100) // JetStream writes it some time after an ack.
		consume(t, c, 1)
	}
	t.Error("the position of a consumer is not")
}
