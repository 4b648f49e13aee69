package fsync

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	// backgroundSyncInterval is how often the Syncer syncs the streams for which no caller is waiting.
	backgroundSyncInterval = time.Second
	// minTimeSinceRequestedSync keeps the background sync away from busy streams, where it would delay the publishers
	// that wait for a sync. A stream is skipped if it was synced for a caller of NotifyWhenSynced within this time.
	minTimeSinceRequestedSync = backgroundSyncInterval / 10
	// maxBackgroundSyncs is how many streams the background sync handles at a time.
	maxBackgroundSyncs = 4
)

// runBackgroundSync periodically syncs the changed streams that have no waiters.
func (s *Syncer) runBackgroundSync() {
	ticker := time.NewTicker(backgroundSyncInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			// Errors are ignored, because the next tick tries again. Syncer.Err reports permanent failures.
			s.journal.saveOffset()
			_ = s.syncChangedStreams(minTimeSinceRequestedSync)
		case <-s.stop:
			return
		}
	}
}

// Sync returns when the current messages of all streams, and all removals of messages, are on disk. After Stop, it
// returns ErrStopped.
func (s *Syncer) Sync() error {
	if err := s.syncChangedStreams(0); err != nil {
		return err
	}
	return s.Err()
}

// syncChangedStreams syncs the streams of all accounts, except those that are known to be idle. An idle stream costs no
// system call. A stream that was synced for a caller of NotifyWhenSynced less than minIdle ago is left for a later
// call.
func (s *Syncer) syncChangedStreams(minIdle time.Duration) error {
	s.backgroundMu.Lock()
	defer s.backgroundMu.Unlock()
	select {
	case <-s.stop:
		return ErrStopped
	default:
	}
	s.watcher.readChanges()
	if !s.isStreamListCurrent.Load() {
		if err := s.listStreams(); err != nil {
			return s.recordIfSyncError(err)
		}
	}
	streams := s.selectStreams(func(st *trackedStream) bool {
		return !st.isIdle.Load() && time.Since(st.lastRequestedSyncAt) >= minIdle
	})
	// Watch the streams before syncing them, so that a write during the sync is not missed.
	for _, st := range streams {
		st.isIdle.Store(true)
		s.watcher.watch(&st.isIdle, st.dir, blockDirName, consumersDirName)
	}
	errs := syncAll(streams, maxBackgroundSyncs, func(st *trackedStream) error {
		err := s.syncIfPresent(st, false)
		if err != nil || !st.hasValidListings() {
			st.isIdle.Store(false)
		}
		return err
	})
	return errors.Join(append(errs, s.syncRemovals(), s.journal.commit())...)
}

// syncRemovals syncs the directories from which JetStream may have removed blocks. The removal is the only record that
// the last message of a block was acked. No publisher needs to wait for it. The caller must hold s.backgroundMu.
func (s *Syncer) syncRemovals() error {
	streams := s.selectStreams(func(st *trackedStream) bool { return st.mayHaveRemovedBlocks.Swap(false) })
	return errors.Join(syncAll(streams, maxBackgroundSyncs, func(st *trackedStream) error {
		err := SyncDir(filepath.Join(st.dir, blockDirName))
		if err == nil || errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		st.mayHaveRemovedBlocks.Store(true)
		return s.recordIfSyncError(err)
	})...)
}

// selectStreams returns the tracked streams for which isSelected returns true. isSelected is called with s.mu held.
func (s *Syncer) selectStreams(isSelected func(*trackedStream) bool) (streams []*trackedStream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, st := range s.streams {
		if isSelected(st) {
			streams = append(streams, st)
		}
	}
	return streams
}

// listStreams creates a tracker for each new stream in the store, and drops the trackers of deleted streams. The caller
// must hold s.backgroundMu.
func (s *Syncer) listStreams() error {
	s.isStreamListCurrent.Store(true)
	existingPaths, err := s.readStreamPaths()
	if err != nil {
		s.isStreamListCurrent.Store(false)
		return err
	}
	s.mu.Lock()
	for path := range existingPaths {
		s.trackStream(path)
	}
	allStreams := maps.Clone(s.streams)
	s.mu.Unlock()
	for path, st := range allStreams {
		if !existingPaths[path] {
			s.forgetIfDeleted(path, st)
		}
	}
	return nil
}

// readStreamPaths returns the set of stream directories, relative to the store. It watches each directory before it
// reads it. The caller must hold s.backgroundMu.
func (s *Syncer) readStreamPaths() (map[string]bool, error) {
	s.watcher.watch(&s.isStreamListCurrent, s.dir)
	accountDirs, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, err
	}
	paths := make(map[string]bool)
	for _, account := range accountDirs {
		s.watcher.watch(&s.isStreamListCurrent, filepath.Join(s.dir, account.Name()), "streams")
		streamDirs, err := os.ReadDir(filepath.Join(s.dir, account.Name(), "streams"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for _, st := range streamDirs {
			if !strings.HasPrefix(st.Name(), ".") { // A leading dot marks a stream that is being deleted.
				paths[account.Name()+"/streams/"+st.Name()] = true
			}
		}
	}
	return paths, nil
}
