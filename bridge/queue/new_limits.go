package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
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

// isStarting reports whether the node has yet to check its limits and the format of the data. It must then delete
// nothing, although it may already know queues from other nodes.
func (m *Manager) isStarting() bool {
	return errors.Is(m.cfg.Broker.CheckDataFormat(""), broker.ErrNotReady)
}

// FindLosses returns what the settings would delete from the queues among streams. previous returns the settings that
// were in effect before. If isKnown is false, it must return no limits, and an expiry counts only for the queues that
// seem abandoned. FindLosses changes nothing, and may be called before Start.
func (m *Manager) FindLosses(ctx context.Context, streams []*jetstream.StreamInfo, previous func(channel string) Settings, isKnown bool) ([]stream.Loss, error) {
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
		mayExpire := !isTarget[channel] && (isKnown || m.seemsAbandoned(ctx, q, info))
		losses, err := m.findQueueLosses(ctx, q, info, previous(channel), mayExpire)
		if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			return nil, fmt.Errorf("reading queue %s: %w", channel, err)
		}
		all = append(all, losses...)
	}
	return all, nil
}

// DeletingLimits returns the limits of a queue that delete messages, and are lower than those that its stream had with
// the previous settings.
func (m *Manager) DeletingLimits(channel string, cfg *jetstream.StreamConfig, previous Settings) (limits stream.DeletingLimits) {
	settings, stored := m.Settings(channel), ArgumentsOfStream(cfg)
	// On external NATS, a queue keeps its maximum age.
	if maxAge := settings.StreamMaxAge(stored); stream.IsLower(maxAge, cfg.MaxAge) && !m.cfg.Broker.IsExternal() {
		limits.MaxAge = maxAge
	}
	before, after := previous.Arguments(stored), settings.Arguments(stored)
	if !after.DropsOverflow() {
		return limits
	}
	if stream.IsLower(after.MaxLength, cfg.MaxMsgsPerSubject) {
		limits.MaxPerSubject = after.MaxLength
	}
	if !before.DropsOverflow() || stream.IsLower(after.MaxLengthBytes, before.MaxLengthBytes) {
		limits.MaxBodyBytes = after.MaxLengthBytes
	}
	return limits
}

// findQueueLosses returns the losses of one queue. No message counts in two of them.
func (m *Manager) findQueueLosses(ctx context.Context, q *queue, info *jetstream.StreamInfo, previous Settings, mayExpire bool) (losses []stream.Loss, err error) {
	limits := m.DeletingLimits(q.channel, &info.Config, previous)
	if limits.MaxAge > 0 || stream.IsLower(limits.MaxPerSubject, int64(info.State.Msgs)) ||
		stream.IsLower(limits.MaxBodyBytes, int64(info.State.Bytes)) {
		if losses, err = m.findExcess(ctx, q, info, limits); err != nil {
			return nil, err
		}
	}
	stored := ArgumentsOfStream(&info.Config)
	before, after := previous.Arguments(stored), q.settings.Arguments(stored)
	if !stream.IsLower(after.idleLifetime(), before.idleLifetime()) || !mayExpire || m.holdsDeadLetters(ctx, q) {
		return losses, nil
	}
	count, err := m.countMessages(ctx, router.Route{Channel: q.channel, Subject: q.subject})
	for _, loss := range losses {
		count -= int64(loss.Count)
	}
	limit := "expires or auto_delete, after " + config.FormatDuration(after.idleLifetime()) + " without a consumer"
	return append(losses, stream.Loss{Place: "queue " + q.channel, Limit: limit, Count: uint64(max(count, 0))}), err
}

// seemsAbandoned reports whether a queue has an expiry that may be new, and has delivered nothing for that long
// although it had a message. With an unchanged expiry, such a queue would normally be gone. It returns true if NATS
// cannot tell.
func (m *Manager) seemsAbandoned(ctx context.Context, q *queue, info *jetstream.StreamInfo) bool {
	inEffect := q.settings.Arguments(ArgumentsOfStream(&info.Config))
	lifetime := inEffect.idleLifetime()
	if lifetime == 0 || inEffect.AutoDelete && info.Config.Metadata[expiryMetadataKey] == strconv.FormatInt(lifetime.Milliseconds(), 10) {
		return false // applyAutoDelete has stored that value, so it is not new.
	}
	// info.State.FirstTime may belong to the marker of a transaction.
	oldest, err := m.cfg.Broker.GetFromLeader(ctx, q.stream.Name, map[string]any{"seq": 1, "next_by_subj": q.subject})
	if err == nil && time.Since(oldest.Time) < lifetime {
		return false
	}
	consumer, err := m.cfg.Broker.JS.Consumer(ctx, q.stream.Name, stream.DurableName)
	if err != nil { // A single node loses the consumer when it stops.
		return true
	}
	deliveredAt := consumer.CachedInfo().Delivered.Last
	return deliveredAt == nil || time.Since(*deliveredAt) >= lifetime
}

// findExcess reads a queue, and returns the messages that exceed limits.
func (m *Manager) findExcess(ctx context.Context, q *queue, info *jetstream.StreamInfo, limits stream.DeletingLimits) ([]stream.Loss, error) {
	excess := stream.Excess{Limits: limits}
	var seqs, neverDueSeqs []uint64
	err := stream.ScanSubject(ctx, m.cfg.Broker, info, q.subject, func(msg *nats.Msg, seq uint64, storedAt time.Time) {
		excess.Add(q.subject, storedAt, int64(len(msg.Data)))
		seqs = append(seqs, seq)
		if limits.MaxAge > 0 && message.DueTimeMillis(msg.Header) >= storedAt.Add(limits.MaxAge).UnixMilli() {
			neverDueSeqs = append(neverDueSeqs, seq)
		}
	})
	if err != nil {
		return nil, err
	}
	head := seqs[:excess.Count()]
	expired, dropped := head[:excess.ExpiredCount], head[excess.ExpiredCount:]
	neverDueSeqs = slices.DeleteFunc(neverDueSeqs, func(seq uint64) bool { return len(head) > 0 && seq <= head[len(head)-1] })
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

// deleteHeadFunc returns a stream.Loss.Delete for the oldest messages of a queue. JetStream would delete them too, but
// does not say how many.
func (m *Manager) deleteHeadFunc(q *queue, info *jetstream.StreamInfo, head []uint64, isExpired bool) func(context.Context) (uint64, error) {
	return func(ctx context.Context) (uint64, error) {
		count, err := m.cfg.Broker.PurgeSubjectBefore(ctx, q.stream.Name, q.subject, head[len(head)-1]+1)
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
