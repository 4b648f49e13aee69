package operator

import (
	"cmp"
	"context"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
)

const (
	// totalsOnly is the body of a queues request that needs no consumers, which are costly to count.
	totalsOnly = "totals"
	// jetStreamNode stands for JetStream in usageByNode. Its entry holds the totals of the bound queues.
	jetStreamNode = ""
)

// usageByNode holds the usage of the queues by node name and channel. It omits the nodes that did not respond.
type usageByNode map[string]map[string]queueUsage

// sum returns the consumers of a queue on all nodes, and their unacked messages. It does not set Totals.
func (u usageByNode) sum(channel string) (sum queueUsage) {
	for _, usageOfNode := range u {
		usage := usageOfNode[channel]
		sum.Consumers += usage.Consumers
		sum.Unacked += usage.Unacked
		sum.WithSelector += usage.WithSelector
		sum.Stalled += usage.Stalled
	}
	return sum
}

// queueReport is the state of all queues.
type queueReport struct {
	queue.Listing
	usage             *snapshot[usageByNode]
	unresponsiveNodes []string
}

// listQueues returns the state of all queues, with all their limits.
func (o *Operator) listQueues(ctx context.Context) (queue.Listing, error) {
	listing, err := o.queueMonitor.List(ctx)
	o.bridge.Queues.AddLimits(ctx, listing)
	return listing, err
}

// readQueues asks the nodes for their usage of the queues, and JetStream for their state. request is totalsOnly or
// empty.
func (o *Operator) readQueues(ctx context.Context, request string) (r queueReport, err error) {
	r.usage = &snapshot[usageByNode]{at: time.Now()}
	r.usage.counts, r.unresponsiveNodes, err = requestByNode[map[string]queueUsage](ctx, o, queuesRequestName, []byte(request))
	if err == nil {
		err = o.checkMajority()
	}
	if err == nil {
		r.Listing, err = o.listQueues(ctx)
	}
	if err != nil {
		return queueReport{}, err
	}
	bound := make(map[string]queueUsage)
	for i := range r.Queues {
		if q := &r.Queues[i]; q.IsOperatorManaged {
			bound[q.Channel] = queueUsage{Totals: q.BoundTotals}
		}
	}
	r.usage.counts[jetStreamNode] = bound
	o.updateLosses(ctx, &r)
	return r, nil
}

// readQueuesWithBaseline is like readQueues, but also returns the baseline for the rates. If there is no recent one, it
// reads the queues twice, unless that would mean waiting for unresponsive nodes or offline streams again.
func (o *Operator) readQueuesWithBaseline(ctx context.Context) (r queueReport, baseline *snapshot[usageByNode], err error) {
	baseline = o.queueBaselines.oldest(time.Now())
	if r, err = o.readQueues(ctx, ""); err != nil {
		return r, nil, err
	}
	o.queueBaselines.add(r.usage)
	baseline = cmp.Or(baseline, r.usage)
	if r.usage.at.Sub(baseline.at) >= minRatePeriod || len(r.unresponsiveNodes)+len(r.OfflineStreams) > 0 {
		return r, baseline, nil
	}
	select {
	case <-time.After(minRatePeriod - time.Since(baseline.at)):
	case <-ctx.Done():
		return r, nil, ctx.Err()
	}
	r, err = o.readQueues(ctx, "")
	return r, baseline, err
}

// queueRates returns the messages that were stored in a queue and removed from it per second. It adds up the nodes that
// are in both snapshots. A counter that has fallen, for example because its node has restarted, adds nothing.
func queueRates(channel string, earlier, current *snapshot[usageByNode]) (in, out float64) {
	period := current.at.Sub(earlier.at).Seconds()
	for node, usage := range current.counts {
		if earlierUsage, ok := earlier.counts[node]; ok && period > 0 {
			from, to := earlierUsage[channel], usage[channel]
			in += float64(to.Stored-min(from.Stored, to.Stored)) / period
			out += float64(to.Removed-min(from.Removed, to.Removed)) / period
		}
	}
	return in, out
}
