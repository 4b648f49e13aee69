package operator

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/router"
)

// maxObjectSeries is the maximum number of queues, and of subscriptions, that get their own Prometheus series.
const maxObjectSeries = 1_000

// startQueueScan refreshes the totals over all queues if they are stale. See totalsCache.startScan for the result.
func (o *Operator) startQueueScan() <-chan struct{} { return o.queueTotals.startScan(o, o.scanQueues) }

// scanQueues returns the totals over all queues, and adds them to the backlog history if a sample is due.
func (o *Operator) scanQueues(ctx context.Context) (*metrics.QueueTotals, error) {
	start := time.Now()
	if !o.backlog.isDue(start) {
		listing, err := o.listQueues(ctx)
		if err != nil {
			return nil, err
		}
		return o.sumQueues(listing), nil
	}
	report, err := o.readQueues(ctx, totalsOnly)
	if err != nil {
		return nil, err
	}
	totals := o.sumQueues(report.Listing)
	o.backlog.add(start, time.Now(), report, totals)
	return totals, nil
}

// sumQueues computes the totals over all queues. Messages in dead-letter queues and session queues are counted
// separately and do not affect the time of the oldest message.
func (o *Operator) sumQueues(listing queue.Listing) *metrics.QueueTotals {
	totals := &metrics.QueueTotals{QueueCount: len(listing.Queues), UnresponsiveServerCount: len(listing.AbsentServers())}
	if s := listing.Sessions; s != nil {
		totals.Sessions = metrics.SessionQueueTotals{QueueCount: s.QueueCount, Messages: s.MessageCount, Bytes: s.Bytes, MaxBytes: s.MaxBytes}
	}
	for i := range listing.Queues {
		q := &listing.Queues[i]
		totals.Bytes += q.Bytes
		if q.Arguments.Overrides.IsPaused {
			totals.PausedCount++
		}
		_, fillRatio := q.Fullness()
		totals.MaxFillRatio = max(totals.MaxFillRatio, fillRatio)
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

// perQueueMetrics returns the metrics of each queue. If there are more than maxObjectSeries queues, it returns those
// that are nearly full, and then those with the most messages.
func (o *Operator) perQueueMetrics(ctx context.Context) ([]metrics.Queue, error) {
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	report, err := o.readQueues(ctx, "")
	if err != nil {
		return nil, err
	}
	queues := report.Queues
	if len(queues) > maxObjectSeries {
		urgency := func(q *queue.State) float64 {
			_, ratio := q.Fullness()
			return max(ratio, nearlyFullRatio)
		}
		slices.SortStableFunc(queues, func(a, b queue.State) int {
			return cmp.Or(cmp.Compare(urgency(&b), urgency(&a)), cmp.Compare(b.MessageCount, a.MessageCount))
		})
		queues = queues[:maxObjectSeries]
	}
	series := report.metricsOf(queues)
	for i := range queues {
		series[i].Losses = o.losses.of(queues[i].Channel)
		if o.deadLetterQueueOf(&queues[i]) == "" {
			series[i].DeadLetters = queues[i].MessageCount
		}
	}
	return series, nil
}

// metricsOf combines the state of the given queues with their usage on all nodes.
func (r *queueReport) metricsOf(queues []queue.State) []metrics.Queue {
	series := make([]metrics.Queue, len(queues))
	for i, q := range queues {
		sum := r.usage.counts.sum(q.Channel)
		series[i] = metrics.Queue{
			Name: q.Channel, Host: router.HostOf(q.Channel).Name(), Messages: q.MessageCount, Bytes: q.Bytes, MaxBytes: q.MaxBytes,
			OldestStoredAt: q.OldestMessageAt, IsPaused: q.Arguments.Overrides.IsPaused, ConsumerCount: sum.Consumers, Unacked: uint64(sum.Unacked),
		}
		_, series[i].FillRatio = q.Fullness()
		for node, usage := range r.usage.counts {
			if t := usage[q.Channel].Totals; q.IsOperatorManaged == (node == jetStreamNode) {
				series[i].Counts = append(series[i].Counts, metrics.QueueCounts{Node: node, Stored: t.Stored, Removed: t.Removed})
			}
		}
	}
	return series
}
