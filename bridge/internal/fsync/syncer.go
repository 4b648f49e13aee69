package fsync

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxParallelSyncs is how many streams are synced at the same time for callers of NotifyWhenSynced.
	maxParallelSyncs = 64
	// maxDeferral is the longest time for which NotifyEventually puts off a sync.
	maxDeferral = 20 * time.Millisecond
	// globalAccountStreamsDir is the directory of natstomp's streams, relative to the store. "$G" is NATS's global
	// account.
	globalAccountStreamsDir = "$G/streams/"
	// noStream is the name under which callers wait for the notes.
	noStream = ""
)

// SupportedOnThisOS reports whether a Syncer can be used on this platform. On Windows, JetStream could not replace a
// file while the Syncer has it open.
const SupportedOnThisOS = runtime.GOOS != "windows"

// ErrStopped is returned after the Syncer has been stopped.
var ErrStopped = errors.New("stopped")

// Syncer syncs the streams of a JetStream store to disk. It groups the calls of NotifyWhenSynced into rounds. A round
// syncs each requested stream once, however many callers are waiting for it. A Syncer is safe for concurrent use.
type Syncer struct {
	Failure
	dir string
	// compactionGuard keeps a power cut from destroying a block file that JetStream has just compacted.
	compactionGuard    *compactionGuard
	expectsMorePubAcks func() bool
	lookupStream       StreamLookupFunc
	asyncSyncer        asyncSyncer // only used by the runGroupCommits goroutine, so it needs no lock
	hasPutOffStreams   bool        // likewise; the last round has left heavy streams to the next
	journal            *journal

	wake chan struct{}
	stop chan struct{}
	wg   sync.WaitGroup

	// backgroundMu is held during syncChangedStreams. Lock it before mu and before any stream.
	backgroundMu sync.Mutex
	watcher      changeWatcher // guarded by backgroundMu
	// isStreamListCurrent is true if streams has an entry for every stream in the store, and watcher will report new
	// and deleted streams.
	isStreamListCurrent atomic.Bool

	mu              sync.Mutex
	streams         map[string]*trackedStream // guarded by mu; by path relative to dir
	waitersByStream map[string]*waiterList    // guarded by mu; the callbacks for the next round, by stream name
	waiterListCount uint64                    // guarded by mu
	stopped         bool                      // guarded by mu; no new waiters are accepted
	isRoundDue      bool                      // guarded by mu; one of the waiters needs an immediate sync

	deferralTimer *time.Timer   // starts a round for waiters that need no immediate sync
	hurryCount    atomic.Uint64 // the number of calls of Hurry
}

// New starts a Syncer for dir, the existing "jetstream" directory of a server. expectsMorePubAcks reports whether more
// PubAcks are about to arrive, in which case the next sync is delayed briefly. lookup is called for a stream whose
// files are missing. The caller must call Stop after the server has stopped.
func New(dir string, expectsMorePubAcks func() bool, lookup StreamLookupFunc) (*Syncer, error) {
	accountDirs, err := os.ReadDir(dir)
	for _, account := range accountDirs {
		err = errors.Join(err, SyncDir(filepath.Join(dir, account.Name())))
	}
	if err = errors.Join(err, SyncDir(dir), SyncDir(filepath.Dir(dir))); err != nil {
		return nil, err
	}
	return startSyncer(dir, expectsMorePubAcks, lookup), nil
}

func startSyncer(dir string, expectsMorePubAcks func() bool, lookup StreamLookupFunc) *Syncer {
	s := newSyncer(dir, expectsMorePubAcks, lookup)
	s.wg.Go(s.runGroupCommits)
	s.wg.Go(s.runBackgroundSync)
	return s
}

func newSyncer(dir string, expectsMorePubAcks func() bool, lookup StreamLookupFunc) *Syncer {
	s := &Syncer{
		dir: filepath.Clean(dir), expectsMorePubAcks: expectsMorePubAcks, lookupStream: lookup, wake: make(chan struct{}, 1), stop: make(chan struct{}),
		streams: make(map[string]*trackedStream), waitersByStream: make(map[string]*waiterList),
		deferralTimer: time.NewTimer(maxDeferral), compactionGuard: newCompactionGuard(),
	}
	s.journal = newJournal(s.dir, &s.Failure)
	return s
}

// OpenJournal creates two journal files of JournalBytes, and starts to use them. ReplayJournal must have run before the
// server started. After an error, the Syncer works without a journal. The error is errors.ErrUnsupported on a platform
// or file system that can have none.
func (s *Syncer) OpenJournal(cfg JournalConfig) error { return s.journal.open(cfg) }

// NotifyWhenSynced calls done when the named stream is on disk. That includes all messages that JetStream acknowledged
// before this call, and the configuration of the stream and its consumers. An error means that some of this data may
// not be on disk. A call during a round of syncs is served by a later round. done must not block.
//
// Waiters are called only at the end of a round. By then, the streams of all earlier callers of NotifyEventually with a
// ticket have been synced too.
//
// For a memory stream or a deleted stream, done gets nil. For any other stream whose files are missing, done gets
// errFilesNotFound.
func (s *Syncer) NotifyWhenSynced(name string, done func(error)) { s.NotifyEventually(name, 0, done) }

