package session

import (
	"math"

	"github.com/natstomp/natstomp/connector/internal/backend"
)

// minPullBytes is the smallest byte credit that a pull gets, unless limits.unacked_bytes leaves less. A larger message
// is fetched on its own.
const minPullBytes = 64 << 10

// Credit implements stream.Receiver. It returns how many more messages and bytes the subscription may fetch, given that
// outstanding messages have been requested and have not arrived. The pull subscriptions of a connection share its
// limits equally.
func (s *subscription) Credit(outstanding int) (messages, maxBytes int) {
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
		if !s.tryStartPull(outstanding) {
			c.pullBlocked = true
			return 0, 0
		}
		messages = s.prefetch - s.unacked - outstanding
		if limits.Unacked > 0 {
			messages = min(messages, max((limits.Unacked-c.unacked)/numSubs, 1)-outstanding)
		}
		if limits.UnackedBytes > 0 {
			room := int(limits.UnackedBytes) - c.unackedBytes
			maxBytes, minBytes = min(maxBytes, room), min(minBytes, room)
		}
	case s.prefetch > 0:
		messages = s.prefetch - s.window.Unacked - outstanding
	default:
		messages = math.MaxInt32 // Only the byte credit limits the pull.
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
	if limits.Unacked > 0 && c.unacked >= limits.Unacked {
		return false
	}
	return limits.UnackedBytes == 0 || c.unacked == 0 || c.unackedBytes+size <= int(limits.UnackedBytes)
}

// tryStartPull reports whether the unacked limits allow the subscription to fetch. If they do not, it becomes the
// connection's firstWaiter and blocks the other subscriptions. Otherwise those would use up all freed room, and a large
// message would never fit. The caller holds conn.mu.
func (s *subscription) tryStartPull(outstanding int) bool {
	c := s.conn
	if c.firstWaiter != nil && c.firstWaiter != s {
		return false
	}
	if s.refusedSize > 0 && outstanding > 0 || !c.hasUnackedRoom(max(s.refusedSize, s.expectedSize)) {
		c.firstWaiter = s
		return false
	}
	s.stopWaiting()
	return true
}

// stopWaiting records that the subscription no longer waits for room. The caller holds conn.mu.
func (s *subscription) stopWaiting() {
	c := s.conn
	s.refusedSize = 0
	if c.firstWaiter != s {
		return
	}
	c.firstWaiter = nil
	c.wakeOtherPulls(s)
}

// wakeOtherPulls wakes all pull subscriptions except s, because the limits may have room again. The caller holds c.mu.
func (c *Conn) wakeOtherPulls(s *subscription) {
	for other := range c.pullSubs {
		if other != s && other.pull != nil {
			other.pull.Wake()
		}
	}
}

// tryAdmit reports whether a fetched message of size bytes may be delivered. It may not fit, because subscriptions
// fetch independently and do not know the sizes in advance. After one refusal, tryAdmit refuses the rest of the open
// pull too, so that a later message does not overtake. The caller holds conn.mu.
func (s *subscription) tryAdmit(size int) bool {
	s.expectedSize = max(size, s.expectedSize-s.expectedSize/1024-1, 0)
	if s.refusedSize == 0 && s.conn.hasUnackedRoom(size) {
		return true
	}
	s.refusedSize = max(s.refusedSize, size, 1)
	if s.conn.firstWaiter == nil {
		s.conn.firstWaiter = s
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

// Pulls returns the pulls of all subscriptions of the connection that fetch from JetStream.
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
