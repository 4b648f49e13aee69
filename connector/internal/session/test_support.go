package session

import (
	"time"
)

// The methods in this file exist for the tests of package connector. Those tests run whole servers, and must observe
// state that a client cannot see.

// ResetPullBlocked reports whether the connection's limits have kept a subscription from fetching, and resets that
// flag.
func (c *Conn) ResetPullBlocked() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.credit.takeBlocked()
}

// Unacked returns the number and the total size of the messages that the client has not acked.
func (c *Conn) Unacked() (messages, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.credit.unackedCount, c.credit.unackedBytes
}

// FireExpiryTimer runs the check for expired credentials now, as if its timer had fired early. If expiresIn is not 0,
// it first sets the credentials to expire after that time.
func (c *Conn) FireExpiryTimer(expiresIn time.Duration) {
	if expiresIn != 0 {
		c.mu.Lock()
		c.identity.credentials.Expires = time.Now().Add(expiresIn)
		c.mu.Unlock()
	}
	c.checkExpiry()
}
