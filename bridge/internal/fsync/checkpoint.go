package fsync

import (
	"errors"
	"io/fs"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// maxPacedSyncs is how many blocks a paced checkpoint syncs at a time.
	maxPacedSyncs = 2
	allRounds     = math.MaxUint64
)

// checkpoint is the state of the work that makes the spare file of a journal ready for its next lap. It starts as late
// as it can, because a block that has been deleted by then is never written.
type checkpoint struct {
	// start is nil if the checkpoint has started, or if the spare is empty.
	start func()
	wg    sync.WaitGroup
	// isPaced makes the checkpoint sync few blocks at a time, which leaves the disk to the appends.
	isPaced atomic.Bool
}

// run starts the checkpoint if it is waiting, and sets its speed.
func (c *checkpoint) run(isPaced bool) {
	c.isPaced.Store(isPaced)
	if c.start != nil {
		c.wg.Go(c.start)
		c.start = nil
	}
}

// finish completes the checkpoint at full speed.
func (c *checkpoint) finish() {
	c.run(false)
	c.wg.Wait()
}

// chooseFile makes sure that the active file takes r, and runs the checkpoint of the spare when that is needed soon.
// The caller holds j.writeMu.
func (j *journal) chooseFile(r *round) {
	room := j.active.roomAfter(r.batch, j.MayGrow)
	if room < 0 {
		j.switchFiles(r.number)
		j.addNotes(r, true)
	} else if room < JournalBytes {
		j.checkpoint.run(room > JournalBytes/3)
	}
}

// switchFiles continues in the spare file, from the round firstRound on. The caller holds j.writeMu.
func (j *journal) switchFiles(firstRound uint64) {
	j.checkpoint.finish()
	full := j.active
	j.active = j.spare
	j.spare = full
	j.checkpoint.start = func() {
		if j.syncBlocks(firstRound) == nil {
			_ = j.record(full.startLap(full.lapID + 2)) // The next commit reports the error.
			j.forgetEntries(firstRound)
		}
	}
}

// syncBlocks syncs the blocks that have tails before the round endRound. If it succeeds, those tails are no longer
// needed. Any error is permanent.
func (j *journal) syncBlocks(endRound uint64) error {
	idsByPath := j.listEntries(endRound)
	var syncer asyncSyncer
	defer syncer.close()
	for paths := slices.Collect(maps.Keys(idsByPath)); len(paths) > 0 && j.Err() == nil; {
		count := min(len(paths), maxParallelSyncs)
		if j.checkpoint.isPaced.Load() {
			count = min(count, maxPacedSyncs)
		}
		j.syncsMu.Lock()
		_ = j.record(syncer.syncPaths(paths[:count])) // The error is permanent, and returned below.
		j.syncsMu.Unlock()
		paths = paths[count:]
	}
	// A block that was replaced or removed could return after a power cut, without its tails.
	changedDirs := make(map[string]bool)
	for path, id := range idsByPath {
		if identifyPath(path) != id {
			changedDirs[filepath.Dir(path)] = true
		}
	}
	return j.record(syncer.syncPaths(slices.Collect(maps.Keys(changedDirs))))
}

// listEntries returns the files that are part of a round before endRound.
func (j *journal) listEntries(endRound uint64) map[string]fileID {
	j.mu.Lock()
	defer j.mu.Unlock()
	idsByPath := make(map[string]fileID)
	for path, entry := range j.entries {
		if entry.firstRound < endRound {
			idsByPath[path] = entry.id
		}
	}
	return idsByPath
}

// forgetEntries is called when the rounds before endRound have left the journal.
func (j *journal) forgetEntries(endRound uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	maps.DeleteFunc(j.entries, func(_ string, entry journaledFile) bool { return entry.lastRound < endRound })
}

// syncPaths syncs files and directories fully. It skips those that do not exist.
func (a *asyncSyncer) syncPaths(paths []string) error {
	for batch := range slices.Chunk(paths, maxParallelSyncs) {
		a.submitSyncs(batch, true)
		syncedIndexes, err := a.awaitSyncs()
		if err != nil {
			return &syncError{err}
		}
		for i, path := range batch {
			if slices.Contains(syncedIndexes, i) {
				continue
			}
			if err := syncWhenPossible(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// syncWhenPossible syncs a file fully. It waits for a free file descriptor, because any error ends the journal.
func syncWhenPossible(path string) error {
	const retryInterval, timeout = 10 * time.Millisecond, 10 * time.Second
	for deadline := time.Now().Add(timeout); ; time.Sleep(retryInterval) {
		err := withFile(path, syncFully)
		if !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE) || time.Now().After(deadline) {
			return err
		}
	}
}
