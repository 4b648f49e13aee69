package storedtopic

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/router"
)

// An unacked message pins all later messages of its subscription, because JetStream does not say which of them are
// acked. It does say which unacked message is the oldest: the first one above the ack floor. If the stream is nearly
// full, the trimmer moves such pins to the dead-letter queue, and then purges up to the new floor as usual.

const (
	// minPinRatio is how many messages a subscription must hold for each unacked one before any is moved. It tells pins
	// from a backlog.
	minPinRatio = 16
	// maxPinMoveTime is the time after which a round moves only one more pin of each subscription, because SENDs may be
	// waiting for it. A busy node can need that long before its first move.
	maxPinMoveTime = time.Second
	// These limit the messages that estimateMatches reads.
	maxSampleCount, maxSampleBytes = 1_024, 16 << 20
)

// DeadLetterFunc moves a message of a subscription to source to the dead-letter queue, and acks it in the same
// transaction. A new dead-letter queue belongs to owner. isMoved is false if the message was already acked. The
// function must return when ctx ends, and must not send to a topic.
type DeadLetterFunc func(ctx context.Context, d stream.Delivery, source router.Route, owner string) (isMoved bool, err error)

// sweepPinned moves the pins that make a difference to the stream: those of a subscription that, together with the
// subscriptions that pin at least half as much, could take up half of a nearly full stream. It then deletes the
// messages that they have held.
func (r *trimRound) sweepPinned() error {
	if r.cfg.DeadLetter == nil || r.info.Config.MaxBytes <= 0 {
		return nil
	}
	for i := range r.subs {
		if err := r.findUnpinnedFloor(&r.subs[i]); err != nil {
			return err
		}
	}
	lastSeqs := make([]uint64, len(r.subs))
	pinnedBytes := make([]int64, len(r.subs))
	for i := range r.subs {
		var err error
		if lastSeqs[i], pinnedBytes[i], err = r.measurePinned(&r.subs[i]); err != nil {
			return err
		}
	}
	sortedBytes := slices.Sorted(slices.Values(pinnedBytes))
	deadline := time.Now().Add(maxPinMoveTime)
	for i := range r.subs {
		s := &r.subs[i]
		smallerCount, _ := slices.BinarySearch(sortedBytes, pinnedBytes[i]/2)
		if pinnedBytes[i]*int64(len(r.subs)-smallerCount) <= r.info.Config.MaxBytes*warningPercent/100/2 {
			continue
		}
		oldFloor := s.floor
		if s.moveErr = r.movePins(s, lastSeqs[i], deadline); s.floor > oldFloor {
			// A dispatcher would deliver the copies in its window. It requeues them after the purge; see
			// consumerActivity. A failure risks only a duplicate.
			defer func() { _ = r.cfg.Dispatch.Flush(r.ctx, s.info.Stream, s.info.Name, 0) }()
		}
	}
	return r.free(waiting) // Another node may have moved pins too.
}

// findUnpinnedFloor sets s.unpinnedFloor.
func (r *trimRound) findUnpinnedFloor(s *trimmedSubscription) error {
	if s.unpinnedFloor = s.floor; !s.hasBacklog {
		s.unpinnedFloor = r.lastSeq
		return nil
	}
	d, isDurable := r.cfg.durableOf(s.info)
	minCount, lastSeq := minPinRatio*int64(s.info.NumAckPending), s.info.Delivered.Stream
	// The number of deliveries is an upper bound that costs no request.
	if !isDurable || d.IsPaused || minCount == 0 || int64(s.info.Delivered.Consumer-s.info.AckFloor.Consumer) < minCount {
		return nil
	}
	var count int64
	for _, filter := range s.filters {
		all, allErr := r.probe(backlogPosition{filter, max(s.floor, d.firstSeq-1)})
		later, laterErr := r.probe(backlogPosition{filter, lastSeq})
		if err := errors.Join(allErr, laterErr); err != nil {
			return err
		}
		count += all.count - later.count
	}
	if count < minCount || r.estimateMatches(&d, s.floor, count) < minCount {
		return nil
	}
	// The messages that wait for a slow consumer of a dispatched queue are a backlog, however few they are.
	if status, err := r.cfg.Dispatch.Status(r.ctx, d.Stream, d.Consumer); err == nil && status.BacklogStart > 0 {
		s.unpinnedFloor = max(s.floor, min(lastSeq, status.BacklogStart-1))
	} else if err == nil {
		s.unpinnedFloor = lastSeq
	}
	return nil
}

// estimateMatches estimates from a sample how many of the count messages above floor were for the clients of d. The
// others were acked on their behalf. It returns 0 after an error.
func (r *trimRound) estimateMatches(d *Durable, floor uint64, count int64) int64 {
	if d.Selector == "" && d.Topic.Filter == "" {
		return count
	}
	matches, err := r.cfg.newMatcher(d)
	limit := min(maxSampleCount, max(minPinRatio, maxSampleBytes*r.state.Msgs/max(r.state.Bytes, 1)))
	var sampleCount, matchCount int64
	deadline := time.Now().Add(maxPinMoveTime) // A selector can be slow.
	if err != nil || stream.Scan(r.ctx, r.cfg.Broker, d.Stream, d.filters, max(floor+1, d.firstSeq), d.info.Delivered.Stream, int(limit),
		func(m *nats.Msg, seq uint64) {
			if sampleCount++; time.Now().Before(deadline) && matches(m, seq) {
				matchCount++
			}
		}) != nil {
		return 0
	}
	return count * matchCount / max(sampleCount, 1)
}

