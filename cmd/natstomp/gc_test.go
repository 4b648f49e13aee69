package main

import "testing"

func TestGCPercent(t *testing.T) {
	for live, want := range map[uint64]int{0: 400, 2 << 20: 400, 8 << 20: 300, 16 << 20: 100, 128 << 20: 100, 160 << 20: 80, 1 << 40: 50} {
		if got := gcPercent(live); got != want {
			t.Errorf("%d MiB in use: got %d, want %d", live>>20, got, want)
		}
	}
}

func TestBurstEndsOnceWhenTheProcessIsQuiet(t *testing.T) {
	var d burstDetector
	var allocatedBytes uint64
	for i, step := range []struct {
		allocatedMiB uint64
		want         bool
	}{{12, false}, {0, false}, {100, false}, {3, false}, {1, true}, {0, false}, {29, false}, {2, false}, {1, true}} {
		allocatedBytes += step.allocatedMiB << 20
		if got := d.hasBurstEnded(allocatedBytes); got != step.want {
			t.Errorf("step %d: got %v, want %v", i, got, step.want)
		}
	}
}
