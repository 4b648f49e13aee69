package storedtopic

import (
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// The rate at which each sender may publish while senders are throttled. It falls from the maximum to the minimum
	// as the reserve is used up, until it matches the rate at which room is made.
	minThrottledBytesPerSecond, maxThrottledBytesPerSecond = 16 << 10, 1 << 20
	// throttleBurst is how far a sender may be ahead of that rate.
	throttleBurst = time.Second
	// throttleCheckInterval is how often a waiting sender checks whether it may continue.
	throttleCheckInterval = 10 * time.Millisecond
	// publishOverheadBytes approximates the bytes that a stored message needs besides its headers and body.
	publishOverheadBytes = 128
)

// throttle limits the rate of each sender while the stream's reserve is running out. A sender that stays below the rate
// never waits, however much the others send. The methods are safe for concurrent use.
type throttle struct {
	bytesPerSecond atomic.Int64 // 0 while senders are not throttled
	seed           maphash.Seed

	mu sync.Mutex
	// busyUntil holds, for each sender, the time at which its earlier messages would finish sending at the throttled
	// rate, in Unix nanoseconds. The index is a hash of the sender, which bounds the memory. It is guarded by mu.
	busyUntil [4096]int64
}

// adjust sets the rate according to the size of the stream.
func (t *throttle) adjust(m measurement) {
	rate := int64(0)
	if m.limit > 0 && m.bytes > m.throttle {
		rate = max(maxThrottledBytesPerSecond*(m.capacity-m.bytes)/(m.capacity-m.throttle), minThrottledBytesPerSecond)
	}
	t.bytesPerSecond.Store(rate)
}

// tryAcquire reports whether the sender may publish size bytes now, and if so counts them.
func (t *throttle) tryAcquire(sender string, size int64, now time.Time) bool {
	rate := t.bytesPerSecond.Load()
	if rate == 0 {
		return true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	busyUntil := &t.busyUntil[maphash.String(t.seed, sender)%uint64(len(t.busyUntil))]
	if *busyUntil > now.Add(throttleBurst).UnixNano() {
		return false
	}
	*busyUntil = max(*busyUntil, now.UnixNano()) + size*int64(time.Second)/rate
	return true
}

// waitForRoom must be called before a client's message of size bytes is published to the stream. It normally returns
// immediately. While messages arrive faster than room can be made, it blocks each sender that exceeds the throttled
// rate. It returns stream.ErrTimeout after the publish timeout, and stream.ErrStopped if the node stops.
func (t *trimmer) waitForRoom(sender string, size int) error {
	storedSize := int64(size + publishOverheadBytes)
	if t.bytesUntilPoll.Add(-storedSize) < 0 {
		t.wake()
	}
	if t.throttle.bytesPerSecond.Load() == 0 {
		return nil
	}
	for start := time.Now(); !t.throttle.tryAcquire(sender, storedSize, time.Now()); {
		t.cfg.Streams.Sleep(throttleCheckInterval)
		switch {
		case t.cfg.Streams.Lifetime().Err() != nil:
			return stream.ErrStopped
		case time.Since(start) > t.cfg.Streams.PublishTimeout():
			return stream.ErrTimeout
		}
	}
	return nil
}
