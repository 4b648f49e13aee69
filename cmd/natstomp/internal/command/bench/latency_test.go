package bench

import (
	"testing"
	"time"
)

// TestLatencies: quantiles are exact to a sixteenth.
func TestLatencies(t *testing.T) {
	for d := time.Duration(0); d < time.Minute; d += d/7 + 1 {
		if top := upTo(bucketOf(d)); top < d || top > d+d/16+1 {
			t.Errorf("%v is counted as up to %v", d, top)
		}
	}
	var l latencies
	if l.report() != nil {
		t.Error("got a report of nothing")
	}
	for i := range 1_000 {
		l.add(time.Duration(i+1) * time.Millisecond)
	}
	r := l.report()
	for _, tt := range []struct{ got, want float64 }{{r.P50, 500}, {r.P90, 900}, {r.P99, 990}, {r.P999, 999}, {r.Max, 1000}} {
		if tt.got < tt.want || tt.got > tt.want*17/16+1 {
			t.Errorf("got %v, want %v", tt.got, tt.want)
		}
	}
}
