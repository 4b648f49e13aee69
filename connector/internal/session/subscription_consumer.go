package session

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// maxTimedOutMessages limits how many timed-out messages a subscription remembers in order to accept their late acks.
const maxTimedOutMessages = 1_024

// consumerSubscription is a subscription whose acks go to JetStream. Its source is a queue, a durable subscription or
// an existing JetStream consumer, and may be shared by several clients.
type consumerSubscription struct {
	storedSubscription

	// The reader goroutine sets the fields in this group during SUBSCRIBE. They do not change afterwards.
	durable       storedtopic.DurableID // zero unless the subscription is durable
	ackWait       time.Duration         // 0 means no timeout
	maxDeliveries int                   // the number of failures after which a message is dead-lettered
	// deadLetterTarget is the channel of the dead-letter queue that a durable subscription has chosen, or empty.
	deadLetterTarget string
	// priority and isExclusive apply only to queues, and are kept for the admin API.
	priority    int
	isExclusive bool
	entry       *listEntry // nil unless the subscription is part of a queueList

	// Guarded by conn.mu.
	pendingAcks map[uint64]pendingAck // deliveries that await the client's ack, by message number
	// With ack:client, ackFloor is the highest message number that the client has acked or nacked. Such an ack also
	// covers all earlier messages.
	ackFloor        uint64
	unackedCount    int       // the number of deliveries that still need an ack to JetStream
	unackedSince    time.Time // when unackedCount last rose from 0
	timedOutMsgNums []uint64  // the numbers of messages whose ack timeout has expired
	// ownProgress is unused if the subscription is part of a queueList; see progress.
	ownProgress ackProgress
	// unconfirmedNacks counts the NACKs without a delay that JetStream has not confirmed. The subscription does not
	// fetch meanwhile, because later messages could overtake the nacked ones.
	unconfirmedNacks int
	// expectedMsgSize estimates the size of the next message in bytes. It is the largest recent size and decays slowly.
	expectedMsgSize int
	// refusedMsgSize is the size in bytes of the largest fetched message that the limits on unacked messages refused.
	// The subscription fetches again when there is room for that size. It is 0 if no message was refused.
	refusedMsgSize int
}

var _ stream.Receiver = (*consumerSubscription)(nil)

// pendingAck is a delivery that the client has not acked yet.
type pendingAck struct {
	delivery    stream.Delivery
	deliveredAt time.Time
	restartedAt time.Time // when the ack timeout was last restarted
	// uncommittedAckCount counts the message's ACKs and NACKs in open transactions. Such a message was not skipped, so
	// every ack restarts its timeout.
	uncommittedAckCount int
}

// Credit implements stream.Receiver. It is like storedSubscription.Credit, but also applies the connection's limits on
// unacked messages.
func (s *consumerSubscription) Credit(requestedCount int) (maxMessages, maxBytes int) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if !s.canFetch() || s.unconfirmedNacks > 0 {
		return 0, 0
	}
	isFull := !c.credit.hasUnackedRoom(max(s.refusedMsgSize, s.expectedMsgSize, 1))
	if isFull && s.unackedCount > 0 || s.refusedMsgSize > 0 && requestedCount > 0 || s.mustWaitForAck() {
		c.credit.markBlocked()
		return 0, 0
	}
	s.refusedMsgSize = 0
	freePrefetch := s.freePrefetch()
	if s.entry != nil {
		freePrefetch = s.entry.list.prefetch.credit(s.entry, requestedCount)
	}
	if ns := s.nats; ns != nil && ns.maxMessages > 0 {
		freePrefetch = min(freePrefetch, ns.maxMessages-ns.messageCount)
	}
	if isFull && (s.entry == nil || freePrefetch > 0) {
		return s.shareCredit(1-requestedCount, s.freeOutboxBytes(), minPullBytes) // See tryAdmitMessage.
	}
	unackedRoom, unackedRoomBytes := c.credit.unackedRoom()
	maxMessages = min(freePrefetch, unackedRoom) - requestedCount
	return s.shareCredit(maxMessages, min(s.freeOutboxBytes(), unackedRoomBytes), min(minPullBytes, unackedRoomBytes))
}

// IsStarting implements stream.Receiver.
func (s *consumerSubscription) IsStarting() bool {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	return s.awaitsReceipt
}

// DeliverQueue implements stream.Receiver.
func (s *consumerSubscription) DeliverQueue(headersAndBody []byte, d stream.Delivery) bool {
	defer s.recoverPanic()
	if !s.acceptQueueMessage(headersAndBody, d) {
		return false
	}
	if d.WasLast() {
		s.conn.writer.isUrgent.Store(true) // No further message is about to share the write.
	}
	s.conn.wakeWriter()
	s.conn.traceDelivery(headersAndBody)
	return true
}

