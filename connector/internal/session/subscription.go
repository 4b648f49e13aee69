package session

import (
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
)

// OriginHeader carries the id of the sending connection in messages to the host application. A client cannot forge it,
// because the header is never copied from a SEND.
const OriginHeader = "session"

// maxTimedOutMessages limits how many timed-out messages a subscription remembers in order to accept their late acks.
const maxTimedOutMessages = 1_024

// ackMode is the value of the ack header of SUBSCRIBE.
type ackMode uint8

const (
	ackAuto ackMode = iota
	ackClient
	ackIndividual
)

var ackModeNames = [...]string{ackAuto: "auto", ackClient: "client", ackIndividual: "client-individual"}

func (m ackMode) String() string { return ackModeNames[m] }

// subscription is the state of one SUBSCRIBE. It receives messages from the backend and appends them to the outbox.
type subscription struct {
	// The reader goroutine sets the fields in this group during SUBSCRIBE. They do not change afterwards.
	conn        *Conn
	index       uint32 // unique within the connection; the second part of message ids
	route       router.Route
	destination string // the destination header of MESSAGE frames; empty if it varies by message
	mode        ackMode
	noLocal     bool
	consumerOptions
	// acksToJetStream is true if acks are forwarded to JetStream. That is the case for queues, durable subscriptions
	// and bindings to an existing JetStream consumer.
	acksToJetStream bool
	durable         storedtopic.DurableID // zero unless the subscription is durable
	prefetch        int                   // the maximum number of unacked messages; 0 means no limit
	ackWait         time.Duration
	maxDeliveries   int    // the number of failures after which a message is dead-lettered
	framePrefix     string // the encoded start of each MESSAGE frame, up to the number in its message id
	ackHeaderPrefix string // the encoded ack header without the message number; empty with ack:auto
	topicSub        backend.TopicSubscription
	// A topic subscription to the wildcard "a.>" also receives the parent topic "a". parentTopicSub is the extra NATS
	// subscription for the parent. It is set only for live messages.
	parentTopicSub *parentTopicSubscription
	// parentTopicRoute is the route of the parent topic "a" if this subscription to "a.>" also reads it, and otherwise
	// nil.
	parentTopicRoute *router.Route
	responderService backend.Service // set for a subscription to /command or /query
	key              string          // this subscription's key in Conn.subs
	rawDestination   string          // the destination as the client wrote it

	// Only the reader goroutine uses the fields in this group.
	isImplicit bool // created by a reply-to header, not by SUBSCRIBE
	limitUsage
	openedReplyAddress backend.ReplyAddress // where other connections send replies; see replyAddress

	// Guarded by conn.mu.
	pull                    backend.Pull
	awaitsReceipt           bool   // the RECEIPT of the SUBSCRIBE has not been queued yet
	framesBeforeReceipt     []byte // MESSAGE frames held back until the SUBSCRIBE's RECEIPT is queued
	frameCountBeforeReceipt uint32
	unreportedDropCount     int    // dropped messages not yet reported to the Dropped hook
	droppedCount            uint64 // messages dropped by the slow-consumer policy
	closed                  bool
	// replacedBy is set when the client subscribes to a destination that a reply-to header had subscribed implicitly.
	// It is also set for the later entries of a list of topics. Messages for this subscription then go to replacedBy.
	replacedBy  *subscription
	lastMsgNum  uint64                // the number of the newest message; the last part of its message id
	pendingAcks map[uint64]pendingAck // deliveries that await the client's ack, by message number
	// With ack:client, ackFloor is the highest message number that the client has acked or nacked. Such an ack also
	// covers all earlier messages.
	ackFloor        uint64
	unackedCount    int       // the number of deliveries that still need an ack to JetStream
	lastAckAt       time.Time // when the client last sent an ACK or NACK
	timedOutMsgNums []uint64  // the numbers of messages whose ack timeout has expired
	// expectedMsgSize estimates the size of the next message in bytes. It is the largest recent size and decays slowly.
	expectedMsgSize int
	// refusedMsgSize is the size in bytes of the largest fetched message that the limits on unacked messages refused.
	// The subscription fetches again when there is room for that size. It is 0 if no message was refused.
	refusedMsgSize int
	prefetchState
}

// consumerOptions are the options of a SUBSCRIBE that decide which messages the subscription receives.
type consumerOptions struct {
	selector *selector.Selector // nil if all messages match
	// consumerPriority and isExclusive apply only to queues, and are kept for the admin API.
	consumerPriority int
	isExclusive      bool
}

// pendingAck is a delivery that the client has not acked yet.
type pendingAck struct {
	delivery    stream.Delivery
	deliveredAt time.Time
}

var (
	_ topic.Receiver         = (*subscription)(nil)
	_ stream.Receiver        = (*subscription)(nil)
	_ stream.OrderedReceiver = (*subscription)(nil)
)