// Ticket permits NotifyEventually to put off a sync. It is valid until the next call of Hurry. The zero Ticket is never
// valid.
type Ticket uint64

// NewTicket returns a valid Ticket. Get it before a publish begins, so that Hurry also covers the publishes whose
// PubAcks have not arrived yet.
func (s *Syncer) NewTicket() Ticket { return Ticket(s.hurryCount.Load() + 1) }

// NotifyEventually is like NotifyWhenSynced, but starts no round of syncs if ticket is still valid. The caller is then
// served by the next round, which begins after maxDeferral at the latest.
func (s *Syncer) NotifyEventually(name string, ticket Ticket, done func(error)) {
	s.mu.Lock()
	if s.stopped {
		s.mu.Unlock()
		done(ErrStopped)
		return
	}
	wasRoundDue := s.isRoundDue
	isRoundDue := wasRoundDue || ticket != s.NewTicket()
	if s.isRoundDue = isRoundDue; !isRoundDue && len(s.waitersByStream) == 0 {
		s.deferralTimer.Reset(maxDeferral)
	}
	waiters := s.waitersByStream[name]
	if waiters == nil {
		waiters = &waiterList{number: s.waiterListCount}
		s.waiterListCount++
		s.waitersByStream[name] = waiters
	}
	waiters.callbacks = append(waiters.callbacks, done)
	waiters.hasTicket = waiters.hasTicket || ticket != 0
	s.mu.Unlock()
	if isRoundDue && (!wasRoundDue || !s.expectsMorePubAcks()) {
		s.wakeGroupCommit()
	}
}

// Hurry starts the syncs that have been put off, and invalidates all tickets. It does not wait.
func (s *Syncer) Hurry() {
	s.hurryCount.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isRoundDue && len(s.waitersByStream) > 0 {
		s.isRoundDue = true
		s.wakeGroupCommit()
	}
}

func (s *Syncer) wakeGroupCommit() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// trackStream returns the tracker of a stream, and creates it if necessary. The caller must hold s.mu.
func (s *Syncer) trackStream(relativePath string) *trackedStream {
	st := s.streams[relativePath]
	if st == nil {
		st = newTrackedStream(filepath.Join(s.dir, relativePath), s.compactionGuard, s.journal)
		s.streams[relativePath] = st
	}
	return st
}

// syncAll calls syncStream for each stream, with at most maxParallel calls at a time, and returns the result of each
// call.
func syncAll(streams []*trackedStream, maxParallel int, syncStream func(*trackedStream) error) []error {
	var (
		wg        sync.WaitGroup
		errs      = make([]error, len(streams))
		nextIndex atomic.Int64
	)
	runWorker := func() {
		for i := nextIndex.Add(1) - 1; i < int64(len(streams)); i = nextIndex.Add(1) - 1 {
			errs[i] = syncStream(streams[i])
		}
	}
	for range min(maxParallel, len(streams)) - 1 {
		wg.Go(runWorker)
	}
	runWorker()
	wg.Wait()
	return errs
}

// sync flushes the stream's changed files to disk, except for what the journal has. If includeConsumerState is set,
// it also flushes consumer state. It returns errFilesNotFound if the stream has no directory or no block.
func (s *Syncer) sync(st *trackedStream, includeConsumerState bool) error {
	st.mu.Lock()
	defer st.mu.Unlock()
	if err := s.Err(); err != nil {
		_ = enableSyncWrites(st.blockDir.path) // Acks still cause compactions, and no sync will replace their spares.
		return err
	}
	err := st.sync(includeConsumerState)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err = os.Stat(s.dir); err == nil {
			return errFilesNotFound
		}
		err = &syncError{err} // The store directory itself is missing, which counts as a failed sync.
	}
	return s.recordIfSyncError(err)
}

// Stop syncs the whole store, including consumer state, and stops the Syncer. Call it after the server has stopped. An
// error means that some data may not be on disk.
func (s *Syncer) Stop() error {
	s.mu.Lock()
	s.stopped = true
	s.mu.Unlock()
	close(s.stop)
	s.wg.Wait()
	defer s.compactionGuard.close()
	s.backgroundMu.Lock()
	defer s.backgroundMu.Unlock()
	defer s.watcher.close()
	err := s.listStreams()
	// The watcher does not cover consumer state, so the idle streams are included.
	streams := s.selectStreams(func(*trackedStream) bool { return true })
	errs := syncAll(streams, maxBackgroundSyncs, func(st *trackedStream) error { return s.syncIfPresent(st, true) })
	return cmp.Or(errors.Join(err, errors.Join(errs...), s.syncRemovals(), s.journal.close()), s.Err())
}
