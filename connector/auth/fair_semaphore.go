package auth

import (
	"context"
	"net/netip"
	"slices"
	"sync"
)

// fairSemaphore limits the number of concurrent password checks, each of which takes about 100 ms of CPU. Waiters are
// served round-robin by address, so an address that tries passwords in bulk delays other addresses by at most one
// check. Its memory use is proportional to the number of waiters.
type fairSemaphore struct {
	mu     sync.Mutex
	free   int                          // guarded by mu; number of unused slots
	queues map[netip.Addr][]chan<- bool // guarded by mu; the waiters of each address, oldest first
	order  []netip.Addr                 // guarded by mu; the keys of queues in round-robin order
}

func newFairSemaphore(slots int) *fairSemaphore {
	return &fairSemaphore{free: slots, queues: make(map[netip.Addr][]chan<- bool)}
}

// acquire waits for a slot. If it returns nil, the caller must call release.
func (s *fairSemaphore) acquire(ctx context.Context, from netip.Addr) error {
	from = sourceNetwork(from)
	granted := make(chan bool, 1)
	s.mu.Lock()
	if s.free > 0 {
		s.free--
		s.mu.Unlock()
		return nil
	}
	if len(s.queues[from]) == 0 {
		s.order = append(s.order, from)
	}
	s.queues[from] = append(s.queues[from], granted)
	s.mu.Unlock()
	select {
	case <-granted:
		return nil
	case <-ctx.Done():
		s.cancelWait(from, granted)
		return ctx.Err()
	}
}

// cancelWait removes a waiter from its queue. If the waiter was granted a slot in the meantime, it releases that slot.
func (s *fairSemaphore) cancelWait(from netip.Addr, granted chan bool) {
	s.mu.Lock()
	queue := s.queues[from]
	i := slices.Index(queue, (chan<- bool)(granted))
	if i >= 0 {
		s.setQueue(from, slices.Delete(queue, i, i+1))
	}
	s.mu.Unlock()
	if i < 0 {
		s.release()
	}
}

// setQueue stores the queue of an address, or removes the address if the queue is empty. The caller holds s.mu.
func (s *fairSemaphore) setQueue(from netip.Addr, queue []chan<- bool) {
	if len(queue) > 0 {
		s.queues[from] = queue
		return
	}
	delete(s.queues, from)
	s.order = slices.DeleteFunc(s.order, func(a netip.Addr) bool { return a == from })
}

// release hands the caller's slot to the next waiter, or frees it if there is none.
func (s *fairSemaphore) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.order) == 0 {
		s.free++
		return
	}
	from := s.order[0]
	queue := s.queues[from]
	queue[0] <- true // Never blocks: the channel is buffered and gets only one value.
	s.order = append(s.order[1:], from)
	s.setQueue(from, queue[1:])
}
