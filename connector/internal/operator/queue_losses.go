package operator

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/adminapi"
)

// This file estimates how many messages JetStream has expired or dropped from each queue, because it does not report
// that. Whenever the queues are listed, the messages that the nodes have stored are compared with those that they have
// removed and those that are still there. If in doubt, a missing message is not counted.

const (
	// lossUpdateTimeout limits the requests that one update of the estimates makes.
	lossUpdateTimeout = 3 * time.Second
	// ackTimeMargin allows for the clock of another server, and for the time that it needs to remove an acked message.
	ackTimeMargin = time.Second
	// settleTime is how long a queue must be idle before it is assumed to have no message or ack in flight.
	settleTime = 5 * time.Second
	// dropWarningPeriod is how long a queue keeps its warning after a drop. It matches NatstompQueueDropsMessages.
	dropWarningPeriod = 15 * time.Minute
)

// lossLedger holds the estimates of one node. They cover the traffic of all nodes since that node started.
type lossLedger struct {
	losses        atomic.Pointer[map[string]adminapi.QueueLosses] // by channel
	isUpdating    atomic.Bool                                     // guards the following fields
	accounts      map[string]*lossAccount                         // by channel
	updatedAt     time.Time
	nodes         []string  // the nodes that responded at updatedAt
	completeSince time.Time // when a node was last found to have stopped responding
}

// lossAccount is the state of one queue at the last update.
type lossAccount struct {
	adminapi.QueueLosses
	createdAt    time.Time
	totals       map[string]stream.Totals // by node
	messageCount uint64
	changedAt    time.Time // when totals or messageCount last changed
	// missingCount is stored minus removed minus present, without what has been accounted for. Messages in flight and
	// native publishers make it negative.
	missingCount int64
	progress     queue.Progress
	progressAt   time.Time
	// droppedAt is when Dropped last grew, and argumentsAtDrop are the arguments that the queue had then.
	droppedAt       time.Time
	argumentsAtDrop queue.Arguments
}

// of returns the estimates for a queue.
func (l *lossLedger) of(channel string) adminapi.QueueLosses {
	if losses := l.losses.Load(); losses != nil {
		return (*losses)[channel]
	}
	return adminapi.QueueLosses{}
}

// updateLosses updates the estimates from a report, unless another update overlaps with that report.
func (o *Operator) updateLosses(ctx context.Context, r *queueReport) {
	l := &o.losses
	if !l.isUpdating.CompareAndSwap(false, true) {
		return
	}
	defer l.isUpdating.Store(false)
	if r.usage.at.Before(l.updatedAt) || len(r.OfflineStreams) > 0 {
		return
	}
	hasAllNodes := !slices.ContainsFunc(l.nodes, func(node string) bool { return r.usage.counts[node] == nil })
	if !hasAllNodes {
		l.completeSince = r.usage.at
	}
	accounts, changed := make(map[string]*lossAccount, len(r.Queues)), []*queue.State{}
	for i := range r.Queues {
		q, a, isComplete := &r.Queues[i], l.accounts[r.Queues[i].Channel], hasAllNodes
		if a == nil || !a.createdAt.Equal(q.CreatedAt) {
			a, isComplete = &lossAccount{createdAt: q.CreatedAt}, q.CreatedAt.After(cmp.Or(l.completeSince, o.createdAt))
		}
		if accounts[q.Channel] = a; !q.IsOperatorManaged && a.update(q, r.usage.counts, isComplete) {
			changed = append(changed, q)
		}
	}
	o.countMissing(ctx, r, changed, accounts)
	losses := make(map[string]adminapi.QueueLosses)
	for i := range r.Queues {
		q, a := &r.Queues[i], accounts[r.Queues[i].Channel]
		a.HasRecentDrops = time.Since(a.droppedAt) < dropWarningPeriod && a.argumentsAtDrop == q.Arguments
		losses[q.Channel] = a.QueueLosses
	}
	l.losses.Store(&losses)
	l.accounts, l.nodes, l.updatedAt = accounts, slices.Collect(maps.Keys(r.usage.counts)), time.Now()
}

