package operator

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/monitor"
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/router"
)

const (
	// lookTime bounds a look at all queues.
	lookTime = 30 * time.Second
	// lookPatience is how long a scrape waits for one: then it has the sums of the last.
	lookPatience = time.Second
	// lookRest is how many times as long as a look took its sums are good enough, so that looking takes a part of that of NATS's time.
	lookRest = 20
	// longestRest bounds that: a look that waited for a server which has just died says nothing of the next.
	longestRest = 20 * time.Second
	// lookAge is the age at which sums are no longer told.
	lookAge = 10 * time.Minute
	// mostObjects is how many queues have a series of their own.
	mostObjects = 1_000
)

// queueTotals are sums over all queues, which scrapes share. The zero value is ready.
type queueTotals struct {
	mu      sync.Mutex
	sums    *metrics.Queues // guarded by mu; of the last look
	at      time.Time       // guarded by mu; when that was over
	took    time.Duration   // guarded by mu
	looking chan struct{}   // guarded by mu; closed when the look that goes on is over; nil: none does
}

// QueueTotals returns the totals over all queues, or nil if they are not known.
func (o *Operator) QueueTotals() *metrics.Queues {
	t := &o.queueTotals
	t.mu.Lock()
	if t.looking == nil && time.Since(t.at) > min(lookRest*t.took, longestRest) {
		over := make(chan struct{})
		if o.bridge.Streams.Launch(func() { t.look(o, over) }) {
			t.looking = over
		}
	}
	looking := t.looking
	t.mu.Unlock()
	if looking != nil {
		select {
		case <-looking:
		case <-time.After(lookPatience):
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.at) > lookAge {
		return nil
	}
	return t.sums
}

func (t *queueTotals) look(o *Operator, over chan struct{}) {
	defer close(over)
	began := time.Now()
	ctx, cancel := o.bridge.Streams.WithTimeout(lookTime)
	list, err := o.monitor.List(ctx)
	cancel()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.looking = nil
	if err != nil {
		o.cfg.Env.Logs.Log.Debug("the queues cannot be counted", "err", err)
		return
	}
	t.sums, t.at, t.took = sumUp(list), time.Now(), time.Since(began)
}

func sumUp(list []monitor.Queue) *metrics.Queues {
	sums := &metrics.Queues{Count: len(list), AbsentServers: len(monitor.AbsentServers(list))}
	for i := range list {
		q := &list[i]
		sums.Bytes += q.Bytes
		if q.MaxBytes > 0 {
			sums.Fullest = max(sums.Fullest, float64(q.Bytes)/float64(q.MaxBytes))
		}
		if redo.IsDLQ(router.Route{Pattern: router.Queues, Channel: q.Channel}) {
			sums.DeadLetters += q.Messages
			continue
		}
		sums.Messages += q.Messages
		if !q.Oldest.IsZero() && (sums.Oldest.IsZero() || q.Oldest.Before(sums.Oldest)) {
			sums.Oldest = q.Oldest
		}
	}
	return sums
}

// perQueue is what Prometheus sees of single queues, those with most messages where there are too many.
func (o *Operator) perQueue(ctx context.Context) ([]metrics.Queue, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	uses, _, err := askAll[map[string]queueUse](ctx, o, askQueues, nil)
	if err != nil {
		return nil, err
	}
	list, err := o.monitor.List(ctx)
	if err != nil {
		return nil, err
	}
	if len(list) > mostObjects {
		slices.SortStableFunc(list, func(a, b monitor.Queue) int { return cmp.Compare(b.Messages, a.Messages) })
		list = list[:mostObjects]
	}
	shown := make([]metrics.Queue, len(list))
	for i, q := range list {
		shown[i] = metrics.Queue{Name: q.Channel, Messages: q.Messages, Bytes: q.Bytes, Oldest: q.Oldest, Stored: q.Stored, Removed: q.Removed}
		for _, use := range uses {
			shown[i].Consumers += use[q.Channel].Consumers
			shown[i].Unacked += uint64(use[q.Channel].Unacked)
		}
	}
	return shown, nil
}
