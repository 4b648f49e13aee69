package fsync

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// copyStore returns a copy of the store, as a crash would leave it.
func (jt journalTest) copyStore() (dir string) {
	jt.backgroundMu.Lock()
	defer jt.backgroundMu.Unlock()
	jt.journal.writeMu.Lock()
	defer jt.journal.writeMu.Unlock()
	jt.journal.checkpoint.wg.Wait()
	dir = jt.t.TempDir()
	must(jt.t, os.CopyFS(dir, os.DirFS(jt.dir)))
	return dir
}

// startSecondBlock creates a queue, and empties it once. It returns the new block, relative to the store.
func (jt journalTest) startSecondBlock(name string, isSynced bool) (block string) {
	c := createQueue(jt.t, jt.js, name)
	publish(jt.t, jt.js, name, 1, 100)
	must(jt.t, jt.waitForSync(name))
	consume(jt.t, c, 1)
	if isSynced {
		publish(jt.t, jt.js, name, 1, 3*maxTailBytes)
		must(jt.t, jt.waitForSync(name))
		publish(jt.t, jt.js, name, 1, 2*maxTailBytes)
		must(jt.t, jt.waitForSync(name))
	}
	return globalAccountStreamsDir + name + "/msgs/2.blk"
}

func TestReplayFillsNewBlock(t *testing.T) {
	t.Parallel()
	jt, _ := newJournalTest(t)
	jt.backgroundMu.Lock()
	block := jt.startSecondBlock(QueueStreamPrefix+"a", true)
	jt.backgroundMu.Unlock()
	complete := readFile(t, filepath.Join(jt.dir, block))
	otherMessages := bytes.Repeat([]byte("?"), 100)
	for name, tt := range map[string]struct{ found, want []byte }{
		"empty":        {[]byte{}, complete},
		"zeros":        {make([]byte, len(complete)), complete},
		"partly there": {complete[:pageBytes], complete},
		"removed":      {nil, nil},
		"another file": {otherMessages, otherMessages},
	} {
		dir := jt.copyStore()
		path := filepath.Join(dir, block)
		must(t, os.Remove(path))
		if tt.found != nil {
			must(t, os.WriteFile(path, tt.found, 0o600))
		}
		must(t, replayQuietly(dir))
		if got, _ := os.ReadFile(path); !bytes.Equal(got, tt.want) || (got == nil) != (tt.want == nil) {
			t.Errorf("%s: got %d bytes, want %d", name, len(got), len(tt.want))
		}
	}
}

// TestRecreatedQueueGetsNoOldBlock loses the content of a block whose name the deleted queue had too.
func TestRecreatedQueueGetsNoOldBlock(t *testing.T) {
	t.Parallel()
	for _, isInNextLap := range []bool{false, true} {
		jt, _ := newJournalTest(t)
		const name = QueueStreamPrefix + "a"
		jt.backgroundMu.Lock()
		jt.startSecondBlock(name, true)
		full := jt.readJournal()
		if isInNextLap {
			jt.fillJournal()
		}
		must(t, jt.js.DeleteStream(t.Context(), name))
		block := jt.startSecondBlock(name, false)
		dir := t.TempDir()
		must(t, os.CopyFS(filepath.Join(dir, filepath.Dir(block)), os.DirFS(filepath.Join(jt.dir, filepath.Dir(block)))))
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, journalPath)), 0o700))
		must(t, os.WriteFile(filepath.Join(dir, secondJournalPath), jt.readJournal(), 0o600))
		jt.backgroundMu.Unlock()
		if isInNextLap {
			must(t, os.WriteFile(filepath.Join(dir, journalPath), full, 0o600))
		}
		must(t, errors.Join(os.Truncate(filepath.Join(dir, block), 0), replayQuietly(dir)))
		if size := len(readFile(t, filepath.Join(dir, block))); size > 0 {
			t.Errorf("in the next lap %t: the replay has written %d bytes of the deleted queue", isInNextLap, size)
		}
	}
}

