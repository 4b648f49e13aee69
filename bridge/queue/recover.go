package queue

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
)

// recoverQueues registers the queues among the given streams and recreates their consumers.
func (m *Manager) recoverQueues(ctx context.Context, streams []*jetstream.StreamInfo) error {
	var recoveredCount atomic.Int64
	defer broker.LogProgress(m.cfg.Logger, "recovering queues", "queues", &recoveredCount)()
	return stream.TryInParallel(ctx, stream.MaxParallelRequests, streams, func(ctx context.Context, info *jetstream.StreamInfo) error {
		q, ok := m.queueFromStream(info)
		if !ok {
			return nil
		}
		if err := m.recoverQueue(ctx, q, info); err != nil {
			return err
		}
		m.table.markExisting(m.table.add(q.channel, q))
		recoveredCount.Add(1)
		return nil
	})
}

// queueFromStream returns the queue that a stream represents. It returns false if the stream is not a queue.
func (m *Manager) queueFromStream(info *jetstream.StreamInfo) (*queue, bool) {
	streamConfig := &info.Config
	channel := streamConfig.Metadata[channelMetadataKey]
	if channel == "" || !strings.HasPrefix(streamConfig.Name, StreamPrefix) {
		return nil, false
	}
	route, err := m.cfg.Router.ParseQueueName(channel)
	if err != nil || StreamName(channel) != streamConfig.Name {
		return nil, false // The stream has a queue's metadata, but not that queue's stream name.
	}
	q := m.newQueue(channel, route.Subject, share.Owner(streamConfig.Metadata))
	m.loadArguments(q, info)
	if q.activity.setLastUse(info.Created); info.State.LastTime.After(info.Created) {
		q.activity.setLastUse(info.State.LastTime)
	}
	return q, true
}

// recoverQueue applies the current settings to a stored queue and replaces its consumer.
func (m *Manager) recoverQueue(ctx context.Context, q *queue, info *jetstream.StreamInfo) error {
	m.warnAboutSettings(q, info)
	currentConfig := info.Config
	if desiredConfig := m.streamConfig(q); needsUpdate(currentConfig, desiredConfig) {
		desiredConfig.Storage = currentConfig.Storage
		if _, err := m.cfg.Broker.JS.UpdateStream(ctx, desiredConfig); err != nil {
			return fmt.Errorf("updating stream %s: %w", q.stream.Name, err)
		}
	}
	err := m.cfg.Broker.JS.DeleteConsumer(ctx, q.stream.Name, stream.DurableName)
	if err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
		return fmt.Errorf("deleting the old consumer of stream %s: %w", q.stream.Name, err)
	}
	if _, err := m.cfg.Broker.JS.CreateConsumer(ctx, q.stream.Name, m.consumerConfig(q, info, q.stream.Watermark.Sequence())); err != nil {
		return fmt.Errorf("creating the consumer of stream %s: %w", q.stream.Name, err)
	}
	q.isReady.Store(true)
	q.stream.MarkExists(info)
	return nil
}

// Discover registers the queues that exist on NATS. It does not modify them.
func (m *Manager) Discover(ctx context.Context) error {
	list, err := m.cfg.Broker.ListStreams(ctx, stream.DedupMarkerWildcard)
	for _, info := range list.Streams {
		m.registerDiscovered(info)
	}
	return err
}

// registerDiscovered registers the queue that a stream represents, or updates the queue if it is already known.
func (m *Manager) registerDiscovered(info *jetstream.StreamInfo) {
	if q := m.table.get(info.Config.Metadata[channelMetadataKey]); q == nil {
		if q, ok := m.queueFromStream(info); ok {
			q.stream.SetCreationTime(info)
			q.activity.assumeUseElsewhere() // Assume that the queue's creator still uses it.
			m.table.markExisting(m.table.add(q.channel, q))
		}
	} else if q.stream.Name == info.Config.Name {
		if q.stream.IsKnownToExist() && q.creationCount.Load() == 0 && !info.Created.Before(q.arguments.Load().streamCreatedAt) {
			m.loadArguments(q, info) // Another node may have changed the idle expiry, or recreated the queue.
		}
		q.loadOwner(info.Config.Metadata)
		if q.creationCount.Load() == 0 { // Otherwise createQueue does this, and announces the queue.
			m.table.markExisting(q)
		}
	}
}

