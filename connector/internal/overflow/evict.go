package overflow

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"
)

// A subscriber that has not read for idleTimeout is the first to be evicted when space is short. After stallTimeout, it
// is evicted in any case.
const idleTimeout, stallTimeout = 5 * time.Second, time.Minute

// evictStalled records which subscribers are reading, and evicts those that have stopped.
func (s *Store) evictStalled() {
	s.diskMu.Lock()
	defer s.diskMu.Unlock()
	s.mu.Lock()
	queues := slices.Collect(maps.Keys(s.queues))
	s.mu.Unlock()
	for _, q := range queues {
		if q.stalledFor = q.subscriber.StalledFor(); q.stalledFor >= stallTimeout {
			q.subscriber.Evict()
		}
	}
}

// isNearlyFull reports whether queues must be evicted. That begins before the Store is full, because Push would
// otherwise fail for all queues alike. The caller holds s.mu.
func (s *Store) isNearlyFull() bool { return s.usedBytes.total > s.limitBytes/8*7 }

// evictLargest evicts queues while the Store is nearly full. The caller holds s.diskMu.
func (s *Store) evictLargest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isNearlyFull() {
		return
	}
	for _, q := range s.evictionOrder() {
		if _, isOpen := s.queues[q]; isOpen && s.isNearlyFull() {
			s.mu.Unlock()
			q.subscriber.Evict()
			s.mu.Lock()
		}
	}
}

// evictionOrder returns the queues of idle subscribers, and then always the longest queue of the user who holds the
// most. A block counts once for each user who refers to it. The caller holds s.diskMu and s.mu.
func (s *Store) evictionOrder() []*Queue {
	queues := slices.SortedFunc(maps.Keys(s.queues), func(a, b *Queue) int {
		return cmp.Or(cmp.Compare(a.user, b.user), cmp.Compare(a.size, b.size))
	})
	// The rank of a queue is what its user holds once the user's longer queues are gone.
	ranks, lastUsers, heldBytes := make(map[*Queue]int), make(map[*block]string), make(map[string]int)
	for _, q := range queues {
		if q.stalledFor >= idleTimeout {
			ranks[q] = math.MaxInt
			continue
		}
		for _, r := range q.ranges {
			if user, isCounted := lastUsers[r.block]; !isCounted || user != q.user {
				lastUsers[r.block] = q.user
				heldBytes[q.user] += r.block.chargedBytes()
			}
		}
		ranks[q] = heldBytes[q.user]
	}
	slices.SortFunc(queues, func(a, b *Queue) int { return cmp.Or(cmp.Compare(ranks[b], ranks[a]), cmp.Compare(b.size, a.size)) })
	return queues
}
