package broker

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// progressInterval is how often a slow step of the start is logged.
const progressInterval = 5 * time.Second

// LogProgress logs a step of the start every 5 s until stop is called. Each record has the current value of count under
// the key countKey.
func LogProgress(log *slog.Logger, step, countKey string, count *atomic.Int64) (stop func()) {
	var wg sync.WaitGroup
	startedAt, stopped := time.Now(), make(chan struct{})
	wg.Go(func() {
		for {
			select {
			case <-time.After(progressInterval):
				log.Info("still starting", "step", step, countKey, count.Load(), "elapsed", time.Since(startedAt).Round(time.Second).String())
			case <-stopped:
				return
			}
		}
	})
	return func() { close(stopped); wg.Wait() }
}
