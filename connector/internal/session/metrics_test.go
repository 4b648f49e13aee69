package session

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// newBurst returns a burst of chunkCount chunks with 25 frames each.
func newBurst(chunkCount int) *Burst {
	const chunkSize = 16 << 10
	var o Outbox
	for range chunkCount {
		o.Commit(frame.Message, 25, o.Buffer(chunkSize)[:chunkSize])
	}
	return o.TakeBurst()
}

// BenchmarkCounting measures the cost of updating the metrics. It covers a received frame, a delivery, a write of 100
// frames, and a stored SEND.
func BenchmarkCounting(b *testing.B) {
	m := newTestEnv().Metrics
	timer := m.Timer(router.Queues.String())
	b.Run("frame in", func(b *testing.B) {
		var t TrafficCounters
		for b.Loop() {
			t.CountReceived(frame.Send)
		}
	})
	b.Run("delivery", func(b *testing.B) {
		var t TrafficCounters
		var frames SentFrameCounts
		for b.Loop() {
			t.MessagesDelivered[router.Events].Add(1)
			frames.Count(frame.Message, 1)
		}
	})
	b.Run("burst out", func(b *testing.B) {
		var t TrafficCounters
		burst := newBurst(4)
		for b.Loop() {
			t.CountWritten(burst)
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
		counters.CountReceived(frame.Send)
		counters.CountWritten(burst)
		timer.ObservePublish(time.Now(), nil)
		m.CountError("syntax")
	}); n != 0 {
		t.Errorf("got %v allocations, want none", n)
	}
}
