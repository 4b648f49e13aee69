package queuetotal

import (
	"context"
	"fmt"
	"time"

	"github.com/natstomp/natstomp/bridge/warning"
)

const (
	// Run pauses after each measurement, so that clients cannot keep NATS busy with measurements. The pause is
	// pausePerQueue times the number of queues, clamped between minPause and maxPause.
	pausePerQueue      = 200 * time.Microsecond
	minPause, maxPause = 2 * time.Millisecond, time.Second
	// After the pause, Run waits until a sender requests a measurement, for up to max(idleFactor*pause, minIdleDelay).
	idleFactor   = 30
	minIdleDelay = time.Second
	// retryDelay is the pause after a failed measurement.
	retryDelay = 100 * time.Millisecond
	// warningPercent is the percentage of the limit at which the node raises a warning.
	warningPercent = 80
)

// Run measures the queues periodically and whenever a sender needs it, until ctx is done. Call it once.
func (l *Limiter) Run(ctx context.Context) {
	defer close(l.stopped)
	for ctx.Err() == nil {
		err := l.measure(ctx)
		pause := min(max(time.Duration(len(l.bytesByStream))*pausePerQueue, minPause), maxPause)
		if err != nil {
			l.cfg.Logger.Debug("failed to measure the queues", "err", err)
			pause = retryDelay
			l.requestMeasurement()
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
		}
		select {
		case <-l.requests:
		case <-time.After(max(idleFactor*pause, minIdleDelay)):
		case <-ctx.Done():
		}
	}
}

// measure updates l.latest and the warning, and wakes the waiting senders.
func (l *Limiter) measure(ctx context.Context) error {
	if err := l.cfg.Broker.CheckReady(); err != nil {
		return err
	}
	l.mu.Lock()
	l.startedCount++
	m := measurement{number: l.startedCount, releasedBytes: l.releasedBytes}
	l.mu.Unlock()
	sizes, err := fetchSizes(ctx, l.cfg.Broker, l.bytesByStream)
	if err != nil {
		return err
	}
	l.bytesByStream = sizes
	for _, size := range sizes {
		m.storedBytes += size
	}
	l.updateWarning(m.storedBytes)
	l.mu.Lock()
	defer l.mu.Unlock()
	close(l.latestChanged)
	l.latest, l.latestChanged = m, make(chan struct{})
	return nil
}

func (l *Limiter) updateWarning(storedBytes int64) {
	const key = "queues.max_total_bytes"
	percent := 100 * storedBytes / l.cfg.MaxBytes
	if percent < warningPercent {
		l.cfg.Bridge.Warnings.Clear(warning.QueuesNearlyFull, key)
		return
	}
	l.cfg.Bridge.Warnings.Raise(warning.QueuesNearlyFull, key, fmt.Sprintf(
		"the queues use %d%% of %s, and reject messages that do not fit; consume or purge messages, or raise the limit", percent, key))
}
