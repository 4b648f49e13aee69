package stream

import (
	"sync"
	"time"
)

// This file collects nacks that have a redelivery delay, and sends them together.
//
// This also implements delayed delivery. A delayed message is stored in its queue right away. If JetStream delivers the
// message too early, it is nacked with the remaining delay.

// nackBatcher collects nacks. Set both functions before the first use. The methods are safe for concurrent use.
type nackBatcher struct {
	// runLater arranges for flush to be called after a short time. It returns false if that is no longer possible.
	runLater func(flush func()) bool
	// send sends one nack. The delay can be negative.
	send func(ackSubject string, delay time.Duration)

	mu          sync.Mutex
	unsentNacks []delayedNack // guarded by mu
}

type delayedNack struct {
	ackSubject  string
	redeliverAt time.Time
}

// Add schedules a delivery for redelivery at redeliverAt. It does not wait for NATS.
func (b *nackBatcher) Add(ackSubject string, redeliverAt time.Time) {
	b.mu.Lock()
	b.unsentNacks = append(b.unsentNacks, delayedNack{ackSubject, redeliverAt})
	isFirstInBatch := len(b.unsentNacks) == 1
	b.mu.Unlock()
	if isFirstInBatch && !b.runLater(b.Flush) {
		b.Flush()
	}
}

// Flush sends the collected nacks.
func (b *nackBatcher) Flush() {
	b.mu.Lock()
	nacksToSend := b.unsentNacks
	b.unsentNacks = nil
	b.mu.Unlock()
	// Compute all delays from the same clock reading, so that messages with the same due time are redelivered in order.
	now := time.Now()
	for _, n := range nacksToSend {
		b.send(n.ackSubject, n.redeliverAt.Sub(now))
	}
}
