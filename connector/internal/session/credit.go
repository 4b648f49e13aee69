package session

import (
	"math"

	"github.com/natstomp/natstomp/connector/internal/backend"
)

// minPullBytes is the minimum number of bytes that a pull request asks for, unless limits.unacked_bytes leaves less
// room. A message larger than the request is fetched separately.
const minPullBytes = 64 << 10

// Credit implements stream.Receiver. It returns how many more messages and bytes the subscription may fetch.
// requestedCount is the number of messages that have been requested but have not arrived. The pull subscriptions of a
// connection share the connection's limits equally.
func (s *subscription) Credit(requestedCount int) (messages, maxBytes int) {
	c := s.conn
	limits := &c.env.Limits
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.closed || s.awaitsReceipt || c.closing.Load() || c.outbox.Closed {
		return 0, 0
	}
	numSubs := max(len(c.pullSubs), 1)
	maxBytes = int(limits.PendingBytes)/2 - c.outbox.Pending()
	minBytes := minPullBytes
	switch {
	case s.acksToJetStream:
		if !s.tryStartPull(requestedCount) {
			c.pullBlocked = true
			return 0, 0
		}
		messages = s.prefetch - s.unackedCount - requestedCount
		if limits.Unacked > 0 {
			messages = min(messages, max((limits.Unacked-c.unackedCount)/numSubs, 1)-requestedCount)
		}
		if limits.UnackedBytes > 0 {
			freeUnackedBytes := int(limits.UnackedBytes) - c.unackedBytes
			maxBytes, minBytes = min(maxBytes, freeUnackedBytes), min(minBytes, freeUnackedBytes)
		}
	case s.prefetch > 0:
		messages = s.prefetch - s.ackWindow.UnackedCount - requestedCount
	default:
		messages = math.MaxInt32 // Without a prefetch limit, only the number of bytes limits the pull request.
	}
	if maxBytes <= 0 {
		c.pullBlocked = true
		return 0, 0
	}
	return messages, max(maxBytes/numSubs, minBytes)
}

// hasUnackedRoom reports whether a queue message of size bytes fits within limits.unacked and limits.unacked_bytes. A
// message larger than the byte limit fits if no other message is unacked. The caller holds c.mu.
func (c *Conn) hasUnackedRoom(size int) bool {
	limits := &c.env.Limits
	if limits.Unacked > 0 && c.unackedCount >= limits.Unacked {
		return false
	}
	return limits.UnackedBytes == 0 || c.unackedCount == 0 || c.unackedBytes+size <= int(limits.UnackedBytes)
}

// tryStartPull reports whether the limits on unacked messages allow the subscription to fetch. A subscription that must
// wait becomes the connection's nextSubToPull and is served first. Otherwise the other subscriptions would use up all
// freed room, and a large message would never fit. The caller holds conn.mu.
func (s *subscription) tryStartPull(requestedCount int) bool {
	c := s.conn
	if c.nextSubToPull != nil && c.nextSubToPull != s {
		return false
	}
	if s.refusedMsgSize > 0 && requestedCount > 0 || !c.hasUnackedRoom(max(s.refusedMsgSize, s.expectedMsgSize)) {
		c.nextSubToPull = s
		return false
	}
	s.stopWaitingForRoom()
	return true
}

// stopWaitingForRoom records that the subscription no longer waits for room under the limits on unacked messages, so
// other subscriptions may fetch again. The caller holds conn.mu.
func (s *subscription) stopWaitingForRoom() {
	c := s.conn
	s.refusedMsgSize = 0
	if c.nextSubToPull != s {
		return
	}
	c.nextSubToPull = nil
	c.wakeOtherPulls(s)
}

// wakeOtherPulls wakes all pull subscriptions except s, because the limits may have room again. The caller holds c.mu.
func (c *Conn) wakeOtherPulls(s *subscription) {
	for otherSub := range c.pullSubs {
		if otherSub != s && otherSub.pull != nil {
			otherSub.pull.Wake()
		}
	}
}

// tryAdmitMessage reports whether a fetched message of size bytes fits within the limits on unacked messages. A message
// may not fit, because subscriptions fetch independently and do not know message sizes in advance. After one refusal,
// the remaining messages of the same pull request are refused too, to keep the order. The caller holds conn.mu.
func (s *subscription) tryAdmitMessage(size int) bool {
	s.expectedMsgSize = max(size, s.expectedMsgSize-s.expectedMsgSize/1024-1, 0)
	if s.refusedMsgSize == 0 && s.conn.hasUnackedRoom(size) {
		return true
	}
	s.refusedMsgSize = max(s.refusedMsgSize, size, 1)
	if s.conn.nextSubToPull == nil {
		s.conn.nextSubToPull = s
	}
	s.conn.pullBlocked = true
	return false
}

// attachPull records p as the source of the subscription's messages.
func (c *Conn) attachPull(s *subscription, p backend.Pull) {
	c.mu.Lock()
	s.pull = p
	c.pullSubs[s] = struct{}{}
	c.mu.Unlock()
	c.pullSubCount.Add(1)
}

// Pulls returns the backend.Pull of each subscription of the connection that fetches messages from JetStream.
func (c *Conn) Pulls() []backend.Pull {
	c.mu.Lock()
	defer c.mu.Unlock()
	pulls := make([]backend.Pull, 0, len(c.pullSubs))
	for s := range c.pullSubs {
		pulls = append(pulls, s.pull)
	}
	return pulls
}

// wakePulls wakes all pull subscriptions of the connection, because they may have credit again.
func (c *Conn) wakePulls() {
	c.mu.Lock()
	for s := range c.pullSubs {
		s.pull.Wake()
	}
	c.mu.Unlock()
}
