package fsync

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	content, err := os.ReadFile(path)
	must(t, err)
	return content
}

func replayQuietly(dir string) error {
	_, err := ReplayJournal(dir, slog.New(slog.DiscardHandler))
	return err
}

// journaledBlock is the first block of the queue in a journalTest, relative to the "jetstream" directory.
const journaledBlock = globalAccountStreamsDir + "Q/msgs/1.blk"

// journalTest is a Syncer with a journal, and a queue whose first message is on disk.
type journalTest struct {
	*Syncer
	t  *testing.T
	js jetstream.JetStream
}

func newJournalTest(t *testing.T) (jt journalTest, syncedBlock []byte) {
	t.Helper()
	return newJournalTestWith(t, JournalConfig{})
}

func newJournalTestWith(t *testing.T, cfg JournalConfig) (jt journalTest, syncedBlock []byte) {
	t.Helper()
	js, dir := startServer(t)
	jt = journalTest{startSyncer(dir, expectNoMorePubAcks, newStreamLookup(js)), t, js}
	t.Cleanup(func() {
		if !jt.stopped {
			must(t, jt.Stop())
		}
	})
	err := jt.OpenJournal(cfg)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip("the file system does not report when a file was created")
	}
	must(t, err)
	jt.journal.takesNewBlocks = true // The tests cut no power.
	createQueue(t, js, "Q")
	return jt, jt.send(100)
}

// send stores and syncs one message of each size, and returns the content of journaledBlock.
func (jt journalTest) send(bodySizes ...int) []byte {
	jt.t.Helper()
	jt.backgroundMu.Lock() // A sync in the middle of a write would bypass the journal.
	defer jt.backgroundMu.Unlock()
	for _, size := range bodySizes {
		_, err := jt.js.Publish(jt.t.Context(), "Q", bytes.Repeat([]byte("x"), size))
		must(jt.t, errors.Join(err, jt.waitForSync("Q")))
	}
	return readFile(jt.t, filepath.Join(jt.dir, journaledBlock))
}

// readJournal returns the content of the active file.
func (jt journalTest) readJournal() []byte {
	jt.journal.writeMu.Lock()
	defer jt.journal.writeMu.Unlock()
	return readFile(jt.t, jt.journal.active.path)
}

// fillJournal leaves no room for another batch.
func (jt journalTest) fillJournal() {
	jt.journal.writeMu.Lock()
	defer jt.journal.writeMu.Unlock()
	jt.journal.active.offset = JournalBytes - 20
	jt.journal.active.savedOffset = jt.journal.active.offset
}

// replay runs ReplayJournal on a store with the given files. A nil block does not exist.
func replay(t *testing.T, journal, block []byte) (newBlock []byte, isDamaged, hasWarning bool) {
	t.Helper()
	dir := t.TempDir()
	for name, content := range map[string][]byte{journalPath: journal, journaledBlock: block} {
		if must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700)); content != nil {
			must(t, os.WriteFile(filepath.Join(dir, name), content, 0o600))
		}
	}
	var log strings.Builder
	_, err := ReplayJournal(dir, slog.New(slog.NewTextHandler(&log, nil)))
	must(t, err)
	if _, err := os.Stat(filepath.Join(dir, journalPath)); err == nil {
		t.Error("the journal is still there")
	}
	newBlock, _ = os.ReadFile(filepath.Join(dir, journaledBlock))
	_, err = os.Stat(filepath.Join(dir, DamagedJournalPath))
	return newBlock, err == nil, strings.Contains(log.String(), "WARN")
}

func TestReplayOnlyCompletesWrites(t *testing.T) {
	t.Parallel()
	jt, synced := newJournalTest(t)
	second := jt.send(5000)
	complete, journal := jt.send(5000, 5000), jt.readJournal()
	withHole := slices.Clone(complete)
	clear(withHole[pageBytes : 2*pageBytes])
	compacted := slices.Concat(synced, complete[len(second):])
	for name, tt := range map[string]struct {
		block, want []byte
		wantWarning bool
	}{
		"complete":       {complete, complete, false},
		"without tails":  {synced, complete, false},
		"cut in a tail":  {complete[:2*pageBytes], complete, false},
		"with a hole":    {withHole, complete, false},
		"removed":        {nil, nil, false},
		"recreated":      {[]byte{}, []byte{}, true},
		"without anchor": {complete[len(synced):], complete[len(synced):], true},
		"compacted":      {compacted, compacted, true},
	} {
		got, isDamaged, hasWarning := replay(t, journal, tt.block)
		if !bytes.Equal(got, tt.want) || (got == nil) != (tt.want == nil) || isDamaged || hasWarning != tt.wantWarning {
			t.Errorf("%s: got %d bytes, damage %t and warning %t; want %d bytes", name, len(got), isDamaged, hasWarning, len(tt.want))
		}
	}
}

