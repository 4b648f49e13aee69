package session

import (
	"math"

	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/quota"
	"github.com/natstomp/natstomp/router"
)

// minPullBytes is the smallest number of bytes that one pull request to JetStream asks for. The request is smaller only
// if limits.unacked_bytes leaves less room. A message that is too large for the request is fetched separately.
const minPullBytes = 64 << 10

// Credit implements stream.Receiver. It returns how many more messages and bytes the subscription may fetch.
// requestedCount is the number of messages that have been requested but have not arrived. The pull subscriptions of a
// connection share the connection's limits equally.
func (s *subscription) Credit(requestedCount int) (maxMessages, maxBytes int) {
	c := s.conn
	limits := &c.env.Limits
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.closed || s.awaitsReceipt || c.closing.Load() || c.outbox.closed {
		return 0, 0
	}
	numSubs := max(len(c.pullSubs), 1)
	maxBytes = int(limits.PendingBytes)/2 - c.outbox.pendingBytes()
	minBytes := minPullBytes
	switch {
	case c.unconfirmedNacks[s] > 0:
		return 0, 0
	case s.acksToJetStream:
		isFull := !c.hasUnackedRoom(max(s.refusedMsgSize, s.expectedMsgSize, 1))
		if isFull && s.unackedCount > 0 || s.refusedMsgSize > 0 && requestedCount > 0 {
			c.pullBlocked = true
			return 0, 0
		}
		s.refusedMsgSize = 0
		if isFull {
			maxMessages = 1 - requestedCount // See tryAdmitMessage.
			break
		}
		maxMessages = s.freePrefetch() - requestedCount
		if limits.Unacked > 0 {
			maxMessages = min(maxMessages, max((limits.Unacked-c.unackedCount)/numSubs, 1)-requestedCount)
		}
		if limits.UnackedBytes > 0 {
			freeUnackedBytes := int(limits.UnackedBytes) - c.unackedBytes
			maxBytes, minBytes = min(maxBytes, freeUnackedBytes), min(minBytes, freeUnackedBytes)
		}
	case s.prefetch > 0:
		maxMessages = s.freePrefetch() - requestedCount
	default:
		maxMessages = math.MaxInt32 // Without a prefetch limit, only the number of bytes limits the pull request.
	}
	if maxBytes <= 0 {
		c.pullBlocked = true
		return 0, 0
	}
	if s.selector != nil && s.route.Pattern != router.Queues { // A queue's dispatcher sends only messages that match.
		maxBytes = min(maxBytes, numSubs*quota.MaxSelectorPullBytes)
	}
	return maxMessages, max(maxBytes/numSubs, minBytes)
}

// IsStarting implements stream.Receiver.
func (s *subscription) IsStarting() bool {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	return s.awaitsReceipt
}

// hasUnackedRoom reports whether a queue message of size bytes fits within limits.unacked and limits.unacked_bytes. The
// caller holds c.mu.
func (c *Conn) hasUnackedRoom(size int) bool {
	limits := &c.env.Limits
	if limits.Unacked > 0 && c.unackedCount >= limits.Unacked {
		return false
	}
	return limits.UnackedBytes == 0 || c.unackedBytes+size <= int(limits.UnackedBytes)
}

// exceedsPendingLimit reports whether a live message of size bytes would exceed limits.pending_bytes. The caller holds
// conn.mu.
//
// Messages from JetStream count as at most half of the limit, so that a backlog in a queue does not make the client a
// slow consumer. That half includes the messages that wait for acks, unless the new message has to wait too.
func (s *subscription) exceedsPendingLimit(size int) bool {
	outbox, limit := &s.conn.outbox, int(s.conn.env.Limits.PendingBytes)
	backlogBytes := outbox.pulledBytes
	if !s.mustHoldMessage() {
		backlogBytes += outbox.heldBytes
	}
	return outbox.bufferedBytes()-max(backlogBytes-limit/2, 0)+len(s.framesBeforeReceipt)+size > limit
}

// wakeOtherPulls tells all subscriptions except s to try fetching from JetStream again. The caller holds c.mu.
func (c *Conn) wakeOtherPulls(s *subscription) {
	for otherSub := range c.pullSubs {
		if otherSub != s && otherSub.pull != nil {
			otherSub.pull.Wake()
		}
	}
}

// tryAdmitMessage reports whether a fetched message of size bytes fits within the connection's limits on unacked
// messages. The caller holds conn.mu.
//
// A subscription without unacked messages may take one beyond those limits, because the client may need it before it
// can ack the others. The size of the outbox still bounds the memory.
//
// A subscription can fetch too much, because it does not know message sizes in advance and other subscriptions fetch at
// the same time. After one message is refused, the rest of its batch is refused too, to keep the messages in order.
func (s *subscription) tryAdmitMessage(size int) bool {
	s.expectedMsgSize = max(size, s.expectedMsgSize-s.expectedMsgSize/1024-1, 0)
	mayExceedLimits := s.unackedCount == 0 && s.conn.outbox.pulledBytes < int(s.conn.env.Limits.PendingBytes)
	if s.refusedMsgSize == 0 && (mayExceedLimits || s.conn.hasUnackedRoom(size)) {
		return true
	}
	s.refusedMsgSize = max(s.refusedMsgSize, size, 1)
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

// wakePulls tells all subscriptions of the connection to try fetching from JetStream again.
func (c *Conn) wakePulls() {
	c.mu.Lock()
	for s := range c.pullSubs {
		s.pull.Wake()
	}
	c.mu.Unlock()
}
