package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// This file finds the messages that a node would delete by starting with stricter settings. It reads a queue only if
// one of its limits has become stricter.

// streamIdentity tells a queue's stream from an earlier or later one of the same name.
type streamIdentity struct {
	name      string
	createdAt int64
}

// storedMessage is what the limits of a queue need to know about a message.
type storedMessage struct {
	seq       uint64
	bodyBytes int64
}

// isStarting reports whether the node has yet to check its limits and the format of the data. It must then delete
// nothing, although it may already know queues from other nodes.
func (m *Manager) isStarting() bool {
	return errors.Is(m.cfg.Broker.CheckDataFormat(""), broker.ErrNotReady)
}

// FindLosses returns what the settings would delete from the queues among streams. previous returns the settings that
// were in effect before. FindLosses changes nothing, and may be called before Start.
func (m *Manager) FindLosses(ctx context.Context, streams []*jetstream.StreamInfo, previous func(channel string) Settings) ([]stream.Loss, error) {
	isTarget := make(map[string]bool)
	for _, info := range streams {
		isTarget[m.Settings(ChannelOfStream(&info.Config)).ownTarget(ArgumentsOfStream(&info.Config))] = true
	}
	var all []stream.Loss
	for _, info := range streams {
		channel := ChannelOfStream(&info.Config)
		route, err := m.cfg.Router.ParseQueueName(channel)
		if err != nil || info.State.Msgs == 0 {
			continue
		}
		// newQueue would use up the stream's saved watermark.
		q := &queue{stream: &stream.Stream{Name: info.Config.Name}, channel: channel, subject: route.Subject, settings: m.Settings(channel)}
		losses, err := m.findQueueLosses(ctx, q, info, previous(channel), isTarget[channel])
		if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			return nil, fmt.Errorf("reading queue %s: %w", channel, err)
		}
		all = append(all, losses...)
	}
	return all, nil
}

// DeletingLimits returns the limits that the settings will give to the restored stream of a queue.
func (m *Manager) DeletingLimits(channel string, restored *jetstream.StreamConfig) (limits stream.DeletingLimits) {
	settings, stored := m.Settings(channel), ArgumentsOfStream(restored)
	if !m.cfg.Broker.IsExternal() { // There, a queue keeps its maximum age.
		limits.MaxAge = settings.StreamMaxAge(stored)
	}
	if inEffect := settings.Arguments(stored); inEffect.DropsOverflow() {
		limits.MaxPerSubject = inEffect.MaxLength
		if inEffect.MaxLengthBytes == settings.MaxLengthBytes { // Any other limit is the queue's own.
			limits.MaxBodyBytes = settings.MaxLengthBytes
		}
	}
	return limits
}

// findQueueLosses returns the losses of one queue. No message counts in two of them.
func (m *Manager) findQueueLosses(ctx context.Context, q *queue, info *jetstream.StreamInfo, previous Settings, isTarget bool) (losses []stream.Loss, err error) {
	stored := ArgumentsOfStream(&info.Config)
	before, after := previous.Arguments(stored), q.settings.Arguments(stored)
	maxAge := q.settings.StreamMaxAge(stored)
	if !stream.IsLower(maxAge, info.Config.MaxAge) || m.cfg.Broker.IsExternal() { // There, a queue keeps its maximum age.
		maxAge = 0
	}
	lengthLimits := newLengthLimits(before, after, info)
	if maxAge > 0 || lengthLimits.hasLengthLimit() {
		if losses, err = m.findExcess(ctx, q, info, maxAge, lengthLimits); err != nil {
			return nil, err
		}
	}
	if !stream.IsLower(after.idleLifetime(), before.idleLifetime()) || isTarget || m.holdsDeadLetters(ctx, q) {
		return losses, nil
	}
	count, err := m.countMessages(ctx, router.Route{Channel: q.channel, Subject: q.subject})
	for _, loss := range losses {
		count -= int64(loss.Count)
	}
	limit := "expires or auto_delete, after " + config.FormatDuration(after.idleLifetime()) + " without a consumer"
	return append(losses, stream.Loss{Place: "queue " + q.channel, Limit: limit, Count: uint64(max(count, 0))}), err
}

