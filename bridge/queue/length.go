package queue

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
)

// This file measures a queue for its length limits, and drops the messages that exceed its limit in bytes.
//
// JetStream's own byte limit does not fit: it includes headers and the markers of transactions, and it would remove the
// markers. A lengthMeter therefore reads each message once to learn the size of its body. It does so only while the
// size of the whole stream exceeds the limit, and when the queues are listed.

// A page is closed when it has maxPageMessages messages or maxPageBytes bytes. Larger pages need less memory, but take
// longer to read again when some of their messages have left the queue.
const maxPageMessages, maxPageBytes = 128, 256 << 10

// Trim waits up to maxReplicaWait for a replica to apply a purge, and checks every replicaPollInterval.
const maxReplicaWait, replicaPollInterval = 500 * time.Millisecond, 10 * time.Millisecond

// lengthMeter measures one queue. It takes the limits from the stream each time, because the queue may have been
// recreated with different limits. Its methods are safe for concurrent use, and several nodes may measure the same
// queue at once.
type lengthMeter struct {
	broker          *broker.Broker
	stream, subject string
	settings        *Settings

	turn chan struct{} // capacity 1; held by the call that uses the following fields

	streamCreatedAt time.Time
	pages           []meterPage // in stream order
	lastSeq         uint64      // the last sequence that has been read
}

// meterPage sums up the messages in a range of sequences, as of the time at which they were read.
type meterPage struct {
	firstSeq, lastSeq uint64
	stream.Length
}

// free returns a lower bound on the room in the queue. The result is at least needed if the queue has that much room. A
// queue that drops overflow has unlimited room, unless mustNotDrop is set. If ctx ends first, the next call continues
// the work.
func (m *lengthMeter) free(ctx context.Context, needed stream.Length, mustNotDrop bool) (free stream.Length, err error) {
	free = stream.Length{Messages: math.MaxInt64, BodyBytes: math.MaxInt64}
	err = m.withState(ctx, func(limits Arguments, info *jetstream.StreamInfo) (err error) {
		state := &info.State
		if !limits.rejectsOverflow() && !mustNotDrop {
			return nil
		}
		if limits.MaxLength > 0 {
			free.Messages = limits.MaxLength - int64(state.Subjects[m.subject])
			if m.broker.IsShared() && info.Config.MaxMsgsPerSubject != limits.MaxLength {
				// JetStream does not enforce this limit, so leave most of the room to the other nodes.
				free.Messages = min(free.Messages, max(needed.Messages, free.Messages/8))
			}
		}
		if limits.MaxLengthBytes == 0 {
			return nil
		}
		if free.BodyBytes = limits.MaxLengthBytes - int64(state.Bytes); free.BodyBytes < needed.BodyBytes {
			err = m.updatePages(ctx, state)
			free.BodyBytes = limits.MaxLengthBytes - sum(m.pages).BodyBytes
		}
		return err
	})
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return needed, nil // The publish recreates the queue.
	}
	return free, err
}

// Trim drops the oldest messages of a queue that drops overflow, until their bodies fit into MaxLengthBytes. It returns
// the number of dropped messages. If ctx ends first, the next call continues the work.
func (m *lengthMeter) Trim(ctx context.Context) (droppedCount uint64, err error) {
	err = m.withState(ctx, func(limits Arguments, info *jetstream.StreamInfo) error {
		state := &info.State
		if !limits.DropsOverflow() || limits.MaxLengthBytes == 0 || int64(state.Bytes) <= limits.MaxLengthBytes {
			return nil
		}
		if err := m.updatePages(ctx, state); err != nil {
			return err
		}
		lastSeqToDrop, err := m.findLastToDrop(ctx, limits.MaxLengthBytes)
		if err != nil || lastSeqToDrop == 0 {
			return err
		}
		droppedCount, err = m.broker.PurgeSubjectBefore(ctx, m.stream, m.subject, lastSeqToDrop+1)
		if err == nil && info.Config.Replicas > 1 {
			m.waitForConsumer(ctx, lastSeqToDrop)
		}
		return err
	})
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		err = nil
	}
	return droppedCount, err
}

