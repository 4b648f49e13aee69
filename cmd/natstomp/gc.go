package main

import (
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// minHeapGoalBytes is the size in bytes that the heap may reach before the garbage collector runs, even if GOGC=100
	// would run it sooner.
	minHeapGoalBytes = 32 << 20
	// largeHeapBytes is the live size at which the heap counts as large. Between two collections, a large heap may grow
	// by largeHeapBytes or by minGCPercent, whichever is more, instead of doubling.
	largeHeapBytes = 128 << 20
	// minGCPercent and maxGCPercent bound the GOGC value that tuneGC sets. The maximum keeps the heap of an idle server
	// small. defaultGCPercent is Go's default.
	minGCPercent, defaultGCPercent, maxGCPercent = 50, 100, 400

	// The process is quiet if it allocates at most maxQuietBytes in quietInterval. A burst is at least minBurstBytes. A
	// steady load therefore causes at most one extra garbage collection in 160 s.
	quietInterval                = 10 * time.Second
	maxQuietBytes, minBurstBytes = 2 << 20, 32 << 20
)

// gcPercent returns the GOGC value for a process with the given number of live bytes.
func gcPercent(liveBytes uint64) int {
	if liveBytes > largeHeapBytes {
		return max(int(100*largeHeapBytes/liveBytes), minGCPercent)
	}
	return min(max(int(100*minHeapGoalBytes/max(liveBytes, 1<<20))-100, defaultGCPercent), maxGCPercent)
}

// tuneGC adjusts GOGC to the size of the live heap, now and after each garbage collection. The memory_limit setting and
// GOMEMLIMIT still take precedence.
//
// A server that only forwards messages has about 2 MiB of live data. With the default GOGC, that server would run the
// garbage collector every few thousand messages and lose a tenth of its throughput.
func tuneGC(currentGCPercent int) {
	liveMemorySamples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}}
	metrics.Read(liveMemorySamples)
	newGCPercent := gcPercent(liveMemorySamples[0].Value.Uint64() + liveMemorySamples[1].Value.Uint64())
	if newGCPercent != currentGCPercent { // SetGCPercent stops the world, so avoid needless calls.
		debug.SetGCPercent(newGCPercent)
	}
	// Schedule tuneGC to run again after the next garbage collection. The runtime calls this cleanup when it frees the
	// dummy object, which is unreachable from the start.
	//
	// The dummy must contain a pointer. The runtime packs tiny objects without pointers into shared blocks, and frees a
	// block only when all of its objects are unreachable.
	runtime.AddCleanup(new(*byte), tuneGC, newGCPercent)
}

// limitRuntimeMemory gives the Go runtime a soft limit of 70% of memoryLimit, unless GOMEMLIMIT has set one. Publishers
// are paused at 75%, so the runtime collects garbage before it can cause a pause.
func limitRuntimeMemory(memoryLimit int64) {
	if memoryLimit > 0 && debug.SetMemoryLimit(-1) == math.MaxInt64 {
		debug.SetMemoryLimit(memoryLimit / 10 * 7)
	}
}

// releaseMemoryWhenQuiet returns unused memory to the operating system whenever the process has become quiet after a
// burst of work. It returns at once and checks in the background, for the life of the process.
//
// The garbage of a burst, such as the HTTP handshakes of thousands of browsers, can be as large as the live heap. If
// little is allocated afterwards, the runtime needs several minutes to collect and return it.
func releaseMemoryWhenQuiet(detector burstDetector) {
	time.AfterFunc(quietInterval, func() {
		allocated := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
		metrics.Read(allocated)
		if detector.hasBurstEnded(allocated[0].Value.Uint64()) {
			debug.FreeOSMemory()
		}
		releaseMemoryWhenQuiet(detector)
	})
}

// burstDetector finds the ends of bursts of allocation. Its fields are totals of allocated bytes.
type burstDetector struct{ atLastCheck, atLastBurstEnd uint64 }

// hasBurstEnded takes the bytes allocated since the process started. Call it once per quietInterval.
func (d *burstDetector) hasBurstEnded(allocatedBytes uint64) bool {
	isQuiet := allocatedBytes-d.atLastCheck <= maxQuietBytes
	d.atLastCheck = allocatedBytes
	if !isQuiet || allocatedBytes-d.atLastBurstEnd < minBurstBytes {
		return false
	}
	d.atLastBurstEnd = allocatedBytes
	return true
}
