package session

import (
	"slices"
	"strconv"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
)

// maxNackDelay is the largest x-delay that a NACK may request.
const maxNackDelay = 24 * time.Hour

// ackRequest is a parsed ACK or NACK frame.
type ackRequest struct {
	deliveryRef        // its sub is nil if the message was requeued before this frame arrived
	stableID    string // the stable message-id, if the frame named the message by it
	isNack      bool
	delay       time.Duration // the x-delay header of a NACK
	hasDelay    bool
	noRequeue   bool // a NACK that dead-letters the message at once
	isSingle    bool // the frame applies only to the message that it names, even with ack:client
	isImplied   bool // the frame names a later message of another queue; see withImpliedAcks
}

// handleAck handles ACK and NACK. It asks JetStream for a confirmation only if the frame has a receipt header. If an
// unconfirmed ack is lost, the message is redelivered.
func (c *Conn) handleAck(f *frame.Frame) error {
	ack, err := c.parseAck(f)
	if err != nil {
		return err
	}
	if ack.isNack && !ack.noRequeue && ack.sub != nil && ack.sub.consumer == nil && ack.sub.route.Pattern != router.Queues && !c.isKept(ack) {
		c.warn(compat.NackWithoutRedelivery, nil, []byte(ack.sub.rawDestination))
	}
	if tx, ok := f.Lookup("transaction"); ok {
		return c.ackInTransaction(ack, f, string(tx))
	}
	receiptID := c.receiptIDOf(f)
	if ack.sub == nil {
		c.env.Stats.LateAcks.Add(1)
		c.sendReceipt(receiptID)
		return nil
	}
	if ack.sub.consumer != nil {
		c.env.Backend.Gate().Wait()
	}
	if ack.coversOtherQueues() {
		return c.ackAcrossQueues(ack, receiptID)
	}
	var buf []stream.Delivery
	// Reuse c.ackBuf to save an allocation. That is safe only for an ACK without a receipt header, because such an ACK
	// is finished with the buffer when this function returns.
	if receiptID == "" && !ack.isNack {
		buf = c.ackBuf[:0]
	}
	c.mu.Lock()
	deliveries, err := c.removeUnacked(ack, buf)
	ack.pausePull(deliveries)
	c.mu.Unlock()
	if err != nil {
		return err
	}
	if receiptID == "" {
		c.sendAcks(ack, deliveries)
		ack.notifyAckedOrNacked(deliveries)
		return nil
	}
	receiptSlot := c.reserveReceipt(receiptID, 0, nil)
	done := func(err error) { c.completeReceipt(receiptSlot, err) }
	// If there is an AckedOrNacked hook, the RECEIPT waits for two events: JetStream confirms the ack, and the hook
	// returns.
	if c.hooks.AckedOrNacked != nil {
		done = stream.CallAfterNResults(2, done)
		defer done(nil)
	}
	c.sendConfirmedAcks(ack, deliveries, done)
	ack.notifyAckedOrNacked(deliveries)
	return nil
}

// isKept reports whether the message that ack names is a live message that a NACK can redeliver.
func (c *Conn) isKept(ack ackRequest) (isKept bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if ack.sub.live != nil {
		_, isKept = ack.sub.live.findKept(ack.msgNum)
	}
	return isKept
}

// parseAck parses an ACK or NACK frame. STOMP 1.2 names the message in the id header, and older versions use
// message-id. The message-id header is accepted in 1.2 as well, because some 1.2 clients still send it.
func (c *Conn) parseAck(f *frame.Frame) (ackRequest, error) {
	headerName := "message-id"
	id, ok := f.Lookup(headerName)
	if v, has := f.Lookup("id"); has && c.version >= frame.V12 {
		headerName, id, ok = "id", v, true
	}
	if !ok || len(id) == 0 {
		if c.version >= frame.V12 {
			headerName = "id"
		}
		return ackRequest{}, clienterr.Newf("%s requires the %s header", f.Command, headerName)
	}
	ack := ackRequest{isNack: f.Command == frame.Nack}
	var err error
	if c.env.IsJMS && message.IsStableID(string(id)) {
		ack.stableID = string(id)
		ack.deliveryRef, err = c.resolveStableID(f.Command, ack.stableID, f.Get("subscription"))
	} else {
		ack.sub, ack.msgNum, err = c.resolveMessageID(f, id)
	}
	if err != nil || !ack.isNack {
		return ack, err
	}
	ack.isSingle = c.env.Dialect.NacksSingleMessage()
	if _, ok := f.Lookup("requeue"); ok {
		requeue, err := headers.Bool(f, "requeue")
		if err != nil {
			return ack, err
		}
		ack.noRequeue = !requeue
	}
	ack.delay, ack.hasDelay, err = headers.Milliseconds(f, "x-delay", 0, maxNackDelay)
	if _, hasRequeue := f.Lookup("requeue"); !hasRequeue && !ack.hasDelay {
		ack.noRequeue = !c.env.Queues.RequeueOnNack
	}
	return ack, err
}

