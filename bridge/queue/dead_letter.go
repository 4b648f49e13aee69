package queue

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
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
		return source.Host().Channel(m.cfg.DeadLetterQueue), true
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
	settings := m.cfg.Settings(source)
	return m.chooseTarget(source, &settings, settings.Arguments(created).DeadLetterQueue)
}

// chooseTarget is like DeadLetterTarget. ownTarget is the queue's Arguments.DeadLetterQueue in effect.
func (m *Manager) chooseTarget(source string, settings *Settings, ownTarget string) (channel string, ok bool) {
	shared := router.HostOf(source).Channel(m.cfg.DeadLetterQueue)
	channel = cmp.Or(ownTarget, shared)
	if router.IsDeadLetterChannel(source) || source == shared || source == channel ||
		settings.IsDeadLetterQueue && settings.DeadLetterQueue == "" {
		return "", false
	}
	return channel, true
}

// Expiry says how the messages of a queue expire. In the zero value, only their own headers make them expire, and they
// are then deleted.
type Expiry struct {
	// TTL is the lifetime that the queue's arguments give each message, or 0.
	TTL   time.Duration
	Moved MovedMessages
}

// MovedMessages says which expired messages a queue dead-letters instead of deleting them.
type MovedMessages uint8

// The values of MovedMessages.
const (
	MoveNone       MovedMessages = iota
	MovePersistent               // those with the header persistent:true
	MoveAll
)

// Includes reports whether a message with the headers h is dead-lettered when it expires.
func (moved MovedMessages) Includes(h nats.Header) bool {
	return moved == MoveAll || moved == MovePersistent && strings.EqualFold(h.Get("persistent"), "true")
}

func (m *Manager) expiryOf(q *queue) (e Expiry) {
	inEffect := q.arguments.Load()
	if q.settings.MaxAge == 0 || inEffect.Overrides.MessageTTL > 0 { // JetStream applies the configured max_age itself.
		e.TTL = inEffect.MessageTTL
	}
	switch _, hasTarget := m.chooseTarget(q.channel, &q.settings, inEffect.DeadLetterQueue); {
	case hasTarget && inEffect.DeadLetterQueue != "":
		e.Moved = MoveAll
	case hasTarget && m.cfg.DeadLetterExpired:
		e.Moved = MovePersistent
	}
	return e
}

// holdsDeadLetters reports whether the queue must not expire with its messages. A queue that a client has named as a
// target is recognized by its oldest message, and so is a queue that has yet to dead-letter an expired message. If that
// message cannot be read, the result is true.
func (m *Manager) holdsDeadLetters(ctx context.Context, q *queue) bool {
	if router.IsDeadLetterChannel(q.channel) {
		return true
	}
	oldest, err := m.cfg.Broker.GetFromLeader(ctx, q.stream.Name, map[string]any{"seq": 1, "next_by_subj": q.subject})
	if err != nil {
		return !errors.Is(err, jetstream.ErrMsgNotFound)
	}
	return message.DeadLetterSource(oldest.Header) != "" || message.IsPastDeadline(oldest.Header)
}
