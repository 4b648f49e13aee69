package auth

import (
	"context"
	"net/netip"
	"slices"
	"sync"

	"github.com/natstomp/natstomp/connector/internal/ipgroup"
)

// fairSemaphore limits the number of concurrent password checks, each of which takes about 100 ms of CPU. When all
// slots are taken, the waiting callers are grouped by client address, and the addresses take turns. An attacker who
// tries many passwords from one address therefore delays another client by at most one check. Memory use is
// proportional to the number of waiting callers.
type fairSemaphore struct {
	mu              sync.Mutex
	freeSlotCount   int                          // guarded by mu; number of unused slots
	waitersByAddr   map[netip.Addr][]chan<- bool // guarded by mu; the waiters of each address, oldest first
	roundRobinAddrs []netip.Addr                 // guarded by mu; the waiting addresses, in order of service
}

func newFairSemaphore(slotCount int) *fairSemaphore {
	return &fairSemaphore{freeSlotCount: slotCount, waitersByAddr: make(map[netip.Addr][]chan<- bool)}
}

// acquire waits for a slot. If it returns nil, the caller must call release.
func (s *fairSemaphore) acquire(ctx context.Context, clientAddr netip.Addr) error {
	clientAddr = ipgroup.Of(clientAddr)
	slotGranted := make(chan bool, 1)
	s.mu.Lock()
	if s.freeSlotCount > 0 {
		s.freeSlotCount--
		s.mu.Unlock()
		return nil
	}
	if len(s.waitersByAddr[clientAddr]) == 0 {
		s.roundRobinAddrs = append(s.roundRobinAddrs, clientAddr)
	}
	s.waitersByAddr[clientAddr] = append(s.waitersByAddr[clientAddr], slotGranted)
	s.mu.Unlock()
	select {
	case <-slotGranted:
		return nil
	case <-ctx.Done():
		s.cancelWait(clientAddr, slotGranted)
		return ctx.Err()
	}
}

// cancelWait removes a waiter from its queue. If the waiter was granted a slot in the meantime, it releases that slot.
func (s *fairSemaphore) cancelWait(clientAddr netip.Addr, slotGranted chan bool) {
	s.mu.Lock()
	queue := s.waitersByAddr[clientAddr]
	i := slices.Index(queue, (chan<- bool)(slotGranted))
	if i >= 0 {
		s.setQueue(clientAddr, slices.Delete(queue, i, i+1))
	}
	s.mu.Unlock()
	if i < 0 {
		s.release()
	}
}

// setQueue stores the queue of an address, or removes the address if the queue is empty. The caller holds s.mu.
func (s *fairSemaphore) setQueue(clientAddr netip.Addr, queue []chan<- bool) {
	if len(queue) > 0 {
		s.waitersByAddr[clientAddr] = queue
		return
	}
	delete(s.waitersByAddr, clientAddr)
	s.roundRobinAddrs = slices.DeleteFunc(s.roundRobinAddrs, func(a netip.Addr) bool { return a == clientAddr })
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
	queue := s.waitersByAddr[nextAddr]
	queue[0] <- true // Never blocks: the channel is buffered and gets only one value.
	s.roundRobinAddrs = append(s.roundRobinAddrs[1:], nextAddr)
	s.setQueue(nextAddr, queue[1:])
}
