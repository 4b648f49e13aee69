package session

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// newBurst returns a burst of chunkCount chunks with 25 frames each.
func newBurst(chunkCount int) *burst {
	const chunkSize = 16 << 10
	var o outbox
	for range chunkCount {
		o.commit(frame.Message, 25, o.buffer(chunkSize)[:chunkSize])
	}
	return o.takeBurst()
}

// BenchmarkCounting measures the cost of updating the metrics. It covers a received frame, a delivery, a write of 100
// frames, and a stored SEND.
func BenchmarkCounting(b *testing.B) {
	m := newTestEnv().Metrics
	timer := m.Timer(router.Queues.String())
	b.Run("frame in", func(b *testing.B) {
		var t TrafficCounters
		for b.Loop() {
			t.countReceived(frame.Send)
		}
	})
	b.Run("delivery", func(b *testing.B) {
		var t TrafficCounters
		var frames sentFrameCounts
		for b.Loop() {
			t.messagesDelivered[router.Events].Add(1)
			frames.count(frame.Message, 1)
		}
	})
	b.Run("burst out", func(b *testing.B) {
		var t TrafficCounters
		burst := newBurst(4)
		for b.Loop() {
			t.countWritten(burst)
		}
	})
	b.Run("stored send", func(b *testing.B) {
		for b.Loop() {
			timer.ObservePublish(time.Now(), nil)
		}
	})
}

func TestCountingDoesNotAllocate(t *testing.T) {
	m := newTestEnv().Metrics
	timer := m.Timer(router.Queues.String())
	var counters TrafficCounters
	burst := newBurst(2)
	if n := testing.AllocsPerRun(100, func() {
		counters.countReceived(frame.Send)
		counters.countWritten(burst)
		timer.ObservePublish(time.Now(), nil)
		m.CountError("syntax")
	}); n != 0 {
		t.Errorf("got %v allocations, want none", n)
	}
}
