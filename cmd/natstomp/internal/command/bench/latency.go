package bench

import (
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// maxTrackedLatency is the upper end of the histograms. Longer latencies are counted as this value.
const maxTrackedLatency = time.Hour

// latencyHistogram records latencies with an error of less than 1%. The zero value is empty and ready to use. It is not
// safe for concurrent use, so each worker fills its own histogram and merges it into the total when it finishes.
type latencyHistogram struct {
	counts *hdrhistogram.Histogram // in nanoseconds; allocated on first use
	max    time.Duration           // the longest latency recorded; counts.Max is only approximate
}

func (h *latencyHistogram) ensureAllocated() {
	if h.counts == nil {
		h.counts = hdrhistogram.New(1, int64(maxTrackedLatency), 2)
	}
}

func (h *latencyHistogram) record(d time.Duration) {
	h.ensureAllocated()
	h.max = max(h.max, d)
	// RecordValue fails only for a value outside the histogram's range, and d is clamped to that range.
	_ = h.counts.RecordValue(int64(min(max(d, 0), maxTrackedLatency)))
}

func (h *latencyHistogram) merge(other *latencyHistogram) {
	if other.counts == nil {
		return
	}
	h.ensureAllocated()
	h.max = max(h.max, other.max)
	h.counts.Merge(other.counts)
}

// percentiles summarizes the histogram. It returns nil if the histogram is empty.
func (h *latencyHistogram) percentiles() *Latency {
	if h.counts == nil {
		return nil
	}
	percentileMillis := func(p float64) float64 {
		return toMilliseconds(min(time.Duration(h.counts.ValueAtPercentile(p)), h.max))
	}
	return &Latency{
		P50: percentileMillis(50), P90: percentileMillis(90), P99: percentileMillis(99), P999: percentileMillis(99.9), Max: toMilliseconds(h.max),
	}
}

// toMilliseconds converts d to milliseconds, rounded to three decimals.
func toMilliseconds(d time.Duration) float64 {
	return float64(d.Round(time.Microsecond).Microseconds()) / 1000
}
