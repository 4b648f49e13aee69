package session

import (
	"github.com/natstomp/natstomp/connector/internal/backend"
)

// hasUnackedRoom reports whether a queue message of size bytes fits within limits.unacked and limits.unacked_bytes. The
// caller holds c.mu.
func (c *Conn) hasUnackedRoom(size int) bool {
	limits := &c.env.Limits
	if limits.Unacked > 0 && c.unackedCount >= limits.Unacked {
		return false
	}
	return limits.UnackedBytes == 0 || c.unackedBytes+size <= int(limits.UnackedBytes)
}

// wakeOtherPulls tells all subscriptions except s to try fetching from JetStream again. The caller holds c.mu.
func (c *Conn) wakeOtherPulls(s *storedSubscription) {
	for otherSub := range c.pullSubs {
		if otherSub != s {
			otherSub.pull.Wake()
		}
	}
}

// attachPull records p as the source of the subscription's messages.
func (c *Conn) attachPull(s *storedSubscription, p backend.Pull) {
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
