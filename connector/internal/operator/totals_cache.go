package operator

import (
	"context"
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/internal/metrics"
)

const (
	// scanTimeout is the time limit for a scan, which fetches the state of all queues or subscriptions from NATS.
	scanTimeout = 30 * time.Second
	// scrapeWaitTimeout is how long a metrics scrape waits for running scans before it uses the previous totals.
	scrapeWaitTimeout = time.Second
	// scanIntervalToDurationRatio limits the load on NATS from scans. After a scan that took time d, the result is
	// reused for scanIntervalToDurationRatio*d, but at most for maxScanInterval.
	scanIntervalToDurationRatio = 20
	// maxScanInterval caps the wait between two scans. Without the cap, one unusually slow scan, for example during the
	// failure of a NATS server, would leave the metrics stale for minutes.
	maxScanInterval = 20 * time.Second
	// maxTotalsAge is the age at which cached totals are too old to be reported in the metrics.
	maxTotalsAge = 10 * time.Minute
)

// totalsCache caches the result of a scan, so that metrics scrapes share it. The zero value is ready to use.
type totalsCache[T any] struct {
	mu           sync.Mutex
	totals       *T            // guarded by mu; the result of the last successful scan
	scannedAt    time.Time     // guarded by mu; when the last successful scan finished
	scanDuration time.Duration // guarded by mu; how long the last successful scan took
	scanDone     chan struct{} // guarded by mu; closed when the running scan finishes, nil if no scan is running
}

// Totals returns the totals over all queues and over all durable subscriptions. Either is nil if there are no recent
// totals. If the cached totals are stale, it starts scans in the background and waits up to one second for them. The
// caller must not modify the results.
func (o *Operator) Totals() metrics.Totals {
	waitForScans(o.startQueueScan(), o.durableTotals.startScan(o, o.scanDurables))
	return metrics.Totals{Queues: o.queueTotals.get(), Durables: o.durableTotals.get()}
}

// waitForScans waits until the results of startScan are closed, but at most for scrapeWaitTimeout.
func waitForScans(scans ...<-chan struct{}) {
	timeout := time.After(scrapeWaitTimeout)
	for _, done := range scans {
		if done == nil {
			continue
		}
		select {
		case <-done:
		case <-timeout:
			return
		}
	}
}

// get returns the cached totals, or nil if they are too old.
func (c *totalsCache[T]) get() *T {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.scannedAt) > maxTotalsAge {
		return nil
	}
	return c.totals
}

// startScan runs scan in the background if the cached totals are stale. It returns a channel that is closed when the
// running scan finishes, or nil if no scan is running.
func (c *totalsCache[T]) startScan(o *Operator, scan func(context.Context) (*T, error)) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.scanDone == nil && time.Since(c.scannedAt) > min(scanIntervalToDurationRatio*c.scanDuration, maxScanInterval) {
		done := make(chan struct{})
		if o.bridge.Streams.StartGoroutine(func() { c.refresh(o, scan, done) }) {
			c.scanDone = done
		}
	}
	return c.scanDone
}

// refresh runs scan, updates the cache and closes done. If the scan fails, the previous totals remain.
func (c *totalsCache[T]) refresh(o *Operator, scan func(context.Context) (*T, error), done chan struct{}) {
	defer close(done)
	start := time.Now()
	ctx, cancel := o.bridge.Streams.WithTimeout(scanTimeout)
	totals, err := scan(ctx)
	cancel()
	if err != nil {
		o.cfg.Env.Logs.Log.Debug("failed to collect totals for the metrics", "err", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.scanDone = nil; err == nil {
		c.totals, c.scannedAt, c.scanDuration = totals, time.Now(), time.Since(start)
	}
}
