package bridge

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
)

// startUsageTrackingAndExpiry begins to track which queues other nodes use, and starts the loop that deletes expired
// queues. On a single node it also recovers the queues among the given streams.
func (qm *queueManager) startUsageTrackingAndExpiry(ctx context.Context, streams []*jetstream.StreamInfo) error {
	if err := qm.usageTracker.Start(); err != nil {
		return err
	}
	if !qm.b.cfg.Broker.IsShared() {
		if err := qm.recoverQueues(ctx, streams); err != nil {
			return err
		}
		qm.b.hasRecoveredQueues = true
	}
	qm.expiryLoopWG.Go(qm.runExpiryLoop)
	qm.expiryLoopWG.Go(qm.runTrimLoop)
	return nil
}

// stop ends the expiry and trim loops and waits for them.
func (qm *queueManager) stop() {
	qm.stopDeletions()
	qm.expiryLoopWG.Wait()
}

// recoverQueues registers the queues among the given streams and recreates their consumers. A stream that is listed in
// QueueConfig.Watermarks existed at the last shutdown. If that stream is now missing, recoverQueues reports it as lost.
func (qm *queueManager) recoverQueues(ctx context.Context, streams []*jetstream.StreamInfo) error {
	missingStreams := maps.Clone(qm.b.cfg.Queues.Watermarks)
	var firstErr atomic.Pointer[error]
	stream.InParallel(streams, func(info *jetstream.StreamInfo) {
		q, ok := qm.queueFromStream(info)
		if !ok || firstErr.Load() != nil {
			return
		}
		if err := qm.recoverQueue(ctx, q, info); err != nil {
			firstErr.CompareAndSwap(nil, &err)
			return
		}
		qm.table.Add(q.channel, q)
	})
	if err := firstErr.Load(); err != nil {
		return *err
	}
	for _, info := range streams {
		delete(missingStreams, info.Config.Name)
	}
	if len(missingStreams) > 0 {
		qm.b.missingStreamCount.Add(uint64(len(missingStreams)))
		names := slices.Sorted(maps.Keys(missingStreams))
		qm.b.log.Error("streams are missing from the data directory since the last shutdown; their messages are lost", "streams", names)
		qm.b.cfg.AuditLogger.Error("stream.lost", "streams", names)
		for _, name := range names {
			qm.b.Warnings.RaiseLostStream(name)
		}
	}
	return nil
}

// queueFromStream returns the queue that a stream represents. It returns false if the stream is not a queue.
func (qm *queueManager) queueFromStream(info *jetstream.StreamInfo) (*queue, bool) {
	streamConfig := &info.Config
	channel := streamConfig.Metadata[channelMetadataKey]
	if channel == "" || !strings.HasPrefix(streamConfig.Name, queueStreamPrefix) {
		return nil, false
	}
	route, err := qm.b.cfg.Router.ParseQueueName(channel)
	if err != nil || QueueStream(channel) != streamConfig.Name {
		return nil, false // The stream has a queue's metadata, but not that queue's stream name.
	}
	q := qm.newQueue(channel, route.Subject, share.Owner(streamConfig.Metadata))
	qm.loadArguments(q, info)
	if q.activity.SetLastUse(info.Created); info.State.LastTime.After(info.Created) {
		q.activity.SetLastUse(info.State.LastTime)
	}
	return q, true
}

