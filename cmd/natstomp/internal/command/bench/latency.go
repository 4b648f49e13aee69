package bench

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// latencies counts durations, each exact to a sixteenth. It is safe for concurrent use.
type latencies struct {
	counts [64 * 16]atomic.Uint64
	most   atomic.Int64
}

// bucketOf is where a duration is counted: by its highest bit and the four behind it.
func bucketOf(d time.Duration) int {
	n := uint64(max(d, 0))
	if n < 16 {
		return int(n)
	}
	high := bits.Len64(n) - 1
	return (high-3)*16 + int(n>>(high-4)&15)
}

// upTo is the longest duration that a bucket counts.
func upTo(bucket int) time.Duration {
	if bucket < 16 {
		return time.Duration(bucket)
	}
	high := bucket/16 + 3
	return time.Duration(uint64(bucket%16+17)<<(high-4) - 1)
}

func (l *latencies) add(d time.Duration) {
	l.counts[bucketOf(d)].Add(1)
	for most := l.most.Load(); int64(d) > most && !l.most.CompareAndSwap(most, int64(d)); most = l.most.Load() {
	}
}

// report returns quantiles; nil where there was nothing.
func (l *latencies) report() *Latency {
	total := uint64(0)
	for i := range l.counts {
		total += l.counts[i].Load()
	}
	if total == 0 {
		return nil
	}
	most := time.Duration(l.most.Load())
	at := func(share float64) float64 {
		left := total - uint64(share*float64(total)) // Those above it.
		seen := uint64(0)
		for i := len(l.counts) - 1; i >= 0; i-- {
			if seen += l.counts[i].Load(); seen >= max(left, 1) {
				return milliseconds(min(upTo(i), most))
			}
		}
		return 0
	}
	return &Latency{P50: at(0.5), P90: at(0.9), P99: at(0.99), P999: at(0.999), Max: milliseconds(most)}
}

// milliseconds of a duration, in µs.
func milliseconds(d time.Duration) float64 {
	return float64(d.Round(time.Microsecond).Microseconds()) / 1000
}