// resolveMessageID returns the subscription that a message id belongs to, and the message's number within that
// subscription. The id alone decides; as on RabbitMQ, the subscription header is ignored.
//
// If the message has already been requeued, the subscription is nil and there is no error. That happens when the client
// acks a message from its previous connection, or acks a message after UNSUBSCRIBE.
func (c *Conn) resolveMessageID(f *frame.Frame, id []byte) (*subscription, uint64, error) {
	connID, subIndex, n, ok := headers.ParseMessageID(id)
	if ok && string(connID) != c.id {
		return nil, n, nil
	}
	s := c.subs.findByIndex(subIndex)
	if !ok || s == nil {
		if ok && c.subs.wasDeliveredToClosed(subIndex, n) {
			return nil, n, nil
		}
		return nil, 0, newUnknownMessageError(f.Command, clienterr.Sanitize(id))
	}
	if s.mode == ackAuto {
		return nil, 0, clienterr.Newf("cannot %s message %s because its subscription uses ack mode auto", f.Command, clienterr.Sanitize(id))
	}
	return s, n, nil
}

// removeUnacked removes the messages that ack applies to from the subscription's unacked messages. For a consumer, it
// appends their deliveries to dst, oldest first. The caller holds c.mu.
func (c *Conn) removeUnacked(ack ackRequest, dst []stream.Delivery) ([]stream.Delivery, error) {
	s := ack.sub
	// An implied ack must cover the earlier messages even if its transaction has nacked the one that it names.
	if !ack.isImplied && !s.canAck(ack.msgNum) {
		return nil, ack.unknownMessageError()
	}
	if s.consumer != nil {
		s.consumer.progress().record(ack.msgNum, ack.msgNum)
		return s.consumer.removeAcked(ack, dst), nil
	}
	if !s.ackWindow.ack(ack.msgNum, s.lastMsgNum, ack.isCumulative()) {
		return nil, ack.unknownMessageError()
	}
	s.uncommittedAcks.remove(ack.msgNum)
	if s.live != nil {
		s.live.settleKept(ack)
		s.live.releaseBacklog()
	}
	return nil, nil
}

// isCumulative reports whether the ack also applies to all earlier messages of its subscription.
func (a ackRequest) isCumulative() bool { return a.sub.mode == ackClient && !a.isSingle }

// coversMessage reports whether the ack applies to message n.
func (a ackRequest) coversMessage(n uint64) bool {
	return n == a.msgNum || n < a.msgNum && a.isCumulative()
}

// canAck reports whether the client may ack or nack message n. The caller holds conn.mu.
func (s *subscription) canAck(n uint64) bool {
	if n > s.lastMsgNum {
		return false
	}
	if s.consumer == nil {
		return true
	}
	_, ok := s.consumer.pendingAcks[n]
	return ok || slices.Contains(s.consumer.timedOutMsgNums, n)
}

// isTooLate reports whether a message that the ack applies to has been requeued. The caller holds conn.mu.
func (a ackRequest) isTooLate() bool {
	s := a.sub
	return s == nil || s.closed || s.consumer != nil && slices.ContainsFunc(s.consumer.timedOutMsgNums, a.coversMessage)
}

func (a ackRequest) unknownMessageError() error {
	command := frame.Ack
	if a.isNack {
		command = frame.Nack
	}
	return newUnknownMessageError(command, a.messageID())
}

// messageID returns the ID by which the frame named the message.
func (a ackRequest) messageID() string {
	if a.stableID != "" {
		return a.stableID
	}
	return a.sub.messageIDPrefix() + strconv.FormatUint(a.msgNum, 10)
}

func newUnknownMessageError(command frame.Command, id string) error {
	return clienterr.Newf("cannot %s message %s because it was not delivered on this connection or was already acknowledged", command, id)
}

// nackDelayFunc returns a function that computes the redelivery delay of a nacked message. The delay is the NACK's
// x-delay header. Without that header, it is the subscription's backoff delay.
func (s *consumerSubscription) nackDelayFunc(ack ackRequest) func(stream.Delivery) time.Duration {
	if ack.hasDelay {
		return func(stream.Delivery) time.Duration { return ack.delay }
	}
	return s.redeliveryDelay
}

