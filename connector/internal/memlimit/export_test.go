package memlimit

import "time"

// FakeMemory replaces the functions that measure memory and collect garbage.
func (g *Guard) FakeMemory(readMemory func() uint64, runGC func()) {
	g.readMemory, g.runGC = readMemory, runGC
}

// Poll makes the Guard check memory use once, at the given time. The Guard sees no gap since its previous check.
// If the check starts a garbage collection, Poll waits for it, so the caller can then change the fake memory safely.
func (g *Guard) Poll(now time.Time) {
	g.lastPoll = now
	g.PollAfterGap(now)
}

// PollAfterGap is like Poll, but the Guard sees how much time has passed since its previous check. A long gap makes the
// Guard conclude that the process was suspended.
func (g *Guard) PollAfterGap(now time.Time) {
	g.poll(now)
	if g.gcDone != nil {
		<-g.gcDone
	}
}