// acceptQueueMessage appends a queue message to the outbox and records it as unacked. It returns false if the
// subscription is closed or the message exceeds the limits on unacked or replayed messages.
func (s *consumerSubscription) acceptQueueMessage(headersAndBody []byte, d stream.Delivery) bool {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.isClosedLocked() || s.isStopped() || !s.tryAdmit(d) || d.IsReplay && !c.chargeReplay(len(headersAndBody)) {
		return false
	}
	c.outbox.commitPulled(s.appendToOutbox(c.restoreOwnReplyTo(headersAndBody), d.Origin))
	s.recordDelivery(headersAndBody, d)
	if s.unackedCount++; s.unackedCount == 1 {
		s.unackedSince = time.Now()
	}
	c.credit.addUnacked(d.Size)
	if s.mode == ackAuto {
		c.outbox.ackWhenWritten(s, d)
	} else {
		s.pendingAcks[s.lastMsgNum] = pendingAck{delivery: d, deliveredAt: time.Now()}
		s.progress().largeBytes += c.env.MemoryGuard.CountLarge(d.Size, 1)
		s.progress().newestNum = s.lastMsgNum
		if s.hasStableIDs() {
			c.stableIDs.add(deliveryRef{&s.subscription, s.lastMsgNum}, string(message.StableIDOf(headersAndBody)))
		}
	}
	return true
}

// tryAdmit is like tryAdmitMessage, but also applies the prefetch of a queueList.
func (s *consumerSubscription) tryAdmit(d stream.Delivery) bool {
	if s.entry != nil {
		return s.entry.list.prefetch.tryAdmit(s.entry, d)
	}
	return s.tryAdmitMessage(d.Size)
}

// tryAdmitMessage reports whether a fetched message of size bytes fits within the connection's limits on unacked
// messages. The caller holds conn.mu.
//
// A subscription without unacked messages may take one beyond those limits, because the client may need it before it
// can ack the others. The size of the outbox still bounds the memory.
//
// A subscription can fetch too much, because it does not know message sizes in advance and other subscriptions fetch at
// the same time. After one message is refused, the rest of its batch is refused too, to keep the messages in order.
func (s *consumerSubscription) tryAdmitMessage(size int) bool {
	s.expectedMsgSize = max(size, s.expectedMsgSize-s.expectedMsgSize/1024-1, 0)
	mayExceedLimits := s.unackedCount == 0 && s.conn.outbox.pulledBytes < int(s.conn.env.Limits.PendingBytes)
	if s.refusedMsgSize == 0 && !s.mustWaitForAck() && (mayExceedLimits || s.conn.credit.hasUnackedRoom(size)) {
		return true
	}
	s.refusedMsgSize = max(s.refusedMsgSize, size, 1)
	s.conn.credit.markBlocked()
	return false
}

// mustWaitForAck reports whether memory_limit allows no further message before an ack. A client that has acked its
// newest message, if only in an open transaction, is ready to read. The caller holds conn.mu.
func (s *consumerSubscription) mustWaitForAck() bool {
	p := s.progress()
	return p.reachedNum < p.newestNum && s.conn.env.MemoryGuard.MustWaitForAck(p.largeBytes)
}

// CheckAckTimeouts implements stream.Receiver. It removes the messages whose ack timeout has expired. Those that have
// failed too often are dead-lettered, and the others are returned in expired. Messages that have not timed out are
// returned in stillUnacked.
func (s *consumerSubscription) CheckAckTimeouts(now time.Time) (stillUnacked, expired []stream.Delivery) {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, a := range c.outbox.autoAcks {
		if a.sub == s {
			stillUnacked = append(stillUnacked, a.delivery)
		}
	}
	s.applyTimeoutRestarts()
	mayTimeOut := s.ackWait > 0 && !c.env.Backend.Gate().MayDelayFrames()
	for n, p := range s.pendingAcks {
		if !mayTimeOut || now.Sub(p.deliveredAt) < s.ackWait || now.Sub(p.restartedAt) < s.ackWait {
			stillUnacked = append(stillUnacked, p.delivery)
			continue
		}
		c.stableIDs.markRequeued(deliveryRef{&s.subscription, n})
		d := s.removePendingAck(n)
		s.timedOutMsgNums = append(s.timedOutMsgNums, n)
		if s.countFailure(d) {
			s.moveToDLQ(d, transaction.ReasonAckTimeout, nil)
		} else {
			expired = append(expired, d)
			s.recordEvent(queue.Requeued, requeuedByTimeout, d)
		}
	}
	if len(s.timedOutMsgNums) > 0 && c.credit.takeBlocked() {
		c.credit.wakePulls(s.stored)
	}
	if excessCount := len(s.timedOutMsgNums) - maxTimedOutMessages; excessCount > 0 {
		slices.Sort(s.timedOutMsgNums)
		s.timedOutMsgNums = append(s.timedOutMsgNums[:0], s.timedOutMsgNums[excessCount:]...)
	}
	return stillUnacked, expired
}

