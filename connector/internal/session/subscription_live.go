package session

import (
	"bytes"

	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/overflow"
)

// liveSubscription receives messages that NATS pushes as they are sent. It cannot slow their source down, so a client
// that falls behind is a slow consumer. Its acks make room under the prefetch, and never reach NATS.
type liveSubscription struct {
	subscription

	// The reader goroutine sets the fields in this group during SUBSCRIBE. They do not change afterwards.
	topicSub         backend.TopicSubscription // set for a topic
	parentTopicSub   *parentTopicSubscription  // set for the wildcard "a.>" if it also receives the parent topic "a"
	responderService backend.Service           // set for /command and /query
	noLocal          bool
	// sharedDestination is the destination header of the SUBSCRIBE if all subscriptions with that header get the same
	// messages, unlike the members of a group.
	sharedDestination string
	awaitsSubscribe   bool // all messages wait in the backlog; see rpc.hold_early_replies

	// Guarded by conn.mu.
	frameCountBeforeReceipt uint32
	framesBeforeReceipt     []byte          // MESSAGE frames held back until the SUBSCRIBE's RECEIPT is queued
	backlog                 liveBacklog     // messages that wait because the prefetch has been reached
	overflow                *overflow.Queue // later messages than those in the backlog; nil if there are none
	overflowBytes           int             // the size of those messages
	keptMessages            []keptMessage   // unacked messages that a NACK can redeliver, oldest first
	droppedCount            uint64          // messages dropped by the slow-consumer policy
	unreportedDropCount     int             // dropped messages not yet reported to the Dropped hook
	// replacedBy is set when the client subscribes to a destination that a reply-to header had subscribed implicitly.
	// It is also set for the later entries of a list of topics. Messages for this subscription then go to replacedBy.
	replacedBy *liveSubscription
}

var (
	_ topic.GapReceiver    = (*liveSubscription)(nil)
	_ topic.ExpiryReceiver = (*liveSubscription)(nil)
)

// liveMessage is a message for a liveSubscription.
type liveMessage struct {
	headersAndBody  []byte // the encoded MESSAGE frame from the destination header onward; must not be modified
	isShared        bool   // other subscriptions use the same headersAndBody, and it may be retained
	senderConnID    string
	expiresAtMillis int64 // 0 if the message does not expire
}

// startDelivery lets messages flow once the RECEIPT of the SUBSCRIBE is in the outbox. The caller holds conn.mu.
func (s *liveSubscription) startDelivery() {
	s.awaitsReceipt = false
	if len(s.framesBeforeReceipt) > 0 {
		o := &s.conn.outbox
		o.commit(frame.Message, s.frameCountBeforeReceipt, append(o.buffer(len(s.framesBeforeReceipt)), s.framesBeforeReceipt...))
		s.framesBeforeReceipt = nil
	}
}

// DeliverTopic implements topic.Receiver.
func (s *liveSubscription) DeliverTopic(headersAndBody []byte, isBufferShared bool, senderConnID string) (accepted bool) {
	return s.DeliverExpiring(headersAndBody, isBufferShared, senderConnID, 0)
}

// DeliverExpiring implements topic.ExpiryReceiver.
func (s *liveSubscription) DeliverExpiring(headersAndBody []byte, isBufferShared bool, senderConnID string, expiresAtMillis int64) (accepted bool) {
	defer s.recoverPanic()
	c := s.conn
	if s.noLocal && senderConnID == c.id {
		return true
	}
	queued, dropped, shouldWakeWriter := s.acceptTopicMessage(&liveMessage{headersAndBody, isBufferShared, senderConnID, expiresAtMillis})
	if shouldWakeWriter {
		c.wakeWriter()
	}
	if queued {
		c.traceDelivery(headersAndBody)
	}
	return queued || dropped
}

// acceptTopicMessage queues a topic message or applies the slow-consumer policy. If shouldWakeWriter is true, the
// caller must wake the writer.
func (s *liveSubscription) acceptTopicMessage(m *liveMessage) (queued, dropped, shouldWakeWriter bool) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.replacedBy != nil {
		s = s.replacedBy
	}
	if s.isClosedLocked() {
		return false, false, false
	}
	if s.canOverflow() {
		if c.outbox.canOverflow = true; s.mustOverflow(len(m.headersAndBody)) {
			return s.pushOverflow(m), false, false
		}
	} else if s.exceedsPendingLimit(len(m.headersAndBody)) {
		closed := s.applySlowConsumerPolicy(1, errSlowConsumer, "limits.pending_bytes")
		return false, !closed, closed
	}
	// Wake the writer only if the outbox was empty. If it holds frames, the writer has already been woken for them.
	wasEmpty := c.outbox.isEmpty()
	isHeld := s.enqueueOrHold(m)
	return true, false, wasEmpty && !isHeld && !s.awaitsReceipt
}

