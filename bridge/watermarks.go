package bridge

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
)

// restoreWatermarks sets each stream's watermark, the highest sequence that may have been delivered before this start.
// Messages up to the watermark are flagged as redelivered. JetStream's own delivery state is not enough, because it
// reaches the disk with a delay.
func (b *Bridge) restoreWatermarks(streams []*jetstream.StreamInfo) {
	for _, info := range streams {
		name := info.Config.Name
		maxDeliveredSeq, hasSavedWatermark := b.cfg.Watermarks.MaxDeliveredSeqByStream[name]
		if !b.cfg.Watermarks.WasCleanShutdown || !hasSavedWatermark && strings.HasPrefix(name, queue.StreamPrefix) {
			maxDeliveredSeq = info.State.LastSeq
		}
		if maxDeliveredSeq > 0 {
			b.Streams.RestoreWatermark(name, maxDeliveredSeq)
		}
	}
}

// reportMissingStreams reports the streams that have a watermark but are not among the given streams. They existed at
// the last shutdown.
func (b *Bridge) reportMissingStreams(streams []*jetstream.StreamInfo) {
	missingStreams := maps.Clone(b.cfg.Watermarks.MaxDeliveredSeqByStream)
	for _, info := range streams {
		delete(missingStreams, info.Config.Name)
	}
	if len(missingStreams) == 0 {
		return
	}
	b.missingStreamCount.Add(uint64(len(missingStreams)))
	names := slices.Sorted(maps.Keys(missingStreams))
	b.cfg.Logger.Error("streams are missing from the data directory since the last shutdown; their messages are lost", "streams", names)
	b.cfg.AuditLogger.Error("stream.lost", "streams", names)
	for _, name := range names {
		b.Warnings.RaiseLostStream(name)
	}
}

// collectWatermarks is called at shutdown. It pauses all queues and returns each stream's watermark, which is the
// highest sequence that may have been delivered.
//
// A queue whose watermark is unknown is omitted, so the next start flags all its messages as redelivered. A stream that
// is not a queue keeps its previous watermark, and is omitted once all its consumers have read past that sequence.
func (b *Bridge) collectWatermarks(ctx context.Context) map[string]uint64 {
	watermarks := b.Streams.Watermarks()
	if !b.hasRecoveredQueues && len(b.cfg.Watermarks.MaxDeliveredSeqByStream) > 0 && b.cfg.Watermarks.WasCleanShutdown {
		// Startup was aborted before any message could be delivered. Save the previous run's values again.
		watermarks = maps.Clone(b.cfg.Watermarks.MaxDeliveredSeqByStream)
	}
	var mu sync.Mutex // guards watermarks
	previous := maps.Clone(watermarks)
	stream.InParallel(slices.Collect(maps.Keys(previous)), func(name string) {
		if !strings.HasPrefix(name, queue.StreamPrefix) && !b.hasConsumerBelowWatermark(ctx, name, previous[name]) {
			mu.Lock()
			defer mu.Unlock()
			delete(watermarks, name)
		}
	})
	b.Queues.SaveWatermarks(ctx, watermarks)
	return watermarks
}

// hasConsumerBelowWatermark reports whether some consumer of the stream has pending messages and has not yet reached
// the sequence maxDeliveredSeq. It also returns true if the consumers cannot be listed.
func (b *Bridge) hasConsumerBelowWatermark(ctx context.Context, streamName string, maxDeliveredSeq uint64) (isAnyConsumerBehind bool) {
	err := b.cfg.Broker.ForEachConsumer(ctx, streamName, func(info *jetstream.ConsumerInfo) {
		isAnyConsumerBehind = isAnyConsumerBehind || info.Delivered.Stream < maxDeliveredSeq && info.NumPending > 0
	})
	return isAnyConsumerBehind || err != nil && !errors.Is(err, jetstream.ErrStreamNotFound)
}