// update records the current state of a queue, and reports whether the queue needs countMissing. isComplete is false if
// the nodes may have done something that their totals do not show.
func (a *lossAccount) update(q *queue.State, usage usageByNode, isComplete bool) (needsCount bool) {
	totals := make(map[string]stream.Totals, len(usage))
	maps.Copy(totals, a.totals) // A node that does not respond may return with the same totals.
	for node := range usage {
		from, to := a.totals[node], usage[node][q.Channel].Totals
		if to.Stored < from.Stored || to.Removed < from.Removed || to.Expired < from.Expired || to.Dropped < from.Dropped {
			isComplete = false // The node has restarted.
		} else {
			a.Expired += to.Expired - from.Expired
			a.countDropped(q, to.Dropped-from.Dropped)
			a.missingCount += int64(to.Stored-from.Stored) - int64(to.Removed-from.Removed)
		}
		if to != from {
			totals[node] = to
		}
	}
	a.missingCount -= int64(q.MessageCount) - int64(a.messageCount)
	isIdle := maps.Equal(totals, a.totals) && q.MessageCount == a.messageCount
	a.totals, a.messageCount = totals, q.MessageCount
	canLose := a.canExpire(q) || slices.ContainsFunc(q.Limits, func(l queue.Limit) bool { return l.Drops })
	if !isIdle {
		a.changedAt = time.Now()
	}
	if !isComplete || a.missingCount > 0 && !canLose || a.missingCount < 0 && time.Since(a.changedAt) > settleTime {
		a.missingCount = 0
	}
	return canLose && (!isIdle || a.missingCount > 0)
}

func (a *lossAccount) countDropped(q *queue.State, count uint64) {
	if count > 0 {
		a.Dropped += count
		a.droppedAt = time.Now()
		a.argumentsAtDrop = q.Arguments
	}
}

func (a *lossAccount) canExpire(q *queue.State) bool {
	return q.HasMaxAge || slices.ContainsFunc(slices.Collect(maps.Values(a.totals)), func(t stream.Totals) bool { return t.HasStoredTTL })
}

// countMissing counts the missing messages of the given queues as lost, except those that may have been consumed.
func (o *Operator) countMissing(ctx context.Context, r *queueReport, queues []*queue.State, accounts map[string]*lossAccount) {
	ctx, cancel := context.WithTimeout(ctx, lossUpdateTimeout)
	defer cancel()
	// The report has the totals from before the listing, so they lack the latest acks.
	var later usageByNode
	if slices.ContainsFunc(queues, func(q *queue.State) bool { return accounts[q.Channel].missingCount > 0 }) {
		later, _, _ = requestByNode[map[string]queueUsage](ctx, o, queuesRequestName, []byte(totalsOnly)) // nil after an error
	}
	stream.InParallel(queues, func(q *queue.State) {
		a := accounts[q.Channel]
		lostCount, isKnown := a.subtractLaterRemovals(q.Channel, r.usage.counts, later)
		progress, err := o.queueMonitor.Progress(ctx, q)
		if !isKnown || err != nil {
			return
		}
		a.missingCount -= lostCount
		// The nodes do not count the acks of native clients. A dispatcher fetches messages that may still be dropped.
		if progress.LastAckAt.After(a.progressAt.Add(-ackTimeMargin)) && !o.bridge.Dispatch.IsDispatched(q.Stream, q.Consumer) {
			lostCount = min(lostCount, max(progress.SkippedCount-a.progress.SkippedCount, 0))
		}
		a.progress, a.progressAt = progress, r.usage.at
		if !a.canExpire(q) || slices.ContainsFunc(q.Limits, func(l queue.Limit) bool { return l.Drops && l.IsReached }) {
			a.countDropped(q, uint64(lostCount))
		} else {
			a.Expired += uint64(lostCount)
		}
	})
}

// subtractLaterRemovals returns how many of the missing messages no node has removed between two readings of the usage.
func (a *lossAccount) subtractLaterRemovals(channel string, earlier, later usageByNode) (count int64, isKnown bool) {
	if a.missingCount <= 0 {
		return 0, true
	}
	count = a.missingCount
	for node := range later {
		from, to := earlier[node][channel], later[node][channel]
		if _, ok := earlier[node]; !ok || to.IsRemoving || to.Removed < from.Removed {
			return 0, false
		}
		count -= int64(to.Removed - from.Removed)
	}
	return max(count, 0), len(later) == len(earlier)-1 // Only earlier has an entry for jetStreamNode.
}
