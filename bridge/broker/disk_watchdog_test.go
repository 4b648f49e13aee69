package broker

import (
	"context"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitHang(t *testing.T) {
	for name, c := range map[string]struct {
		firstDelay, laterDelay time.Duration
		firstErr, laterErr     error
		wantHang               bool
	}{
		"hangs":           {laterDelay: time.Hour, wantHang: true},
		"slow":            {laterDelay: 14 * time.Second},
		"full":            {laterErr: syscall.ENOSPC},
		"slow first sync": {firstDelay: 30 * time.Second},
		"never synced":    {firstErr: syscall.EIO, laterDelay: time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			start := time.Now()
			got := awaitHang(ctx, func() error {
				if time.Since(start) == 0 {
					time.Sleep(c.firstDelay)
					return c.firstErr
				}
				time.Sleep(c.laterDelay)
				return c.laterErr
			}, &stallHistory{})
			if elapsed := time.Since(start); got != c.wantHang || got && elapsed.Truncate(time.Second) != 15*time.Second || elapsed > 75*time.Second {
				t.Errorf("%s: got %t after %v", name, got, elapsed)
			}
			time.Sleep(time.Hour) // Let an abandoned probe end.
		})
	}
}

// TestDiskStalls stalls a disk for 0.3 s every 5 s, at a different moment of the probes each time.
func TestDiskStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const period, stall = 5030 * time.Millisecond, 300 * time.Millisecond
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		var stalls stallHistory
		awaitHang(ctx, func() error {
			if phase := time.Since(start) % period; phase >= period-stall {
				time.Sleep(period - phase)
			}
			time.Sleep(time.Millisecond)
			return nil
		}, &stalls)
		total, longest := stalls.sum()
		if len(stalls.durationByStart) != 11 || total < time.Second || longest > stall-normalProbeDuration {
			t.Errorf("got the sum %v, the maximum %v and the stalls %v", total, longest, stalls.durationByStart)
		}
		time.Sleep(diskStallWindow)
		if total, _ := stalls.sum(); total != 0 {
			t.Errorf("got %v after the recovery", total)
		}
	})
}
