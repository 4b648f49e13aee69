package session

import "bytes"

// prefetchState is the part of a subscription that enforces the prefetch. conn.mu guards it.
type prefetchState struct {
	ackWindow ackWindow   // tracks unacked messages if acksToJetStream is false
	backlog   liveBacklog // live messages that wait because the prefetch has been reached
	// uncommittedAcks is nil unless an ACK makes room under the prefetch before its transaction is committed.
	uncommittedAcks *UncommittedAcks
}

// freePrefetch returns how many more messages the prefetch allows. The caller holds conn.mu.
func (s *subscription) freePrefetch() int {
	return s.prefetch - s.uncommittedAcks.Subtract(s.unackedCount+s.ackWindow.UnackedCount, s.lastMsgNum)
}

// mustHoldMessage reports whether the next live message has to wait in the backlog. The caller holds conn.mu.
func (s *subscription) mustHoldMessage() bool {
	return s.prefetch > 0 && (!s.backlog.IsEmpty() || s.freePrefetch() <= 0)
}

// enqueueOrHold passes a live message to enqueueMessage. If the subscription has reached its prefetch, the message
// waits in the backlog instead. The caller holds conn.mu and has checked limits.pending_bytes.
func (s *subscription) enqueueOrHold(headersAndBody []byte, isBufferShared bool, senderConnID string) (isHeld bool) {
	if !s.mustHoldMessage() {
		s.enqueueMessage(headersAndBody, isBufferShared, senderConnID)
		return false
	}
	if !isBufferShared {
		headersAndBody = bytes.Clone(headersAndBody)
	}
	size := len(headersAndBody) + max(s.maxDeliveryHeadersSize(), waitingMessageOverheadBytes)
	s.backlog.Push(&waitingMessage{HeadersAndBody: headersAndBody, IsShared: isBufferShared, SenderConnID: senderConnID, Size: size})
	s.conn.outbox.HeldBytes += size
	return true
}

// releaseBacklog moves as many waiting messages to the outbox as the prefetch allows. The caller holds conn.mu.
func (s *subscription) releaseBacklog() {
	c := s.conn
	for !s.backlog.IsEmpty() && s.freePrefetch() > 0 && !c.closing.Load() && !c.outbox.Closed {
		m := s.backlog.Pop()
		c.outbox.HeldBytes -= m.Size
		s.enqueueMessage(m.HeadersAndBody, m.IsShared, m.SenderConnID)
		c.wakeWriter()
	}
}

// recordUncommittedAck lets an ACK in an open transaction make room under the prefetch, if the subscription asked for
// that. The message stays unacked for all other purposes, such as limits.unacked. The caller holds conn.mu.
func (a ackRequest) recordUncommittedAck() (hasMadeRoom bool) {
	s := a.sub
	if s == nil || s.uncommittedAcks == nil || a.isNack {
		return false
	}
	if _, isPending := s.pendingAcks[a.msgNum]; !isPending && !s.ackWindow.IsUnacked(a.msgNum, s.lastMsgNum) {
		return false
	}
	s.uncommittedAcks.Add(a.msgNum, s.mode == ackClient)
	return true
}

// undoUncommittedAcks makes the messages that an aborted transaction acked count toward the prefetch again, unless
// another open transaction has acked them too.
func (c *Conn) undoUncommittedAcks(aborted *bufferedTransaction) {
	c.mu.Lock()
	defer c.mu.Unlock()
	hasAcks := false
	for _, op := range aborted.Operations {
		if s := op.ack.sub; s != nil && s.uncommittedAcks != nil {
			s.uncommittedAcks.Clear()
			hasAcks = true
		}
	}
	if !hasAcks {
		return
	}
	for t := range c.transactions.All() {
		for _, op := range t.Operations {
			op.ack.recordUncommittedAck()
		}
	}
}