// recoverQueue applies the current settings to a stored queue and replaces its consumer.
func (qm *queueManager) recoverQueue(ctx context.Context, q *queue, info *jetstream.StreamInfo) error {
	qm.warnIfMaxBytesIsKept(q, info)
	currentConfig := info.Config
	if desiredConfig := qm.streamConfig(q, info); streamNeedsUpdate(currentConfig, desiredConfig) {
		desiredConfig.Storage = currentConfig.Storage
		if _, err := qm.b.cfg.Broker.JS.UpdateStream(ctx, desiredConfig); err != nil {
			return fmt.Errorf("updating stream %s: %w", q.stream.Name, err)
		}
	}
	err := qm.b.cfg.Broker.JS.DeleteConsumer(ctx, q.stream.Name, stream.DurableName)
	if err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
		return fmt.Errorf("deleting the old consumer of stream %s: %w", q.stream.Name, err)
	}
	if _, err := qm.b.cfg.Broker.JS.CreateConsumer(ctx, q.stream.Name, qm.consumerConfig(q, q.stream.Watermark.Sequence())); err != nil {
		return fmt.Errorf("creating the consumer of stream %s: %w", q.stream.Name, err)
	}
	q.isReady.Store(true)
	q.stream.MarkExists(info)
	return nil
}

// InitShared discovers the queues of a cluster or an external NATS server, and creates the stream for stored topics. It
// may be called again after an error. On a single node it has no effect.
func (b *Bridge) InitShared(ctx context.Context) error {
	if !b.cfg.Broker.IsShared() {
		return nil
	}
	if err := b.queues.discoverQueues(ctx); err != nil {
		return err
	}
	b.Streams.TrustDeliveryCountsUntilReconnect()
	if err := b.storedTopics.applyConfiguredTopics(ctx, b.cfg.Broker.IsCluster()); err != nil || !b.cfg.Broker.IsCluster() {
		return err
	}
	b.Streams.StartGoroutine(b.applySettingsToCluster)
	return nil
}

// DiscoverStreams registers the queues and stored topics that a restore has created.
func (b *Bridge) DiscoverStreams(ctx context.Context) error {
	return errors.Join(b.queues.discoverQueues(ctx), b.storedTopics.applyConfiguredTopics(ctx, false))
}

// discoverQueues registers the queues that exist on NATS. It does not modify them.
func (qm *queueManager) discoverQueues(ctx context.Context) error {
	list, err := qm.b.cfg.Broker.ListStreams(ctx, stream.DedupMarkerWildcard)
	for _, info := range list.Streams {
		qm.registerDiscovered(info)
	}
	return err
}

// registerDiscovered registers the queue that a stream represents, or updates the queue if it is already known.
func (qm *queueManager) registerDiscovered(info *jetstream.StreamInfo) {
	if q := qm.table.Get(info.Config.Metadata[channelMetadataKey]); q == nil {
		if q, ok := qm.queueFromStream(info); ok {
			q.stream.SetCreationTime(info)
			q.activity.AssumeUseElsewhere() // Assume that the queue's creator still uses it.
			qm.table.Add(q.channel, q)
		}
	} else if q.stream.Name == info.Config.Name {
		if q.stream.IsKnownToExist() && q.creationCount.Load() == 0 && !info.Created.Before(q.arguments.Load().streamCreatedAt) {
			qm.loadArguments(q, info) // Another node may have changed the idle expiry, or recreated the queue.
		}
		q.loadOwner(info.Config.Metadata)
	}
}

// restoreWatermarks sets each stream's watermark, the highest sequence that may have been delivered before this start.
// Messages up to the watermark are flagged as redelivered. JetStream's own delivery state is not enough, because it
// reaches the disk with a delay.
func (b *Bridge) restoreWatermarks(streams []*jetstream.StreamInfo) {
	for _, info := range streams {
		name := info.Config.Name
		maxDeliveredSeq, hasSavedWatermark := b.cfg.Queues.Watermarks[name]
		if !b.cfg.Queues.CleanShutdown || !hasSavedWatermark && strings.HasPrefix(name, queueStreamPrefix) {
			maxDeliveredSeq = info.State.LastSeq
		}
		if maxDeliveredSeq > 0 {
			b.Streams.RestoreWatermark(name, maxDeliveredSeq)
		}
	}
}

