package fsync

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"time"
)

// A cluster node has two Raft logs for each queue. A LogSyncer lets the appends to all of them share one disk write,
// through the journal that a single node uses. Raft does not notice: an append still returns only when it would survive
// a power cut.
//
// Raft holds its lock during an append. A checkpoint of thousands of logs takes so long that waiting for it would cause
// elections, so two journal files take turns: one takes the appends while the blocks of the other are synced. A file is
// reused only after that, so ReplayJournal finds every tail before the tail that cancels it.

// LogSyncer syncs the Raft logs of a cluster node. Each log has its own [Log]. It is safe for concurrent use.
type LogSyncer struct {
	*Failure
	dir        string // the "jetstream" directory
	stopSaving context.CancelFunc
	wg         sync.WaitGroup

	// writeMu is held while a round is written, and guards the three fields below. Lock it before mu.
	writeMu       sync.Mutex
	active, spare *journal
	checkpoint    sync.WaitGroup // of the spare

	mu   sync.Mutex
	next *logRound // guarded by mu; nil until a log has a tail for the next write
}

// logRound is one write of the journal.
type logRound struct {
	*roundBuffers
	done chan struct{}
}

type roundBuffers struct {
	tails  []byte
	blocks map[string]fileID // the zero fileID for a block whose tails are canceled
}

var roundBufferPool = sync.Pool{New: func() any { return &roundBuffers{blocks: make(map[string]fileID)} }}

// NewLogSyncer creates two journal files of JournalBytes in dir, the "jetstream" directory of a server. ReplayJournal
// must have run before the server started. It returns errors.ErrUnsupported on a platform or file system that can have
// no journal. The caller must call Stop after the server has stopped.
func NewLogSyncer(dir string, failure *Failure) (*LogSyncer, error) {
	if !canHaveJournal(dir) {
		return nil, errors.ErrUnsupported
	}
	s := &LogSyncer{Failure: failure, dir: dir, active: &journal{}, spare: &journal{}}
	firstLap := newLapID()
	if err := s.active.open(dir, journalPath, failure, firstLap); err != nil {
		return nil, err
	}
	if err := s.spare.open(dir, secondJournalPath, failure, firstLap+1); err != nil {
		return nil, errors.Join(err, s.active.close())
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.stopSaving = cancel
	s.wg.Go(func() { s.saveOffsets(ctx) })
	return s, nil
}

// Stop syncs the logs and removes the journal. After a failure, both files stay for ReplayJournal.
func (s *LogSyncer) Stop() error {
	s.stopSaving()
	s.wg.Wait()
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	s.finishCheckpoint()
	return errors.Join(s.active.close(), s.spare.close())
}

func (s *LogSyncer) saveOffsets(ctx context.Context) {
	ticker := time.NewTicker(backgroundSyncInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			s.writeMu.Lock()
			_ = s.active.saveOffset() // The next append reports the error.
			s.writeMu.Unlock()
		case <-ctx.Done():
			return
		}
	}
}

// commit writes a tail to the journal, and returns when it is on disk or s.Err is set. It returns false at once if too
// many bytes are waiting already. A tail without data cancels the earlier tails of path, and is always taken.
//
// The first caller of a round writes it, as soon as the previous round is on disk. Later callers join it until then.
func (s *LogSyncer) commit(path string, id fileID, offset int64, data []byte) (isTaken bool) {
	s.mu.Lock()
	isWriter := s.next == nil
	if isWriter {
		s.next = &logRound{done: make(chan struct{})}
		s.next.roundBuffers, _ = roundBufferPool.Get().(*roundBuffers)
	}
	round := s.next
	if len(data) > 0 && len(round.tails) > maxBatchBytes {
		s.mu.Unlock()
		return false
	}
	round.tails = append(appendTailHeader(round.tails, s.dir, path, id, offset, len(data)), data...)
	round.blocks[path] = id
	s.mu.Unlock()
	if isWriter {
		s.writeRound(round)
	}
	<-round.done
	return true
}

func (s *LogSyncer) writeRound(round *logRound) {
	defer close(round.done)
	s.writeMu.Lock()
	defer s.writeMu.Unlock()
	runtime.Gosched() // Let the logs run that the previous round has released, so that they can join this one.
	s.mu.Lock()
	s.next = nil
	s.mu.Unlock()
	if !s.active.hasRoom(len(round.tails)) {
		s.switchFiles()
	}
	if !s.active.hasRoom(JournalBytes / 3) { // The spare is needed soon.
		s.spare.isPaced.Store(false)
	}
	_ = s.record(s.active.writeRound(round.tails, round.blocks)) // The callers of commit report the error.
	round.tails = round.tails[:0]
	clear(round.blocks)
	roundBufferPool.Put(round.roundBuffers)
}

// finishCheckpoint completes the checkpoint of the spare at full speed. The caller holds s.writeMu.
func (s *LogSyncer) finishCheckpoint() {
	s.spare.isPaced.Store(false)
	s.checkpoint.Wait()
}

// switchFiles continues in the spare file, and starts the checkpoint of the full one. The caller holds s.writeMu.
func (s *LogSyncer) switchFiles() {
	s.finishCheckpoint()
	full := s.active
	s.active = s.spare
	s.spare = full
	full.isPaced.Store(true)
	s.checkpoint.Go(func() { _ = s.record(full.restart()) }) // The next append reports the error.
}
