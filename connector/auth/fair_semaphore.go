package auth

import (
	"context"
	"net/netip"
	"slices"
	"sync"

	"github.com/natstomp/natstomp/connector/internal/ipgroup"
)

const (
	// An address is failing after failuresBeforeLimit wrong passwords in a row, until it presents a correct one or has
	// no waiting checks left.
	failuresBeforeLimit = 5
	// A failing address may have maxWaitersPerAddr waiting checks, and maxWaitersPerLogin for one login name. The
	// second limit leaves room for the neighbors of an application that keeps retrying a wrong password.
	maxWaitersPerAddr, maxWaitersPerLogin = 32, 8
)

// fairSemaphore limits the number of concurrent password checks, each of which takes about 100 ms of CPU. When all
// slots are taken, the waiting callers are grouped by client address, and the addresses take turns. An attacker who
// tries many passwords from one address therefore delays another client by at most one check. Memory use is
// proportional to the number of waiting callers.
//
// Only a failing address has a limit on its waiting callers. Any other address may be a proxy whose clients are all
// reconnecting at once, and refusing them early would leave the slots idle until they retry.
type fairSemaphore struct {
	mu              sync.Mutex
	freeSlotCount   int                       // guarded by mu; number of unused slots
	queuesByAddr    map[netip.Addr]*waitQueue // guarded by mu; no queue is empty
	roundRobinAddrs []netip.Addr              // guarded by mu; the waiting addresses, in order of service
}

// waitQueue holds the waiting callers of one address.
type waitQueue struct {
	waiters      []waiter // oldest first
	failureCount int      // wrong passwords since the last correct one
}

type waiter struct {
	login     string
	isGranted chan bool // buffered; receives one value when the waiter is granted a slot or refused
}

// add appends w to the queue, or refuses it if the address is failing and has reached a limit.
func (q *waitQueue) add(w waiter) {
	if q.failureCount >= failuresBeforeLimit && (len(q.waiters) >= maxWaitersPerAddr || q.count(w.login) >= maxWaitersPerLogin) {
		w.isGranted <- false
		return
	}
	q.waiters = append(q.waiters, w)
}

func (q *waitQueue) count(login string) (n int) {
	for _, w := range q.waiters {
		if w.login == login {
			n++
		}
	}
	return n
}

func newFairSemaphore(slotCount int) *fairSemaphore {
	return &fairSemaphore{freeSlotCount: slotCount, queuesByAddr: make(map[netip.Addr]*waitQueue)}
}

// acquire waits for a slot. If it returns true, the caller must call release. It returns false if ctx is done first, or
// if the address has too many waiting callers.
func (s *fairSemaphore) acquire(ctx context.Context, clientAddr netip.Addr, login string) bool {
	clientAddr = ipgroup.Of(clientAddr)
	s.mu.Lock()
	if s.freeSlotCount > 0 {
		s.freeSlotCount--
		s.mu.Unlock()
		return true
	}
	if s.queuesByAddr[clientAddr] == nil {
		s.queuesByAddr[clientAddr] = &waitQueue{}
		s.roundRobinAddrs = append(s.roundRobinAddrs, clientAddr)
	}
	w := waiter{login, make(chan bool, 1)}
	s.queuesByAddr[clientAddr].add(w)
	s.mu.Unlock()
	select {
	case isGranted := <-w.isGranted:
		return isGranted
	case <-ctx.Done():
		if !s.removeWaiter(clientAddr, w) && <-w.isGranted {
			s.release()
		}
		return false
	}
}

// removeWaiter removes w from its queue. It returns false if w has been granted a slot or refused in the meantime.
func (s *fairSemaphore) removeWaiter(clientAddr netip.Addr, w waiter) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(w.isGranted) > 0 {
		return false
	}
	q := s.queuesByAddr[clientAddr]
	q.waiters = slices.DeleteFunc(q.waiters, func(other waiter) bool { return other.isGranted == w.isGranted })
	s.removeQueueIfEmpty(clientAddr)
	return true
}

// removeQueueIfEmpty forgets an address that has no waiters left. The caller holds s.mu.
func (s *fairSemaphore) removeQueueIfEmpty(clientAddr netip.Addr) {
	if len(s.queuesByAddr[clientAddr].waiters) == 0 {
		delete(s.queuesByAddr, clientAddr)
		s.roundRobinAddrs = slices.DeleteFunc(s.roundRobinAddrs, func(a netip.Addr) bool { return a == clientAddr })
	}
}

// recordResult records the result of a password check. When the address begins to fail, its excess waiters are refused.
func (s *fairSemaphore) recordResult(clientAddr netip.Addr, isCorrect bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.queuesByAddr[ipgroup.Of(clientAddr)]
	if q == nil {
		return
	}
	if isCorrect {
		q.failureCount = 0
	} else if q.failureCount++; q.failureCount == failuresBeforeLimit {
		waiters := q.waiters
		q.waiters = nil
		for _, w := range waiters {
			q.add(w)
		}
	}
}

// release hands the caller's slot to the next waiter, or frees it if there is none.
func (s *fairSemaphore) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.roundRobinAddrs) == 0 {
		s.freeSlotCount++
		return
	}
	nextAddr := s.roundRobinAddrs[0]
	q := s.queuesByAddr[nextAddr]
	q.waiters[0].isGranted <- true
	q.waiters = q.waiters[1:]
	s.roundRobinAddrs = append(s.roundRobinAddrs[1:], nextAddr)
	s.removeQueueIfEmpty(nextAddr)
}
