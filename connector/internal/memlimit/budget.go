package memlimit

import (
	"errors"
	"slices"
	"sync"
	"time"
)

// The errors of Budget.Take.
var (
	// ErrCanceled means that the caller stopped waiting.
	ErrCanceled = errors.New("canceled while waiting for memory")
	// ErrTooManyWaiters means that too many callers are already waiting.
	ErrTooManyWaiters = errors.New("too many connections are waiting for memory")
)

// LargeReservationBytes is the size in bytes from which a reservation counts as large. The last eighth of a Budget is
// set aside for small reservations. Large reservations also wait while publishers are paused because memory is low.
const LargeReservationBytes = 64 << 10

// Budget limits the total size of one kind of memory. It is safe for concurrent use. A nil Budget has no limit and
// always reports 0 bytes taken.
type Budget struct {
	limitBytes int

	mu             sync.Mutex
	reservedBytes  int                   // guarded by mu
	allowLarge     bool                  // guarded by mu; false while publishers are paused, so large reservations must wait
	overLimitSince time.Time             // guarded by mu; since when reservedBytes has exceeded limit, or zero if it does not
	waiters        []*pendingReservation // guarded by mu; oldest first
}

// pendingReservation is a blocked call of Take.
type pendingReservation struct {
	size         int
	waitingSince time.Time
	granted      chan struct{}
}

// NewBudget returns a Budget with a limit in bytes.
func NewBudget(limit int) *Budget { return &Budget{limitBytes: limit} }

// Add reserves delta bytes even if that exceeds the limit, or releases bytes if delta is negative. It reports whether
// the Budget is now over its limit.
func (b *Budget) Add(delta int) (overLimit bool) {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reservedBytes += delta
	switch {
	case b.reservedBytes <= b.limitBytes:
		b.overLimitSince = time.Time{}
	case b.overLimitSince.IsZero():
		b.overLimitSince = time.Now()
	}
	return b.reservedBytes > b.limitBytes
}

// Take reserves size bytes. It waits until there is room or cancel is closed. A reservation of LargeReservationBytes or
// more also waits for all earlier callers, and for the end of any pause of the publishers.
func (b *Budget) Take(size int, cancel <-chan struct{}) error {
	if b == nil {
		return nil
	}
	w := &pendingReservation{size: size, waitingSince: time.Now(), granted: make(chan struct{})}
	b.mu.Lock()
	if maySkipQueue := size < LargeReservationBytes || b.allowLarge && len(b.waiters) == 0; maySkipQueue && b.missingBytesFor(w) <= 0 {
		b.reservedBytes += size
		b.mu.Unlock()
		return nil
	}
	if b.hasTooManyWaiters(size) {
		b.mu.Unlock()
		return ErrTooManyWaiters
	}
	b.waiters = append(b.waiters, w)
	b.mu.Unlock()
	select {
	case <-w.granted:
		return nil
	case <-cancel:
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if i := slices.Index(b.waiters, w); i >= 0 {
		b.waiters = slices.Delete(b.waiters, i, i+1)
	} else {
		b.reservedBytes -= size // The bytes were granted just as the caller canceled, so release them.
	}
	return ErrCanceled
}

// hasTooManyWaiters reports whether one more blocked call of Take, for size bytes, would be too many. Each blocked
// caller already holds a buffer, and together those buffers may use at most half of the Budget. The caller holds b.mu.
//
// The buffer sizes are estimated. A caller grows its buffer by doubling it, so it holds about as much as it requests.
// The estimate is capped at LargeReservationBytes, because a caller requests a larger buffer in a single step.
func (b *Budget) hasTooManyWaiters(size int) bool {
	heldBytes := min(size, LargeReservationBytes)
	for _, w := range b.waiters {
		heldBytes += min(w.size, LargeReservationBytes)
	}
	return heldBytes > b.limitBytes/2
}

// ReservedBytes returns the number of reserved bytes.
func (b *Budget) ReservedBytes() int {
	if b == nil {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.reservedBytes
}

// grantWaiters unblocks the waiting calls of Take for which there is now room. Reservations of LargeReservationBytes or
// more are granted only if allowLarge is set, and only in the order of their arrival.
func (b *Budget) grantWaiters(allowLarge bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.allowLarge = allowLarge
	b.waiters = slices.DeleteFunc(b.waiters, func(w *pendingReservation) bool {
		if w.size >= LargeReservationBytes && !allowLarge {
			return false
		}
		if b.missingBytesFor(w) > 0 {
			allowLarge = allowLarge && w.size < LargeReservationBytes
			return false
		}
		b.reservedBytes += w.size
		close(w.granted)
		return true
	})
}

// missingBytesFor returns how many bytes must be released before w fits. It is zero or negative if w fits now. The
// caller holds b.mu.
func (b *Budget) missingBytesFor(w *pendingReservation) int {
	limit := b.limitBytes
	if w.size >= LargeReservationBytes {
		limit -= b.limitBytes / 8
	}
	return b.reservedBytes + w.size - limit
}

// bytesToRelease returns how many bytes must be released and when the shortage began. If usage exceeds the limit, size
// is the excess. Otherwise size is the number of bytes that the first waiting caller still needs.
func (b *Budget) bytesToRelease() (size int, shortageStart time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.overLimitSince.IsZero() {
		return b.reservedBytes - b.limitBytes, b.overLimitSince
	}
	if len(b.waiters) > 0 {
		return b.missingBytesFor(b.waiters[0]), b.waiters[0].waitingSince
	}
	return 0, shortageStart
}
