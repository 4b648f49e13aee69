package natsfields

import (
	"context"
	"maps"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// findPosition returns the store of a consumer's position, or nil if the stream has no such consumer on disk.
func (s Store) findPosition(consumer string) *consumerFileStore {
	storeConsumersMu.in(s.files).RLock()
	defer storeConsumersMu.in(s.files).RUnlock()
	for _, store := range *storeConsumers.in(s.files) {
		if position := as[consumerFileStore](store); position != nil && *positionName.in(position) == consumer {
			return position
		}
	}
	return nil
}

// SavePosition waits until a consumer of the stream has written its current position to its file. It returns nil at
// once if there is no such file, and otherwise fails only with the error of ctx.
func (s Store) SavePosition(ctx context.Context, consumer string) error {
	position := s.findPosition(consumer)
	if position == nil {
		return nil
	}
	positionMu.in(position).Lock()
	requests := *positionRequests.in(position)
	stopped := *positionStopped.in(position)
	positionMu.in(position).Unlock()
	// The channel holds one request. The third fits when the writer has finished the first and taken the second.
	for i := 0; i < 3 && stopped != nil && requests != nil; i++ {
		select {
		case requests <- struct{}{}:
		case <-stopped:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// StopSavingPosition keeps a replicated consumer from rewriting its position file after each change, which its Raft log
// holds too. It does nothing if there is no such consumer, and does not wait for a stream or consumer that is locked.
func StopSavingPosition(srv *server.Server, streamName, consumerName string) {
	s := findStream(srv, streamName)
	if s == nil || !streamMu.in(s).TryRLock() {
		return
	}
	// The store lists a new consumer earlier than the stream does, and then reads positionRequests without a lock.
	c := (*streamConsumers.in(s))[consumerName]
	streamMu.in(s).RUnlock()
	if c == nil || !consumerMu.in(c).TryRLock() {
		return
	}
	defer consumerMu.in(c).RUnlock()
	position := as[consumerFileStore](*consumerStore.in(c))
	if position == nil || *consumerNode.in(c) == nil {
		return
	}
	positionMu.in(position).Lock()
	defer positionMu.in(position).Unlock()
	*positionRequests.in(position) = nil
}

// Position is the store in which a consumer keeps its position on disk. Its methods are safe for concurrent use.
type Position struct {
	Stream, Consumer string
	store            server.ConsumerStore
	files            *consumerFileStore
}

// Positions returns the positions of the consumers in the global account whose names start with prefix. It leaves out
// those that are locked.
func Positions(srv *server.Server, prefix string) (positions []Position) {
	var streams map[string]*stream
	visitStreams(srv.GlobalAccount(), func(all map[string]*stream) { streams = maps.Clone(all) })
	for streamName, s := range streams {
		if !streamMu.in(s).TryRLock() {
			continue
		}
		for name, c := range *streamConsumers.in(s) {
			if !strings.HasPrefix(name, prefix) || !consumerMu.in(c).TryRLock() {
				continue
			}
			store := *consumerStore.in(c)
			consumerMu.in(c).RUnlock()
			if files := as[consumerFileStore](store); files != nil {
				positions = append(positions, Position{streamName, name, store, files})
			}
		}
		streamMu.in(s).RUnlock()
	}
	return positions
}

// IsEncrypted reports whether the files of the consumer are encrypted.
func (p Position) IsEncrypted() bool {
	positionMu.in(p.files).Lock()
	defer positionMu.in(p.files).Unlock()
	return *positionCipher.in(p.files) != nil
}

// StopWriting makes the store report its changes to TakeChange instead of writing them. It still writes its file when
// it is reset or stopped.
func (p Position) StopWriting() {
	positionMu.in(p.files).Lock()
	defer positionMu.in(p.files).Unlock()
	*positionRequests.in(p.files) = make(chan struct{}, 1)
}

// PositionChange is the result of TakeChange.
type PositionChange struct {
	// Content is what the file should hold. It is nil unless that has changed since the last call.
	Content []byte
	// IsSaved is true if the store has written the file itself. IsClosed is true if it was stopped or deleted.
	IsSaved, IsClosed bool
}

// TakeChange returns what has happened to a position since the last call. StopWriting must have been called.
func (p Position) TakeChange() (change PositionChange) {
	positionMu.in(p.files).Lock()
	requests := *positionRequests.in(p.files)
	change.IsClosed = *positionStopped.in(p.files) == nil
	change.IsSaved = !*positionIsDirty.in(p.files)
	positionMu.in(p.files).Unlock()
	select {
	case <-requests:
		change.Content, _ = p.store.EncodedState() // It fails only if the store is closed, which a later call reports.
	default:
	}
	return change
}

// MarkSaved tells the store that the caller has written the last result of TakeChange to the file.
func (p Position) MarkSaved() {
	positionMu.in(p.files).Lock()
	defer positionMu.in(p.files).Unlock()
	if len(*positionRequests.in(p.files)) == 0 {
		*positionIsDirty.in(p.files) = false
	}
}
