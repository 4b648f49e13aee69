package session

import (
	"errors"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
)

// messageKey identifies a message of a queue or a durable subscription. It includes the time at which the message was
// stored, because a recreated queue reuses sequence numbers.
type messageKey struct {
	pattern  router.Pattern
	channel  string
	durable  storedtopic.DurableID
	sequence uint64
	storedAt int64 // Unix time in nanoseconds
}

// forgetFailures drops the failure counts of messages that have been acked or dead-lettered.
func (s *consumerSubscription) forgetFailures(deliveries ...stream.Delivery) {
	if counter := &s.conn.env.failuresPerMessage; !counter.isEmpty() {
		for _, d := range deliveries {
			counter.forget(s.messageKeyOf(d))
		}
	}
}

func (s *consumerSubscription) messageKeyOf(d stream.Delivery) messageKey {
	ackMetadata, _ := message.ParseAckSubject(d.Reply)
	return messageKey{s.route.Pattern, s.route.Channel, s.durable, d.Sequence, ackMetadata.StoredAt.UnixNano()}
}

// readsDLQ reports whether s reads a dead-letter queue whose messages are never dead-lettered again.
func (s *consumerSubscription) readsDLQ() bool {
	_, hasTarget := s.conn.env.Backend.DeadLetterTarget(s.route)
	return !hasTarget
}

// warnIfNoDeadLettersArrive warns about a subscription to ActiveMQ.DLQ if that is an ordinary queue.
func (c *Conn) warnIfNoDeadLettersArrive(route *router.Route, destination []byte) {
	if route.Pattern == router.Queues && router.LocalName(route.Channel) == compat.ActiveMQDeadLetterQueue &&
		!resolve.IsConfiguredTarget(&c.env.Queues, route.Channel) {
		c.warn(compat.NoSharedDeadLetterQueue, nil, destination)
	}
}

// countFailure counts a NACK or an ack timeout for d, and reports whether the message must now be dead-lettered.
func (s *consumerSubscription) countFailure(d stream.Delivery) bool {
	n := s.conn.env.failuresPerMessage.increment(s.messageKeyOf(d), s.conn.identity.shareOwner)
	return (s.maxDeliveries > 0 && n >= s.maxDeliveries || d.IsFinal()) && !s.readsDLQ()
}

// moveToDLQ moves a message to the dead-letter queue in the background. If the move fails, the message is nacked with
// the maximum delay. The move is then tried again the next time a client fails to process the message.
//
// If done is not nil, it is called when JetStream has confirmed the move or the nack. The done function must not block.
func (s *consumerSubscription) moveToDLQ(d stream.Delivery, reason transaction.DeadLetterReason, done func(error)) {
	env := s.conn.env
	if s.route.IsSessionQueue { // It has no dead-letter queue.
		s.forgetFailures(d)
		s.recordEvent(queue.Discarded, reason.String(), d)
		env.Backend.Discard(d, done)
		return
	}
	if done == nil {
		done = func(error) {}
	}
	deadLetter := transaction.DeadLetter{Delivery: d, SourceRoute: s.route, Owner: s.conn.identity.shareOwner, Target: s.deadLetterTarget, Reason: reason}
	deadLetter.Done = func(err error) {
		switch {
		case err == nil:
			env.Stats.DeadLetters[reason].Add(1)
			s.forgetFailures(d)
		// The message has expired, or was deleted or moved earlier. That is no error for the client.
		case errors.Is(err, transaction.ErrAlreadyAcked):
			s.forgetFailures(d)
			err = nil
		case d.IsFinal():
			s.conn.log.Error("failed to dead-letter a message that has reached max_deliver, it stays in the bound stream",
				"destination", s.route.Prefix()+s.route.Channel, "sequence", d.Sequence, "err", err)
			err = nil // An ERROR would disconnect the client, and so end its other deliveries too.
		// The move failed, so nack the message to have it redelivered. ErrStopped and ErrCommitInDoubt are exceptions,
		// because the move may still be completed later. If it is not, JetStream redelivers the message without a nack.
		case !errors.Is(err, stream.ErrStopped) && !errors.Is(err, transaction.ErrCommitInDoubt):
			s.conn.log.Warn("failed to move message to the dead-letter queue, it will be redelivered",
				"destination", s.route.Prefix()+s.route.Channel, "err", err)
			s.recordEvent(queue.Requeued, requeuedByFailedMove, d)
			delay := env.Queues.RedeliveryDelayMax
			if reason == transaction.ReasonExpired {
				// Redeliveries come first. With a fixed delay, enough expired messages would hold up all live ones.
				const maxFactor = 20
				failures := env.failuresPerMessage.increment(s.messageKeyOf(d), deadLetter.Owner)
				delay = max(delay, time.Second) * time.Duration(min(failures, maxFactor))
			}
			env.Backend.ConfirmNack([]stream.Delivery{d}, func(stream.Delivery) time.Duration { return delay }, done)
			return
		}
		done(err)
	}
	env.Backend.MoveToDLQ(deadLetter)
}

// DeadLetterExpired implements stream.Receiver.
func (s *consumerSubscription) DeadLetterExpired(d stream.Delivery) {
	s.moveToDLQ(d, transaction.ReasonExpired, nil)
}

// DeadLetterFinal implements stream.Receiver.
func (s *consumerSubscription) DeadLetterFinal(d stream.Delivery, done func(error)) {
	if s.readsDLQ() {
		done(nil)
		return
	}
	s.moveToDLQ(d, transaction.ReasonTooManyDisconnects, done)
}

// splitNacked counts a failure for each nacked delivery, and splits them into those to dead-letter and those to retry.
// With requeue:false all are dead-lettered. It reports the nacks and the retries to the queue's watches.
func (s *consumerSubscription) splitNacked(ack ackRequest, deliveries []stream.Delivery) (toDeadLetter, toRedeliver []stream.Delivery, reason transaction.DeadLetterReason) {
	s.recordEvent(queue.Nacked, "", deliveries...)
	defer func() { s.recordEvent(queue.Requeued, requeuedByNack, toRedeliver...) }()
	switch {
	case !ack.noRequeue:
		reason = transaction.ReasonNacked
	case s.readsDLQ():
		return nil, deliveries, 0 // Messages in a dead-letter queue are never dead-lettered again.
	default:
		return deliveries, nil, transaction.ReasonRejected
	}
	for _, d := range deliveries {
		if s.countFailure(d) {
			toDeadLetter = append(toDeadLetter, d)
		} else {
			toRedeliver = append(toRedeliver, d)
		}
	}
	return toDeadLetter, toRedeliver, reason
}
