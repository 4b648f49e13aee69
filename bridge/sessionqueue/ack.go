package sessionqueue

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// minPurgeCount is the smallest number of acked messages for which one purge is cheaper than separate deletes.
const minPurgeCount = 8

// Owns reports whether d comes from a session queue. Such a delivery has the queue's subject in place of an ack
// subject, and must be acked or requeued through the Node.
func Owns(d stream.Delivery) bool { return strings.HasPrefix(d.Reply, router.SessionSubjectPrefix) }

// queueOf returns the queue of a delivery, or nil if the queue or the delivery's stream is gone. The caller holds n.mu.
func (n *Node) queueOf(d stream.Delivery) *queue {
	if d.Epoch != n.epoch {
		return nil
	}
	return n.queues[nameOf(d.Reply)]
}

// Ack removes a delivered message from its queue. It does not block. If done is not nil, it is called when NATS has
// confirmed the removal, or with an error after at most Config.Timeout. The node keeps trying after an error. done must
// not block.
func (n *Node) Ack(d stream.Delivery, done func(error)) {
	n.mu.Lock()
	q := n.queueOf(d)
	isUnacked := false
	if q != nil {
		_, isUnacked = q.unacked[d.Sequence]
	}
	if isUnacked {
		delete(q.unacked, d.Sequence)
		q.acked = append(q.acked, d.Sequence)
		n.stream.CountRemoved(1)
		n.scheduleRemoval(q, done)
	}
	n.mu.Unlock()
	if !isUnacked && done != nil {
		done(nil) // The message has already left the stream.
	}
}

// Totals returns this node's totals over all session queues.
func (n *Node) Totals() stream.Totals { return n.stream.Totals() }

// CountRemoved adds the messages that an operator has removed to the Totals.
func (n *Node) CountRemoved(count uint64) { n.stream.CountRemoved(count) }

// Discard is like Ack, for a message that an ordinary queue would move to a dead-letter queue.
func (n *Node) Discard(d stream.Delivery, done func(error)) {
	n.discardedCount.Add(1)
	n.Ack(d, done)
}

