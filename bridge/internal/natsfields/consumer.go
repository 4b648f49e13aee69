package natsfields

import (
	"context"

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
