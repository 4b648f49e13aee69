package memlimit_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/natstomp/natstomp/connector/internal/memlimit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fixture is a Guard with a limit of 1,000 bytes and fake memory. It records the Guard's callbacks.
type fixture struct {
	*memlimit.Guard
	now                    time.Time
	budget                 *memlimit.Budget
	shedSizes              []uint64
	shedReasons            []memlimit.ShedReason
	releaseSizes           []int // sizes passed to FreeBudget
	lastReleaseMayCloseAny bool  // the mayCloseAnyClient argument of the last call of FreeBudget
	pauseChanges           []bool
	pulledBytes, wakeCount int

	mu           sync.Mutex // guards the fields below during a poll, when a garbage collection may be running
	usedBytes    uint64
	garbageBytes uint64
	queuedBytes  uint64
	gcCount      int
}

func newFixture() *fixture {
	f := &fixture{now: time.Now(), budget: memlimit.NewBudget(400 << 10)}
	f.Guard = memlimit.NewGuard(memlimit.GuardConfig{
		Limit:            1000,
		FrameAndTxBudget: f.budget,
		FreeBudget: func(size int, mayCloseAnyClient bool) {
			f.releaseSizes, f.lastReleaseMayCloseAny = append(f.releaseSizes, size), mayCloseAnyClient
		},
		Shed: func(size uint64, reason memlimit.ShedReason) uint64 {
			f.mu.Lock()
			defer f.mu.Unlock()
			f.shedSizes, f.shedReasons = append(f.shedSizes, size), append(f.shedReasons, reason)
			n := min(size, f.queuedBytes)
			f.queuedBytes -= n
			f.garbageBytes += n
			return n
		},
		OnPauseChange: func(paused bool, _ uint64) { f.pauseChanges = append(f.pauseChanges, paused) },
		PulledBytes:   func(int) int { return f.pulledBytes },
		WakePulls:     func() { f.wakeCount++ },
	})
	f.FakeMemory(func() uint64 {
		f.mu.Lock()
		defer f.mu.Unlock()
		return f.usedBytes
	}, func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.gcCount++
		f.usedBytes -= f.garbageBytes
		f.garbageBytes = 0
	})
	return f
}

// pollWithUsage sets the memory in use and polls once.
func (f *fixture) pollWithUsage(usedBytes uint64) {
	f.usedBytes = usedBytes
	f.pollAgain()
}

// pollAgain advances the time by 50 ms and polls once.
func (f *fixture) pollAgain() {
	f.now = f.now.Add(50 * time.Millisecond)
	f.Poll(f.now)
}

func TestPauseBeginsAtTheHighMark(t *testing.T) {
	f := newFixture()
	f.pollWithUsage(749)
	if got := f.Paused(); got {
		t.Error("paused below the pause threshold")
	}
	f.pollWithUsage(750)
	if got := f.Paused(); !got {
		t.Error("not paused at the pause threshold")
	}
	f.pollWithUsage(700) // Usage is still above the resume threshold, so publishers stay paused.
	if got := f.Paused(); !got {
		t.Error("resumed above the resume threshold")
	}
	f.pollWithUsage(649)
	if got := f.Paused(); got {
		t.Error("still paused below the resume threshold")
	}
	if len(f.pauseChanges) != 2 || !f.pauseChanges[0] || f.pauseChanges[1] {
		t.Errorf("got changes %v, want a pause and its end", f.pauseChanges)
	}
	if len(f.shedSizes) != 0 {
		t.Errorf("load was shed: %v", f.shedSizes)
	}
}

func TestPullsPauseOnlyIfTheirMessagesFillTheMemory(t *testing.T) {
	f := newFixture()
	for _, step := range []struct{ used, pulled, wantReadAhead, wantWakeCount int }{
		{749, 500, 1, 0}, {790, 125, 1, 0}, {790, 126, 0, 1}, {790, 125, 1, 2}, {700, 500, 0, 3}, {649, 500, 1, 4},
	} {
		f.pulledBytes = step.pulled
		f.pollWithUsage(uint64(step.used))
		if got := f.ReadAheadBytes(); got != step.wantReadAhead || f.wakeCount != step.wantWakeCount {
			t.Errorf("%+v: got a read-ahead of %d and %d calls of WakePulls", step, got, f.wakeCount)
		}
	}
}

func TestGarbageIsCollectedFirst(t *testing.T) {
	f := newFixture()
	f.garbageBytes = 300
	f.pollWithUsage(770)
	f.pollAgain()
	if got := f.Paused(); got || f.gcCount != 1 || len(f.shedSizes) != 0 {
		t.Errorf("got paused %v, %d collections, shed %v; want the end of the pause after one collection", got, f.gcCount, f.shedSizes)
	}
}

func TestCollectionsAreRateLimited(t *testing.T) {
	f := newFixture()
	for range 11 { // Eleven polls, 50 ms apart, take 0.55 s.
		f.pollWithUsage(770)
	}
	if got, want := f.gcCount, 3; got != want {
		t.Errorf("got %d collections, want %d", got, want)
	}
}

