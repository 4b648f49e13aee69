package operator

import (
	"sync"
	"time"
)

const (
	// Rates are measured over at least minRatePeriod. If the topics or queues are listed often, they are measured over
	// one to two times rateBaselineInterval. A baseline older than maxRatePeriod is not used.
	minRatePeriod, rateBaselineInterval, maxRatePeriod = 250 * time.Millisecond, 5 * time.Second, 30 * time.Second
)

// snapshot holds message counters as they were at one time.
type snapshot[T any] struct {
	at     time.Time
	counts T
}

// rateBaselines holds the earlier counts from which rates are computed. It is empty unless an operator has asked for
// the rates recently. The zero value is ready to use, and its methods are safe for concurrent use.
type rateBaselines[T any] struct {
	mu           sync.Mutex
	older, newer *snapshot[T] // guarded by mu; either may be nil
}

// oldest discards the baselines that are too old, and returns the oldest remaining one, or nil.
func (b *rateBaselines[T]) oldest(now time.Time) *snapshot[T] {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.older != nil && now.Sub(b.older.at) <= maxRatePeriod {
		return b.older
	}
	b.older = nil
	if b.newer != nil && now.Sub(b.newer.at) > maxRatePeriod {
		b.newer = nil
	}
	return b.newer
}

// add saves s as a baseline, unless there is a recent one.
func (b *rateBaselines[T]) add(s *snapshot[T]) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.newer == nil || s.at.Sub(b.newer.at) > rateBaselineInterval {
		b.older, b.newer = b.newer, s
	}
}
