package main

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// minHeapGoal is to how many octets the heap may grow before garbage is collected, where that is more than GOGC's default allows.
	minHeapGoal = 32 << 20
	// minGCPercent is that default. maxGCPercent keeps an idle server small.
	minGCPercent, maxGCPercent = 100, 400
)

// gcPercent is GOGC for a process that needs so many octets.
func gcPercent(live uint64) int {
	return min(max(int(100*minHeapGoal/max(live, 1<<20))-100, minGCPercent), maxGCPercent)
}

// tuneGC sets GOGC, now and after each collection. A server that only passes messages on needs 2 MiB, and by the default would collect
// after every few thousand, for a tenth of its speed. memory_limit and GOMEMLIMIT come first, as they do with any GOGC.
// It is given the value that holds.
func tuneGC(percent int) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	metrics.Read(live)
	next := gcPercent(live[0].Value.Uint64() + live[1].Value.Uint64())
	if next != percent { // To set it stops the world.
		debug.SetGCPercent(next)
	}
	runtime.AddCleanup(new(*byte), tuneGC, next) // With a pointer it shares its memory with nothing.
}