// waitForConsumer waits until the queue's consumer has moved past the messages up to lastDroppedSeq. The consumer reads
// from the replica on its own leader, which may apply a purge later than the stream's leader does. After an error or
// maxReplicaWait, waitForConsumer gives up, and a dropped message may still be delivered.
func (m *lengthMeter) waitForConsumer(ctx context.Context, lastDroppedSeq uint64) {
	ctx, cancel := context.WithTimeout(ctx, maxReplicaWait)
	defer cancel()
	for {
		consumer, err := m.broker.JS.Consumer(ctx, m.stream, stream.DurableName)
		if err != nil {
			return
		}
		if info := consumer.CachedInfo(); info.Delivered.Stream >= lastDroppedSeq || info.NumPending == 0 {
			return
		}
		time.Sleep(replicaPollInterval)
	}
}

// withState calls f with the queue's current limits and state, while no other call uses the pages.
func (m *lengthMeter) withState(ctx context.Context, f func(Arguments, *jetstream.StreamInfo) error) error {
	select {
	case m.turn <- struct{}{}:
		defer func() { <-m.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	var info struct {
		broker.APIResponse
		jetstream.StreamInfo
	}
	if err := m.broker.CallAPI(ctx, "STREAM.INFO."+m.stream, map[string]any{"subjects_filter": m.subject}, &info); err != nil {
		return err
	}
	if !info.Created.Equal(m.streamCreatedAt) || info.State.LastSeq < m.lastSeq {
		m.streamCreatedAt, m.pages, m.lastSeq = info.Created, nil, 0
	}
	return f(m.settings.Arguments(ArgumentsOfStream(&info.Config)), &info.StreamInfo)
}

// updatePages makes the pages describe the messages that the queue has in the given state.
func (m *lengthMeter) updatePages(ctx context.Context, state *jetstream.StreamState) error {
	m.pages = slices.DeleteFunc(m.pages, func(p meterPage) bool { return p.lastSeq < state.FirstSeq || p.Messages == 0 })
	if len(m.pages) > 0 { // A replica may still have the messages before FirstSeq.
		m.pages[0].firstSeq = max(m.pages[0].firstSeq, state.FirstSeq)
	}
	err := m.read(ctx, max(m.lastSeq+1, state.FirstSeq), state.LastSeq, func(seq uint64, bodyBytes int64) {
		if n := len(m.pages); n == 0 || m.pages[n-1].Messages >= maxPageMessages || m.pages[n-1].BodyBytes >= maxPageBytes {
			m.pages = append(m.pages, meterPage{firstSeq: seq})
		}
		p := &m.pages[len(m.pages)-1]
		p.lastSeq, p.Messages, p.BodyBytes, m.lastSeq = seq, p.Messages+1, p.BodyBytes+bodyBytes, seq
	})
	if err != nil {
		return err
	}
	_, err = m.findRemoved(ctx, m.pages, sum(m.pages).Messages-int64(state.Subjects[m.subject]), true)
	return err
}

// findRemoved updates each page whose messages have been partly or fully removed since the page was read. It stops when
// it has found removedCount removed messages, and returns the number that it has not found.
//
// Usually the oldest messages are removed, so findRemoved checks them first. isOldest is true if pages starts with the
// oldest messages. Other removals are found by bisection. Otherwise a client could force a reread of a long queue by
// letting one new message expire.
func (m *lengthMeter) findRemoved(ctx context.Context, pages []meterPage, removedCount int64, isOldest bool) (int64, error) {
	if removedCount <= 0 || len(pages) == 0 {
		return removedCount, nil
	}
	if len(pages) == 1 {
		p, current := &pages[0], stream.Length{}
		if err := m.read(ctx, p.firstSeq, p.lastSeq, func(_ uint64, bodyBytes int64) {
			current.Messages++
			current.BodyBytes += bodyBytes
		}); err != nil {
			return removedCount, err
		}
		removedCount, p.Length = removedCount-(p.Messages-current.Messages), current
		return removedCount, nil
	}
	if !isOldest {
		// A message that is stored between the two requests makes the difference too small, which only causes more
		// work.
		fromFirst, firstErr := m.countFrom(ctx, pages[0].firstSeq)
		afterLast, lastErr := m.countFrom(ctx, pages[len(pages)-1].lastSeq+1)
		if err := cmp.Or(firstErr, lastErr); err != nil || fromFirst-afterLast == sum(pages).Messages {
			return removedCount, err
		}
	}
	removedCount, err := m.findRemoved(ctx, pages[:len(pages)/2], removedCount, isOldest)
	if err != nil {
		return removedCount, err
	}
	return m.findRemoved(ctx, pages[len(pages)/2:], removedCount, false)
}

// countFrom returns the number of messages in the queue whose sequence is at least firstSeq.
func (m *lengthMeter) countFrom(ctx context.Context, firstSeq uint64) (int64, error) {
	count, err := stream.CountFrom(ctx, m.broker, m.stream, m.subject, firstSeq)
	return int64(count), err
}

// findLastToDrop returns the sequence of the newest message that does not fit into maxBodyBytes together with all later
// messages, or 0 if all fit.
func (m *lengthMeter) findLastToDrop(ctx context.Context, maxBodyBytes int64) (uint64, error) {
	freeBytes := maxBodyBytes
	for _, p := range slices.Backward(m.pages) {
		if p.BodyBytes <= freeBytes {
			freeBytes -= p.BodyBytes
			continue
		}
		var seqs []uint64
		var sizes []int64
		err := m.read(ctx, p.firstSeq, p.lastSeq, func(seq uint64, bodyBytes int64) {
			seqs, sizes = append(seqs, seq), append(sizes, bodyBytes)
		})
		if err != nil {
			return 0, err
		}
		for i, size := range slices.Backward(sizes) {
			if freeBytes -= size; freeBytes < 0 {
				return seqs[i], nil
			}
		}
	}
	return 0, nil
}

func sum(pages []meterPage) (total stream.Length) {
	for _, p := range pages {
		total.Messages += p.Messages
		total.BodyBytes += p.BodyBytes
	}
	return total
}

// read calls f for each message of the queue from firstSeq to lastSeq. A replica that lags behind may still report a
// message that has just been removed.
func (m *lengthMeter) read(ctx context.Context, firstSeq, lastSeq uint64, f func(seq uint64, bodyBytes int64)) error {
	return stream.Scan(ctx, m.broker, m.stream, []string{m.subject}, firstSeq, lastSeq, math.MaxInt,
		func(msg *nats.Msg, seq uint64) { f(seq, int64(len(msg.Data))) })
}

const (
	// trimTimeout limits one attempt to bring a queue within its MaxLengthBytes. The next attempt continues the work.
	trimTimeout = 2 * time.Second
	// trimDrainTimeout limits an attempt's wait for messages in flight, because a busy queue always has some.
	trimDrainTimeout = 100 * time.Millisecond
)

// runTrimLoop periodically trims the queues to which this node has sent messages, until the manager stops.
func (m *Manager) runTrimLoop() {
	for range stream.Ticks(m.ctx, m.cfg.ExpiryCheckInterval) {
		stream.InParallel(slices.DeleteFunc(m.table.all(), func(q *queue) bool {
			return !q.needsTrimming() || q.trimmedAtBytes.Load() == q.stream.PublishWindow.PublishedBytes()
		}), m.trim)
	}
}

// mayHoldAcks implements stream.Stream.MayHoldAcks. Acked messages must not take room from other messages, so the size
// limit must be far larger than they are. At a length limit, JetStream drops the oldest messages, and a lengthMeter
// settles the acks before it measures.
func (q *queue) mayHoldAcks(count, bodyBytes int, areOldest func() bool) bool {
	const minSizeRatio, headerBytes = 1_000, 1 << 10
	inEffect := q.arguments.Load()
	maxBytes := q.settings.StreamMaxBytes(inEffect.Overrides)
	return !inEffect.hasMaxMsgs && (maxBytes <= 0 || maxBytes >= minSizeRatio*int64(bodyBytes+count*headerBytes)) &&
		(!inEffect.hasLengthLimit() || areOldest())
}

func (q *queue) needsTrimming() bool {
	inEffect := q.arguments.Load()
	return inEffect.MaxLengthBytes > 0 && inEffect.DropsOverflow()
}

// trim drops the oldest messages of a queue that exceeds its MaxLengthBytes. q may be nil.
func (m *Manager) trim(q *queue) {
	if q == nil || !q.needsTrimming() || m.isStarting() {
		return
	}
	ctx, cancel := context.WithTimeout(m.ctx, trimTimeout)
	defer cancel()
	q.stream.PublishWindow.Drain(trimDrainTimeout)
	publishedBytes := q.stream.PublishWindow.PublishedBytes()
	droppedCount, err := q.meter.Trim(ctx)
	if droppedCount > 0 && err == nil { // JetStream does not tell a dispatcher about purged messages.
		err = m.cfg.Dispatch.Flush(ctx, q.stream.Name, stream.DurableName, 0)
	}
	if m.trimmedMessageCount.Add(droppedCount); err != nil {
		m.cfg.Logger.Debug("failed to drop the oldest messages of a queue; will retry", "stream", q.stream.Name, "err", err)
		publishedBytes = -1
	}
	q.trimmedAtBytes.Store(publishedBytes)
}
