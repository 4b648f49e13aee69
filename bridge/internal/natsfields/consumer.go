package natsfields

import "context"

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
	for i := 0; i < 3 && stopped != nil; i++ {
		select {
		case requests <- struct{}{}:
		case <-stopped:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
