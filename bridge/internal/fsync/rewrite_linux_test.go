package fsync

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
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

// trackQueue returns a tracker for a queue with one small, synced block. No Syncer runs in the background.
func trackQueue(t *testing.T, js jetstream.JetStream, dir string) (*trackedStream, jetstream.Consumer) {
	t.Helper()
	guard := newCompactionGuard()
	if t.Cleanup(guard.close); guard.inotify == nil {
		t.Skip("no inotify instance is available")
	}
	c := createQueue(t, js, "Q_a")
	publish(t, js, "Q_a", 10, 100)
	st := newTrackedStream(filepath.Join(dir, globalAccountStreamsDir, "Q_a"), guard, newJournal(dir, &Failure{}))
	if must(t, st.sync(false)); hasSyncAttribute(t, st.blockDir.path) {
		t.Fatal("the directory of a small queue has the sync attribute")
	}
	return st, c
}

// TestSparesProtectCompactions lets JetStream rewrite a small block before natstomp has noticed that it has grown.
func TestSparesProtectCompactions(t *testing.T) {
	t.Parallel()
	for name, rewrite := range map[string]func(*testing.T, jetstream.JetStream, jetstream.Consumer){
		"after acks": func(t *testing.T, js jetstream.JetStream, c jetstream.Consumer) {
			publish(t, js, "Q_a", 50, 100_000)
			consume(t, c, 40)
		},
		"after a purge": func(t *testing.T, js jetstream.JetStream, _ jetstream.Consumer) {
			publish(t, js, "Q_a", 30, 100_000)
			s, err := js.Stream(t.Context(), "Q_a")
			must(t, err)
			must(t, s.Purge(t.Context(), jetstream.WithPurgeSequence(39)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			js, dir := startServer(t)
			st, c := trackQueue(t, js, dir)
			st.compactionGuard.close()
			if rewrite(t, js, c); !hasSyncAttribute(t, st.blockDir.filePath("1.blk")) {
				t.Error("the rewritten block lacks the sync attribute")
			}
		})
	}
}

func TestGuardFollowsBlockSize(t *testing.T) {
	t.Parallel()
	js, dir := startServer(t)
	st, c := trackQueue(t, js, dir)
	emptyQueue := func(count int) {
		t.Helper()
		for range count {
			m, err := c.Next()
			must(t, err)
			must(t, m.DoubleAck(t.Context()))
		}
		poll.True(t, "the directory loses the sync attribute", func() bool {
			st.blockDir.listingValid = false // A late event for the large block can set the attribute again.
			must(t, st.sync(false))
			return !hasSyncAttribute(t, st.blockDir.path)
		})
		number := strings.TrimSuffix(st.blockDir.fileNames[0], "blk")
		got, _ := fs.Glob(os.DirFS(st.blockDir.path), "[0-9]*")
		if want := []string{number + "blk", number + "blk.tmp", number + "new"}; !slices.Equal(got, want) {
			t.Fatalf("got the files %v, want %v", got, want)
		}
		for i, name := range got {
			if isSpare := i > 0; hasSyncAttribute(t, st.blockDir.filePath(name)) != isSpare {
				t.Errorf("the sync attribute of %s is not %t", name, isSpare)
			}
		}
	}
	emptyQueue(10)
	must(t, os.Chtimes(st.blockDir.path, time.Time{}, time.Now().Add(-time.Hour))) // The listing then stays valid.
	must(t, st.sync(false))
	publish(t, js, "Q_a", 2, 600_000)
	if must(t, st.sync(false)); !hasSyncAttribute(t, st.blockDir.path) {
		t.Error("the directory of a large block lacks the sync attribute")
	}
	emptyQueue(2)
	publish(t, js, "Q_a", 8, 600_000)
	poll.True(t, "a full block is protected without a sync", func() bool { return hasSyncAttribute(t, st.blockDir.path) })
	emptyQueue(8)
}

// TestGuardOutlastsSyncs checks that a queue does not depend on its spares when no sync will replace them.
func TestGuardOutlastsSyncs(t *testing.T) {
	t.Parallel()
	for name, endSyncs := range map[string]func(*Syncer, *trackedStream){
		"after a failure": func(s *Syncer, st *trackedStream) {
			s.RecordFailure(unix.EIO)
			_ = s.sync(st, false)
		},
		"without a Syncer": func(s *Syncer, _ *trackedStream) { must(t, GuardQueues(s.dir)) },
	} {
		js, dir := startServer(t)
		st, _ := trackQueue(t, js, dir)
		if endSyncs(&Syncer{dir: dir}, st); !hasSyncAttribute(t, st.blockDir.path) {
			t.Errorf("%s: the directory lacks the sync attribute", name)
		}
	}
}

// TestCompactionInProgressIsProtected has a temporary file that was created before the guard had seen its block.
func TestCompactionInProgressIsProtected(t *testing.T) {
	t.Parallel()
	for _, mayUseSpares := range []bool{true, false} {
		guard, d := newCompactionGuard(), &trackedDir{path: t.TempDir(), shouldSync: isBlockFile}
		defer guard.close()
		for _, name := range []string{"1.new", "2.blk", "2.new", "3.blk"} {
			must(t, os.WriteFile(d.filePath(name), []byte(name), 0o600))
		}
		_, err := d.refreshListing()
		must(t, errors.Join(err, guard.protectBlockDir(d, mayUseSpares)))
		if path := d.filePath("2.new"); !hasSyncAttribute(t, path) || string(readFile(t, path)) != "2.new" {
			t.Errorf("with spares %t: the file was changed, or lacks the sync attribute", mayUseSpares)
		}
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
