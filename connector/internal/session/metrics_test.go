package session

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/outbox"
	"github.com/natstomp/natstomp/connector/internal/traffic"
	"github.com/natstomp/natstomp/router"
)

// BenchmarkCounting is what the metrics cost one frame in, one delivery, one burst of 100 frames out, and one stored
// SEND with its two readings of the clock.
func BenchmarkCounting(b *testing.B) {
	m := newTestEnv().Metrics
	timer := m.Timer(router.Queues.String())
	b.Run("frame in", func(b *testing.B) {
		var t traffic.Counters
		for b.Loop() {
			t.CountReceived(frame.Send)
		}
	})
	b.Run("delivery", func(b *testing.B) {
		var t traffic.Counters
		var frames traffic.SentFrames
		for b.Loop() {
			t.Delivered[router.Events].Add(1)
			frames.Count(frame.Message, 1)
		}
	})
	b.Run("burst out", func(b *testing.B) {
		var t traffic.Counters
		burst := make([]outbox.Chunk, 4)
		for i := range burst {
			burst[i].Frames.Count(frame.Message, 25)
		}
		for b.Loop() {
			t.CountWritten(outbox.Totals(burst))
		}
	})
	b.Run("stored send", func(b *testing.B) {
		for b.Loop() {
			timer.Done(time.Now(), nil)
		}
	})
}

func TestCountingAllocatesNothing(t *testing.T) {
	m := newTestEnv().Metrics
	timer := m.Timer(router.Queues.String())
	var tr traffic.Counters
	burst := make([]outbox.Chunk, 2)
	if n := testing.AllocsPerRun(100, func() {
		tr.CountReceived(frame.Send)
		tr.CountWritten(outbox.Totals(burst))
		timer.Done(time.Now(), nil)
		m.Failed("syntax")
	}); n != 0 {
		t.Errorf("got %v allocations, want none", n)
	}
}