// initFramePrefix encodes the parts of a MESSAGE frame that are the same for all messages of the subscription.
func (s *subscription) initFramePrefix() {
	b := []byte("MESSAGE\n")
	if !strings.HasPrefix(s.key, "\x00") {
		b = frame.AppendHeader(b, s.conn.version, "subscription", s.key)
	}
	s.framePrefix = string(b) + "message-id:" + s.messageIDPrefix()
	if s.mode != ackAuto {
		s.ackHeaderPrefix = "\nack:" + s.messageIDPrefix()
	}
}

// HistorySubscriptionID is the id of the subscriptions through which the host application reads stored messages. Their
// timestamp header is always the time of storage. The id has no special meaning for other clients.
const HistorySubscriptionID = "history"

// deliveryOptions returns the selector and the encoding options for the subscription's messages. If the client wrote
// its wildcard with dots, the destination headers use dots too, as clients of ActiveMQ and RabbitMQ expect.
func (s *subscription) deliveryOptions() message.DeliveryOptions {
	usesDotSeparator := s.destination == "" && s.route.UsesDotSeparators(s.rawDestination)
	return message.DeliveryOptions{
		Version: s.conn.version, Destination: s.destination, UseDotSeparator: usesDotSeparator, Selector: s.selector, Account: s.conn.workAccount,
		Defaults: s.conn.env.MessageDefaults,
	}
}

// storedDeliveryOptions is like deliveryOptions, for a subscription to stored messages. f is the SUBSCRIBE.
func (s *subscription) storedDeliveryOptions(f *frame.Frame) message.DeliveryOptions {
	opts := s.deliveryOptions()
	_, opts.ShowStreamOffset = f.Lookup("x-stream-offset")
	opts.ShowStorageTime = s.conn.transport == InProcess && s.key == HistorySubscriptionID
	return opts
}

// maxDeliveryHeadersSize returns an upper bound on the bytes that appendDeliveryHeaders adds, excluding OriginHeader.
func (s *subscription) maxDeliveryHeadersSize() int {
	return len(s.framePrefix) + len(s.ackHeaderPrefix) + 2*20 + 1
}

// appendDeliveryHeaders assigns the next message number, and appends the start of a MESSAGE frame to dst: the command
// and the subscription, message-id and ack headers. For the host application it also appends OriginHeader. The caller
// holds conn.mu.
func (s *subscription) appendDeliveryHeaders(dst []byte, senderConnID string) []byte {
	s.lastMsgNum++
	s.conn.traffic.messagesDelivered[s.route.Pattern].Add(1)
	if s.awaitsReceipt {
		s.frameCountBeforeReceipt++
	}
	dst = append(dst, s.framePrefix...)
	dst = strconv.AppendUint(dst, s.lastMsgNum, 10)
	if s.ackHeaderPrefix != "" {
		dst = append(dst, s.ackHeaderPrefix...)
		dst = strconv.AppendUint(dst, s.lastMsgNum, 10)
	}
	if senderConnID != "" && s.conn.transport == InProcess {
		dst = frame.AppendHeader(append(dst, '\n'), s.conn.version, OriginHeader, senderConnID)
		return dst
	}
	return append(dst, '\n')
}

