package bench

import (
	"testing"
	"time"
)

// TestLatencyPercentiles checks that the percentiles of merged histograms are accurate to 1%.
func TestLatencyPercentiles(t *testing.T) {
	var mergedHistogram, emptyHistogram latencyHistogram
	mergedHistogram.merge(&emptyHistogram)
	if got := mergedHistogram.percentiles(); got != nil {
		t.Errorf("empty histogram: got %+v, want nil", got)
	}
	var workerHistograms [3]latencyHistogram
	for i := range 1_000 {
		workerHistograms[i%len(workerHistograms)].record(time.Duration(i+1) * time.Millisecond)
	}
	for i := range workerHistograms {
		mergedHistogram.merge(&workerHistograms[i])
	}
	p := mergedHistogram.percentiles()
	for _, tt := range []struct{ got, want float64 }{{p.P50, 500}, {p.P90, 900}, {p.P99, 990}, {p.P999, 999}} {
		if tt.got < tt.want || tt.got > tt.want*1.01 {
			t.Errorf("got %v, want %v", tt.got, tt.want)
		}
	}
	if p.Max != 1000 {
		t.Errorf("maximum: got %v, want 1000", p.Max)
	}
}

// TestLatencyOutOfRange checks that negative and very long latencies are counted. Such values occur when the
// destination still holds messages from an earlier run or another client, whose timestamps are meaningless to this run.
func TestLatencyOutOfRange(t *testing.T) {
	var h latencyHistogram
	h.record(-time.Second)
	h.record(2 * maxTrackedLatency)
	if p := h.percentiles(); h.counts.TotalCount() != 2 || p.P50 != 0 || p.Max != toMilliseconds(2*maxTrackedLatency) {
		t.Errorf("got %d values, %+v", h.counts.TotalCount(), p)
	}
}
