package memlimit_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/connector/internal/memlimit"
)

// takeAsync calls Take in a goroutine and returns a channel for its result. Before returning, it waits until Take has
// either returned or blocked.
func (f *fixture) takeAsync(size int, cancel <-chan struct{}) <-chan error {
	result := make(chan error, 1)
	go func() { result <- f.budget.Take(size, cancel) }()
	synctest.Wait()
	return result
}

// hasReturned reports whether a call of Take that takeAsync started has returned.
func hasReturned(result <-chan error) bool { return len(result) > 0 }

const kib = 1 << 10

func TestLargeReservationsAreGrantedInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		firstResult, secondResult, thirdResult := f.takeAsync(200*kib, nil), f.takeAsync(200*kib, nil), f.takeAsync(70*kib, nil)
		f.pollWithUsage(100)
		synctest.Wait()
		if !hasReturned(firstResult) || hasReturned(secondResult) || hasReturned(thirdResult) {
			t.Fatalf("got %v, %v, %v, want only the first: 350 KiB are for large reservations", hasReturned(firstResult), hasReturned(secondResult), hasReturned(thirdResult))
		}
		if smallReservation := f.takeAsync(60*kib, nil); !hasReturned(smallReservation) {
			t.Error("a small reservation had to wait")
		}
		f.budget.Add(-200 * kib)
		f.pollWithUsage(750) // This usage makes the Guard pause publishers.
		synctest.Wait()
		if hasReturned(secondResult) {
			t.Error("a large reservation was granted during a pause")
		}
		f.pollWithUsage(100)
		synctest.Wait()
		if !hasReturned(secondResult) || !hasReturned(thirdResult) {
			t.Errorf("got %v, %v after there was room, want both", hasReturned(secondResult), hasReturned(thirdResult))
		}
		if got, want := f.budget.ReservedBytes(), 330*kib; got != want {
			t.Errorf("got %d taken, want %d", got, want)
		}
	})
}

// TestLargeReservationIsImmediateIfItFits checks that a large reservation does not wait for the next poll when there is
// room.
func TestLargeReservationIsImmediateIfItFits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		cancel := make(chan struct{})
		f.pollWithUsage(100)
		if !hasReturned(f.takeAsync(200*kib, cancel)) {
			t.Error("a large reservation had to wait, though there was room")
		}
		secondResult, thirdResult := f.takeAsync(200*kib, cancel), f.takeAsync(70*kib, cancel)
		if hasReturned(secondResult) || hasReturned(thirdResult) {
			t.Errorf("got %v, %v, want neither: the first does not fit, and the second is queued behind it", hasReturned(secondResult), hasReturned(thirdResult))
		}
		f.budget.Add(-200 * kib)
		f.pollWithUsage(100)
		synctest.Wait()
		f.pollWithUsage(750) // This usage makes the Guard pause publishers.
		if hasReturned(f.takeAsync(70*kib, cancel)) {
			t.Error("a large reservation was granted during a pause")
		}
		close(cancel)
		synctest.Wait()
	})
}

func TestTakeCanBeCanceled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		cancel := make(chan struct{})
		result := f.takeAsync(100*kib, cancel)
		close(cancel)
		if err := <-result; !errors.Is(err, memlimit.ErrCanceled) {
			t.Errorf("got %v, want %v", err, memlimit.ErrCanceled)
		}
		f.pollWithUsage(100)
		if got := f.budget.ReservedBytes(); got != 0 {
			t.Errorf("got %d taken, want none", got)
		}
	})
}

func TestWaitersAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		cancel := make(chan struct{})
		for range 3 {
			if hasReturned(f.takeAsync(100*kib, cancel)) {
				t.Fatal("did not wait")
			}
		}
		if err := f.budget.Take(100*kib, cancel); !errors.Is(err, memlimit.ErrTooManyWaiters) {
			t.Errorf("the fourth: got %v, want %v: each waiter counts as 64 KiB", err, memlimit.ErrTooManyWaiters)
		}
		close(cancel)
		synctest.Wait()
	})
}

func TestReleaseIsRequestedForWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		cancel := make(chan struct{})
		f.budget.Add(300 * kib)
		result := f.takeAsync(100*kib, cancel)
		f.now = time.Now()
		f.pollWithUsage(100)
		if len(f.releaseSizes) != 0 {
			t.Errorf("Release was called immediately with %v", f.releaseSizes)
		}
		f.now = f.now.Add(time.Second)
		f.pollWithUsage(100)
		if len(f.releaseSizes) != 1 || f.releaseSizes[0] != 50*kib || f.lastReleaseMayCloseAny {
			t.Errorf("after a second: got %v, overdue %v, want the 50 KiB that are missing", f.releaseSizes, f.lastReleaseMayCloseAny)
		}
		f.now = f.now.Add(9 * time.Second)
		f.pollWithUsage(100)
		if len(f.releaseSizes) != 2 || !f.lastReleaseMayCloseAny {
			t.Errorf("after ten seconds: got %v, overdue %v, want a second, overdue call", f.releaseSizes, f.lastReleaseMayCloseAny)
		}
		close(cancel)
		if err := <-result; !errors.Is(err, memlimit.ErrCanceled) {
			t.Errorf("got %v, want %v", err, memlimit.ErrCanceled)
		}
	})
}

func TestReleaseIsRequestedOverLimit(t *testing.T) {
	f := newFixture()
	if f.budget.Add(400*kib) || !f.budget.Add(10*kib) {
		t.Error("the limit is not 400 KiB")
	}
	f.now = time.Now().Add(time.Second)
	f.pollWithUsage(100)
	if len(f.releaseSizes) != 1 || f.releaseSizes[0] != 10*kib {
		t.Errorf("got %v, want the 10 KiB above the limit", f.releaseSizes)
	}
	f.budget.Add(-10 * kib)
	f.now = f.now.Add(time.Minute)
	f.pollWithUsage(100)
	if len(f.releaseSizes) != 1 {
		t.Errorf("got %v, want no more", f.releaseSizes)
	}
}

func TestNilBudget(t *testing.T) {
	var b *memlimit.Budget
	if b.Add(1<<40) || b.Take(1<<40, nil) != nil || b.ReservedBytes() != 0 {
		t.Error("a nil budget has a limit")
	}
}

// TestProcessPauseRestartsShedDelays simulates a suspended process, as after SIGSTOP. The Guard closes connections when
// memory has been short for some time. The test checks that the suspension does not count towards that time.
func TestProcessPauseRestartsShedDelays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture()
		cancel := make(chan struct{})
		f.budget.Add(300 * kib)
		result := f.takeAsync(100*kib, cancel)
		f.now, f.queuedBytes = time.Now(), 500
		f.pollWithUsage(760) // This usage makes the Guard pause publishers.
		f.now = f.now.Add(time.Minute)
		f.PollAfterGap(f.now)
		f.pollWithUsage(760)
		if len(f.releaseSizes)+len(f.shedSizes) > 0 {
			t.Errorf("load was shed immediately: %v, %v", f.releaseSizes, f.shedSizes)
		}
		f.now = f.now.Add(time.Second)
		f.pollWithUsage(760)
		if len(f.releaseSizes) != 1 || f.lastReleaseMayCloseAny || len(f.shedSizes) != 1 || f.shedReasons[0] == memlimit.ReasonLongPause {
			t.Errorf("after a second: got %v, overdue %v, and %v for %v, want one Release and one Shed, neither overdue", f.releaseSizes, f.lastReleaseMayCloseAny, f.shedSizes, f.shedReasons)
		}
		close(cancel)
		if err := <-result; !errors.Is(err, memlimit.ErrCanceled) {
			t.Errorf("got %v, want %v", err, memlimit.ErrCanceled)
		}
	})
}
