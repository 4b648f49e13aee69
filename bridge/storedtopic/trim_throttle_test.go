package storedtopic

import (
	"hash/maphash"
	"testing"
	"time"
)

func TestThrottleDelaysOnlyFastSenders(t *testing.T) {
	th, now := &throttle{seed: maphash.MakeSeed()}, time.Now()
	limits := sizeLimits{limit: 50, throttle: 100, capacity: 300}
	th.adjust(measurement{sizeLimits: limits, bytes: 200}) // Half of the room is left, so the rate is halved.
	if !th.tryAcquire("eve", 2*maxThrottledBytesPerSecond, now) || th.tryAcquire("eve", 1, now.Add(2*time.Second)) {
		t.Error("want the first message to pass, and the next to wait until the first is paid for")
	}
	// Two names can share a slot, but hardly three.
	if !th.tryAcquire("alice", 100, now) && !th.tryAcquire("bob", 100, now) {
		t.Error("other senders must not wait")
	}
	if !th.tryAcquire("eve", 2*maxThrottledBytesPerSecond, now.Add(3*time.Second)) {
		t.Error("the sender must continue after the delay")
	}
	if th.adjust(measurement{sizeLimits: limits, bytes: 100}); !th.tryAcquire("eve", 1, now) {
		t.Error("an inactive throttle must not delay a sender")
	}
}
