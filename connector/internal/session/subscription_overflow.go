package session

import (
	"math"
	"slices"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/overflow"
)

// This file connects a live subscription to package overflow. A topic message that does not fit into the outbox goes to
// the subscription's overflow, and so do all later ones until that is empty. The connection's writer reads them back.
// They become frames only then, so that other frames do not wait behind them.

// overflowLogKey is equal for subscriptions that receive the same bytes.
type overflowLogKey struct {
	destination, subject, selector string
	encoding                       message.DeliveryOptions
}

// canOverflow reports whether s can have an overflow. A client of the NATS gateway expects all earlier messages before
// a PONG, and the replies of a temporary destination move between subscriptions.
func (s *liveSubscription) canOverflow() bool {
	return s.conn.env.Overflow != nil && s.nats == nil && s.reply == nil && s.conn.transport != InProcess
}

// mustOverflow reports whether a topic message of size bytes belongs in the overflow. The caller holds conn.mu.
func (s *liveSubscription) mustOverflow(size int) bool {
	env, limit := s.conn.env, int(s.conn.env.Limits.PendingBytes)
	return s.overflow != nil ||
		s.exceedsLimit(size, env.OverflowThresholdBytes) && (s.exceedsLimit(size, limit) || env.Overflow.HasAmpleRoom(limit))
}

// pushOverflow adds a message to the overflow, or closes the connection if there is no room. The caller holds conn.mu.
func (s *liveSubscription) pushOverflow(m *liveMessage) (queued bool) {
	c := s.conn
	if s.overflow == nil {
		var logKey any = s
		if s.sharedDestination != "" {
			key := overflowLogKey{s.sharedDestination, s.route.Subject, s.selector.String(), s.deliveryOptions().ForRoute(s.route)}
			key.encoding.Selector, key.encoding.Account = nil, nil
			logKey = key
		}
		s.overflow = c.env.Overflow.Open(logKey, c.identity.shareOwner, s)
		c.outbox.overflowing = append(c.outbox.overflowing, s)
		c.wakeWriter()
	}
	if !s.overflow.Push(overflow.Message{Data: m.headersAndBody, ExpiresAtMillis: m.expiresAtMillis}, m.isShared) {
		s.evictLocked()
		return false
	}
	s.addOverflowBytes(len(m.headersAndBody))
	return true
}

// addOverflowBytes counts messages that enter or leave the overflow. The caller holds conn.mu.
func (s *liveSubscription) addOverflowBytes(delta int) {
	s.overflowBytes += delta
	s.conn.outbox.overflowBytes += delta
}

// closeOverflow discards the overflow, if there is one. The caller holds conn.mu.
func (s *liveSubscription) closeOverflow() {
	if o := &s.conn.outbox; s.overflow != nil {
		s.overflow.Close()
		s.overflow = nil
		s.addOverflowBytes(-s.overflowBytes)
		o.overflowing = slices.DeleteFunc(o.overflowing, func(other *liveSubscription) bool { return other == s })
	}
}

// canReadOverflow reports whether the next message of the overflow can go to the outbox. The caller holds conn.mu.
func (s *liveSubscription) canReadOverflow() bool {
	return !s.awaitsReceipt && !s.mustHoldMessage() && !s.isClosedLocked()
}

// refillOutbox moves messages from the overflows to the outbox, until it holds about one burst of them. That leaves
// room for the messages of queues. Only the writer calls it. The caller holds c.mu, which is released during each read.
func (c *Conn) refillOutbox() {
	o := &c.outbox
	for len(o.overflowing) > 0 && o.pendingBytes()-o.pulledBytes <= min(maxBurstBytes, int(c.env.Limits.PendingBytes)/4) {
		i := slices.IndexFunc(o.overflowing, (*liveSubscription).canReadOverflow)
		if i < 0 {
			return
		}
		s := o.overflowing[i]
		o.overflowing = append(slices.Delete(o.overflowing, i, i+1), s) // The subscriptions take turns.
		s.readOverflow()
	}
}

// readOverflow moves a few messages from the overflow to the outbox. The caller holds conn.mu, which is released while
// the disk is read.
func (s *liveSubscription) readOverflow() {
	c, q, maxCount := s.conn, s.overflow, math.MaxInt
	if s.prefetch > 0 {
		maxCount = s.freePrefetch()
	}
	c.mu.Unlock()
	messages, err := q.Pop(maxCount)
	if err != nil {
		c.log.Warn("cannot read the overflow of a topic subscriber", "err", err)
	}
	c.mu.Lock()
	if err != nil || s.isClosedLocked() {
		s.evictLocked()
		return
	}
	for _, m := range messages {
		s.addOverflowBytes(-len(m.Data))
		if !c.dropIfExpired(m.ExpiresAtMillis) {
			s.enqueueOrHold(&liveMessage{headersAndBody: m.Data, expiresAtMillis: m.ExpiresAtMillis})
		}
	}
	if s.overflowBytes == 0 {
		s.closeOverflow()
	}
}

// StalledFor implements overflow.Subscriber. A backlog within limits.pending_bytes may wait for any time.
func (s *liveSubscription) StalledFor() time.Duration {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	// As in exceedsLimit, messages from JetStream count as at most half of the limit.
	if o, limit := &c.outbox, int(c.env.Limits.PendingBytes); o.bufferedBytes()-max(o.pulledBytes-limit/2, 0)+o.overflowBytes <= limit {
		return 0
	}
	// TCP reveals a slow reader only in large steps, so its acks count too.
	now := time.Now()
	ackCount := c.traffic.framesReceived[frame.Ack].Load() + c.traffic.framesReceived[frame.Nack].Load()
	return min(c.stalls.TimeSinceRead(c.netConn, now, c.outbox.bytesWritten), c.stalls.TimeSinceAck(now, ackCount))
}

// Evict implements overflow.Subscriber.
func (s *liveSubscription) Evict() {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	s.evictLocked()
}

// evictLocked closes the connection and discards all its overflows, unless s has caught up. The caller holds conn.mu.
func (s *liveSubscription) evictLocked() {
	c := s.conn
	if s.overflow == nil {
		return
	}
	if !s.isClosedLocked() {
		s.applySlowConsumerPolicy(1, errSlowConsumer, "limits.overflow_bytes")
		c.wakeWriter()
	}
	for len(c.outbox.overflowing) > 0 {
		c.outbox.overflowing[0].closeOverflow()
	}
}