// findExcess reads a queue, and returns the messages that exceed maxAge, unless that is 0, and lengthLimits.
func (m *Manager) findExcess(ctx context.Context, q *queue, info *jetstream.StreamInfo, maxAge time.Duration, lengthLimits Arguments) ([]stream.Loss, error) {
	var expired, live []storedMessage
	var neverDueSeqs []uint64
	now := time.Now()
	err := stream.ScanSubject(ctx, m.cfg.Broker, info, q.subject, func(msg *nats.Msg, seq uint64, storedAt time.Time) {
		endOfLife := storedAt.Add(maxAge)
		if maxAge > 0 && !endOfLife.After(now) {
			expired = append(expired, storedMessage{seq: seq})
			return
		}
		live = append(live, storedMessage{seq, int64(len(msg.Data))})
		if maxAge > 0 && message.DueTimeMillis(msg.Header) >= endOfLife.UnixMilli() {
			neverDueSeqs = append(neverDueSeqs, seq)
		}
	})
	if err != nil {
		return nil, err
	}
	dropped := lengthLimits.excess(live)
	if len(dropped) > 0 {
		neverDueSeqs = slices.DeleteFunc(neverDueSeqs, func(seq uint64) bool { return seq <= dropped[len(dropped)-1].seq })
	}
	place := "queue " + q.channel
	return []stream.Loss{
		{Place: place, Limit: "max_age", Count: uint64(len(expired)), Delete: m.deleteHeadFunc(q, info, expired, true)},
		{Place: place, Limit: "its length limit", Count: uint64(len(dropped)), Delete: m.deleteHeadFunc(q, info, dropped, false)},
		{Place: place, Limit: "max_age, before their delay ends", Count: uint64(len(neverDueSeqs))},
	}, nil
}

// idleLifetime returns the shortest time without a consumer after which the queue can be deleted, or 0 for never.
func (a Arguments) idleLifetime() time.Duration {
	if a.AutoDelete && stream.IsLower(AutoDeleteDelay, a.Expires) {
		return AutoDeleteDelay
	}
	return a.Expires
}

// newLengthLimits returns those length limits of after that drop messages, are new, and may be exceeded by the stream.
func newLengthLimits(before, after Arguments, info *jetstream.StreamInfo) (limits Arguments) {
	if !after.DropsOverflow() {
		return limits
	}
	if stream.IsLower(after.MaxLength, info.Config.MaxMsgsPerSubject) && int64(info.State.Msgs) > after.MaxLength {
		limits.MaxLength = after.MaxLength
	}
	isNew := !before.DropsOverflow() || stream.IsLower(after.MaxLengthBytes, before.MaxLengthBytes)
	if isNew && int64(info.State.Bytes) > after.MaxLengthBytes {
		limits.MaxLengthBytes = after.MaxLengthBytes
	}
	return limits
}

// excess returns the oldest of the messages, which do not fit within the length limits.
func (a Arguments) excess(messages []storedMessage) []storedMessage {
	var count, bodyBytes int64
	for i, msg := range slices.Backward(messages) {
		count++
		bodyBytes += msg.bodyBytes
		if stream.IsLower(a.MaxLength, count) || a.MaxLengthBytes > 0 && bodyBytes > a.MaxLengthBytes {
			return messages[:i+1]
		}
	}
	return nil
}

// deleteHeadFunc returns a stream.Loss.Delete for the oldest messages of a queue. JetStream would delete them too, but
// does not say how many.
func (m *Manager) deleteHeadFunc(q *queue, info *jetstream.StreamInfo, head []storedMessage, isExpired bool) func(context.Context) (uint64, error) {
	return func(ctx context.Context) (uint64, error) {
		count, err := m.cfg.Broker.PurgeSubjectBefore(ctx, q.stream.Name, q.subject, head[len(head)-1].seq+1)
		if err != nil {
			return 0, err
		}
		totals := m.totalsAtStart(q, info.Created)
		totals.Removed += count
		if isExpired {
			totals.Expired += count
		} else {
			totals.Dropped += count
		}
		m.startTotals.Store(streamIdentity{q.stream.Name, info.Created.UnixNano()}, totals)
		if m.cfg.Broker.IsShared() { // JetStream does not tell another node's dispatcher about purged messages.
			_ = m.cfg.Dispatch.Flush(ctx, q.stream.Name, stream.DurableName, 0) // At worst, it still delivers them.
		}
		return count, nil
	}
}

// totalsAtStart returns what this node has deleted at its start from the stream of q that was created at createdAt.
func (m *Manager) totalsAtStart(q *queue, createdAt time.Time) stream.Totals {
	value, _ := m.startTotals.Load(streamIdentity{q.stream.Name, createdAt.UnixNano()})
	totals, _ := value.(stream.Totals)
	return totals
}

// totals returns what this node has stored in q and removed from it.
func (m *Manager) totals(q *queue) stream.Totals {
	totals := q.stream.Totals()
	atStart := m.totalsAtStart(q, q.arguments.Load().streamCreatedAt)
	totals.Removed += atStart.Removed
	totals.Expired += atStart.Expired
	totals.Dropped += atStart.Dropped
	return totals
}
