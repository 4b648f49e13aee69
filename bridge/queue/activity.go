package queue

import (
	"sync"
	"time"
)

// activity records when one queue was last used, as far as this node knows. Call markUsed before any other method. It
// is safe for concurrent use.
type activity struct {
	mu               sync.Mutex
	unusedSince      time.Time // guarded by mu; when the queue became idle; the expiry period starts at this time
	lastUsedAt       time.Time // guarded by mu; at the queue limit, the least recently used empty queue is deleted
	wasUsedElsewhere bool      // guarded by mu; true if other nodes or native clients used the queue when last checked
}

// markUsed records that the queue was in use until now.
func (a *activity) markUsed() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.unusedSince = time.Now()
	a.lastUsedAt = a.unusedSince
}

// idleTime returns how much of the queue's expiry period has passed.
func (a *activity) idleTime() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return time.Since(a.unusedSince)
}

// lastUse returns when the queue was last used. It determines the order in which queues are evicted.
func (a *activity) lastUse() time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.lastUsedAt
}

// setLastUse sets the result of lastUse for a queue that this node has found on NATS. It does not affect idleTime,
// because the queue may have had consumers until now.
func (a *activity) setLastUse(at time.Time) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.lastUsedAt = at
}

// assumeUseElsewhere marks the queue as used elsewhere. The next call of recordUseElsewhere then returns true.
func (a *activity) assumeUseElsewhere() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.wasUsedElsewhere = true
}

// recordUseElsewhere records whether other nodes or native clients are using the queue, and returns the value that the
// previous call recorded. A queue counts as unused only after two calls in a row have recorded no such users.
func (a *activity) recordUseElsewhere(isUsedElsewhere bool) (wasUsedElsewhere bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	wasUsedElsewhere, a.wasUsedElsewhere = a.wasUsedElsewhere, isUsedElsewhere
	if wasUsedElsewhere || isUsedElsewhere {
		a.unusedSince = time.Now()
		a.lastUsedAt = a.unusedSince
	}
	return wasUsedElsewhere
}

// recordLastDelivery counts the queue's latest delivery as a use of the queue, because a native client may have
// received that message. It reports whether deliveredAt, which may be nil, is later than the last known use.
func (a *activity) recordLastDelivery(deliveredAt *time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if deliveredAt == nil || !deliveredAt.After(a.unusedSince) {
		return false
	}
	a.unusedSince, a.lastUsedAt = *deliveredAt, *deliveredAt
	return true
}
