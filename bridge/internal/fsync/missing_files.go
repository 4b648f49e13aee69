package fsync

import (
	"errors"
	"fmt"
	"time"
)

const (
	// maxSyncAttempts is how many times a stream is synced before its missing files count as an error. The files of a
	// healthy stream are only missing during a purge, so every attempt would have to coincide with a new purge.
	maxSyncAttempts = 20
	// memoryStreamRecheckInterval is how long the Syncer remembers that a stream is stored in memory, so that it need
	// not ask the server at every sync.
	memoryStreamRecheckInterval = time.Second
)

// ErrFilesNotFound is returned for a file stream whose directory or message blocks are not where this package expects
// them. No data was synced. Either the server uses another file layout, or the files were moved or removed.
var ErrFilesNotFound = errors.New("the files of the stream were not found, so they cannot be synced")

// StreamKind is the result of a [LookupFunc].
type StreamKind int

const (
	// FileStream is a stream that stores its messages in files.
	FileStream StreamKind = iota
	// MemoryStream is a stream that stores its messages in memory.
	MemoryStream
	// NoStream means that the server has no stream of that name.
	NoStream
)

// LookupFunc asks the server about a stream. It must read the stream's state, which makes the server finish a running
// purge first. The Syncer calls it, possibly concurrently, only for streams whose files it cannot find.
type LookupFunc func(stream string) (StreamKind, error)

// syncAwaitedStream syncs a stream for which callers of Wait are waiting. Missing files are an error, unless the server
// confirms that the stream is a memory stream or no longer exists. A purge, or a deletion followed by a creation,
// removes the files only briefly, so the sync is repeated after each lookup.
func (s *Syncer) syncAwaitedStream(st *stream) error {
	for range maxSyncAttempts {
		if err := s.sync(st, false); !errors.Is(err, ErrFilesNotFound) {
			st.inMemoryUntil = time.Time{}
			return err
		}
		if time.Now().Before(st.inMemoryUntil) {
			return nil
		}
		switch kind, err := s.lookupStream(st.name()); {
		case err != nil:
			return fmt.Errorf("%s: %w; looking up the stream: %s", st.dir, ErrFilesNotFound, err.Error())
		case kind == MemoryStream:
			st.inMemoryUntil = time.Now().Add(memoryStreamRecheckInterval)
			return nil
		case kind == NoStream:
			return nil
		}
	}
	return fmt.Errorf("%s: %w", st.dir, ErrFilesNotFound)
}

// syncIfPresent syncs a stream that was found by listing the store. Missing files are not an error here, because the
// stream may be in the middle of its creation, a purge or its deletion, and no PubAck depends on the result.
func (s *Syncer) syncIfPresent(st *stream, withConsumers bool) error {
	if err := s.sync(st, withConsumers); !errors.Is(err, ErrFilesNotFound) {
		return err
	}
	return nil
}