// measurePinned estimates the size of the messages that the pins of s hold and no backlog needs. None of them is above
// lastSeq.
func (r *trimRound) measurePinned(s *trimmedSubscription) (lastSeq uint64, totalBytes int64, _ error) {
	if !s.hasBacklog || s.unpinnedFloor <= s.floor {
		return 0, 0, nil
	}
	for _, filter := range s.filters {
		seq, overlapping := s.unpinnedFloor, make(map[string]uint64)
		for i := range r.subs {
			floor := max(r.subs[i].unpinnedFloor, s.floor)
			for _, other := range r.subs[i].filters {
				if router.Covers(other, filter) {
					seq = min(seq, floor)
				} else if lowest, ok := overlapping[other]; router.Overlap(other, filter) && (!ok || floor < lowest) {
					overlapping[other] = floor
				}
			}
		}
		bytes, err := r.estimateBytes(backlogPosition{filter, s.floor}, s.floor, seq)
		for other, floor := range overlapping {
			if err == nil && bytes > 0 && floor < seq {
				var neededBytes int64
				neededBytes, err = r.estimateBytes(backlogPosition{other, floor}, floor, seq)
				bytes -= neededBytes
			}
		}
		if err != nil {
			return 0, 0, err
		}
		if bytes > 0 {
			lastSeq, totalBytes = max(lastSeq, seq), totalBytes+bytes
		}
	}
	return lastSeq, totalBytes, nil
}

// movePins moves the unacked messages of s, oldest first, and raises s.floor. It stops halfway between the first and
// lastSeq, because clients may be working on the newer ones.
func (r *trimRound) movePins(s *trimmedSubscription, lastSeq uint64, deadline time.Time) error {
	var previousSeq uint64
	for mayPassFloor := true; ; {
		c, err := r.cfg.Broker.JS.Consumer(r.ctx, s.info.Stream, s.info.Name)
		if err != nil || !c.CachedInfo().Created.Equal(s.info.Created) {
			return err
		}
		d, _ := r.cfg.durableOf(c.CachedInfo())
		floor := max(s.floor, stream.AckFloor(d.info))
		if !r.cfg.needsCheckpoints(r.info) || !s.isInDoubt && electedAtNanos(d.info) == electedAtNanos(s.info) {
			s.floor = floor
		}
		isLate := previousSeq > 0 && time.Now().After(deadline)
		if d.IsPaused || d.info.NumAckPending == 0 || floor < previousSeq && !mayPassFloor || isLate {
			return nil
		}
		m, err := r.readFirstFrom(max(d.firstSeq, floor+1, previousSeq+1), d.filters)
		if err != nil || m == nil {
			return err
		}
		if previousSeq == 0 {
			lastSeq = (m.Sequence + lastSeq) / 2
		}
		if previousSeq = m.Sequence; m.Sequence >= lastSeq {
			return nil
		}
		isMoved, err := r.movePin(&d, m)
		if err != nil {
			return err
		}
		// A floor is not exact before the first ack, or after a change of the filters. The messages above it can be
		// tried in turn, except on an external server, which does not reveal whether they are acked.
		mayPassFloor = !isMoved && !r.cfg.Broker.IsExternal()
	}
}

// readFirstFrom returns the first message from seq on that matches one of the filters, or nil.
func (r *trimRound) readFirstFrom(seq uint64, filters []string) (first *jetstream.RawStreamMsg, _ error) {
	for _, filter := range filters {
		m, err := r.cfg.Broker.GetFromLeader(r.ctx, r.stream.name, map[string]any{"seq": seq, "next_by_subj": filter})
		if err != nil && !isNotFound(err) {
			return nil, err
		}
		if err == nil && (first == nil || m.Sequence < first.Sequence) {
			first = &jetstream.RawStreamMsg{Sequence: m.Sequence, Header: m.Header, Time: m.Time}
		}
	}
	return first, nil
}

// movePin moves one message of d to the dead-letter queue. It only acks a message that d would skip.
func (r *trimRound) movePin(d *Durable, m *jetstream.RawStreamMsg) (isMoved bool, _ error) {
	delivery := stream.Delivery{Sequence: m.Sequence, Reply: message.AckSubject(message.DeliveryInfo{
		Stream: d.Stream, Consumer: d.Consumer, DeliveryCount: 1, Sequence: m.Sequence, ConsumerSequence: d.info.Delivered.Consumer, StoredAt: m.Time,
	})}
	if message.IsForOtherConsumer(m.Header, d.Consumer) {
		return false, r.cfg.Streams.Ack(delivery)
	}
	isMoved, err := r.cfg.DeadLetter(r.ctx, delivery, d.source(), d.info.Config.Metadata[share.OwnerMetadataKey])
	if isMoved {
		r.cfg.Warnings.Raise(warning.SubscriptionBehind, d.ID(), fmt.Sprintf("%s had a few unacknowledged messages that filled store.max_bytes "+
			"with acknowledged ones; they were dead-lettered with the reason store_full; see `natstomp queues ls` and `natstomp queues redrive`", d.describe()))
	}
	return isMoved, err
}
