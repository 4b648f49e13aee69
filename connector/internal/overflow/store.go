// Package overflow keeps topic messages in temporary files while their subscribers are behind.
//
// Subscriptions that receive the same bytes share a log, so a message is written once however many of them are behind.
// A log is a series of blocks. A full block moves to a file, encrypted with a key that exists only in memory. Each
// subscription has a [Queue], which refers to the parts of blocks that it has not read yet. A block is deleted when no
// queue refers to it.
//
// [Queue.Push] only copies to memory, so publishers never wait for the disk. One goroutine writes and deletes the files
// (store.go), and evicts queues before the space is used up (evict.go).
package overflow

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"
)

const (
	// checkInterval is how often the Store measures the disk, looks for stalled subscribers and retries failed writes.
	checkInterval = time.Second
	// The files may use 1/diskShareDivisor of the space that would be free without them.
	diskShareDivisor = 4
)

// Config configures a Store. All fields are required.
type Config struct {
	// MaxBytes limits the size of all blocks, in memory and in files.
	MaxBytes int
	// MaxUnwrittenBytes limits the full blocks that wait in memory because the disk is slow or fails. Users other
	// than the one who holds the most can exceed it; see usage.hasRoom.
	MaxUnwrittenBytes int
	// FreeDiskBytes returns the free space that the files share with other data.
	FreeDiskBytes func() int64
	// Logger receives the errors of the disk.
	Logger *slog.Logger
}

// Store holds the overflow of one node. Its methods are safe for concurrent use.
type Store struct {
	cfg  Config
	wake chan struct{}

	// diskMu is held while files are written or deleted and queues are evicted. It is locked before the subscribers'
	// own locks, which are locked before mu.
	diskMu    sync.Mutex
	fileBytes int    // guarded by diskMu; the size of all files
	fileCount uint64 // guarded by diskMu; the number of files that have been created

	mu             sync.Mutex // guards the following fields, and all queues, logs and blocks
	queues         map[*Queue]struct{}
	logs           map[any]*log
	unwritten      []*block // the full blocks in memory, oldest first
	unused         []*block // the blocks whose file must be deleted
	usedBytes      usage    // see block.chargedBytes
	unwrittenBytes usage
	limitBytes     int  // cfg.MaxBytes, or less if the disk is small
	isDiskFailing  bool // the last write has failed
}

// New returns an empty Store. It has no room until MakeRoom or Run is called.
func New(cfg Config) *Store {
	return &Store{cfg: cfg, wake: make(chan struct{}, 1), queues: map[*Queue]struct{}{}, logs: map[any]*log{}}
}

// Run maintains the files in dir until ctx is done. It creates dir when needed. The caller deletes it afterwards.
func (s *Store) Run(ctx context.Context, dir string) {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for isDiskFailing := false; ctx.Err() == nil; {
		s.MakeRoom(0)
		if !isDiskFailing {
			isDiskFailing = !s.writeOldestBlock(dir)
		}
		select {
		case <-ctx.Done():
		case <-s.wake:
		case <-ticker.C:
			s.evictStalled()
			isDiskFailing = false
		}
	}
}

// wakeUp makes Run repeat its work. It does not block.
func (s *Store) wakeUp() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Usage returns the space that the Store uses, in bytes, and the number of queues. A nil Store returns zeros.
func (s *Store) Usage() (usedBytes, queueCount int) {
	if s == nil {
		return 0, 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.usedBytes.total, len(s.queues)
}

// HasAmpleRoom reports whether the disk works, and size more bytes would leave half of the space free.
func (s *Store) HasAmpleRoom(size int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.isDiskFailing && s.usedBytes.total+size <= s.limitBytes/2 && s.unwrittenBytes.total < s.cfg.MaxUnwrittenBytes/2
}

// MakeRoom evicts queues and deletes files until the Store is within its share of the disk, assuming that other data
// is about to take neededBytes. The caller must not hold a lock that a Subscriber needs.
func (s *Store) MakeRoom(neededBytes int64) {
	s.diskMu.Lock()
	defer s.diskMu.Unlock()
	shareBytes := (s.cfg.FreeDiskBytes()-neededBytes)/diskShareDivisor + int64(s.fileBytes)/diskShareDivisor
	s.mu.Lock()
	s.limitBytes = int(min(int64(s.cfg.MaxBytes), max(shareBytes, 0)))
	s.mu.Unlock()
	s.evictLargest()
	s.deleteUnusedFiles()
}

// deleteUnusedFiles deletes the files of released blocks. After a failure, the next call tries again. The caller holds
// s.diskMu.
func (s *Store) deleteUnusedFiles() {
	s.mu.Lock()
	blocks := s.unused
	s.unused = nil
	s.mu.Unlock()
	blocks = slices.DeleteFunc(blocks, func(b *block) bool {
		if err := os.Remove(b.file.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return false
		}
		s.fileBytes -= b.size
		return true
	})
	s.mu.Lock()
	s.unused = append(s.unused, blocks...)
	s.mu.Unlock()
}

// writeOldestBlock moves a full block, if there is one, from memory to a file. It returns false if that fails. The
// block then stays in memory.
func (s *Store) writeOldestBlock(dir string) bool {
	s.diskMu.Lock()
	defer s.diskMu.Unlock()
	s.mu.Lock()
	if len(s.unwritten) == 0 {
		s.mu.Unlock()
		return true
	}
	b := s.unwritten[0]
	data := b.data
	s.mu.Unlock()

	s.fileCount++
	f, err := writeFile(filepath.Join(dir, strconv.FormatUint(s.fileCount, 10)), data)
	if s.finishWrite(b, f) && err != nil {
		s.cfg.Logger.Warn("cannot write the overflow of topic subscribers to disk; slow subscribers may be closed", "err", err)
	}
	return err == nil
}

// finishWrite records that b is now in f, or that the write has failed if f is nil. It reports whether the disk worked
// before. The caller holds s.diskMu.
func (s *Store) finishWrite(b *block, f *file) (wasDiskWorking bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	wasDiskWorking, s.isDiskFailing = !s.isDiskFailing, f == nil
	if f == nil {
		return wasDiskWorking
	}
	s.fileBytes += b.size
	s.dropFromMemory(b)
	if b.file = f; b.rangeCount == 0 { // It was released during the write.
		s.unused = append(s.unused, b)
	}
	s.wakeUp()
	return wasDiskWorking
}

// dropFromMemory frees the data of b. The caller holds s.mu.
func (s *Store) dropFromMemory(b *block) {
	if i := slices.Index(s.unwritten, b); i >= 0 {
		s.unwritten = slices.Delete(s.unwritten, i, i+1)
		s.unwrittenBytes.add(b.user, -b.size)
	}
	b.data = nil
}
