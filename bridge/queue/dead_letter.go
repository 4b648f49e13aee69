package queue

import (
	"cmp"
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/router"
)

// DeadLetterTarget returns the channel of the queue that receives the dead letters of a subscription to source. An
// empty channel stands for the destination's own dead-letter queue (see router.Router.DeadLetterQueue).
//
// ok is false if source is a dead-letter queue whose messages are never moved again. That is the case for a queue with
// router.DeadLetterPrefix, for Config.DeadLetterQueue, for a queue that is its own target, and for any other configured
// target that has no target itself. DeadLetterTarget does not block.
func (m *Manager) DeadLetterTarget(source router.Route) (channel string, ok bool) {
	if source.Pattern != router.Queues {
		return m.cfg.DeadLetterQueue, true
	}
	var arguments Arguments
	if q := m.table.get(source.Channel); q != nil {
		arguments = q.arguments.Load().Arguments
	}
	return m.DeadLetterTargetOf(source.Channel, arguments)
}

// DeadLetterTargetOf is like DeadLetterTarget, for the queue source that was created with the given arguments. This
// node need not have used the queue.
func (m *Manager) DeadLetterTargetOf(source string, created Arguments) (channel string, ok bool) {
	shared := m.cfg.DeadLetterQueue
	settings := m.cfg.Settings(source)
	channel = cmp.Or(settings.Arguments(created).DeadLetterQueue, shared)
	if router.IsDeadLetterChannel(source) || source == shared || source == channel ||
		settings.IsDeadLetterQueue && settings.DeadLetterQueue == "" {
		return "", false
	}
	return channel, true
}

// holdsDeadLetters reports whether the queue must not expire with its messages. A queue that a client has named as a
// target is recognized by its oldest message. If that message cannot be read, the result is true.
func (m *Manager) holdsDeadLetters(ctx context.Context, q *queue) bool {
	if router.IsDeadLetterChannel(q.channel) {
		return true
	}
	oldest, err := m.cfg.Broker.GetFromLeader(ctx, q.stream.Name, map[string]any{"seq": 1, "next_by_subj": q.subject})
	if err != nil {
		return !errors.Is(err, jetstream.ErrMsgNotFound)
	}
	return message.DeadLetterSource(oldest.Header) != ""
}
