package fsync

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// interval is how often everything is put on disk that nobody waits for.
	interval = time.Second
	// busy is how long after its round a stream is left out of that: the next round would have to wait for it.
	busy = interval / 10
	// most is how many streams are put on disk at a time.
	most = 64
	// behind is the same for those that nobody waits for.
	behind = 4
	// patience is how long a sync waits at least for acknowledgements that are about to come, and what part of its time it waits on a slow
	// disk: who is acknowledged when it has begun waits for two.
	patience     = 100 * time.Microsecond
	patiencePart = 4
	// patientStreams is for how many streams of a round it waits so long.
	patientStreams = 8
	// patienceMost bounds all that, for the rounds after one in which the disk stood still.
	patienceMost = 50 * time.Millisecond
	// own begins the directories of the streams that are waited for: those of natstomp's own account.
	own = "$G/streams/"
)

// Supported says that a Syncer can be used. On Windows JetStream could not replace a file while it is being synced.
const Supported = runtime.GOOS != "windows"

var (
	// ErrFailed says that the disk did not take what was written. The system tells that once and forgets the data, so no later
	// success is worth anything: only a new start on the same directory, after Reread, shows what is there.
	ErrFailed = errors.New("the disk did not take what was written")
	// ErrStopped says that the Syncer has ended.
	ErrStopped = errors.New("stopped")
)

// Syncer puts the streams of a JetStream store on disk. It is safe for concurrent use.
type Syncer struct {
	dir      string
	rewrites *rewrites // nil where its file system keeps the order: see rewrite_linux.go
	more     func() bool
	lookup   LookupFunc
	fault    atomic.Pointer[error]
	aio      aio // owned by serve

	wake chan struct{}
	stop chan struct{}
	wg   sync.WaitGroup

	mu      sync.Mutex
	streams map[string]*stream       // guarded by mu; by directory within dir
	waiting map[string][]func(error) // guarded by mu; by stream, for the next round
	ended   bool                     // guarded by mu; nobody waits any more
}

// New returns a Syncer that has begun to put the store in dir on disk: the "jetstream" directory of a server, which exists. more says that
// JetStream is about to acknowledge more, so that it is worth waiting for a moment. The caller ends it with Stop, after the server.
func New(dir string, more func() bool, lookup LookupFunc) (*Syncer, error) {
	ordered, err := keepsOrder(dir)
	if err != nil {
		return nil, err
	}
	accounts, err := os.ReadDir(dir)
	for _, account := range accounts {
		err = errors.Join(err, SyncNames(filepath.Join(dir, account.Name())))
	}
	if err = errors.Join(err, SyncNames(dir), SyncNames(filepath.Dir(dir))); err != nil {
		return nil, err
	}
	return start(dir, more, lookup, ordered), nil
}

func start(dir string, more func() bool, lookup LookupFunc, ordered bool) *Syncer {
	s := &Syncer{
		dir: dir, more: more, lookup: lookup, wake: make(chan struct{}, 1), stop: make(chan struct{}),
		streams: make(map[string]*stream), waiting: make(map[string][]func(error)),
	}
	if !ordered {
		s.rewrites = newRewrites()
	}
	s.wg.Go(s.serve)
	s.wg.Go(s.run)
	return s
}

// Fault is nil, or wraps ErrFailed from the first sync on that has failed.
func (s *Syncer) Fault() error {
	if err := s.fault.Load(); err != nil {
		return *err
	}
	return nil
}

// Fail notes that a sync of the store has failed. Only the first who syncs is told, which may be the server itself.
func (s *Syncer) Fail(err error) {
	err = fmt.Errorf("%w: %w", ErrFailed, err)
	s.fault.CompareAndSwap(nil, &err)
}

// Wait calls done when everything is on disk that JetStream has acknowledged for a stream before this call, and what the stream and its
// consumers are; or with why it may not be. Who comes during a round is served by the next, together with others. done must
// not block. A stream without files is one in memory, or deleted: there is nothing to wait for.
func (s *Syncer) Wait(name string, done func(error)) {
	s.mu.Lock()
	if s.ended {
		s.mu.Unlock()
		done(ErrStopped)
		return
	}
	first := len(s.waiting) == 0
	s.waiting[name] = append(s.waiting[name], done)
	s.mu.Unlock()
	if first || !s.more() {
		select {
		case s.wake <- struct{}{}:
		default:
		}
	}
}

// find returns a stream by its directory within dir. s.mu is held.
func (s *Syncer) find(at string) *stream {
	st := s.streams[at]
	if st == nil {
		st = newStream(filepath.Join(s.dir, at), s.rewrites)
		s.streams[at] = st
	}
	return st
}

// serve makes one round after the other for those who wait, and a last one after the end.
func (s *Syncer) serve() {
	defer s.aio.close()
	var limit time.Duration
	for {
		select {
		case <-s.wake:
		case <-s.stop:
			s.round()
			return
		}
		s.linger(max(patience, limit))
		began := time.Now()
		if streams := s.round(); streams > 0 { // It falls slowly: else one short round would cut the next one short, too.
			limit = max(limit/2, time.Since(began)/patiencePart*time.Duration(min(streams, patientStreams)))
			limit = min(limit, patienceMost)
		}
	}
}

