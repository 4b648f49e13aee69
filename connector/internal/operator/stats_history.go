package operator

import (
	"context"
	runtimemetrics "runtime/metrics"
	"slices"
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/metrics"
)

const (
	// The history holds one hour of samples: maxHistorySamples samples, taken every historyInterval.
	historyInterval, maxHistorySamples = 10 * time.Second, 360
	// natsPingTimeout is how long a sample waits for the round trip to NATS. After that, the sample has no latency.
	natsPingTimeout = time.Second
)

// statsHistory holds the samples of the last hour, so that the web UI can show activity from before it was opened.
type statsHistory struct {
	mu             sync.Mutex
	samples        []adminapi.MetricsSample // guarded by mu; oldest first
	clusterSamples []adminapi.ClusterSample // guarded by mu; oldest first
}

// add appends a sample and drops the oldest one if the history is full.
func (h *statsHistory) add(sample adminapi.MetricsSample) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.samples = appendSample(h.samples, sample)
}

// addClusterSample is like add, for the totals of an embedded cluster.
func (h *statsHistory) addClusterSample(sample adminapi.ClusterSample) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.clusterSamples = appendSample(h.clusterSamples, sample)
}

func appendSample[T any](samples []T, sample T) []T {
	if len(samples) == maxHistorySamples {
		samples = slices.Delete(samples, 0, 1)
	}
	return append(samples, sample)
}

// clusterSamplesAfter returns a copy of the cluster's samples taken after t. The result is not nil.
func (h *statsHistory) clusterSamplesAfter(t time.Time) []adminapi.ClusterSample {
	h.mu.Lock()
	defer h.mu.Unlock()
	samples := append([]adminapi.ClusterSample{}, h.clusterSamples...)
	return slices.DeleteFunc(samples, func(s adminapi.ClusterSample) bool { return !s.At.After(t) })
}

// samplesAfter returns a copy of the samples taken after t.
func (h *statsHistory) samplesAfter(t time.Time) []adminapi.MetricsSample {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range h.samples {
		if h.samples[i].At.After(t) {
			return append([]adminapi.MetricsSample{}, h.samples[i:]...)
		}
	}
	return nil
}

// messageRates returns the messages per second between the last two samples, or between startedAt and the only sample.
func (h *statsHistory) messageRates(startedAt time.Time) (in, out float64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	count := len(h.samples)
	if count == 0 {
		return 0, 0
	}
	previous, last := adminapi.MetricsSample{At: startedAt}, h.samples[count-1]
	if count > 1 {
		previous = h.samples[count-2]
	}
	seconds := max(last.At.Sub(previous.At), time.Second).Seconds() // The clock may have been set back.
	return float64(last.MessagesIn-previous.MessagesIn) / seconds, float64(last.MessagesOut-previous.MessagesOut) / seconds
}

// StartHistory starts a goroutine in wg that records a sample every 10 s until ctx is done.
func (o *Operator) StartHistory(ctx context.Context, wg *sync.WaitGroup) {
	wg.Go(func() {
		ticker := time.NewTicker(historyInterval)
		defer ticker.Stop()
		for {
			select {
			case now := <-ticker.C:
				o.history.add(o.newSample(o.cfg.Node.Sample()))
				if o.cluster != nil {
					o.history.addClusterSample(newClusterSample(o.clusterNodes().Nodes))
				}
				// Free the baselines once the topics and queues are no longer being listed.
				o.topicBaselines.oldest(now)
				o.queueBaselines.oldest(now)
				if o.backlog.isDue(now) && o.broker.CheckReady() == nil {
					o.startQueueScan()
				}
			case <-ctx.Done():
				return
			}
		}
	})
}

// newSample builds a history sample from the current metrics. It also measures the round-trip time to NATS, so it may
// block for up to natsPingTimeout.
func (o *Operator) newSample(m metrics.Sample) adminapi.MetricsSample {
	sample := adminapi.MetricsSample{
		At: time.Now().UTC(), Unacked: m.UnackedMessages, PendingBytes: m.PendingBytes, MemoryBytes: usedMemoryBytes(),
		MessagesIn: m.FramesReceived["SEND"], MessagesOut: m.FramesSent["MESSAGE"], ErrorFramesSent: m.FramesSent["ERROR"],
	}
	for _, n := range m.Connections {
		sample.ConnectionCount += n
	}
	for _, n := range m.SubscriptionsByPattern {
		sample.SubscriptionCount += n
	}
	for transport, n := range m.BytesReceived {
		sample.BytesIn += n
		sample.BytesOut += m.BytesSent[transport]
	}
	if o.cfg.Node.IsStarted() {
		start := time.Now()
		if o.broker.ControlConn.FlushTimeout(natsPingTimeout) == nil {
			roundTripSeconds := time.Since(start).Seconds()
			sample.NATSRoundTripSeconds = &roundTripSeconds
		}
	}
	return sample
}

// newClusterSample sums up the given nodes.
func newClusterSample(nodes []adminapi.Node) adminapi.ClusterSample {
	sample := adminapi.ClusterSample{At: time.Now().UTC()}
	for i := range nodes {
		sample.ConnectionCount += nodes[i].ConnectionCount
		sample.InPerSecond += nodes[i].InPerSecond
		sample.OutPerSecond += nodes[i].OutPerSecond
	}
	return sample
}

// usedMemoryBytes returns the bytes that the Go runtime has obtained from the operating system and not released. This
// is the quantity that memory_limit applies to.
func usedMemoryBytes() uint64 {
	samples := [...]runtimemetrics.Sample{
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	runtimemetrics.Read(samples[:])
	return samples[0].Value.Uint64() - samples[1].Value.Uint64()
}
