package memlimit

// A busy worker does not read, so the message after its job stays in memory. ReadAheadBytes does not bound that if a
// single message is larger. Such a message is called large. A subscription whose unacked large messages exceed
// 1/largeUnackedDivisor of the limit therefore waits for an ack. That would stall a client that acks in batches, so it
// applies only while those of all subscriptions exceed 1/totalReadAheadDivisor.
const largeUnackedDivisor = 128

// CountLarge adds sign times size to the total of unacked large messages, if a message of size bytes is large. It
// returns the number of bytes added. sign is 1 for a delivery, and -1 when the message is no longer unacked.
func (g *Guard) CountLarge(size, sign int) int {
	if g == nil || size <= int(g.cfg.Limit/readAheadDivisor) {
		return 0
	}
	g.largeUnackedBytes.Add(int64(sign * size))
	return sign * size
}

// MustWaitForAck reports whether a subscription with largeBytes of unacked large messages may take no further message.
func (g *Guard) MustWaitForAck(largeBytes int) bool {
	return g != nil && largeBytes > int(g.cfg.Limit/largeUnackedDivisor) &&
		g.largeUnackedBytes.Load() > int64(g.cfg.Limit/totalReadAheadDivisor)
}
