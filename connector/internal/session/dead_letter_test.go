package session

import (
	"testing"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// TestFailures: what was counted is forgotten once it is settled, and the oldest first where there is too much of it.
func TestFailures(t *testing.T) {
	var fs failures
	s := &subscription{route: router.Route{Pattern: router.Queues, Channel: "a"}}
	at := func(n int) stream.Delivery { return stream.Delivery{Sequence: uint64(n)} }
	if got := fs.count(s.failed(at(1)), 0); got != 0 || fs.counts.Len() != 0 {
		t.Errorf("a message that nobody failed at: got %d, and %d remembered", got, fs.counts.Len())
	}
	fs.count(s.failed(at(1)), 1)
	if got := fs.count(s.failed(at(1)), 1); got != 2 {
		t.Errorf("got %d failures, want 2", got)
	}
	for n := 2; n < maxTrackedMessages+100; n++ {
		fs.count(s.failed(at(n)), 1)
		if n == maxTrackedMessages/2 {
			if got := fs.count(s.failed(at(1)), 1); got != 3 { // Among the recent ones again.
				t.Errorf("got %d failures, want 3", got)
			}
		}
	}
	if got := fs.count(s.failed(at(1)), 0); got != 3 {
		t.Errorf("got %d failures, want 3", got)
	}
	fs.forget(s, []stream.Delivery{at(1)})
	if got := fs.count(s.failed(at(1)), 0); got != 0 {
		t.Errorf("a message that was settled: got %d failures, want 0", got)
	}
	for n := range 2 * maxTrackedMessages {
		fs.count(s.failed(at(n)), 1)
	}
	if got := fs.counts.Len(); got > maxTrackedMessages {
		t.Errorf("%d messages are remembered, want at most %d", got, maxTrackedMessages)
	}
}