// TestReplayOverwritesOldDiskContent has a block whose size has reached the disk without its data.
func TestReplayOverwritesOldDiskContent(t *testing.T) {
	t.Parallel()
	jt, synced := newJournalTest(t)
	complete, journal := jt.send(5000, 5000), jt.readJournal()
	must(t, jt.Stop())
	path, unwritten := filepath.Join(jt.dir, journaledBlock), bytes.Repeat([]byte("?"), len(complete)-len(synced))
	must(t, os.WriteFile(path, slices.Concat(synced, unwritten), 0o600))
	must(t, os.WriteFile(filepath.Join(jt.dir, journalPath), journal, 0o600))
	if must(t, replayQuietly(jt.dir)); !bytes.Equal(readFile(t, path), complete) {
		t.Error("the block is not complete")
	}
}

func TestDamagedJournalIsReported(t *testing.T) {
	t.Parallel()
	bubble.Run(t, testDamagedJournalIsReported)
}

func testDamagedJournalIsReported(t *testing.T) {
	jt, synced := newJournalTest(t)
	second, third := jt.send(100), jt.send(100)
	if parseJournal(slices.Concat(jt.readJournal()[:pageBytes], make([]byte, JournalBytes-pageBytes))).isDamaged {
		t.Fatal("the offset was saved before the background sync")
	}
	time.Sleep(backgroundSyncInterval) // The background sync saves the end of the second batch in the first page.
	bubble.Settle()
	complete, journal := jt.send(100), jt.readJournal()
	batchBytes := bytes.Index(journal[pageBytes+1:], journal[pageBytes:][:lapIDBytes]) + 1
	flip := func(offset int) []byte {
		content := slices.Clone(journal)
		content[offset] ^= 0x80
		return content
	}
	zerosFrom := func(offset int) []byte { return slices.Concat(journal[:offset], make([]byte, JournalBytes-offset)) }
	for name, tt := range map[string]struct {
		journal, block, want []byte
		wantDamage           bool
	}{
		"header":          {flip(len(journalMagic)), synced, complete, true},
		"first lap ID":    {flip(pageBytes), second, complete, true},
		"second length":   {flip(pageBytes + batchBytes + batchHeaderBytes - 1), synced, second, true},
		"second data":     {flip(pageBytes + batchBytes + 100), synced, second, true},
		"truncated":       {journal[:pageBytes+2*batchBytes], synced, third, true},
		"empty":           {[]byte{}, synced, synced, true},
		"zeros":           {zerosFrom(0), synced, synced, true},
		"no batch":        {zerosFrom(pageBytes), synced, synced, true},
		"only one batch":  {zerosFrom(pageBytes + batchBytes), synced, second, true},
		"part of a batch": {zerosFrom(pageBytes + batchBytes + 100), synced, second, true},
		"torn last write": {flip(pageBytes + 2*batchBytes + 100), synced, third, false},
	} {
		got, isDamaged, hasWarning := replay(t, tt.journal, tt.block)
		if !bytes.Equal(got, tt.want) || isDamaged != tt.wantDamage || !isDamaged && !hasWarning {
			t.Errorf("%s: got %d bytes, damage %t and warning %t; want %d bytes", name, len(got), isDamaged, hasWarning, len(tt.want))
		}
	}
}

// TestReplacedBlockLosesItsTails replaces a block with its beginning, as a compaction does if only old messages remain.
func TestReplacedBlockLosesItsTails(t *testing.T) {
	t.Parallel()
	jt, synced := newJournalTest(t)
	jt.send(100, 100, 1e6, 1e6, 1e6, 1e6, 1e6) // The last message starts a second block.
	must(t, errors.Join(WriteFile(filepath.Join(jt.dir, journaledBlock), synced), jt.Sync()))
	if got, _, _ := replay(t, jt.readJournal(), synced); !bytes.Equal(got, synced) {
		t.Errorf("the replay has added %d bytes", len(got)-len(synced))
	}
}

// TestRecreatedBlockIsSynced checks that a new, longer file is not mistaken for an append, even with the same inode.
func TestRecreatedBlockIsSynced(t *testing.T) {
	t.Parallel()
	jt, _ := newJournalTest(t)
	path := filepath.Join(jt.dir, journaledBlock)
	earlierFile := identifyPath(path)
	if earlierFile.createdAt--; jt.journal.addAppend(path, earlierFile, 50, 100) {
		t.Error("the journal has taken the tail of another file")
	}
	must(t, jt.js.DeleteStream(t.Context(), "Q"))
	createQueue(t, jt.js, "Q")
	jt.send(200)
	if lap := parseJournal(jt.readJournal()); len(lap.tailsByPath) > 0 {
		t.Error("the journal has taken the first message of a new block")
	}
}

