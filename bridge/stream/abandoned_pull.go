package stream

import (
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// abandonedPulls tracks the pulls that stopped subscriptions of this node could not cancel (see closePulls).
// Such a pull takes the consumer's next message. The other subscriptions send no pull until that message has been
// requeued, because later messages would overtake it. The zero value is ready to use, and is safe for concurrent use.
type abandonedPulls struct {
	mu      sync.Mutex
	counts  map[string]int                        // by consumer name
	waiters map[string]map[*Subscription]struct{} // by consumer name
}

// add counts a pull until ended is called. Further calls of ended have no effect.
func (a *abandonedPulls) add(consumer string) (ended func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.counts == nil {
		a.counts, a.waiters = map[string]int{}, map[string]map[*Subscription]struct{}{}
	}
	if a.counts[consumer]++; a.counts[consumer] == 1 {
		a.waiters[consumer] = map[*Subscription]struct{}{}
	}
	return sync.OnceFunc(func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		if a.counts[consumer]--; a.counts[consumer] == 0 {
			for s := range a.waiters[consumer] {
				s.pullLoop.Wake()
			}
			delete(a.counts, consumer)
			delete(a.waiters, consumer)
		}
	})
}

// blocks reports whether s must wait with its next pull. If so, s is woken later.
func (a *abandonedPulls) blocks(s *Subscription) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	waiters := a.waiters[s.consumer.Name]
	if waiters != nil {
		waiters[s] = struct{}{}
	}
	return waiters != nil
}

// forget undoes blocks for a subscription that has stopped.
func (a *abandonedPulls) forget(s *Subscription) {
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.waiters[s.consumer.Name], s)
}

// AbandonedPullCount returns how many of a consumer's open pulls belong to stopped subscriptions of this node.
// JetStream counts them as waiting clients for up to 30 seconds. It is safe for concurrent use.
func (st *Stream) AbandonedPullCount(consumer string) int {
	st.abandonedPulls.mu.Lock()
	defer st.abandonedPulls.mu.Unlock()
	return st.abandonedPulls.counts[consumer]
}

// requeueDeliveriesAfterStop runs if Stop could not cancel a pull. It keeps the inboxes open and requeues every message
// that arrives. It returns when the pulls have expired or have been canceled. requeued holds the messages that Stop has
// requeued. pullEnded is called when the latest pull has ended or seems to be lost.
func (s *Subscription) requeueDeliveriesAfterStop(requeued []Delivery, pullEnded func()) {
	defer pullEnded()
	defer s.resetOutstandingPulls()
	defer s.closeInboxes((*nats.Subscription).Unsubscribe)
	deadline := time.NewTimer(pullExpiry + time.Second)
	defer deadline.Stop()
	ticker := time.NewTicker(cancelPullRetryInterval)
	defer ticker.Stop()
	wasRequeued := func(d Delivery) bool {
		return slices.ContainsFunc(requeued, func(r Delivery) bool { return r.Sequence == d.Sequence })
	}
	for s.canStillReceive() {
		select {
		case m := <-s.messages:
			s.lastActivityAt = time.Now()
			s.receive(m)
			s.receiveBufferedMessages()
		case <-ticker.C:
			s.closePulls()
		case <-deadline.C:
			return
		case <-s.client.stop:
			return
		}
		if s.link == nil && len(requeued) > 1 && len(s.deliveriesToRequeue) > 0 && wasRequeued(s.deliveriesToRequeue[0]) {
			// Requeued alone, this message would go behind the others. After an error, only their order is affected.
			_ = s.fetchAvailable(len(requeued)-1, s.requeueFetched)
			requeued = nil
		}
		s.requeueRefusedMessages()
		if !s.isAwaitingMessages() || time.Since(s.lastActivityAt) > maxMissedHeartbeats*s.heartbeatPeriod {
			pullEnded()
		}
	}
}