func TestShedsImmediatelyNearLimit(t *testing.T) {
	f := newFixture()
	f.queuedBytes = 500
	f.pollWithUsage(800)
	if got, want := len(f.shedSizes), 1; got != want {
		t.Fatalf("Shed was called %d times, want %d", got, want)
	}
	if got, want := f.shedSizes[0], uint64(150); got != want {
		t.Errorf("asked for %d bytes, want %d", got, want)
	}
	// This poll runs a garbage collection, which frees the memory of the closed clients. Shed is not called again.
	f.pollAgain()
	if got, want := len(f.shedSizes), 1; got != want {
		t.Errorf("Shed was called %d times, want %d", got, want)
	}
	if got, want := f.usedBytes, uint64(650); got != want {
		t.Errorf("got %d in use, want %d", got, want)
	}
}

func TestShedsAgainWhenMemoryGrows(t *testing.T) {
	f := newFixture()
	f.queuedBytes = 500
	f.pollWithUsage(800)
	f.pollWithUsage(850) // This poll is too soon after the previous one (minShedInterval) to call Shed.
	f.pollWithUsage(850)
	if got, want := len(f.shedSizes), 2; got != want {
		t.Errorf("Shed was called %d times, want %d", got, want)
	}
}

func TestShedsAfterIneffectivePause(t *testing.T) {
	f := newFixture()
	for range 20 { // The last of these polls happens 0.95 s after the pause began.
		f.pollWithUsage(760)
	}
	if len(f.shedSizes) != 0 {
		t.Fatalf("load was shed after less than a second: %v", f.shedSizes)
	}
	f.pollWithUsage(760)
	if got, want := len(f.shedSizes), 1; got != want {
		t.Errorf("Shed was called %d times, want %d", got, want)
	}
}

func TestWait(t *testing.T) {
	f := newFixture()
	cancel := make(chan struct{})
	if got := f.Wait(cancel); !got {
		t.Error("waited without a pause")
	}
	f.pollWithUsage(760)
	waitAsync := func() <-chan bool {
		result := make(chan bool)
		go func() { result <- f.Wait(cancel) }()
		return result
	}
	firstWaitResult := waitAsync()
	f.pollWithUsage(100)
	if got := <-firstWaitResult; !got {
		t.Error("Wait returned false when the pause ended")
	}
	f.pollWithUsage(760)
	secondWaitResult := waitAsync()
	close(cancel)
	if got := <-secondWaitResult; got {
		t.Error("Wait returned true when it was canceled")
	}
	f.pollWithUsage(100)
}

func TestNilGuard(t *testing.T) {
	var g *memlimit.Guard
	if got := g.Paused(); got {
		t.Error("a nil guard paused")
	}
	if got := g.Wait(nil); !got {
		t.Error("Wait returned false on a nil guard")
	}
	g.Stop()
}

func TestShedReasonEscalates(t *testing.T) {
	f := newFixture()
	for range 240 { // 240 polls, 50 ms apart, take 12 s.
		f.pollWithUsage(770)
	}
	if len(f.shedReasons) == 0 || f.shedReasons[0] != memlimit.ReasonIneffectivePause || f.shedReasons[len(f.shedReasons)-1] != memlimit.ReasonLongPause {
		t.Errorf("got %v, want ReasonIneffectivePause first and ReasonLongPause last", f.shedReasons)
	}
	f = newFixture()
	f.pollWithUsage(800)
	if len(f.shedReasons) != 1 || f.shedReasons[0] != memlimit.ReasonNearLimit {
		t.Errorf("near the limit: got %v, want ReasonNearLimit", f.shedReasons)
	}
}

// TestThrottle checks that each poll unblocks one call of Throttle while publishers are paused. Close to the memory
// limit, only one call may continue every 250 ms.
func TestThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		cancel := make(chan struct{})
		throttleResults := make(chan bool, 5)
		throttleAsync := func(size int) {
			go func() { throttleResults <- f.Throttle(size, cancel) }()
			synctest.Wait()
		}
		pollAndCountUnblocked := func(usedBytes uint64) int {
			f.pollWithUsage(usedBytes)
			synctest.Wait()
			return len(throttleResults)
		}
		f.pollWithUsage(100)
		throttleAsync(100)
		if got := len(throttleResults); got != 1 {
			t.Fatal("a call was throttled although memory use was low")
		}
		// Throttle assumes that a message needs three times its size in memory. This message of 200 bytes and the
		// previous one of 100 bytes therefore exceed the pause threshold of 750 bytes.
		throttleAsync(200)
		if got := len(throttleResults); got != 1 {
			t.Fatal("too many passed at once")
		}
		if got := pollAndCountUnblocked(100); got != 2 {
			t.Errorf("got %d after a poll, want 2", got)
		}
		f.pollWithUsage(760)
		for range 3 {
			throttleAsync(1)
		}
		if got := pollAndCountUnblocked(760); got != 3 {
			t.Errorf("in a pause: got %d after a poll, want 3", got)
		}
		if got := pollAndCountUnblocked(900); got != 3 {
			t.Errorf("near the limit: got %d after a poll, want still 3", got)
		}
		for range 4 { // Four more polls advance the time by 0.2 s.
			pollAndCountUnblocked(900)
		}
		if got := pollAndCountUnblocked(900); got != 4 {
			t.Errorf("near the limit: got %d after a quarter of a second, want 4", got)
		}
		close(cancel)
		synctest.Wait()
		for range 4 {
			if !<-throttleResults {
				t.Error("a call that got a permit returned false")
			}
		}
		if <-throttleResults {
			t.Error("a canceled call returned true")
		}
	})
}
