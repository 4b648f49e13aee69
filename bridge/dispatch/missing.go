package dispatch

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
)

// maxBlockerChecks is how many missing messages are looked up in the stream at a time.
const maxBlockerChecks = 32

// storedMessage is a message that a scan has found in the stream.
type storedMessage struct {
	sequence, groupID uint64
	isDue             bool
}

// sequenceRange includes both first and last.
type sequenceRange struct{ first, last uint64 }

// needsScan reports whether the chooser may be unaware of missing messages that must be delivered in order.
func (d *dispatcher) needsScan() bool {
	return d.gapEndSeq > d.scannedSeq && (d.isOrdered || len(d.groups) > 0)
}

// findMissing starts a search in the stream, if one is needed and none is running.
func (d *dispatcher) findMissing() {
	switch {
	case d.isScanning:
	case d.needsScan():
		d.nextScanAt = d.now.Add(pollInterval)
		d.scanGap()
	case d.missingCount == 0:
	case d.now.Before(d.nextScanAt):
		d.pollSoon()
	default:
		d.nextScanAt = d.now.Add(pollInterval)
		d.checkBlockers()
	}
}

// scanGap looks for the messages that JetStream has delivered to other clients.
func (d *dispatcher) scanGap() {
	firstSeq, lastSeq := d.scannedSeq+1, d.gapEndSeq
	var stored []storedMessage
	search := func(ctx context.Context, ackFloor uint64) error {
		return d.scan(ctx, max(firstSeq, ackFloor+1), lastSeq, maxMissing, func(m *nats.Msg, seq uint64) {
			groupID, _ := d.groupOf(m)
			stored = append(stored, storedMessage{seq, groupID, message.DueTimeMillis(m.Header) < time.Now().UnixMilli()})
		})
	}
	d.runSearch(search, func(err error) {
		for _, m := range stored {
			if !m.isDue {
				d.countUnacked(m.sequence)
			} else if !d.isAcked(m.sequence) {
				d.markStored(m.sequence, m.groupID, d.gapFoundAt)
			}
		}
		if d.missingCount > 0 {
			d.node.askForPostponed(d.queue.key, d.info.Created)
		}
		if err == nil {
			d.scannedSeq = max(d.scannedSeq, lastSeq)
		} else {
			d.nextScanAt = d.now.Add(retryDelay)
		}
	})
}

// isAcked reports whether a message is known to have been acked before the dispatcher started. Only the stream of an
// ordinary queue removes a message when it is acked, and JetStream reports only the number of unacked messages. Once
// the dispatcher has found that many, all other messages that had been delivered must be acked.
func (d *dispatcher) isAcked(sequence uint64) bool {
	_, isUnacked := d.unacked[sequence]
	return len(d.unacked) >= d.info.NumAckPending && sequence <= d.info.Delivered.Stream && !isUnacked
}

// countUnacked records messages that are unacked now. If they were delivered before the dispatcher started, they were
// unacked then too.
func (d *dispatcher) countUnacked(sequences ...uint64) {
	if len(d.unacked) >= d.info.NumAckPending || d.info.NumAckPending > maxMissing {
		return
	}
	for _, sequence := range sequences {
		if d.info.AckFloor.Stream < sequence && sequence <= d.info.Delivered.Stream {
			d.unacked[sequence] = struct{}{}
		}
	}
	if len(d.unacked) >= d.info.NumAckPending {
		d.forgetMissing(func(r *record) bool { return d.isAcked(r.sequence) })
	}
}

// askForPostponed makes all nodes call reportPostponed. The notice names no sender, so this node handles it too.
func (n *Node) askForPostponed(key string, createdAt time.Time) {
	n.publish(noticeSubject, "", notice{Postponed: key, CreatedAt: createdAt})
}

// reportPostponed tells a queue's dispatcher which messages this node's clients have nacked with a delay. Such a
// message would otherwise look like one that a crashed node holds, and would hold up its group.
func (n *Node) reportPostponed(key string, createdAt time.Time) {
	stream, consumer, _ := strings.Cut(key, ".")
	for chunk := range slices.Chunk(n.cfg.PendingRetries(stream, consumer, createdAt), maxAcksPerRequest) {
		n.publish(requestSubjectPrefix+key, "", request{Kind: kindPostponed, Held: chunk})
	}
}

// forgetPostponed lets later messages overtake those that clients have nacked with a delay.
func (d *dispatcher) forgetPostponed(sequences []uint64) {
	for _, sequence := range sequences {
		if r := d.records[sequence]; r != nil && r.holder == nil && !r.isRequeued {
			d.forget(r)
		}
	}
}

// checkBlockers finds out whether the missing messages for which consumers wait have been acked in the meantime.
func (d *dispatcher) checkBlockers() {
	blockers, lastSeq := d.blockers(maxBlockerChecks), d.lastSeq
	if len(blockers) == 0 {
		return
	}
	var removed []sequenceRange
	search := func(ctx context.Context, _ uint64) error {
		for _, blocker := range blockers {
			nextStoredSeq := lastSeq + 1
			if err := d.scan(ctx, blocker, lastSeq, 1, func(_ *nats.Msg, seq uint64) { nextStoredSeq = seq }); err != nil {
				return err
			}
			if nextStoredSeq > blocker {
				removed = append(removed, sequenceRange{blocker, nextStoredSeq - 1})
			}
		}
		return nil
	}
	d.runSearch(search, func(error) {
		if len(removed) == 0 {
			d.nextScanAt = d.now.Add(retryDelay)
		}
		d.forgetMissing(func(r *record) bool {
			return slices.ContainsFunc(removed, func(s sequenceRange) bool { return s.first <= r.sequence && r.sequence <= s.last })
		})
	})
}

// runSearch calls search in another goroutine with the consumer's ack floor, and then apply on the dispatcher's
// goroutine. Afterwards it forgets the missing messages up to the ack floor.
func (d *dispatcher) runSearch(search func(ctx context.Context, ackFloor uint64) error, apply func(error)) {
	d.isScanning = true
	d.runAsync(d.ackWait, func(ctx context.Context) func() {
		var ackFloor uint64
		info, err := d.fetchInfo(ctx)
		if err == nil {
			ackFloor = info.AckFloor.Stream
			err = search(ctx, ackFloor)
		}
		if err != nil {
			d.node.cfg.Logger.Debug("failed to look for missing messages; will retry", "stream", d.info.Stream, "err", err)
			sleep(d.ctx, retryDelay, nil)
		}
		return func() {
			d.isScanning = false
			apply(err)
			d.forgetMissing(func(r *record) bool { return r.sequence <= ackFloor })
		}
	})
}

// scan calls Config.Scan for the consumer's subjects.
func (d *dispatcher) scan(ctx context.Context, firstSeq, lastSeq uint64, limit int, handle func(m *nats.Msg, seq uint64)) error {
	filters := append(strings.Fields(d.info.Config.FilterSubject), d.info.Config.FilterSubjects...)
	return d.node.cfg.Scan(ctx, d.info.Stream, filters, firstSeq, lastSeq, limit, handle)
}
