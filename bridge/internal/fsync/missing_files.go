package fsync

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"time"
)

const (
	// maxSyncAttempts is how many times the Syncer tries to sync a stream whose files are missing before it reports an
	// error. Purging a stream removes its files briefly. A healthy stream would have to be purged during every attempt
	// to reach this limit.
	maxSyncAttempts = 20
	// memoryStreamRecheckInterval is how long the Syncer remembers that a stream is stored in memory, so that it need
	// not ask the server at every sync.
	memoryStreamRecheckInterval = time.Second
)

// errFilesNotFound is returned for a file stream whose directory or message blocks are not where this package expects
// them. No data was synced. Either the server uses another file layout, or the files were moved or removed.
var errFilesNotFound = errors.New("cannot sync the stream because its files were not found")

// StreamKind is the result of a [StreamLookupFunc].
type StreamKind int

const (
	// FileStream is a stream that stores its messages in files.
	FileStream StreamKind = iota
	// MemoryStream is a stream that stores its messages in memory.
	MemoryStream
	// NoStream means that the server has no stream of that name.
	NoStream
)

// StreamLookupFunc asks the server whether a stream exists and how it is stored. The Syncer calls it, possibly
// concurrently, when it cannot find a stream's files. The files may be missing because a purge is running. The function
// must therefore request the stream's state, which the server returns only after the purge has finished.
type StreamLookupFunc func(streamName string) (StreamKind, error)

// syncAwaitedStream syncs a stream for which callers of NotifyWhenSynced are waiting. If the stream's files are
// missing, it asks the server about the stream. A memory stream or a deleted stream needs no sync. For a file stream
// the sync is tried again, because purging or recreating a stream removes its files only briefly.
func (s *Syncer) syncAwaitedStream(st *trackedStream) error {
	for range maxSyncAttempts {
		if err := s.sync(st, false); !errors.Is(err, errFilesNotFound) {
			st.assumeInMemoryUntil = time.Time{}
			return err
		}
		if time.Now().Before(st.assumeInMemoryUntil) {
			return nil
		}
		switch kind, err := s.lookupStream(st.name()); {
		case err != nil:
			return fmt.Errorf("%s: %w; looking up the stream: %s", st.dir, errFilesNotFound, err.Error())
		case kind == MemoryStream:
			st.assumeInMemoryUntil = time.Now().Add(memoryStreamRecheckInterval)
			return nil
		case kind == NoStream:
			return nil
		}
	}
	if !st.isLost.Load() && hasOpenDeletedBlock(st.dir) {
		st.isLost.Store(true)
	}
	return fmt.Errorf("%s: %w", st.dir, errFilesNotFound)
}

// checkNewestBlock returns fs.ErrNotExist if JetStream is writing to a block that has been deleted. Other files can
// hide such a deletion: an older block, or a copy that was restored from a backup. Call checkNewestBlock whenever the
// list of blocks may have changed. The caller must hold st.mu.
//
// Normally the newest block is the same file as before, or has a higher number. Only if neither is true does
// checkNewestBlock search the open files of the process. JetStream itself rarely replaces the block.
func (st *trackedStream) checkNewestBlock() error {
	name := st.blockDir.fileNames[len(st.blockDir.fileNames)-1]
	previous, current := st.newestBlock, st.blockDir.infoAtLastSync[name]
	if previous != nil && blockNumber(name) <= blockNumber(previous.Name()) && !os.SameFile(previous, current) && hasOpenDeletedBlock(st.dir) {
		return fs.ErrNotExist
	}
	if current != nil {
		st.newestBlock = current
	}
	return nil
}

// forgetIfDeleted drops the tracker of a stream whose directory is gone, unless JetStream still uses the stream's
// files. In that case the tracker is needed to detect that another directory has replaced the deleted one.
func (s *Syncer) forgetIfDeleted(relativePath string, st *trackedStream) {
	st.mu.Lock()
	isStillUsed := st.isLost.Load() || st.newestBlock != nil && hasOpenDeletedBlock(st.dir)
	st.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !isStillUsed && s.streams[relativePath] == st {
		delete(s.streams, relativePath)
	}
}

// ForgetStream tells the Syncer that a stream has been deleted through the JetStream API. The Syncer then need not find
// out whether the stream's files were deleted by someone else.
func (s *Syncer) ForgetStream(name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.streams, globalAccountStreamsDir+name)
	s.isStreamListCurrent.Store(false) // A stream of the same name may already have been created and listed.
}

// LostStreams returns the sorted names of the streams whose files were deleted while JetStream was writing to them.
// Every sync of such a stream fails with errFilesNotFound, until ForgetStream is called for it.
func (s *Syncer) LostStreams() (names []string) {
	for _, st := range s.selectStreams(func(st *trackedStream) bool { return st.isLost.Load() }) {
		names = append(names, st.name())
	}
	slices.Sort(names)
	return names
}

// syncIfPresent syncs a stream and ignores missing files, because the server may be creating, purging or deleting the
// stream. That is safe because no publisher is waiting for this sync.
func (s *Syncer) syncIfPresent(st *trackedStream, includeConsumerState bool) error {
	if err := s.sync(st, includeConsumerState); !errors.Is(err, errFilesNotFound) {
		return err
	}
	s.isStreamListCurrent.Store(false) // The next listing drops the tracker if the stream has no directory.
	return nil
}
