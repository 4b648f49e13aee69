package bridge

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

// defaultDropCheckInterval is the default of Config.DropCheckInterval.
const defaultDropCheckInterval = 10 * time.Second

// watchDrops polls the stream of durable subscriptions until the bridge stops. It counts the messages that the size
// limit evicted before all subscriptions had received them, and detects deleted subscriptions. Polling is necessary
// because JetStream reports neither evictions nor these deletions.
func (t *storedTopics) watchDrops() {
	for range stream.Ticks(t.b.Streams.Lifetime(), t.b.cfg.DropCheckInterval) {
		previousInfo := t.lastDurableStreamInfo.Load()
		if previousInfo == nil {
			continue // The stream does not exist yet.
		}
		ctx, cancel := t.b.Streams.WithTimeout(stream.APITimeout)
		// Skip this poll if the stream cannot be queried. SENDs and subscriptions that use the stream report such
		// errors.
		if info, err := t.b.Streams.StreamInfo(ctx, t.durableStream.name); err == nil {
			t.lastDurableStreamInfo.Store(info)
			wasConsumerDeleted := info.State.Consumers < previousInfo.State.Consumers || info.State.Consumers == 0 && len(info.Config.Subjects) > 1
			if wasConsumerDeleted && info.Config.Metadata[ownedStreamMetadataKey] != "" {
				t.schedulePrune() // A native client may have deleted a subscription's consumer.
			}
			if droppedCount := countEvicted(&previousInfo.State, &info.State, info.Config.MaxBytes); droppedCount > 0 {
				t.b.durableDropCount.Add(droppedCount)
				t.logDrops(ctx, droppedCount)
			}
		}
		cancel()
	}
}

// countEvicted estimates how many messages the size limit evicted between two snapshots of a stream with interest
// retention. Once the stream is full, each new message evicts the oldest.
func countEvicted(oldState, newState *jetstream.StreamState, maxBytes int64) uint64 {
	if maxBytes <= 0 || newState.Msgs == 0 || newState.LastSeq <= oldState.LastSeq || newState.Bytes+2*newState.Bytes/newState.Msgs < uint64(maxBytes) {
		return 0
	}
	countWithoutEviction := oldState.Msgs + newState.LastSeq - oldState.LastSeq
	return min(countWithoutEviction-min(newState.Msgs, countWithoutEviction), newState.FirstSeq-min(oldState.FirstSeq, newState.FirstSeq))
}

// logDrops logs a warning that names the subscription with the largest backlog, which is often abandoned.
func (t *storedTopics) logDrops(ctx context.Context, droppedCount uint64) {
	slowestConsumer := &jetstream.ConsumerInfo{}
	// If the consumers cannot be listed, the warning is logged without a subscription's name.
	_ = t.b.forEachConsumer(ctx, t.durableStream.name, func(info *jetstream.ConsumerInfo) {
		if info.NumPending > slowestConsumer.NumPending {
			slowestConsumer = info
		}
	})
	t.b.log.Warn("store.max_bytes is reached: messages were dropped before every durable subscription had them",
		"stream", t.durableStream.name, "messages", droppedCount, "most_wait_for", slowestConsumer.Config.Metadata[durableNameMetadataKey],
		"of", slowestConsumer.Config.Metadata[identityMetadataKey], "waiting", slowestConsumer.NumPending, "consumer", slowestConsumer.Name)
}
