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

// Poll makes the Guard check memory use once, at the given time. The Guard sees no gap since its previous check.
func (g *Guard) Poll(now time.Time) {
	g.lastPoll = now
	g.poll(now)
}

// PollAfterGap is like Poll, but the Guard sees how much time has passed since its previous check. A long gap makes the
// Guard conclude that the process was suspended.
func (g *Guard) PollAfterGap(now time.Time) { g.poll(now) }