// lastAckTime points to the lastAckAt of the subscription, or of its queueList. The caller holds conn.mu.
func (s *consumerSubscription) lastAckTime() *time.Time { return &s.progress().lastAckAt }

// removeAcked removes the messages that ack applies to, and appends their deliveries to dst, oldest first. It accepts
// and counts an ack that arrives after its messages have timed out and been requeued. The caller holds conn.mu.
func (s *consumerSubscription) removeAcked(ack ackRequest, dst []stream.Delivery) []stream.Delivery {
	if ack.isCumulative() {
		// With ack:client, an ack also covers all earlier messages of the same subscription (STOMP 1.2, ACK).
		for s.ackFloor < ack.msgNum {
			s.ackFloor++
			if _, ok := s.pendingAcks[s.ackFloor]; ok {
				dst = append(dst, s.removePendingAck(s.ackFloor))
			}
		}
	} else if _, ok := s.pendingAcks[ack.msgNum]; ok {
		return append(dst, s.removePendingAck(ack.msgNum))
	}
	timedOutCountBefore := len(s.timedOutMsgNums)
	s.timedOutMsgNums = slices.DeleteFunc(s.timedOutMsgNums, ack.coversMessage)
	s.conn.env.Stats.LateAcks.Add(uint64(timedOutCountBefore - len(s.timedOutMsgNums)))
	return dst
}

// removePendingAck removes message n from the unacked messages and returns its delivery. The caller holds conn.mu.
func (s *consumerSubscription) removePendingAck(n uint64) stream.Delivery {
	d := s.pendingAcks[n].delivery
	delete(s.pendingAcks, n)
	s.progress().largeBytes += s.conn.env.MemoryGuard.CountLarge(d.Size, -1)
	s.conn.stableIDs.remove(deliveryRef{&s.subscription, n})
	s.uncommittedAcks.remove(n)
	s.releaseCredit(d)
	return d
}

// releaseCredit stops counting d as unacked. The caller holds conn.mu.
func (s *consumerSubscription) releaseCredit(d stream.Delivery) {
	s.unackedCount--
	s.conn.credit.removeUnacked(d.Size)
	if s.entry != nil {
		s.entry.list.prefetch.unackedCount--
		s.entry.list.prefetch.passTurns()
	}
}

// isStalled implements adminapi.Subscription.IsStalled. The caller holds conn.mu.
func (s *consumerSubscription) isStalled() bool {
	return s.unackedCount > 0 && min(time.Since(s.unackedSince), time.Since(*s.lastAckTime())) > adminapi.MaxAckSilence
}

// takeUnacked removes and returns all unacked messages, so that the caller can requeue them. It does not take ack:auto
// messages that are still in the outbox. Those are written later, or requeued when the connection closes. The
// caller holds conn.mu.
func (s *consumerSubscription) takeUnacked() []stream.Delivery {
	c := s.conn
	toRequeue := make([]stream.Delivery, 0, len(s.pendingAcks))
	// Reaching the replay limit does not indicate a bad message, so that disconnect is not counted. Neither is that of
	// a NATS client that has unsubscribed.
	if hasLeft := s.isStopped() && s.nats.maxMessages == 0; c.closedAbruptly && !hasLeft && !errors.Is(c.closeErr, clienterr.ErrReplayLimit) {
		s.countDisconnect()
	}
	for n := range s.pendingAcks {
		toRequeue = append(toRequeue, s.removePendingAck(n))
	}
	// Add the ack:auto messages of s that were discarded before they were written. Requeuing them together with the
	// unacked messages keeps all of them in queue order.
	toRequeue = c.outbox.takeUnsentOf(s, toRequeue)
	reason := requeuedByUnsubscribe
	if c.subs.findByIndex(s.index) != nil { // Only UNSUBSCRIBE removes the subscription first.
		reason = requeuedByDisconnect
	}
	s.recordEvent(queue.Requeued, reason, toRequeue...)
	return toRequeue
}

// countDisconnect is called after an abrupt disconnect. It blames the oldest unacked message, which may have crashed
// the client. A message that has been blamed queues.max_returns times is dead-lettered. The caller holds conn.mu.
func (s *consumerSubscription) countDisconnect() {
	if len(s.pendingAcks) == 0 || s.conn.env.Queues.MaxReturns == 0 {
		return
	}
	oldestMsgNum := slices.Min(slices.Collect(maps.Keys(s.pendingAcks)))
	if s.entry != nil && !s.entry.list.prefetch.isOldestUnacked(oldestMsgNum) || s.readsDLQ() {
		return
	}
	if s.conn.env.disconnectsPerMessage.increment(s.messageKeyOf(s.pendingAcks[oldestMsgNum].delivery), s.conn.identity.shareOwner) >= s.conn.env.Queues.MaxReturns {
		s.moveToDLQ(s.removePendingAck(oldestMsgNum), transaction.ReasonTooManyDisconnects, nil)
	}
}
