package operator

import (
	"context"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/connector/internal/metrics"
)

const (
	// After a scan that took time d, a pacedScanner pauses for pauseToScanRatio*d, but at most for maxScanPause.
	pauseToScanRatio = 4
	maxScanPause     = time.Second
)

// QueueStatistics returns the figures of all queues, for the statistics requests of STOMP clients. They reflect all
// changes made before the call. Listing the queues of virtual topics costs more, so it is optional. The caller must
// not modify the result.
func (o *Operator) QueueStatistics(ctx context.Context, withVirtualQueues bool) ([]metrics.Queue, error) {
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	scanner := o.queueScanner
	if withVirtualQueues {
		scanner = o.virtualQueueScanner
	}
	return scanner.read(ctx, func() ([]metrics.Queue, error) {
		report, err := o.readQueues(ctx, "")
		if err != nil || !withVirtualQueues {
			return report.metricsOf(report.Queues), err
		}
		durables, err := o.bridge.StoredTopics.ListDurables(ctx)
		for _, d := range durables.Subscriptions {
			if d.IsVirtualQueue {
				report.Queues = append(report.Queues, queue.State{Channel: d.Name, MessageCount: d.Backlog})
			}
		}
		return report.metricsOf(report.Queues), err
	})
}

// pacedScanner limits the load that any number of clients can cause with scans. It runs one scan at a time and pauses
// after each. The callers that have waited share the next scan.
type pacedScanner struct {
	semaphore   chan struct{}   // capacity 1; guards the following fields
	queues      []metrics.Queue // the result of the latest successful scan
	startedAt   time.Time       // when that scan started
	pausedUntil time.Time
}

func newPacedScanner() *pacedScanner { return &pacedScanner{semaphore: make(chan struct{}, 1)} }

// read returns the result of a scan that started after the call.
func (s *pacedScanner) read(ctx context.Context, scan func() ([]metrics.Queue, error)) ([]metrics.Queue, error) {
	calledAt := time.Now()
	select {
	case s.semaphore <- struct{}{}:
		defer func() { <-s.semaphore }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if s.startedAt.After(calledAt) {
		return s.queues, nil
	}
	select {
	case <-time.After(time.Until(s.pausedUntil)):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	startedAt := time.Now()
	queues, err := scan()
	s.pausedUntil = time.Now().Add(min(pauseToScanRatio*time.Since(startedAt), maxScanPause))
	if err != nil {
		return nil, err
	}
	s.queues, s.startedAt = queues, startedAt
	return queues, nil
}
