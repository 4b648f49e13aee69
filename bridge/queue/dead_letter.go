package queue

import (
	"cmp"
	"context"
	"errors"
	"slices"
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
// ok is false if failed messages stay in source, because it is a dead-letter queue without a target of its own. The
// rule is in docs/reference/queue-failures.md. DeadLetterTarget does not block.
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
	if target := m.cfg.Settings(source).ownTarget(created); target != "" || m.isDeadLetterQueue(source) {
		return target, target != ""
	}
	return router.HostOf(source).Channel(m.cfg.DeadLetterQueue), true
}

// isDeadLetterQueue reports whether channel has router.DeadLetterPrefix or is Config.DeadLetterQueue.
func (m *Manager) isDeadLetterQueue(channel string) bool {
	return router.IsDeadLetterChannel(channel) || router.LocalName(channel) == m.cfg.DeadLetterQueue
}

// IsSharedDeadLetterQueue reports whether channel is a dead-letter queue that the configuration names, so that it can
// hold the messages of any queue. It does not block.
func (m *Manager) IsSharedDeadLetterQueue(channel string) bool {
	return router.LocalName(channel) == m.cfg.DeadLetterQueue || router.IsDeadLetterChannel(channel) && m.cfg.Settings(channel).IsTarget
}

// isTarget reports whether another queue has q as its own target.
func (m *Manager) isTarget(q *queue) bool {
	return slices.ContainsFunc(m.table.all(), func(source *queue) bool { return source.arguments.Load().DeadLetterQueue == q.channel })
}

// Expiry says how the messages of a queue expire. In the zero value, only their own headers make them expire, and they
// are then deleted.
type Expiry struct {
	// TTL is the lifetime that the queue's arguments give each message, or 0. It is None if an operator has removed it.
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
	if inEffect.Overrides.MessageTTL != 0 || q.settings.StreamMaxAge(inEffect.Arguments) == 0 {
		e.TTL = cmp.Or(inEffect.MessageTTL, inEffect.Overrides.MessageTTL)
	}
	switch {
	case inEffect.DeadLetterQueue != "":
		e.Moved = MoveAll
	case m.cfg.DeadLetterExpired && !m.isDeadLetterQueue(q.channel):
		e.Moved = MovePersistent
	}
	return e
}

// holdsDeadLetters reports whether the queue must not expire with its messages. The target of a durable subscription or
// of a deleted queue is recognized by its oldest message, and so is a queue that has yet to dead-letter an expired
// message. If that message cannot be read, the result is true.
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