// isInMemory reports whether a queue's stream uses memory storage. Such a stream disappears at shutdown, and the next
// start must not report it as lost. isInMemory asks the server, because nats.embedded.durability may have changed since
// the stream was created.
func (qm *queueManager) isInMemory(ctx context.Context, q *queue) bool {
	if qm.b.cfg.Broker.Storage() != jetstream.MemoryStorage {
		return false
	}
	info, err := qm.b.Streams.StreamInfo(ctx, q.stream.Name)
	return err == nil && info.Config.Storage == jetstream.MemoryStorage
}

// collectWatermarks is called at shutdown. It pauses all queues and returns each stream's watermark, which is the
// highest sequence that may have been delivered.
//
// A queue whose watermark is unknown is omitted, so the next start flags all its messages as redelivered. A stream that
// is not a queue keeps its previous watermark, and is omitted once all its consumers have read past that sequence.
func (b *Bridge) collectWatermarks(ctx context.Context) map[string]uint64 {
	watermarks := b.Streams.Watermarks()
	if !b.hasRecoveredQueues && len(b.cfg.Queues.Watermarks) > 0 && b.cfg.Queues.CleanShutdown {
		// Startup was aborted before any message could be delivered. Save the previous run's values again.
		watermarks = maps.Clone(b.cfg.Queues.Watermarks)
	}
	var mu sync.Mutex // guards watermarks
	updateWatermark := func(name string, maxDeliveredSeq uint64, shouldSave bool) {
		mu.Lock()
		defer mu.Unlock()
		delete(watermarks, name)
		if shouldSave {
			watermarks[name] = maxDeliveredSeq
		}
	}
	nonQueueStreams := slices.DeleteFunc(slices.Collect(maps.Keys(watermarks)), func(name string) bool { return strings.HasPrefix(name, queueStreamPrefix) })
	previousWatermarks := maps.Clone(watermarks)
	stream.InParallel(nonQueueStreams, func(name string) {
		updateWatermark(name, previousWatermarks[name], b.hasConsumerBelowWatermark(ctx, name, previousWatermarks[name]))
	})
	stream.InParallel(b.queues.table.All(), func(q *queue) {
		maxDeliveredSeq, isKnown := b.queues.finalWatermark(ctx, q)
		updateWatermark(q.stream.Name, maxDeliveredSeq, isKnown)
	})
	return watermarks
}

// hasConsumerBelowWatermark reports whether some consumer of the stream has pending messages and has not yet reached
// the sequence maxDeliveredSeq. It also returns true if the consumers cannot be listed.
func (b *Bridge) hasConsumerBelowWatermark(ctx context.Context, streamName string, maxDeliveredSeq uint64) (isAnyConsumerBehind bool) {
	err := b.forEachConsumer(ctx, streamName, func(info *jetstream.ConsumerInfo) {
		isAnyConsumerBehind = isAnyConsumerBehind || info.Delivered.Stream < maxDeliveredSeq && info.NumPending > 0
	})
	return isAnyConsumerBehind || err != nil && !errors.Is(err, jetstream.ErrStreamNotFound)
}

// finalWatermark pauses the queue's consumer and returns the highest sequence that may have been delivered.
func (qm *queueManager) finalWatermark(ctx context.Context, q *queue) (maxDeliveredSeq uint64, isKnown bool) {
	if !q.isReady.Load() || qm.isInMemory(ctx, q) {
		return 0, false
	}
	// Pause the consumer before reading its last delivered sequence. Otherwise a native client could receive more
	// messages, and the watermark would be too low.
	if _, err := qm.b.cfg.Broker.JS.PauseConsumer(ctx, q.stream.Name, stream.DurableName, time.Now().Add(time.Hour)); err != nil {
		qm.b.log.Warn("failed to pause queue", "stream", q.stream.Name, "err", err)
		return 0, false
	}
	c, err := qm.b.cfg.Broker.JS.Consumer(ctx, q.stream.Name, stream.DurableName)
	if err != nil {
		qm.b.log.Warn("failed to read the delivery state of a queue", "stream", q.stream.Name, "err", err)
		return 0, false
	}
	return max(q.stream.Watermark.Sequence(), c.CachedInfo().Delivered.Stream), true
}
