package stream

import (
	"sync/atomic"
	"time"
)

const (
	// maxPendingMoves is the number of pending moves on a node at which the subscriptions that cause them stop pulling.
	// The prefetch cannot do that: with a prefetch of 1, the messages would not be moved in batches.
	maxPendingMoves = 200
	// maxOccasionalMoves is the number of pending moves up to which a subscription always keeps pulling.
	maxOccasionalMoves = 8
)

// BeginMove marks a message that waits to be moved to another queue. Progress reports keep JetStream from redelivering
// it, even after its subscription has stopped. The caller must call end once. Neither function blocks.
func (d *Delivery) BeginMove() (end func()) {
	s, ackSubject := d.subscription, d.Reply
	if s == nil {
		return func() {}
	}
	s.pendingMoveCount.Add(1)
	s.client.pendingMoveCount.Add(1)
	interval := s.consumer.ackWait / 5
	var hasEnded atomic.Bool
	var report func()
	report = func() {
		if !hasEnded.Load() {
			_ = s.client.cfg.Broker.ControlConn.Publish(ackSubject, progressPayload) // The next report may succeed.
			time.AfterFunc(interval, report)
		}
	}
	firstReport := time.AfterFunc(interval, report)
	return func() {
		hasEnded.Store(true)
		firstReport.Stop()
		s.client.pendingMoveCount.Add(-1)
		s.pendingMoveCount.Add(-1)
		s.pullLoop.Wake()
	}
}

// hasTooManyMoves reports whether the subscription must wait for some of its moves to end before it pulls again.
func (s *Subscription) hasTooManyMoves() bool {
	return s.pendingMoveCount.Load() > maxOccasionalMoves && s.client.pendingMoveCount.Load() >= maxPendingMoves
}
