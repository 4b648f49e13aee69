package bench_test

import (
	"flag"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	// samplePeriod is how long one kind of client, such as STOMP or nats.go, runs before the benchmark switches to the
	// next kind.
	samplePeriod = 200 * time.Millisecond
	// shortSamplePeriod replaces samplePeriod during warm-up, and in runs that only check that the benchmarks work.
	shortSamplePeriod = 10 * time.Millisecond
	// minRounds is the minimum number of rounds in a benchmark. In each round, every kind of client is measured once.
	minRounds = 9
)

// isSmokeRun reports whether -benchtime is an iteration count. Such a run only checks that the benchmarks work.
func isSmokeRun() bool {
	f := flag.Lookup("test.benchtime")
	return f != nil && strings.HasSuffix(f.Value.String(), "x")
}

// runRounds calls runRound as often as -benchtime requires. It passes to runRound the time for which each kind of
// client should be measured. If -benchtime is a duration, there are at least minRounds calls, so that the median of the
// results is meaningful.
func runRounds(b *testing.B, runRound func(time.Duration)) {
	// Each benchmark iteration runs for a fixed time, so ns/op is meaningless. Reporting 0 hides it from the output.
	defer func() { b.ReportMetric(0, "ns/op") }()
	if isSmokeRun() {
		for b.Loop() {
			runRound(shortSamplePeriod)
		}
		return
	}
	n := 0
	for b.Loop() {
		runRound(samplePeriod)
		n++
	}
	for ; n < minRounds; n++ {
		runRound(samplePeriod)
	}
}

// median returns the median of values, or 0 if values is empty.
func median(values []float64) float64 { return quantile(values, 0.5) }

// quantile returns the q-quantile of values by the nearest-rank method, or 0 if values is empty.
func quantile(values []float64, q float64) float64 {
	if len(values) == 0 {
		return 0
	}
	sorted := slices.Sorted(slices.Values(values))
	i := int(q*float64(len(sorted))+0.9999999) - 1
	return sorted[min(max(i, 0), len(sorted)-1)]
}

// reportRatio reports numerator/denominator as a benchmark metric. It reports nothing if the denominator is 0, or if
// the run only checks that the benchmarks work.
func reportRatio(b *testing.B, numerator, denominator float64, unit string) {
	if denominator > 0 && !isSmokeRun() {
		b.ReportMetric(numerator/denominator, unit)
	}
}

// TestQuantile checks quantile with empty, unsorted and single-value input.
func TestQuantile(t *testing.T) {
	oneToHundred := make([]float64, 100)
	for i := range oneToHundred {
		oneToHundred[i] = float64(100 - i)
	}
	for _, tt := range []struct {
		values []float64
		q      float64
		want   float64
	}{
		{nil, 0.5, 0},
		{[]float64{3}, 0.99, 3},
		{[]float64{5, 1, 3}, 0.5, 3},
		{oneToHundred, 0.5, 50},
		{oneToHundred, 0.99, 99},
		{oneToHundred, 1, 100},
	} {
		if got := quantile(tt.values, tt.q); got != tt.want {
			t.Errorf("quantile %v of %d values: got %v, want %v", tt.q, len(tt.values), got, tt.want)
		}
	}
}