// recoverPanic is deferred by delivery callbacks. It logs a panic and aborts only this connection.
func (s *subscription) recoverPanic() {
	if p := recover(); p != nil {
		s.conn.log.Error("panic while delivering a message", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
		s.conn.Abort()
	}
}

// DeliverTopic implements topic.Receiver.
func (s *subscription) DeliverTopic(headersAndBody []byte, isBufferShared bool, senderConnID string) (accepted bool) {
	defer s.recoverPanic()
	c := s.conn
	if s.noLocal && senderConnID == c.id {
		return true
	}
	queued, dropped, shouldWakeWriter := s.acceptTopicMessage(headersAndBody, isBufferShared, senderConnID)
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
func (s *subscription) acceptTopicMessage(headersAndBody []byte, isBufferShared bool, senderConnID string) (queued, dropped, shouldWakeWriter bool) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.replacedBy != nil {
		s = s.replacedBy
	}
	if s.closed || c.closing.Load() || c.outbox.closed {
		return false, false, false
	}
	if s.exceedsPendingLimit(len(headersAndBody)) {
		closed := s.applySlowConsumerPolicy(errSlowConsumer, "limits.pending_bytes")
		return false, !closed, closed
	}
	// Wake the writer only if the outbox was empty. If it holds frames, the writer has already been woken for them.
	wasEmpty := c.outbox.isEmpty()
	isHeld := s.enqueueOrHold(headersAndBody, isBufferShared, senderConnID)
	return true, false, wasEmpty && !isHeld && !s.awaitsReceipt
}

// enqueueMessage appends a MESSAGE to the outbox. If the SUBSCRIBE still awaits its RECEIPT, the MESSAGE goes to
// framesBeforeReceipt instead. The caller holds conn.mu.
func (s *subscription) enqueueMessage(headersAndBody []byte, isBufferShared bool, senderConnID string) {
	c := s.conn
	if s.mode != ackAuto {
		s.ackWindow.add(s.lastMsgNum + 1)
	}
	if s.awaitsReceipt {
		s.framesBeforeReceipt = append(s.appendDeliveryHeaders(s.framesBeforeReceipt, senderConnID), headersAndBody...)
		return
	}
	size := s.maxDeliveryHeadersSize()
	if !isBufferShared {
		size += len(headersAndBody)
	}
	b := s.appendDeliveryHeaders(c.outbox.buffer(size), senderConnID)
	if isBufferShared {
		c.outbox.commit(frame.Message, 1, b)
		c.outbox.appendShared(headersAndBody)
		return
	}
	c.outbox.commit(frame.Message, 1, append(b, headersAndBody...))
}

// applySlowConsumerPolicy drops the current message or calls failSlowConsumer, as limits.slow_consumer says. It reports
// whether it closed the connection. The caller holds conn.mu.
func (s *subscription) applySlowConsumerPolicy(err error, auditReason string) (closed bool) {
	c := s.conn
	c.env.Stats.SlowConsumerEvents.Add(1)
	if c.env.Limits.SlowConsumer == "drop" {
		s.droppedCount++
		s.scheduleNotifyDropped()
		return false
	}
	c.failSlowConsumer(err, auditReason)
	return true
}

// failSlowConsumer discards the outbox and closes the connection with an ERROR for err. The caller holds c.mu.
func (c *Conn) failSlowConsumer(err error, auditReason string) {
	c.auditLog.Warn("client.slow", "session", c.sessionID, "reason", auditReason)
	c.unsentAutoAcks = append(c.unsentAutoAcks, c.outbox.discard()...)
	c.failLocked(err, "")
}

// DeliverQueue implements stream.Receiver.
func (s *subscription) DeliverQueue(headersAndBody []byte, d stream.Delivery) bool {
	defer s.recoverPanic()
	if !s.acceptQueueMessage(headersAndBody, d) {
		return false
	}
	s.conn.wakeWriter()
	s.conn.traceDelivery(headersAndBody)
	return true
}

// acceptQueueMessage appends a queue message to the outbox and records it as unacked. It returns false if the
// subscription is closed or the message exceeds the limits on unacked or replayed messages.
func (s *subscription) acceptQueueMessage(headersAndBody []byte, d stream.Delivery) bool {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.closed || c.closing.Load() || c.outbox.closed || !s.tryAdmitMessage(d.Size) || d.IsReplay && !c.chargeReplay(len(headersAndBody)) {
		return false
	}
	c.outbox.commitPulled(append(s.appendDeliveryHeaders(c.outbox.buffer(s.maxDeliveryHeadersSize()+len(headersAndBody)), d.Origin), headersAndBody...))
	s.unackedCount++
	c.unackedCount++
	c.unackedBytes += d.Size
	if s.mode == ackAuto {
		c.outbox.ackWhenWritten(s, d)
	} else {
		s.pendingAcks[s.lastMsgNum] = pendingAck{delivery: d, deliveredAt: time.Now()}
	}
	return true
}

// IsClosed implements stream.Receiver.
func (s *subscription) IsClosed() bool {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	return s.closed || c.closing.Load() || c.outbox.closed
}

// CheckAckTimeouts implements stream.Receiver. It removes the messages whose ack timeout has expired. Those that have
// failed too often are dead-lettered, and the others are returned in expired. Messages that have not timed out are
// returned in stillUnacked.
func (s *subscription) CheckAckTimeouts(now time.Time) (stillUnacked, expired []stream.Delivery) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, a := range c.outbox.autoAcks {
		if a.sub == s {
			stillUnacked = append(stillUnacked, a.delivery)
		}
	}
	for n, p := range s.pendingAcks {
		// A message does not time out while the client keeps acking other messages, because it may still be waiting in
		// the client's prefetch buffer.
		if now.Sub(p.deliveredAt) < s.ackWait || now.Sub(s.lastAckAt) < s.ackWait {
			stillUnacked = append(stillUnacked, p.delivery)
			continue
		}
		d := s.removePendingAck(n)
		s.timedOutMsgNums = append(s.timedOutMsgNums, n)
		if s.countFailure(d) {
			s.moveToDLQ(d, transaction.ReasonAckTimeout, nil)
		} else {
			expired = append(expired, d)
		}
	}
	if len(s.timedOutMsgNums) > 0 && c.pullBlocked {
		c.pullBlocked = false
		c.wakeOtherPulls(s)
	}
	if excessCount := len(s.timedOutMsgNums) - maxTimedOutMessages; excessCount > 0 {
		slices.Sort(s.timedOutMsgNums)
		s.timedOutMsgNums = append(s.timedOutMsgNums[:0], s.timedOutMsgNums[excessCount:]...)
	}
	return stillUnacked, expired
}

