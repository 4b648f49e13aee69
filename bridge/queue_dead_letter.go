package bridge

import (
	"cmp"
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queueargs"
	"github.com/natstomp/natstomp/router"
)

// DeadLetterTarget returns the channel of the queue that receives the dead letters of a subscription to source. An
// empty channel stands for the destination's own dead-letter queue (see router.Router.DeadLetterQueue).
//
// ok is false if source is a dead-letter queue whose messages are never moved again. That is the case for a queue with
// DeadLetterPrefix, for QueueConfig.DeadLetterQueue, for a queue that is its own target, and for any other configured
// target that has no target itself. DeadLetterTarget does not block.
func (b *Bridge) DeadLetterTarget(source router.Route) (channel string, ok bool) {
	if source.Pattern != router.Queues {
		return b.cfg.Queues.DeadLetterQueue, true
	}
	var arguments queueargs.Arguments
	if q := b.queues.table.Get(source.Channel); q != nil {
		arguments = q.arguments.Load().Arguments
	}
	return b.QueueDeadLetterTarget(source.Channel, arguments)
}

// QueueDeadLetterTarget is like DeadLetterTarget, for the queue source that was created with the given arguments. This
// node need not have used the queue.
func (b *Bridge) QueueDeadLetterTarget(source string, created queueargs.Arguments) (channel string, ok bool) {
	shared := b.cfg.Queues.DeadLetterQueue
	settings := b.cfg.Queues.Settings(source)
	channel = cmp.Or(settings.DeadLetterQueue, settings.Arguments(created).DeadLetterQueue, shared)
	if router.IsDeadLetterChannel(source) || source == shared || source == channel ||
		settings.IsDeadLetterQueue && settings.DeadLetterQueue == "" {
		return "", false
	}
	return channel, true
}

// holdsDeadLetters reports whether the queue must not expire with its messages. A queue that a client has named as a
// target is recognized by its oldest message. If that message cannot be read, the result is true.
func (qm *queueManager) holdsDeadLetters(ctx context.Context, q *queue) bool {
	if router.IsDeadLetterChannel(q.channel) {
		return true
	}
	s, err := qm.b.cfg.Broker.JS.Stream(ctx, q.stream.Name)
	if err != nil {
		return true
	}
	s.CachedInfo().Config.AllowDirect = false // A replica may lack the message.
	m, err := s.GetMsg(ctx, 1, jetstream.WithGetMsgSubject(q.subject))
	if err != nil {
		return !errors.Is(err, jetstream.ErrMsgNotFound)
	}
	return message.DeadLetterSource(m.Header) != ""
}
