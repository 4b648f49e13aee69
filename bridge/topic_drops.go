package bridge

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

// dropInterval is how often the stream of durable subscriptions is looked at.
const dropInterval = 10 * time.Second

// watchDrops counts the messages that the size of the stream takes before every durable subscription has had them, until the bridge
// stops, and notices subscriptions that have gone. JetStream tells nobody of either.
func (t *storedTopics) watchDrops() {
	for range stream.Ticks(t.b.Streams.Lifetime(), dropInterval) {
		before := t.looked.Load()
		if before == nil {
			continue // There is no such subscription.
		}
		ctx, cancel := t.b.Streams.Within(dropInterval)
		if info, err := t.b.Streams.Info(ctx, t.durable.name); err == nil { // Somebody else tells of a fault.
			t.looked.Store(info)
			fewer := info.State.Consumers < before.State.Consumers || info.State.Consumers == 0 && len(info.Config.Subjects) > 1
			if fewer && info.Config.Metadata[storeKey] != "" {
				t.tidySoon() // It may have been deleted on NATS.
			}
			if n := evicted(&before.State, &info.State, info.Config.MaxBytes); n > 0 {
				t.b.durableDrops.Add(n)
				t.warnOfDrops(ctx, n)
			}
		}
		cancel()
	}
}

// evicted is how many messages the limit on octets has taken between two looks at a stream that keeps only what somebody needs. At
// the limit each message that comes takes the oldest.
func evicted(before, now *jetstream.StreamState, limit int64) uint64 {
	if limit <= 0 || now.Msgs == 0 || now.LastSeq <= before.LastSeq || now.Bytes+2*now.Bytes/now.Msgs < uint64(limit) {
		return 0
	}
	arrived := before.Msgs + now.LastSeq - before.LastSeq
	return min(arrived-min(now.Msgs, arrived), now.FirstSeq-min(before.FirstSeq, now.FirstSeq))
}

// warnOfDrops names who has the most waiting: often nobody reads from that any more.
func (t *storedTopics) warnOfDrops(ctx context.Context, dropped uint64) {
	most := &jetstream.ConsumerInfo{}
	_ = t.b.eachConsumer(ctx, t.durable.name, func(info *jetstream.ConsumerInfo) { // Without it the rest is said all the same.
		if info.NumPending > most.NumPending {
			most = info
		}
	})
	t.b.log.Warn("store.max_bytes is reached: messages were dropped before every durable subscription had them",
		"stream", t.durable.name, "messages", dropped, "most_wait_for", most.Config.Metadata[nameKey],
		"of", most.Config.Metadata[identityKey], "waiting", most.NumPending, "consumer", most.Name)
}
