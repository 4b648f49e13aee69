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
			})
			if elapsed := time.Since(start); got != c.wantHang || got && elapsed != 16*time.Second || elapsed > 75*time.Second {
				t.Errorf("%s: got %t after %v", name, got, elapsed)
			}
			time.Sleep(time.Hour) // Let an abandoned probe end.
		})
	}
}