// enqueueMessage appends a MESSAGE to the outbox. If the SUBSCRIBE still awaits its RECEIPT, the MESSAGE goes to
// framesBeforeReceipt instead. The caller holds conn.mu.
func (s *liveSubscription) enqueueMessage(m *liveMessage) {
	c := s.conn
	if s.mode != ackAuto {
		s.addToAckWindow(m.headersAndBody)
		s.keepForRedelivery(m)
	}
	headersAndBody := c.restoreOwnReplyTo(m.headersAndBody)
	if s.awaitsReceipt {
		s.frameCountBeforeReceipt++
		s.framesBeforeReceipt = append(s.appendDeliveryHeaders(s.framesBeforeReceipt, m.senderConnID), headersAndBody...)
		return
	}
	start := c.outbox.bytesAppended
	switch {
	case !m.isShared:
		c.outbox.commit(frame.Message, 1, s.appendToOutbox(headersAndBody, m.senderConnID))
	case s.nats == nil:
		c.outbox.commit(frame.Message, 1, s.appendDeliveryHeaders(c.outbox.buffer(s.maxDeliveryHeadersSize()), m.senderConnID))
		c.outbox.appendShared(headersAndBody)
	default:
		if head, body, ok := s.appendNATSHead(c.outbox.buffer(s.maxDeliveryHeadersSize()), headersAndBody); ok {
			c.outbox.commit(frame.Message, 1, head)
			c.outbox.appendShared(body)
			c.outbox.appendShared(natsLineEnd)
		}
	}
	s.trackExpiry(start, m.expiresAtMillis)
}

// mustHoldMessage reports whether the next live message has to wait in the backlog. The caller holds conn.mu.
func (s *liveSubscription) mustHoldMessage() bool {
	return s.awaitsSubscribe || s.prefetch > 0 && (!s.backlog.isEmpty() || s.freePrefetch() <= 0)
}

// enqueueOrHold passes a live message to enqueueMessage. If the subscription has reached its prefetch, the message
// waits in the backlog instead. The caller holds conn.mu and has checked limits.pending_bytes.
func (s *liveSubscription) enqueueOrHold(m *liveMessage) (isHeld bool) {
	if !s.mustHoldMessage() {
		s.enqueueMessage(m)
		return false
	}
	waiting := s.newWaitingMessage(m)
	s.backlog.push(waiting)
	s.conn.outbox.heldBytes += waiting.size
	return true
}

// newWaitingMessage returns a message that stays valid after the delivery callback has returned.
func (s *liveSubscription) newWaitingMessage(m *liveMessage) *waitingMessage {
	size := len(m.headersAndBody) + max(s.maxDeliveryHeadersSize(), waitingMessageOverheadBytes)
	waiting := &waitingMessage{liveMessage: *m, size: size}
	if !m.isShared {
		waiting.headersAndBody = bytes.Clone(m.headersAndBody)
	}
	return waiting
}

// releaseBacklog moves as many waiting messages to the outbox as the prefetch allows. The caller holds conn.mu.
func (s *liveSubscription) releaseBacklog() {
	c := s.conn
	for !s.backlog.isEmpty() && (s.prefetch == 0 || s.freePrefetch() > 0) && !c.closing.Load() && !c.outbox.closed {
		m := s.backlog.pop()
		c.outbox.heldBytes -= m.size
		if !c.dropIfExpired(m.expiresAtMillis) {
			s.enqueueMessage(&m.liveMessage)
			c.wakeWriter()
		}
	}
	if s.overflow != nil {
		c.wakeWriter()
	}
}

// exceedsPendingLimit reports whether a live message of size bytes would exceed limits.pending_bytes. Replies, requests
// and redeliveries cannot overflow, so they have extra room if topics may fill the outbox. The caller holds conn.mu.
func (s *liveSubscription) exceedsPendingLimit(size int) bool {
	limit := int(s.conn.env.Limits.PendingBytes)
	if s.conn.outbox.canOverflow {
		limit += limit / 2
	}
	return s.exceedsLimit(size, limit)
}

