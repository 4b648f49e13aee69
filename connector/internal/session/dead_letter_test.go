package session

import (
	"testing"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// TestFailureCounter checks that forget resets a count, and that a full counter drops the least recently used entry.
func TestFailureCounter(t *testing.T) {
	t.Parallel()
	var counter failureCounter
	s := &subscription{route: router.Route{Pattern: router.Queues, Channel: "a"}}
	delivery := func(n int) stream.Delivery { return stream.Delivery{Sequence: uint64(n)} }
	if got := counter.add(s.messageKeyOf(delivery(1)), 0); got != 0 || counter.counts.Len() != 0 {
		t.Errorf("a message without failures: got count %d and %d entries", got, counter.counts.Len())
	}
	counter.add(s.messageKeyOf(delivery(1)), 1)
	if got := counter.add(s.messageKeyOf(delivery(1)), 1); got != 2 {
		t.Errorf("got %d failures, want 2", got)
	}
	for n := 2; n < maxTrackedMessages+100; n++ {
		counter.add(s.messageKeyOf(delivery(n)), 1)
		if n == maxTrackedMessages/2 {
			// Count a third failure of message 1. That marks its entry as recently used, so the entry is not evicted.
			if got := counter.add(s.messageKeyOf(delivery(1)), 1); got != 3 {
				t.Errorf("got %d failures, want 3", got)
			}
		}
	}
	if got := counter.add(s.messageKeyOf(delivery(1)), 0); got != 3 {
		t.Errorf("got %d failures, want 3", got)
	}
	counter.forget(s, []stream.Delivery{delivery(1)})
	if got := counter.add(s.messageKeyOf(delivery(1)), 0); got != 0 {
		t.Errorf("after forget: got %d failures, want 0", got)
	}
	for n := range 2 * maxTrackedMessages {
		counter.add(s.messageKeyOf(delivery(n)), 1)
	}
	if got := counter.counts.Len(); got > maxTrackedMessages {
		t.Errorf("%d messages are tracked, want at most %d", got, maxTrackedMessages)
	}
}