// redeliveryDelay returns the delay before d is redelivered. It doubles with each failure, up to the configured
// maximum. Messages from a dead-letter queue always get the maximum.
func (s *consumerSubscription) redeliveryDelay(d stream.Delivery) time.Duration {
	q := &s.conn.env.Queues
	if s.readsDLQ() {
		return q.RedeliveryDelayMax
	}
	delay := q.RedeliveryDelay
	for n := s.conn.env.failuresPerMessage.get(s.messageKeyOf(d)); n > 1 && delay < q.RedeliveryDelayMax; n-- {
		delay *= 2
	}
	return min(delay, q.RedeliveryDelayMax)
}

// sendAcks sends acks or nacks for deliveries to JetStream, and does not report the result.
func (c *Conn) sendAcks(ack ackRequest, deliveries []stream.Delivery) {
	switch s := ack.sub.consumer; {
	case s == nil: // The acks of other subscriptions do not reach JetStream.
	case ack.pausesPull(deliveries):
		c.sendConfirmedAcks(ack, deliveries, c.logAckError)
		return
	case ack.isNack:
		toDeadLetter, toRedeliver, reason := s.splitNacked(ack, deliveries)
		for _, d := range toDeadLetter {
			s.moveToDLQ(d, reason, nil)
		}
		delay := s.nackDelayFunc(ack)
		for _, d := range toRedeliver {
			c.logAckError(c.env.Backend.Nack(d, delay(d)))
		}
	default:
		s.forgetFailures(deliveries...)
		s.recordEvent(queue.Acked, "", deliveries...)
		for _, d := range deliveries {
			c.logAckError(c.env.Backend.Ack(d))
		}
	}
	c.wakePullsAfterAck(ack.sub)
}

// logAckError logs the failure of an unconfirmed ack or nack, if err is not nil.
func (c *Conn) logAckError(err error) {
	if err != nil {
		c.log.Debug("failed to send ack, the message will be redelivered", "err", err)
	}
}

// sendConfirmedAcks is like sendAcks, but calls done when JetStream has confirmed every ack or nack.
func (c *Conn) sendConfirmedAcks(ack ackRequest, deliveries []stream.Delivery, done func(error)) {
	switch s := ack.sub.consumer; {
	case s == nil:
		done(nil)
	case ack.isNack:
		toDeadLetter, toRedeliver, reason := s.splitNacked(ack, deliveries)
		operationDone := stream.CallAfterNResults(len(toDeadLetter)+1, done)
		for _, d := range toDeadLetter {
			s.moveToDLQ(d, reason, operationDone)
		}
		c.env.Backend.ConfirmNack(toRedeliver, s.nackDelayFunc(ack), func(err error) {
			ack.resumePull(deliveries)
			operationDone(err)
		})
	default:
		s.forgetFailures(deliveries...)
		s.recordEvent(queue.Acked, "", deliveries...)
		c.env.Backend.ConfirmAck(deliveries, done)
	}
	c.wakePullsAfterAck(ack.sub)
}

// wakePullsAfterAck lets s fetch more messages from JetStream after an ack. The limits on unacked messages apply to the
// whole connection. If they have blocked any subscription, all subscriptions are therefore woken, not just s.
func (c *Conn) wakePullsAfterAck(s *subscription) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.credit.takeBlocked() {
		c.credit.wakePulls(nil)
	} else if s.stored != nil {
		s.stored.pull.Wake()
	}
}

// pausesPull reports whether the request is a NACK that requeues deliveries without a delay. JetStream processes nacks
// and pull requests independently, so the subscription must wait for the confirmation to get these messages first.
// Only a consumer has deliveries.
func (a ackRequest) pausesPull(deliveries []stream.Delivery) bool {
	return a.isNack && !a.noRequeue && len(deliveries) > 0 && a.delay == 0 && (a.hasDelay || a.sub.conn.env.Queues.RedeliveryDelay == 0)
}

// pausePull keeps the subscription from fetching until resumePull is called with the same deliveries. The caller has
// held conn.mu since it got the deliveries from removeUnacked.
func (a ackRequest) pausePull(deliveries []stream.Delivery) {
	if a.pausesPull(deliveries) {
		a.sub.consumer.unconfirmedNacks++
	}
}

func (a ackRequest) resumePull(deliveries []stream.Delivery) {
	if !a.pausesPull(deliveries) {
		return
	}
	s := a.sub.consumer
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if s.unconfirmedNacks--; s.unconfirmedNacks == 0 {
		s.pull.Wake()
	}
}
