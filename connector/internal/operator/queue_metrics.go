package operator

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/monitor"
	"github.com/natstomp/natstomp/connector/internal/metrics"
)

const (
	// queueScanTimeout is the time limit for a scan, which fetches the state of all queues from NATS.
	queueScanTimeout = 30 * time.Second
	// scrapeWaitTimeout is how long a metrics scrape waits for a running scan before it uses the previous totals.
	scrapeWaitTimeout = time.Second
	// scanIntervalToDurationRatio limits the load on NATS from fetching the state of all queues. After a scan that took
	// time d, the result is reused for scanIntervalToDurationRatio*d, but at most for maxScanInterval.
	scanIntervalToDurationRatio = 20
	// maxScanInterval caps the wait between two scans of all queues. Without the cap, one unusually slow scan, for
	// example during the failure of a NATS server, would leave the metrics stale for minutes.
	maxScanInterval = 20 * time.Second
	// maxQueueTotalsAge is the age at which the cached queue totals are too old to be reported in the metrics.
	maxQueueTotalsAge = 10 * time.Minute
	// maxQueueSeries is the maximum number of queues that get their own Prometheus series.
	maxQueueSeries = 1_000
)

// queueTotalsCache caches the totals over all queues, so that metrics scrapes share one scan. The zero value is ready
// to use.
type queueTotalsCache struct {
	mu           sync.Mutex
	totals       *metrics.QueueTotals // guarded by mu; the result of the last successful scan
	scannedAt    time.Time            // guarded by mu; when the last successful scan finished
	scanDuration time.Duration        // guarded by mu; how long the last successful scan took
	scanDone     chan struct{}        // guarded by mu; closed when the running scan finishes, nil if no scan is running
}

// QueueTotals returns the totals over all queues, or nil if there are no recent totals. If the cached totals are stale,
// it starts a scan in the background and waits up to one second for the result. The caller must not modify the result.
func (o *Operator) QueueTotals() *metrics.QueueTotals {
	cache := &o.queueTotals
	scanDone := o.startQueueScan()
	if scanDone != nil {
		select {
		case <-scanDone:
		case <-time.After(scrapeWaitTimeout):
		}
	}
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if time.Since(cache.scannedAt) > maxQueueTotalsAge {
		return nil
	}
	return cache.totals
}

// startQueueScan starts a scan in the background if the cached totals are stale. It returns a channel that is closed
// when the running scan finishes, or nil if no scan is running.
func (o *Operator) startQueueScan() <-chan struct{} {
	cache := &o.queueTotals
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if cache.scanDone == nil && time.Since(cache.scannedAt) > min(scanIntervalToDurationRatio*cache.scanDuration, maxScanInterval) {
		done := make(chan struct{})
		if o.bridge.Streams.StartGoroutine(func() { cache.refresh(o, done) }) {
			cache.scanDone = done
		}
	}
	return cache.scanDone
}

// refresh scans all queues, updates the cache and the backlog history, and closes done. If the scan fails, the previous
// totals remain.
func (c *queueTotalsCache) refresh(o *Operator, done chan struct{}) {
	defer close(done)
	start := time.Now()
	ctx, cancel := o.bridge.Streams.WithTimeout(queueScanTimeout)
	listing, err := o.queueMonitor.List(ctx)
	cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.scanDone = nil
	if err != nil {
		o.cfg.Env.Logs.Log.Debug("failed to collect queue metrics", "err", err)
		return
	}
	c.totals, c.scannedAt, c.scanDuration = o.sumQueues(listing), time.Now(), time.Since(start)
	o.backlog.add(start, c.scannedAt, listing, c.totals)
}

// sumQueues computes the totals over all queues. Messages in dead-letter queues and session queues are counted
// separately and do not affect the time of the oldest message.
func (o *Operator) sumQueues(listing monitor.Listing) *metrics.QueueTotals {
	totals := &metrics.QueueTotals{QueueCount: len(listing.Queues), UnresponsiveServerCount: len(listing.AbsentServers())}
	if s := listing.Sessions; s != nil {
		totals.Sessions = metrics.SessionQueueTotals{QueueCount: s.QueueCount, Messages: s.MessageCount, Bytes: s.Bytes, MaxBytes: s.MaxBytes}
	}
	for i := range listing.Queues {
		q := &listing.Queues[i]
		totals.Bytes += q.Bytes
		if q.MaxBytes > 0 {
			totals.MaxFillRatio = max(totals.MaxFillRatio, float64(q.Bytes)/float64(q.MaxBytes))
		}
		if o.deadLetterQueueOf(q) == "" {
			totals.DeadLetterCount += q.MessageCount
			continue
		}
		totals.Messages += q.MessageCount
		if !q.OldestMessageAt.IsZero() && (totals.OldestStoredAt.IsZero() || q.OldestMessageAt.Before(totals.OldestStoredAt)) {
			totals.OldestStoredAt = q.OldestMessageAt
		}
	}
	return totals
}

// perQueueMetrics returns the metrics of each queue. If there are more than maxQueueSeries queues, it returns those
// with the most messages.
func (o *Operator) perQueueMetrics(ctx context.Context) ([]metrics.Queue, error) {
	ctx, cancel := context.WithTimeout(ctx, queueScanTimeout)
	defer cancel()
	usagePerNode, _, err := requestFromAllNodes[map[string]queueUsage](ctx, o, queuesRequestName, nil)
	if err != nil {
		return nil, err
	}
	listing, err := o.queueMonitor.List(ctx)
	if err != nil {
		return nil, err
	}
	queues := listing.Queues
	if len(queues) > maxQueueSeries {
		slices.SortStableFunc(queues, func(a, b monitor.Queue) int { return cmp.Compare(b.MessageCount, a.MessageCount) })
		queues = queues[:maxQueueSeries]
	}
	series := make([]metrics.Queue, len(queues))
	for i, q := range queues {
		series[i] = metrics.Queue{
			Name: q.Channel, Messages: q.MessageCount, Bytes: q.Bytes, OldestStoredAt: q.OldestMessageAt, StoredCount: q.TotalStoredCount, RemovedCount: q.TotalRemovedCount,
		}
		for _, usage := range usagePerNode {
			series[i].ConsumerCount += usage[q.Channel].Consumers
			series[i].Unacked += uint64(usage[q.Channel].Unacked)
		}
	}
	return series, nil
}