// removePendingAck removes message n from the unacked messages and returns its delivery. The caller holds conn.mu.
func (s *subscription) removePendingAck(n uint64) stream.Delivery {
	d := s.pendingAcks[n].delivery
	delete(s.pendingAcks, n)
	s.uncommittedAcks.remove(n)
	s.unackedCount--
	s.conn.unackedCount--
	s.conn.unackedBytes -= d.Size
	return d
}

// NotifyFailure implements stream.Receiver. It closes the connection with an ERROR when the subscription has failed
// permanently. If the subscription is already closed, err is ignored: the client may just have deleted its own durable
// subscription.
func (s *subscription) NotifyFailure(err error) {
	s.conn.mu.Lock()
	closed := s.closed
	s.conn.mu.Unlock()
	if !closed {
		s.conn.Fail(err)
	}
}

// startDelivery lets messages flow once the RECEIPT of the SUBSCRIBE is in the outbox. The caller holds conn.mu.
func (s *subscription) startDelivery() {
	s.awaitsReceipt = false
	if len(s.framesBeforeReceipt) > 0 {
		s.conn.outbox.commit(frame.Message, s.frameCountBeforeReceipt, append(s.conn.outbox.buffer(len(s.framesBeforeReceipt)), s.framesBeforeReceipt...))
		s.framesBeforeReceipt = nil
	}
	if s.pull != nil {
		s.pull.Wake()
	}
}

// stopDelivery marks the subscription as closed. No MESSAGE is queued for it afterwards.
func (s *subscription) stopDelivery() {
	c := s.conn
	c.mu.Lock()
	s.closed = true
	s.framesBeforeReceipt = nil
	c.outbox.heldBytes -= s.backlog.clear()
	delete(c.pullSubs, s)
	c.mu.Unlock()
}

// closeBackend ends the subscription in NATS and requeues its unacked messages. It waits for NATS.
func (s *subscription) closeBackend() {
	if s.openedReplyAddress != nil {
		s.openedReplyAddress.Close()
	}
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
	if s.pull != nil { // Reading s.pull without the lock is safe, because the field does not change after SUBSCRIBE.
		s.pull.Stop(s.takeUnacked)
		s.conn.pullSubCount.Add(-1)
	}
}

// takeUnacked removes and returns all unacked messages, so that the caller can requeue them. It does not take ack:auto
// messages that are still in the outbox. Those are written later, or requeued when the connection closes.
func (s *subscription) takeUnacked() []stream.Delivery {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	toRequeue := make([]stream.Delivery, 0, len(s.pendingAcks))
	// Reaching the replay limit does not indicate a bad message, so that disconnect is not counted.
	if c.closedAbruptly && !errors.Is(c.closeErr, clienterr.ErrReplayLimit) {
		s.countDisconnect()
	}
	for n := range s.pendingAcks {
		toRequeue = append(toRequeue, s.removePendingAck(n))
	}
	// Add the ack:auto messages of s that were discarded before they were written. Requeuing them together with the
	// unacked messages keeps all of them in queue order.
	c.unsentAutoAcks = slices.DeleteFunc(c.unsentAutoAcks, func(a autoAck) bool {
		if a.sub == s {
			toRequeue = append(toRequeue, a.delivery)
		}
		return a.sub == s
	})
	c.wakeOtherPulls(s)
	return toRequeue
}

// countDisconnect is called after an abrupt disconnect. It blames the oldest unacked message, which may have crashed
// the client. A message that has been blamed queues.max_returns times is dead-lettered. The caller holds conn.mu.
func (s *subscription) countDisconnect() {
	if len(s.pendingAcks) == 0 || s.readsDLQ() {
		return
	}
	oldestMsgNum := slices.Min(slices.Collect(maps.Keys(s.pendingAcks)))
	if s.conn.env.disconnectsPerMessage.increment(s.messageKeyOf(s.pendingAcks[oldestMsgNum].delivery), s.conn.shareOwner) >= s.conn.env.Queues.MaxReturns {
		s.moveToDLQ(s.removePendingAck(oldestMsgNum), transaction.ReasonTooManyDisconnects, nil)
	}
}

// messageIDPrefix returns the common prefix of the subscription's message ids.
func (s *subscription) messageIDPrefix() string {
	return headers.MessageIDPrefix(s.conn.id, s.index)
}