func TestJournalGrowsOnlyForLargeBatches(t *testing.T) {
	t.Parallel()
	f, err := createJournalFile(t.TempDir(), journalPath, 1)
	must(t, err)
	defer f.file.Close()
	mayGrow := func(size int64) bool { return size <= 3*JournalBytes }
	for _, tt := range []struct{ batchBytes, wantLapSize, wantFileSize int64 }{
		{minGrowingBatchBytes, 3 * JournalBytes, 3 * JournalBytes},
		{minGrowingBatchBytes / 2, JournalBytes, JournalBytes},
	} {
		for batch := make([]byte, tt.batchBytes); f.roomAfter(batch, mayGrow) >= 0; f.batchCount++ {
			f.offset += tt.batchBytes + checksumBytes
		}
		if f.offset > tt.wantLapSize || f.offset < tt.wantLapSize-2*tt.batchBytes {
			t.Errorf("batches of %d bytes: the lap ends at %d, want %d", tt.batchBytes, f.offset, tt.wantLapSize)
		}
		must(t, f.startLap(f.lapID+2))
		if content := readFile(t, f.path); int64(len(content)) != tt.wantFileSize || parseJournal(content).isDamaged {
			t.Errorf("batches of %d bytes: the file has %d bytes or is damaged, want %d", tt.batchBytes, len(content), tt.wantFileSize)
		}
	}
}

func TestHeavyStreamsTakeTurns(t *testing.T) {
	t.Parallel()
	js, dir := startServer(t)
	s := newSyncer(dir, expectNoMorePubAcks, newStreamLookup(js))
	defer s.asyncSyncer.close()
	defer s.compactionGuard.close()
	var notified []string
	wait := func(name string, size int, ticket Ticket) {
		if _, err := js.Stream(t.Context(), name); errors.Is(err, jetstream.ErrStreamNotFound) {
			createQueue(t, js, name)
		}
		publish(t, js, name, 2, size)
		s.NotifyEventually(name, ticket, func(err error) {
			must(t, err)
			notified = append(notified, name)
		})
	}
	expectRound := func(want ...string) {
		t.Helper()
		notified = nil
		s.syncStreamsWithWaiters()
		if slices.Sort(notified); !slices.Equal(notified, want) {
			t.Fatalf("the round has served %v, want %v", notified, want)
		}
	}
	const heavy = maxHeavyBytes / 2
	for _, name := range []string{"A", "B", "deferred"} {
		wait(name, heavy, 0)
	}
	expectRound("A", "B", "deferred")
	wait("A", heavy, 0)
	wait("B", heavy, 0)
	wait("deferred", heavy, s.NewTicket()) // A transaction relies on the next round.
	wait("light", 100, 0)
	expectRound("A", "deferred", "light")
	wait("A", heavy, 0)
	wait("light", 100, 0)
	expectRound("B", "light")
	expectRound("A")
}

// noteList is a NoteSource.
type noteList struct {
	mu          sync.Mutex
	fresh, kept []Note
}

func (l *noteList) supply(isNewLap bool, add func(Note)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if isNewLap {
		l.fresh = append(l.fresh, l.kept...)
	}
	for _, n := range l.fresh {
		add(n)
	}
	l.fresh = nil
}

func TestNeededNotesOutliveLaps(t *testing.T) {
	t.Parallel()
	kept := Note{"kept", []byte("needed")}
	list := &noteList{fresh: []Note{kept}, kept: []Note{kept}}
	jt, _ := newJournalTestWith(t, JournalConfig{Notes: list.supply})
	var last Note
	for lap := range 4 {
		jt.fillJournal()
		last = Note{"passing", fmt.Append(nil, lap)}
		list.mu.Lock()
		list.fresh = append(list.fresh, last)
		list.mu.Unlock()
		must(t, jt.waitForSync(noStream))
	}
	jt.send(100) // This starts the checkpoint of the previous lap.
	expectNotes := func(dir string, want ...Note) {
		t.Helper()
		got, err := ReplayJournal(dir, slog.New(slog.DiscardHandler))
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %q and the error %v, want %q", got, err, want)
		}
	}
	dir := jt.copyStore()
	expectNotes(dir, last, kept)
	expectNotes(dir, last, kept) // The first start has failed.
	must(t, DiscardNotes(dir))
	expectNotes(dir)

	must(t, jt.Stop())
	expectNotes(jt.dir, kept)
	must(t, os.Truncate(filepath.Join(jt.dir, NotesPath), 20))
	expectNotes(jt.dir)
	if _, err := os.Stat(filepath.Join(jt.dir, DamagedJournalPath)); err != nil {
		t.Errorf("the damaged notes are not reported: %v", err)
	}
}
