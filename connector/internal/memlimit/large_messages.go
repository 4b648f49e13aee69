package memlimit

// A busy worker does not read, so the message after its job stays in memory. ReadAheadBytes does not bound that if a
// single message is larger. Such a message is called large. A subscription with unacked large messages therefore waits
// for an ack, but only while many of them are unacked on the node and some are unread. Without the last condition, a
// client that acks in batches would wait forever.

// These divide the limit.
const (
	largeUnackedDivisor = 128 // the unacked large messages that a subscription may always have
	largeUnreadDivisor  = 32  // the unread large messages of all connections, above which subscriptions wait
)

// CountLarge adds sign times size to the total of unacked large messages, if a message of size bytes is large. It
// returns the number of bytes added. sign is 1 for a delivery, and -1 when the message is no longer unacked.
func (g *Guard) CountLarge(size, sign int) int {
	if g == nil || size <= int(g.cfg.Limit/readAheadDivisor) {
		return 0
	}
	g.largeUnackedBytes.Add(int64(sign * size))
	g.largeUnreadBytes.Add(int64(max(sign*size, 0)))
	return sign * size
}

// LargeUnackedBytes returns the total that CountLarge keeps. g must not be nil.
func (g *Guard) LargeUnackedBytes() int { return int(g.largeUnackedBytes.Load()) }

// MustWaitForAck reports whether a subscription with largeBytes of unacked large messages may take no further message.
func (g *Guard) MustWaitForAck(largeBytes int) bool {
	return g != nil && largeBytes > int(g.cfg.Limit/largeUnackedDivisor) && g.hasManyUnacked() &&
		g.largeUnreadBytes.Load() > int64(g.cfg.Limit/largeUnreadDivisor)
}

func (g *Guard) hasManyUnacked() bool {
	return g.largeUnackedBytes.Load() > int64(g.cfg.Limit/totalReadAheadDivisor)
}

// measureUnread subtracts the messages that clients have read from largeUnreadBytes, and reports whether that can end
// a wait. It examines all connections, but only while there are many unacked large messages.
func (g *Guard) measureUnread() (canResume bool) {
	readBytes := g.largeUnreadBytes.Load()
	if g.hasManyUnacked() {
		// Small messages alone can exceed ReadAheadBytes by one message.
		readBytes -= int64(g.cfg.PulledBytes(2 * int(g.cfg.Limit/readAheadDivisor)))
	}
	unreadBytes, maxBytes := g.largeUnreadBytes.Add(-readBytes), int64(g.cfg.Limit/largeUnreadDivisor)
	return unreadBytes <= maxBytes && unreadBytes+readBytes > maxBytes
}