// Requeue returns deliveries to their queues, where they precede the messages that have not been delivered yet. The
// optional delay function returns how long each delivery must wait. Requeue takes effect at once and does not block.
func (n *Node) Requeue(deliveries []stream.Delivery, delay func(stream.Delivery) time.Duration) {
	messages := make([]requeuedMessage, len(deliveries))
	for i, d := range deliveries {
		messages[i] = requeuedMessage{seq: d.Sequence, deliveryCount: d.Count}
		if delay != nil {
			messages[i].dueAt = time.Now().Add(delay(d))
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for i, d := range deliveries {
		if q := n.queueOf(d); q != nil {
			q.requeue(messages[i])
			if messages[i].dueAt.After(time.Now()) {
				q.addRetry(d.Sequence, messages[i].dueAt)
				q.hasUnsavedRetries = true
				n.schedule(&q.removal)
			}
			n.resumeDelivery(q)
		}
	}
}

// checkAckTimeouts requeues the messages that the client has held for too long. It runs periodically while the client
// holds any.
func (s *Subscription) checkAckTimeouts() {
	n, q := s.node, s.queue
	_, timedOut := s.receiver.CheckAckTimeouts(time.Now())
	n.Requeue(timedOut, s.ackTimeout.RedeliveryDelay)
	s.Wake() // A timeout frees room in the prefetch, and the receiver does not signal that.
	n.mu.Lock()
	defer n.mu.Unlock()
	if q.subscriber == s && len(q.unacked) > len(q.requeued) {
		s.ackTimer.Reset(s.ackTimeout.CheckInterval)
	} else {
		s.ackTimer = nil
	}
}

// scheduleRemoval schedules the queue's removal task, and arranges for done to be called as Ack describes. The caller
// holds n.mu.
func (n *Node) scheduleRemoval(q *queue, done func(error)) {
	n.schedule(&q.removal)
	if done == nil {
		return
	}
	// During an outage, the task may wait for a worker for much longer than the timeout.
	var once sync.Once
	timer := time.AfterFunc(n.cfg.Streams.PublishTimeout(), func() { once.Do(func() { done(stream.ErrTimeout) }) })
	q.awaitingRemoval = append(q.awaitingRemoval, func(err error) {
		timer.Stop()
		once.Do(func() { done(err) })
	})
}

// awaitRemoval waits until an attempt to remove the queue's acked messages has ended, or until ctx is done.
func (n *Node) awaitRemoval(ctx context.Context, q *queue) {
	ended := make(chan struct{})
	n.mu.Lock()
	n.scheduleRemoval(q, func(error) { close(ended) })
	n.mu.Unlock()
	select {
	case <-ended:
	case <-ctx.Done():
	}
}

// removeAcked is a queue's removal task. It removes the messages that have been acked since its last run. After an
// error, the next sweep schedules it again. It also saves the redelivery delays, so that a stop waits for both.
func (n *Node) removeAcked(q *queue) {
	n.mu.Lock()
	acked, callbacks := slices.Clone(q.acked), q.awaitingRemoval
	q.awaitingRemoval = nil
	var purgeBefore uint64
	if len(acked) >= minPurgeCount {
		purgeBefore = q.firstNeededSeq()
	}
	n.mu.Unlock()

	n.saveRetries(q)
	slices.Sort(acked)
	err := n.removeMessages(q.subject, acked, purgeBefore)
	if err == nil {
		n.mu.Lock()
		q.acked = slices.DeleteFunc(q.acked, func(seq uint64) bool {
			_, isRemoved := slices.BinarySearch(acked, seq)
			return isRemoved
		})
		n.mu.Unlock()
	} else {
		n.cfg.Logger.Debug("failed to remove acked messages from a session queue; will retry", "subject", q.subject, "err", err)
	}
	for _, done := range callbacks {
		done(err)
	}
}

// removeMessages removes the messages with the given sorted sequences from a queue. It may also remove any other
// message before purgeBefore.
func (n *Node) removeMessages(subject string, seqs []uint64, purgeBefore uint64) error {
	if count, _ := slices.BinarySearch(seqs, purgeBefore); count >= minPurgeCount {
		if _, err := n.purge(subject, purgeBefore); err != nil {
			return err
		}
		seqs = seqs[count:]
	}
	for _, seq := range seqs {
		err := n.cfg.Streams.Retry(func(ctx context.Context) error {
			return n.cfg.Broker.CallAPI(ctx, "STREAM.MSG.DELETE."+StreamName, map[string]any{"seq": seq, "no_erase": true}, &broker.APIResponse{})
		})
		if err != nil && !isAlreadyRemoved(err) {
			return err
		}
	}
	return nil
}

// isAlreadyRemoved reports whether a delete failed because the message does not exist. JetStream uses CodeDeleteFailed
// for other failures too, and tells them apart only by the text.
func isAlreadyRemoved(err error) bool {
	if stream.HasErrorCode(err, stream.CodeDeleteFailed) {
		return strings.Contains(err.Error(), "no message found") || strings.Contains(err.Error(), "EOF")
	}
	return stream.HasErrorCode(err, stream.CodeSequenceNotFound, int(jetstream.JSErrCodeStreamNotFound))
}

// purge removes a queue's messages before the given sequence, and returns their number.
func (n *Node) purge(subject string, beforeSeq uint64) (count uint64, err error) {
	err = n.cfg.Streams.Retry(func(ctx context.Context) (err error) {
		count, err = n.cfg.Broker.PurgeSubjectBefore(ctx, StreamName, subject, beforeSeq)
		return err
	})
	if stream.HasErrorCode(err, int(jetstream.JSErrCodeStreamNotFound)) {
		return 0, nil
	}
	return count, err
}
