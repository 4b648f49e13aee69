package queue

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

// loadedArguments are the arguments in effect for the stream that was created at streamCreatedAt.
type loadedArguments struct {
	Arguments
	streamCreatedAt time.Time
	hasMaxMsgs      bool // an operator has limited the stream's messages in NATS
}

// requestArguments records the arguments and the expiry to use the next time that the queue's stream is created.
func (q *queue) requestArguments(requested Arguments, isForConsumer bool) {
	if q.settings.IsDeclared {
		requested = Arguments{} // Stored arguments would take effect once the queue is no longer declared.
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
func (q *queue) autoDeleteDelay(inEffect Arguments) time.Duration {
	if q.settings.AutoDeleteDelay == 0 && inEffect.AutoDelete {
		return AutoDeleteDelay
	}
	return q.settings.AutoDeleteDelay
}

// loadArguments reads the queue's arguments and idle expiry from the metadata of its stream.
func (m *Manager) loadArguments(q *queue, info *jetstream.StreamInfo) {
	q.loadExpiry(info.Config.Metadata)
	q.argumentsMu.Lock()
	defer q.argumentsMu.Unlock()
	created := ArgumentsOfStream(&info.Config)
	if known := q.arguments.Load(); known != nil && known.streamCreatedAt.Equal(info.Created) && known.Revision > created.Revision {
		created.Overrides, created.Revision = known.Overrides, known.Revision // info was read before the latest change.
	}
	inEffect := q.settings.Arguments(created)
	var limit stream.LengthLimit
	if inEffect.hasLengthLimit() {
		limit = func(needed stream.Length, mustNotDrop bool) (free stream.Length, err error) {
			err = m.cfg.Streams.Retry(func(ctx context.Context) (err error) {
				free, err = q.meter.free(ctx, needed, mustNotDrop)
				return err
			})
			return free, err
		}
	}
	q.stream.PublishWindow.SetLengthLimit(limit, inEffect.rejectsOverflow())
	q.consumer.SetPaused(created.Overrides.IsPaused)
	q.requestedArguments.Store(&created)
	if known := q.arguments.Swap(&loadedArguments{inEffect, info.Created, info.Config.MaxMsgs > 0}); known == nil || known.Arguments != inEffect {
		q.trimmedAtBytes.Store(-1)
		q.stream.SendHeldAcks() // A new limit must not count their messages.
	}
	if info.State.Msgs > 0 { // The messages may come from another node, a backup or an earlier run.
		m.requestSweep(q)
	}
}

// handleRepeatedArguments is called when a frame with arguments has found its queue. As in RabbitMQ, a frame with an
// expiry counts as a use of the queue, so the queue does not expire while its producers keep declaring it.
func (m *Manager) handleRepeatedArguments(q *queue, request *ArgumentsRequest) error {
	inEffect := q.arguments.Load().Arguments
	if request.Check != nil {
		if err := request.Check(inEffect); err != nil {
			return err
		}
	}
	if expiry := q.idleExpiry(); request.Expires > 0 && expiry > 0 && q.activity.idleTime() > expiry/usageNoticesPerExpiryPeriod {
		q.activity.markUsed()
		_ = m.usageTracker.announceUse(q.channel) // This fails only without NATS, and then the frame fails too.
	}
	if request.OnQueueFound != nil {
		request.OnQueueFound(inEffect)
	}
	return nil
}

// checkBeforeCreation keeps a frame that is going to fail from creating its queue. request may be nil.
func (m *Manager) checkBeforeCreation(channel string, request *ArgumentsRequest) error {
	if request == nil || request.Check == nil || m.Has(channel) {
		return nil
	}
	refusal := request.Check(m.cfg.Settings(channel).Arguments(request.Arguments))
	if refusal == nil {
		return nil
	}
	if exists, err := m.Exists(channel, false); exists || err != nil {
		return err // An operator may have given the existing queue other values.
	}
	return refusal
}

// loadOverrides reloads the queue's arguments if an operator has changed them.
func (m *Manager) loadOverrides(q *queue, info *jetstream.StreamInfo) {
	known, stored := q.arguments.Load(), ArgumentsOfStream(&info.Config)
	if (stored.Overrides != known.Overrides || stored.Revision != known.Revision) && !info.Created.Before(known.streamCreatedAt) {
		m.loadArguments(q, info)
	}
}