func TestJournalStartsNewLap(t *testing.T) {
	t.Parallel()
	jt, _ := newJournalTest(t)
	jt.send(100, 100, 100)
	synced := jt.send(100)
	jt.fillJournal()
	complete, journal := jt.send(10), jt.readJournal()
	if tails := parseJournal(journal).tailsByPath[journaledBlock]; len(tails) != 1 {
		t.Errorf("got %d tails, want only that of the new lap", len(tails))
	}
	if got, isDamaged, hasWarning := replay(t, journal, synced); !bytes.Equal(got, complete) || isDamaged || hasWarning {
		t.Errorf("got %d bytes, damage %t and warning %t; want %d bytes", len(got), isDamaged, hasWarning, len(complete))
	}
	must(t, jt.Stop())
	if _, err := os.Stat(filepath.Join(jt.dir, journalPath)); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("after Stop: got %v, want no journal", err)
	}
}

// TestTailsAreWrittenBeforeNotification has several streams in a round, and a background sync that competes with it.
func TestTailsAreWrittenBeforeNotification(t *testing.T) {
	t.Parallel()
	jt, _ := newJournalTest(t)
	names := []string{"A", "B", "C", "D"}
	for _, name := range names {
		createQueue(t, jt.js, name)
		publish(t, jt.js, name, 1, 100)
	}
	must(t, jt.Sync())
	for want := 1; want <= 3; want++ {
		for _, name := range names {
			publish(t, jt.js, name, 1, 100)
		}
		results := make(chan error, len(names)+1)
		go func() { results <- jt.Sync() }()
		for _, name := range names {
			jt.NotifyWhenSynced(name, func(err error) {
				content, _ := os.ReadFile(filepath.Join(jt.dir, journalPath))
				if got := len(parseJournal(content).tailsByPath[globalAccountStreamsDir+name+"/msgs/1.blk"]); got != want {
					err = fmt.Errorf("%s has %d tails, want %d", name, got, want)
				}
				results <- err
			})
		}
		for range cap(results) {
			must(t, <-results)
		}
	}
}

func TestFailedJournalWriteIsPermanent(t *testing.T) {
	t.Parallel()
	jt, synced := newJournalTest(t)
	confirmed := jt.send(100)
	must(t, jt.journal.active.file.Close())
	publish(t, jt.js, "Q", 1, 100)
	for _, err := range []error{jt.waitForSync("Q"), jt.waitForSync("Q"), jt.Stop()} {
		if !errors.Is(err, ErrSyncFailed) {
			t.Errorf("got %v, want %v", err, ErrSyncFailed)
		}
	}
	if got, _, _ := replay(t, jt.readJournal(), synced); !bytes.Equal(got, confirmed) {
		t.Errorf("got %d bytes, want %d", len(got), len(confirmed))
	}
}

// TestCheckpointWaitsForOtherSyncs has a sync that has received the kernel's only report of an error, but has not yet
// recorded it. The checkpoint's own syncs succeed.
func TestCheckpointWaitsForOtherSyncs(t *testing.T) {
	t.Parallel()
	jt, _ := newJournalTest(t)
	jt.send(100)
	jt.fillJournal()
	jt.send(100)
	jt.backgroundMu.Lock()
	jt.journal.syncsMu.RLock()
	jt.journal.writeMu.Lock()
	jt.journal.checkpoint.run(false)
	jt.journal.writeMu.Unlock()
	poll.True(t, "the checkpoint waits", func() bool {
		isFree := jt.journal.syncsMu.TryRLock()
		if isFree {
			jt.journal.syncsMu.RUnlock()
		}
		return !isFree
	})
	jt.RecordFailure(syscall.EIO)
	jt.journal.syncsMu.RUnlock()
	jt.backgroundMu.Unlock()
	if err := jt.Stop(); !errors.Is(err, ErrSyncFailed) {
		t.Errorf("got %v, want %v", err, ErrSyncFailed)
	}
	if len(parseJournal(readFile(t, jt.journal.spare.path)).tailsByPath) == 0 {
		t.Error("the journal has lost its tails")
	}
}

// FuzzParseJournal gives arbitrary tails a valid checksum, and appends arbitrary bytes.
func FuzzParseJournal(f *testing.F) {
	for _, path := range []string{journaledBlock, "../outside"} {
		for _, offset := range []int64{100, newBlockOffset, noteOffset} {
			r := newRound(0, nil)
			r.addTail(path, fileID{}, offset, 50)
			f.Add(r.batch[batchHeaderBytes:], []byte("a lap ID\xff\xff\xff\xff"))
		}
	}
	f.Fuzz(func(t *testing.T, tails, rest []byte) {
		lapID := binary.LittleEndian.Uint64([]byte("a lap ID"))
		content := make([]byte, pageBytes)
		copy(content, append([]byte(journalMagic), sealBatch(make([]byte, batchHeaderBytes+8), lapID)...))
		batch := sealBatch(append(make([]byte, batchHeaderBytes), tails...), lapID)
		for path := range parseJournal(slices.Concat(content, batch, rest)).tailsByPath {
			if !filepath.IsLocal(path) {
				t.Errorf("the path %q is outside the store", path)
			}
		}
	})
}
