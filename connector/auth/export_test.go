package auth

import (
	"context"
	"errors"
	"net/netip"
	"sync/atomic"
	"time"
)

// NewWithClock is like New, but uses the given clock and polls the files more often.
func NewWithClock(cfg Config, now func() time.Time) (*Service, error) {
	s, err := newService(cfg, now)
	if err == nil {
		s.pollInterval = 20 * time.Millisecond
	}
	return s, err
}

// NewLoginThrottleWithClock is like NewLoginThrottle, but uses the given clock.
func NewLoginThrottleWithClock(now func() time.Time) *LoginThrottle { return newLoginThrottle(now) }

// AddressCount returns the number of tracked addresses.
func (t *LoginThrottle) AddressCount() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.bucketFullAt)
}

// CachedLogins returns the number of cached logins and their concatenated digests.
func (s *Service) CachedLogins() (n int, digests []byte) {
	s.users.mu.Lock()
	defer s.users.mu.Unlock()
	for _, v := range s.users.loginCache {
		digests = append(digests, v.digest[:]...)
	}
	return len(s.users.loginCache), digests
}

// CountBcryptComparisons returns a counter of all bcrypt comparisons from now on.
func (s *Service) CountBcryptComparisons() *atomic.Int64 {
	var n atomic.Int64
	originalCompareHash := s.users.compareHash
	s.users.compareHash = func(hash, passcode []byte) error {
		n.Add(1)
		return originalCompareHash(hash, passcode)
	}
	return &n
}

// SetDummyHash replaces the hash with which refused passcodes are compared.
func (s *Service) SetDummyHash(hash string) {
	s.users.mu.Lock()
	defer s.users.mu.Unlock()
	s.users.dummyHash = []byte(hash)
}

// StepPasswordChecks leaves one slot for bcrypt comparisons, and makes each comparison wait for a value from steps. It
// also keeps the throttling of an address from ever ending.
func (s *Service) StepPasswordChecks(steps <-chan struct{}) {
	now := time.Now()
	s.users.bcryptSemaphore, s.users.cacheMisses = newFairSemaphore(1), newLoginThrottle(func() time.Time { return now })
	originalCompareHash := s.users.compareHash
	s.users.compareHash = func(hash, passcode []byte) error {
		<-steps
		return originalCompareHash(hash, passcode)
	}
}

// FairSemaphore exports fairSemaphore for tests.
type FairSemaphore struct{ *fairSemaphore }

// NewFairSemaphore returns a semaphore with the given number of slots.
func NewFairSemaphore(slotCount int) FairSemaphore { return FairSemaphore{newFairSemaphore(slotCount)} }

// WaiterCount returns the number of blocked Acquire calls.
func (s FairSemaphore) WaiterCount() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := 0
	for _, queue := range s.queuesByAddr {
		n += len(queue.waiters)
	}
	return n
}

// QueueCounts returns the lengths of queuesByAddr and roundRobinAddrs. Each of them has one entry per client address
// with waiting callers.
func (s FairSemaphore) QueueCounts() (queueCount, addrOrderLen int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.queuesByAddr), len(s.roundRobinAddrs)
}

// Acquire waits for a slot.
func (s FairSemaphore) Acquire(ctx context.Context, clientAddr netip.Addr) error {
	if !s.acquire(ctx, clientAddr, "") {
		return errors.New("got no slot")
	}
	return nil
}

// Release frees a slot.
func (s FairSemaphore) Release() { s.release() }

// LoopbackAddr is a client address for tests.
var LoopbackAddr = netip.MustParseAddr("127.0.0.1")

// BlockPasswordChecks occupies all slots for bcrypt comparisons, as a flood of wrong tokens does.
func (o *Operators) BlockPasswordChecks() { o.users.bcryptSemaphore = newFairSemaphore(0) }

// FreezeThrottleClock keeps the throttling of an address from ever ending.
func (o *Operators) FreezeThrottleClock() {
	now := time.Now()
	o.users.cacheMisses = newLoginThrottle(func() time.Time { return now })
}

// MaxDirectoryLogins exports maxDirectoryLogins for tests.
const MaxDirectoryLogins = maxDirectoryLogins

// DirectoryLoginCount returns the number of logins that use the directory or wait for it.
func (s *Service) DirectoryLoginCount() int { return int(s.directory.loginCount.Load()) }

// HasKeySet reports whether the key set has usable keys.
func (s *Service) HasKeySet() bool { return len(s.tokenVerifier.keySet.usableKeys()) > 0 }
