package topic

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// fakeConn completes a round trip when the test calls its function from flushes.
type fakeConn struct {
	isDown  atomic.Bool
	flushes chan func(error)
}

func newFakeConn() *fakeConn { return &fakeConn{flushes: make(chan func(error), 100)} }

func (c *fakeConn) IsConnected() bool           { return !c.isDown.Load() }
func (c *fakeConn) FlushAsync(done func(error)) { c.flushes <- done }

func TestPublisherWaitsForRoundTripOnEachConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		data, wildcard := newFakeConn(), newFakeConn()
		p := newPacer(data, wildcard)
		var publishCount atomic.Int32
		publish := func(step string, byteCount int, wantCount int32) {
			t.Helper()
			if byteCount > 0 {
				go p.Do(byteCount, func() { publishCount.Add(1) })
			}
			synctest.Wait()
			if got := publishCount.Load(); got != wantCount {
				t.Fatalf("%s: got %d publishes, want %d", step, got, wantCount)
			}
		}
		publish("a message that starts no round trip", minLargeMessageBytes, 1)
		publish("a message that is larger than the window", 2*largeWindowBytes, 2)
		publish("a large message while the window is full", largeWindowBytes, 2)
		publish("a small message while the window is full", 100, 3)
		(<-data.flushes)(nil)
		publish("after the first round trip", 0, 3)
		(<-wildcard.flushes)(nil)
		publish("after the second round trip", 0, 4)
		data.isDown.Store(true)
		publish("during an outage", largeWindowBytes, 5)
	})
}