// linger waits for acknowledgements that are about to come, up to a limit.
func (s *Syncer) linger(limit time.Duration) {
	for began := time.Now(); ; {
		runtime.Gosched() // Who is about to publish goes first.
		left := limit - time.Since(began)
		if left <= 0 || !s.more() {
			return
		}
		select {
		case <-s.wake:
		case <-time.After(left):
		}
	}
}

// round puts the streams on disk that somebody waits for, and tells them, and returns how many they were.
func (s *Syncer) round() int {
	s.mu.Lock()
	waiting := make(map[*stream][]func(error), len(s.waiting))
	for name, done := range s.waiting {
		st := s.find(own + name)
		waiting[st], st.awaited = done, time.Now()
	}
	clear(s.waiting)
	s.mu.Unlock()
	list := slices.Collect(maps.Keys(waiting))
	tell := func(st *stream, err error) {
		for _, done := range waiting[st] {
			done(err)
		}
		delete(waiting, st)
	}
	if len(list) > 1 {
		for part := range slices.Chunk(list, most) {
			for _, st := range s.syncGrown(part) {
				tell(st, s.Fault())
			}
		}
	}
	rest := slices.Collect(maps.Keys(waiting))
	for i, err := range syncAll(rest, most, s.syncAwaited) {
		tell(rest[i], err)
	}
	return len(list)
}

// syncGrown puts the newest blocks of streams on disk, together, and returns the streams of which nothing else has changed.
func (s *Syncer) syncGrown(list []*stream) (synced []*stream) {
	var (
		grown  []*stream
		blocks []os.FileInfo
		paths  []string
	)
	for _, st := range list {
		st.files.Lock() // Nobody else holds more than one.
		defer st.files.Unlock()
		if block := st.grown(); block != nil {
			grown, blocks, paths = append(grown, st), append(blocks, block), append(paths, st.blocks.file(block.Name()))
		}
	}
	s.aio.submit(paths)
	complete := make([]bool, len(grown))
	for i, st := range grown { // While the disk works.
		complete[i] = st.hasSameFiles()
	}
	written, err := s.aio.await()
	if err != nil {
		s.Fail(err)
	}
	for _, i := range written {
		st := grown[i]
		st.blocks.synced[blocks[i].Name()] = blocks[i]
		if complete[i] {
			synced = append(synced, st)
		}
	}
	return synced
}

// syncAll puts streams on disk, so many at a time, and returns what came of each.
func syncAll(list []*stream, width int, syncStream func(*stream) error) []error {
	var (
		wg     sync.WaitGroup
		faults = make([]error, len(list))
		next   atomic.Int64
	)
	work := func() {
		for i := next.Add(1) - 1; i < int64(len(list)); i = next.Add(1) - 1 {
			faults[i] = syncStream(list[i])
		}
	}
	for range min(width, len(list)) - 1 {
		wg.Go(work)
	}
	work()
	wg.Wait()
	return faults
}

// sync puts a stream on disk; whole: also how far its consumers are.
func (s *Syncer) sync(st *stream, whole bool) error {
	st.files.Lock()
	defer st.files.Unlock()
	if err := s.Fault(); err != nil {
		return err
	}
	err := st.sync(whole)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err = os.Stat(s.dir); err == nil {
			return ErrFilesNotFound
		}
		err = &syncError{err} // The whole store has disappeared.
	}
	if failed := (*syncError)(nil); errors.As(err, &failed) {
		s.Fail(err)
		return s.Fault()
	}
	return err
}

// run puts on disk what nobody waits for.
func (s *Syncer) run() {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			list, _ := s.list() // What has not failed for good is tried again; see Fault.
			s.mu.Lock()
			list = slices.DeleteFunc(list, func(st *stream) bool { return time.Since(st.awaited) < busy })
			s.mu.Unlock()
			syncAll(list, behind, func(st *stream) error { return s.syncIfPresent(st, false) })
		case <-s.stop:
			return
		}
	}
}

// Sync returns when all messages are on disk as JetStream has them now, and that those are gone which it has removed.
func (s *Syncer) Sync() error { return s.all(false) }

// all puts all streams of all accounts on disk.
func (s *Syncer) all(whole bool) error {
	list, err := s.list()
	if err != nil {
		return err
	}
	return errors.Join(syncAll(list, behind, func(st *stream) error { return s.syncIfPresent(st, whole) })...)
}

// list returns all streams, and forgets those that were deleted.
func (s *Syncer) list() (list []*stream, err error) {
	accounts, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, err
	}
	there := make(map[string]bool)
	for _, account := range accounts {
		streams, err := os.ReadDir(filepath.Join(s.dir, account.Name(), "streams"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, st := range streams {
			if !strings.HasPrefix(st.Name(), ".") { // Else it is being deleted.
				there[account.Name()+"/streams/"+st.Name()] = true
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.streams, func(at string, _ *stream) bool { return !there[at] })
	for at := range there {
		list = append(list, s.find(at))
	}
	return list, nil
}

// Stop puts everything on disk, also how far the consumers are, and ends the Syncer. The server has ended before. An error says that not
// all may be on disk.
func (s *Syncer) Stop() error {
	s.mu.Lock()
	s.ended = true
	s.mu.Unlock()
	close(s.stop)
	s.wg.Wait()
	if s.rewrites != nil {
		s.rewrites.close()
	}
	if err := s.all(true); err != nil {
		return err
	}
	return s.Fault()
}
