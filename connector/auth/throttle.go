package auth

import (
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/internal/ipgroup"
)

const (
	// undelayedFailuresPerSecond is how many failed logins per second from one address get a response without delay.
	undelayedFailuresPerSecond = 5
	// maxLoginDelay is the longest delay of the response to a failed login.
	maxLoginDelay = time.Second
	// maxTrackedAddresses is the maximum number of client addresses that a LoginThrottle tracks separately, to bound
	// its memory. All further addresses are throttled together, as if they were one address.
	maxTrackedAddresses = 10_000
)

// LoginThrottle computes how long to delay the response to a failed login, to slow down password guessing. It keeps one
// token bucket per address, in bounded memory. It is safe for concurrent use. Create it with NewLoginThrottle.
type LoginThrottle struct {
	now func() time.Time

	mu           sync.Mutex
	bucketFullAt map[netip.Addr]time.Time // guarded by mu; when each address's token bucket is full again
	lastCleanup  time.Time                // guarded by mu; when the addresses with full buckets were last removed
}

// NewLoginThrottle returns an empty LoginThrottle.
func NewLoginThrottle() *LoginThrottle { return newLoginThrottle(time.Now) }

func newLoginThrottle(now func() time.Time) *LoginThrottle {
	return &LoginThrottle{now: now, bucketFullAt: make(map[netip.Addr]time.Time)}
}

// RecordFailure records a failed login from an address and returns how long to delay the response. The delay is 0 for
// the first five failures in a second and then grows up to one second. IPv6 addresses are grouped by their /64.
func (t *LoginThrottle) RecordFailure(clientAddr netip.Addr) time.Duration {
	const refillTimePerFailure = time.Second / undelayedFailuresPerSecond
	key := ipgroup.Of(clientAddr)
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	bucketFullAt, isTracked := t.bucketFullAt[key]
	if !isTracked && len(t.bucketFullAt) >= maxTrackedAddresses {
		if now.Sub(t.lastCleanup) >= time.Second {
			t.lastCleanup = now
			maps.DeleteFunc(t.bucketFullAt, func(_ netip.Addr, fullAt time.Time) bool { return !fullAt.After(now) })
		}
		if len(t.bucketFullAt) >= maxTrackedAddresses {
			key = netip.Addr{} // While the table is full, new addresses share one entry.
			bucketFullAt = t.bucketFullAt[key]
		}
	}
	if bucketFullAt.Before(now) {
		bucketFullAt = now
	}
	// Each failure takes a token from the address's bucket, which postpones the time at which the bucket is full again.
	// That time is capped at two seconds from now, so throttling ends at most two seconds after the last failure.
	bucketFullAt = bucketFullAt.Add(refillTimePerFailure)
	if maxBucketFullAt := now.Add(time.Second + maxLoginDelay); bucketFullAt.After(maxBucketFullAt) {
		bucketFullAt = maxBucketFullAt
	}
	t.bucketFullAt[key] = bucketFullAt
	return max(0, bucketFullAt.Sub(now)-time.Second)
}

// isThrottled reports whether the response to another failure from an address would be delayed.
func (t *LoginThrottle) isThrottled(clientAddr netip.Addr) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	bucketFullAt, isTracked := t.bucketFullAt[ipgroup.Of(clientAddr)]
	if !isTracked {
		bucketFullAt = t.bucketFullAt[netip.Addr{}]
	}
	return bucketFullAt.Sub(t.now()) > time.Second
}