// ApplySettings registers the queue that a stream represents, and updates the stream to this node's settings. It
// ignores any other stream.
func (m *Manager) ApplySettings(listed *jetstream.StreamInfo) error {
	m.registerDiscovered(listed) // The queue may have been electing a leader when this node started.
	q, ok := m.queueFromStream(listed)
	if !ok {
		return nil
	}
	m.warnAboutSettings(q, listed)
	desiredConfig := func(q *queue, info *jetstream.StreamInfo) jetstream.StreamConfig {
		cfg := m.streamConfig(q)
		cfg.Replicas, cfg.Subjects = info.Config.Replicas, info.Config.Subjects // A deletion removes the subject first.
		return cfg
	}
	if !needsUpdate(listed.Config, desiredConfig(q, listed)) {
		return nil
	}
	return m.cfg.Streams.Retry(func(ctx context.Context) error {
		_, err := m.cfg.Locker.UpdateStream(ctx, listed.Config.Name, func(info *jetstream.StreamInfo, cfg *jetstream.StreamConfig) error {
			if q, ok := m.queueFromStream(info); ok { // The arguments may have changed since the listing.
				*cfg = desiredConfig(q, info)
			}
			return nil
		})
		return err
	})
}

// SaveWatermarks is called at shutdown. It pauses all queues and stores the highest sequence that each may have
// delivered in watermarks, by stream name. It removes the entry of a queue for which that sequence is unknown.
func (m *Manager) SaveWatermarks(ctx context.Context, watermarks map[string]uint64) {
	var mu sync.Mutex // guards watermarks
	stream.InParallel(m.table.all(), func(q *queue) {
		maxDeliveredSeq, isKnown := m.finalWatermark(ctx, q)
		mu.Lock()
		defer mu.Unlock()
		if delete(watermarks, q.stream.Name); isKnown {
			watermarks[q.stream.Name] = maxDeliveredSeq
		}
	})
}

// isInMemory reports whether a queue's stream uses memory storage. Such a stream disappears at shutdown, and the next
// start must not report it as lost. isInMemory asks the server, because nats.embedded.durability may have changed since
// the stream was created.
func (m *Manager) isInMemory(ctx context.Context, q *queue) bool {
	if m.cfg.Broker.Storage() != jetstream.MemoryStorage {
		return false
	}
	info, err := m.cfg.Streams.StreamInfo(ctx, q.stream.Name)
	return err == nil && info.Config.Storage == jetstream.MemoryStorage
}

// finalWatermark pauses the queue's consumer and returns the highest sequence that may have been delivered.
func (m *Manager) finalWatermark(ctx context.Context, q *queue) (maxDeliveredSeq uint64, isKnown bool) {
	if !q.isReady.Load() || m.isInMemory(ctx, q) {
		return 0, false
	}
	// Pause the consumer before reading its last delivered sequence. Otherwise a native client could receive more
	// messages, and the watermark would be too low.
	if _, err := m.cfg.Broker.JS.PauseConsumer(ctx, q.stream.Name, stream.DurableName, time.Now().Add(time.Hour)); err != nil {
		m.cfg.Logger.Warn("failed to pause queue", "stream", q.stream.Name, "err", err)
		return 0, false
	}
	c, err := m.cfg.Broker.JS.Consumer(ctx, q.stream.Name, stream.DurableName)
	if err != nil {
		m.cfg.Logger.Warn("failed to read the delivery state of a queue", "stream", q.stream.Name, "err", err)
		return 0, false
	}
	return max(q.stream.Watermark.Sequence(), c.CachedInfo().Delivered.Stream), true
}