// exceedsLimit reports whether a live message of size bytes would take the outbox beyond limit. The caller holds
// conn.mu.
//
// Messages from JetStream count as at most half of the limit, so that a backlog in a queue does not make the client a
// slow consumer. That half includes the messages that wait for acks, unless the new message has to wait too. A
// native message can be larger than the limit, and then needs an empty buffer.
func (s *liveSubscription) exceedsLimit(size, limit int) bool {
	outbox := &s.conn.outbox
	backlogBytes := outbox.pulledBytes
	if !s.mustHoldMessage() {
		backlogBytes += outbox.heldBytes
	}
	return outbox.bufferedBytes()-max(backlogBytes-limit/2, 0)+len(s.framesBeforeReceipt)+min(size, limit) > limit
}

// applySlowConsumerPolicy drops count messages or calls failSlowConsumer, as limits.slow_consumer says. It reports
// whether it closed the connection. The caller holds conn.mu.
func (s *liveSubscription) applySlowConsumerPolicy(count int, err error, auditReason string) (closed bool) {
	c := s.conn
	if c.env.Limits.SlowConsumer == "drop" {
		c.env.Stats.SlowConsumerEvents.Add(uint64(count))
		s.droppedCount += uint64(count)
		s.scheduleNotifyDropped(count)
		return false
	}
	c.env.Stats.SlowConsumerEvents.Add(1)
	c.failSlowConsumer(err, auditReason)
	return true
}

// NotifyGap implements topic.GapReceiver. It treats the subscriber as a slow consumer.
func (s *liveSubscription) NotifyGap(count int, cause topic.GapCause) {
	c, err, auditReason := s.conn, errDispatchBacklog, "selectors"
	if cause == topic.FanoutBehind {
		err, auditReason = errFanoutBacklog, "fanout"
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !s.closed && !c.closing.Load() && s.applySlowConsumerPolicy(count, err, auditReason) {
		c.wakeWriter()
	}
}

// failSlowConsumer discards the outbox and closes the connection with an ERROR for err. The caller holds c.mu.
func (c *Conn) failSlowConsumer(err error, auditReason string) {
	c.auditLog.Warn("client.slow", "session", c.identity.sessionID, "reason", auditReason)
	c.outbox.discard()
	c.failLocked(err, "")
}

// discardWaitingMessages drops the messages that have not reached the outbox, and those that were kept for a
// redelivery. The caller holds conn.mu.
func (s *liveSubscription) discardWaitingMessages() {
	s.framesBeforeReceipt = nil
	s.closeOverflow()
	s.conn.outbox.heldBytes -= s.backlog.clear()
	s.removeKept(0, len(s.keptMessages))
}

// unsubscribe ends the subscription in NATS.
func (s *liveSubscription) unsubscribe() {
	if s.topicSub != nil {
		s.topicSub.Close()
	}
	if s.parentTopicSub != nil {
		s.parentTopicSub.topicSub.Close()
	}
	if s.responderService != nil {
		s.responderService.Close()
		s.rejectPendingRequests()
	}
}

// waitingMessage is a live message that waits for room in a subscription's window.
type waitingMessage struct {
	liveMessage
	size int // the bytes that the message counts toward the connection's limit
	next *waitingMessage
}

// waitingMessageOverheadBytes is the memory that a waitingMessage needs in addition to its frame.
const waitingMessageOverheadBytes = 96

// liveBacklog is a first-in, first-out queue of waiting messages. It has no limit of its own.
type liveBacklog struct {
	first, last *waitingMessage
	size        int
}

// isEmpty reports whether no message is waiting.
func (b *liveBacklog) isEmpty() bool { return b.first == nil }

// push appends m.
func (b *liveBacklog) push(m *waitingMessage) {
	if b.first == nil {
		b.first = m
	} else {
		b.last.next = m
	}
	b.last = m
	b.size += m.size
}

// pop removes and returns the oldest message. The backlog must not be empty.
func (b *liveBacklog) pop() *waitingMessage {
	m := b.first
	if b.first = m.next; b.first == nil {
		b.last = nil
	}
	b.size -= m.size
	return m
}

// clear removes all messages and returns the sum of their sizes.
func (b *liveBacklog) clear() (size int) {
	size = b.size
	*b = liveBacklog{}
	return size
}
