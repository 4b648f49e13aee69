package share

import (
	"log/slog"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func newScheduler(t *testing.T) *Scheduler {
	s := NewScheduler(100, slog.New(slog.DiscardHandler))
	t.Cleanup(s.Stop)
	return s
}

// TestShare checks that a user gets its share of time, and gains nothing by reconnecting.
func TestShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t)
		var usedTime time.Duration
		for start, i := time.Now(), 0; time.Since(start) < 10*time.Second; i++ {
			a := s.Open("eve")
			if a.TryRun(func() { time.Sleep(time.Millisecond) }) {
				usedTime += time.Millisecond
			} else {
				time.Sleep(time.Millisecond)
			}
			a.Close()
			s.Open(strconv.Itoa(i)).Close()
		}
		if usedTime < 500*time.Millisecond || usedTime > 505*time.Millisecond {
			t.Errorf("got %v of 10s, want 5%%", usedTime)
		}
		if !s.Open("ann").TryRun(func() {}) {
			t.Error("another user got no time")
		}
		if n := len(s.accountsByUser); n > minAccountsToSweep {
			t.Errorf("got %d accounts, want at most %d", n, minAccountsToSweep)
		}
	})
}

// TestQueue checks that a full queue leaves room for other users, and that jobs run in order, also after a panic.
func TestQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t)
		eve, release := s.Open("eve"), make(chan struct{})
		eve.Enqueue(10, func() { <-release; panic("test") })
		var got []int
		for i := 0; eve.Enqueue(10, func() { got = append(got, i) }); {
			i++
		}
		hasRun := false
		s.Open("ann").Enqueue(10, func() { hasRun = true })
		if synctest.Wait(); !hasRun {
			t.Error("the job of another user did not run")
		}
		close(release)
		if synctest.Wait(); !slices.Equal(got, []int{1, 2, 3, 4}) || eve.HasBacklog() {
			t.Errorf("got the jobs %v and backlog = %v, want 1 to 4 and no backlog", got, eve.HasBacklog())
		}
	})
}

func TestRunWaitsForTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, release, cancel := newScheduler(t).Open("eve"), make(chan struct{}), make(chan struct{})
		a.TryRun(func() { time.Sleep(time.Second) })
		a.Enqueue(1, func() { <-release })
		synctest.Wait()
		time.AfterFunc(time.Second, func() { close(cancel) })
		waitCount := 0
		for range maxWaiters {
			go func() {
				if a.Run(cancel, func() { waitCount++ }, func() {}) {
					t.Error("Run did not wait for the running job")
				}
			}()
			synctest.Wait()
		}
		if !a.IsCongested() || waitCount != maxWaiters {
			t.Errorf("got congested = %v and %d waiters, want true and %d", a.IsCongested(), waitCount, maxWaiters)
		}
		<-cancel
		synctest.Wait()
		close(release)
		if !a.Run(nil, func() {}, func() {}) || a.IsCongested() {
			t.Error("Run failed after the job had ended")
		}
	})
}

func TestChargeSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScheduler(t)
		s.skippedBytesPerSecond = 1000
		a := s.Open("eve")
		time.Sleep(time.Hour) // Idle time earns no credit.
		got := []time.Duration{a.ChargeSkipped(100), a.ChargeSkipped(1000), a.ChargeSkipped(1000), s.Open("ann").ChargeSkipped(100)}
		if want := []time.Duration{0, time.Second, 2 * time.Second, 0}; !slices.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
