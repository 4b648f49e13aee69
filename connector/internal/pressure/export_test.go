package pressure

import "time"

// WaitForGC waits for a running garbage collection to finish.
func (g *Guard) WaitForGC() {
	if g.gcDone != nil {
		<-g.gcDone
	}
}

// FakeMemory replaces the functions that measure memory and collect garbage.
func (g *Guard) FakeMemory(readMemory func() uint64, runGC func()) {
	g.readMemory, g.runGC = readMemory, runGC
}

// Poll runs one poll at the given time, as if the previous one had just happened.
func (g *Guard) Poll(now time.Time) {
	g.lastPoll = now
	g.poll(now)
}

// PollAfterGap runs one poll at the given time, so that the Guard sees the gap since the previous one as a process
// pause.
func (g *Guard) PollAfterGap(now time.Time) { g.poll(now) }
