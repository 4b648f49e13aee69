package bridge

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/queueargs"
	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// trimTimeout limits one attempt to bring a queue within its MaxLengthBytes. The next attempt continues the work.
	trimTimeout = 2 * time.Second
	// trimDrainTimeout limits an attempt's wait for messages in flight, because a busy queue always has some.
	trimDrainTimeout = 100 * time.Millisecond
)

// QueueArguments returns the arguments in effect for a channel's queue that was created with the given arguments.
func (b *Bridge) QueueArguments(channel string, created queueargs.Arguments) queueargs.Arguments {
	return b.cfg.Queues.Settings(channel).Arguments(created)
}

// QueueChannel returns the channel of the queue that a stream holds, or "" if natstomp did not create it for a queue.
func QueueChannel(cfg *jetstream.StreamConfig) string { return cfg.Metadata[channelMetadataKey] }

// loadedArguments are the arguments in effect for the stream that was created at streamCreatedAt.
type loadedArguments struct {
	queueargs.Arguments
	streamCreatedAt time.Time
}

// requestArguments records the arguments and the expiry to use the next time that the queue's stream is created.
func (q *queue) requestArguments(requested queueargs.Arguments, isForConsumer bool) {
	if q.settings.IsDeclared {
		requested = queueargs.Arguments{} // Stored arguments would take effect once the queue is no longer declared.
	}
	q.requestedArguments.Store(&requested)
	expiry := requested.Expires
	if q.settings.HasOwnExpiry {
		expiry = 0
	}
	if delay := q.autoDeleteDelay(q.settings.Arguments(requested)); isForConsumer && delay > 0 && (expiry == 0 || delay < expiry) {
		expiry = delay
	}
	q.requestedExpiryMillis.Store(expiry.Milliseconds())
}

// autoDeleteDelay returns how long the queue remains after its last consumer has left, or 0 without auto-delete.
func (q *queue) autoDeleteDelay(inEffect queueargs.Arguments) time.Duration {
	if q.settings.AutoDeleteDelay == 0 && inEffect.AutoDelete {
		return queueargs.AutoDeleteDelay
	}
	return q.settings.AutoDeleteDelay
}

// loadArguments reads the queue's arguments and idle expiry from the metadata of its stream.
func (qm *queueManager) loadArguments(q *queue, info *jetstream.StreamInfo) {
	q.loadExpiry(info.Config.Metadata)
	q.argumentsMu.Lock()
	defer q.argumentsMu.Unlock()
	created := queueargs.FromStream(&info.Config)
	if known := q.arguments.Load(); known != nil && known.streamCreatedAt.Equal(info.Created) && known.Revision > created.Revision {
		created.Overrides, created.Revision = known.Overrides, known.Revision // info was read before the latest change.
	}
	inEffect := q.settings.Arguments(created)
	var limit stream.LengthLimit
	if inEffect.HasLengthLimit() {
		limit = func(needed stream.Length, mustNotDrop bool) (free stream.Length, err error) {
			err = qm.b.Streams.Retry(func(ctx context.Context) (err error) {
				free, err = q.meter.Free(ctx, needed, mustNotDrop)
				return err
			})
			return free, err
		}
	}
	q.stream.PublishWindow.SetLengthLimit(limit, inEffect.RejectsOverflow())
	q.requestedArguments.Store(&created)
	if known := q.arguments.Swap(&loadedArguments{inEffect, info.Created}); known == nil || known.Arguments != inEffect {
		q.trimmedAtBytes.Store(-1)
	}
}

// handleRepeatedArguments is called when a frame with arguments has found its queue. As in RabbitMQ, a frame with an
// expiry counts as a use of the queue, so the queue does not expire while its producers keep declaring it.
func (qm *queueManager) handleRepeatedArguments(q *queue, request *queueargs.Request) {
	if expiry := q.idleExpiry(); request.Expires > 0 && expiry > 0 && q.activity.IdleTime() > expiry/usageNoticesPerExpiryPeriod {
		q.activity.MarkUsed()
		_ = qm.usageTracker.AnnounceUse(q.channel) // This fails only without NATS, and then the frame fails too.
	}
	if request.OnQueueFound != nil {
		request.OnQueueFound(q.arguments.Load().Arguments)
	}
}

// runTrimLoop periodically trims the queues to which this node has sent messages, until the manager stops.
func (qm *queueManager) runTrimLoop() {
	for range stream.Ticks(qm.ctx, qm.b.cfg.ExpiryCheckInterval) {
		stream.InParallel(slices.DeleteFunc(qm.table.All(), func(q *queue) bool {
			return !q.needsTrimming() || q.trimmedAtBytes.Load() == q.stream.PublishWindow.PublishedBytes()
		}), qm.trim)
	}
}

func (q *queue) needsTrimming() bool {
	inEffect := q.arguments.Load()
	return inEffect.MaxLengthBytes > 0 && inEffect.DropsOverflow()
}

// trim drops the oldest messages of a queue that exceeds its MaxLengthBytes. q may be nil.
func (qm *queueManager) trim(q *queue) {
	if q == nil || !q.needsTrimming() {
		return
	}
	ctx, cancel := context.WithTimeout(qm.ctx, trimTimeout)
	defer cancel()
	q.stream.PublishWindow.Drain(trimDrainTimeout)
	publishedBytes := q.stream.PublishWindow.PublishedBytes()
	droppedCount, err := q.meter.Trim(ctx)
	if droppedCount > 0 && err == nil { // JetStream does not tell a dispatcher about purged messages.
		err = qm.b.Dispatch.Flush(ctx, q.stream.Name, stream.DurableName, 0)
	}
	if qm.b.trimmedMessageCount.Add(droppedCount); err != nil {
		qm.b.log.Debug("failed to drop the oldest messages of a queue; will retry", "stream", q.stream.Name, "err", err)
		publishedBytes = -1
	}
	q.trimmedAtBytes.Store(publishedBytes)
}

// limitLifetime makes a message that is stored at now expire at most ttl after it is due.
func (o *SendOptions) limitLifetime(ttl time.Duration, now time.Time) {
	if limit, own := now.Add(o.Delay).Add(ttl).UnixMilli(), o.expiresAt(now); own == 0 || limit < own {
		o.Expires = limit
	}
}
