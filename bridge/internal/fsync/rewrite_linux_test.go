package fsync

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/natstomp/natstomp/test/fixture/poll"
)

// hasSyncAttribute reports whether writes to a file are synchronous.
func hasSyncAttribute(t *testing.T, path string) bool {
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

func TestCompactedBlocksHaveSyncAttribute(t *testing.T) {
	t.Parallel()
	js, dir := startServer(t)
	s, err := New(dir, expectNoMorePubAcks, newStreamLookup(js))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Stop()
	c := createQueue(t, js, "Q")
	publish(t, js, "Q", 1000, 10_000)
	if err := s.waitForSync("Q"); err != nil {
		t.Fatal(err)
	}
	blockDir := filepath.Join(dir, globalAccountStreamsDir+"Q", "msgs")
	if hasSyncAttribute(t, filepath.Join(blockDir, "1.blk")) {
		t.Error("an ordinary block has the sync attribute")
	}
	consume(t, c, 1000)
	if !hasSyncAttribute(t, filepath.Join(blockDir, "1.blk")) {
		t.Error("a compacted block lacks the sync attribute")
	}
	// Create the file that JetStream would write when it compacts the block again. The file must inherit the sync
	// attribute even though no sync has run since the first compaction.
	compactedFile := filepath.Join(blockDir, "1.new")
	if err := os.WriteFile(compactedFile, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if !hasSyncAttribute(t, compactedFile) {
		t.Error("a block that is compacted twice lacks the sync attribute")
	}
}

func TestNewBlockLosesSyncAttributeWithoutSync(t *testing.T) {
	t.Parallel()
	r := newCompactionGuard()
	defer r.close()
	if r.inotify == nil {
		t.Skip("no inotify instance is available")
	}
	blockDir := &trackedDir{path: t.TempDir(), shouldSync: isBlockFile}
	if err := r.protectBlockDir(blockDir, false); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(blockDir.filePath("2.blk"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	poll.True(t, "the new block loses the sync attribute", func() bool { return !hasSyncAttribute(t, blockDir.filePath("2.blk")) })
}

func TestConsumerStateHasSyncAttribute(t *testing.T) {
	t.Parallel()
	js, dir := startServer(t)
	s, err := New(dir, expectNoMorePubAcks, newStreamLookup(js))
	if err != nil {
		t.Fatal(err)
	}
	defer s.Stop()
	c := createQueue(t, js, "Q")
	if err := s.waitForSync("Q"); err != nil {
		t.Fatal(err)
	}
	publish(t, js, "Q", 10, 100)
	consume(t, c, 10)
	stateFile := filepath.Join(dir, globalAccountStreamsDir+"Q", "obs", "d", "o.dat")
	poll.True(t, "the consumer's state file has the sync attribute", func() bool {
		// Each poll publishes and acks another message, because JetStream writes the consumer's state file only after
		// acks.
		publish(t, js, "Q", 1, 100)
		consume(t, c, 1)
		return hasSyncAttribute(t, stateFile)
	})
}
