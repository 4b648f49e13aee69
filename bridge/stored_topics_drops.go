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
		previous := t.lastSnapshot.Load()
		if previous == nil {
			continue // The stream does not exist yet.
		}
		ctx, cancel := t.b.Streams.WithTimeout(stream.APITimeout)
		if info, err := t.b.Streams.StreamInfo(ctx, t.durableStream.name); err == nil { // Other callers report errors.
			t.lastSnapshot.Store(info)
			wasConsumerDeleted := info.State.Consumers < previous.State.Consumers || info.State.Consumers == 0 && len(info.Config.Subjects) > 1
			if wasConsumerDeleted && info.Config.Metadata[ownedStreamMetadataKey] != "" {
				t.schedulePrune() // A native client may have deleted a subscription's consumer.
			}
			if dropped := countEvicted(&previous.State, &info.State, info.Config.MaxBytes); dropped > 0 {
				t.b.durableDrops.Add(dropped)
				t.logDrops(ctx, dropped)
			}
		}
		cancel()
	}
}

// countEvicted estimates how many messages the size limit evicted between two snapshots of a stream with interest
// retention. Once the stream is full, each new message evicts the oldest.
func countEvicted(before, after *jetstream.StreamState, maxBytes int64) uint64 {
	if maxBytes <= 0 || after.Msgs == 0 || after.LastSeq <= before.LastSeq || after.Bytes+2*after.Bytes/after.Msgs < uint64(maxBytes) {
		return 0
	}
	total := before.Msgs + after.LastSeq - before.LastSeq
	return min(total-min(after.Msgs, total), after.FirstSeq-min(before.FirstSeq, after.FirstSeq))
}

// logDrops logs a warning that names the subscription with the largest backlog, which is often abandoned.
func (t *storedTopics) logDrops(ctx context.Context, dropped uint64) {
	slowest := &jetstream.ConsumerInfo{}
	// On an error, log the warning without the name.
	_ = t.b.forEachConsumer(ctx, t.durableStream.name, func(info *jetstream.ConsumerInfo) {
		if info.NumPending > slowest.NumPending {
			slowest = info
		}
	})
	t.b.log.Warn("store.max_bytes is reached: messages were dropped before every durable subscription had them",
		"stream", t.durableStream.name, "messages", dropped, "most_wait_for", slowest.Config.Metadata[nameMetadataKey],
		"of", slowest.Config.Metadata[identityMetadataKey], "waiting", slowest.NumPending, "consumer", slowest.Name)
}
