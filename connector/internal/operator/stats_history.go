package operator

import (
	"context"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/internal/admin"
	own "github.com/natstomp/natstomp/connector/internal/metrics"
)

const (
	// recentStep is the time between two samples, and recentLength how many are kept: an hour.
	recentStep, recentLength = 10 * time.Second, 360
	// answerLimit is how long NATS may take to answer until a sample says that it does not.
	answerLimit = time.Second
)

// recent is what the server did within the last hour, for operators who come late.
type recent struct {
	begun time.Time // Immutable; zero before Start.

	mu      sync.Mutex
	samples []admin.Sample // guarded by mu; the oldest first
}

// StartHistory starts a goroutine in wg that records a sample every 10 s until ctx is done.
func (o *Operator) StartHistory(ctx context.Context, wg *sync.WaitGroup) {
	o.recent.begun = time.Now().UTC()
	wg.Go(func() {
		tick := time.NewTicker(recentStep)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				o.recent.add(o.moment(o.cfg.Node.Sample()))
			case <-ctx.Done():
				return
			}
		}
	})
}

func (r *recent) add(now admin.Sample) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.samples) == recentLength {
		r.samples = append(r.samples[:0], r.samples[1:]...)
	}
	r.samples = append(r.samples, now)
}

// since returns the samples that are later than a time.
func (r *recent) since(t time.Time) []admin.Sample {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range r.samples {
		if r.samples[i].At.After(t) {
			return append([]admin.Sample{}, r.samples[i:]...)
		}
	}
	return nil
}

// moment is what operators see of a state of now. It waits for NATS, up to answerLimit.
func (o *Operator) moment(m own.Sample) admin.Sample {
	now := admin.Sample{
		At: time.Now().UTC(), Unacked: m.Unacked, PendingBytes: m.PendingBytes, MemoryBytes: memoryUsed(),
		Sent: m.Received["SEND"], Delivered: m.Sent["MESSAGE"], Errors: m.Sent["ERROR"],
	}
	for _, n := range m.Connections {
		now.Connections += n
	}
	for _, n := range m.Subscriptions {
		now.Subscriptions += n
	}
	for via, n := range m.BytesReceived {
		now.BytesIn += n
		now.BytesOut += m.BytesSent[via]
	}
	if o.cfg.Node.IsStarted() {
		asked := time.Now()
		if o.broker.Control.FlushTimeout(answerLimit) == nil {
			took := time.Since(asked).Seconds()
			now.NATSSeconds = &took
		}
	}
	return now
}

// memoryUsed is what the process has of the system, as memory_limit counts it.
func memoryUsed() uint64 {
	samples := [...]metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples[:])
	return samples[0].Value.Uint64() - samples[1].Value.Uint64()
}
