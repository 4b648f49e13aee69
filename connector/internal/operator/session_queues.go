package operator

import (
	"context"
	"strconv"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/router"
)

// sessionQueuesUsageKey is the key under which a node reports the usage of all session queues together. No queue has
// this channel.
const sessionQueuesUsageKey = ""

// summarizeSessionQueues combines the stored totals with the usage on each node. It returns nil if totals is nil.
func summarizeSessionQueues(totals *queue.SessionTotals, baseline, current *snapshot[usageByNode]) *adminapi.SessionQueueSummary {
	if totals == nil {
		return nil
	}
	summary := &adminapi.SessionQueueSummary{
		QueueCount: totals.QueueCount, MessageCount: totals.MessageCount, Bytes: totals.Bytes, MaxBytes: totals.MaxBytes,
	}
	summary.InPerSecond, summary.OutPerSecond = queueRates(sessionQueuesUsageKey, baseline, current)
	usage := current.counts.sum(sessionQueuesUsageKey)
	summary.SubscriberCount, summary.Unacked = usage.Consumers, usage.Unacked
	if summary.FillLimit, summary.FillRatio = totals.Fullness(); summary.FillLimit != queue.MaxTotalBytes {
		summary.FillLimit = "queues.session_max_bytes"
	}
	summary.Warning = fillWarning(summary.FillRatio)
	return summary
}

// describeSessionQueue returns the state of one session queue. Such a queue is never created, so an unused name
// describes an empty queue.
func (o *Operator) describeSessionQueue(ctx context.Context, route router.Route) (adminapi.QueueDetail, error) {
	q, err := o.queueMonitor.SessionQueue(ctx, route)
	if err != nil {
		return adminapi.QueueDetail{}, err
	}
	settings := &o.cfg.Env.Queues
	detail := adminapi.QueueDetail{
		Queue: adminapi.Queue{
			Name: q.Channel, Host: route.Host().Name(), Destination: queueDestination(q.Channel), Stream: q.Stream, MessageCount: q.MessageCount,
			Arguments: map[string]string{"max_length": strconv.Itoa(settings.SessionMaxLength), "overflow": settings.SessionOverflow},
		},
		IsSessionQueue: true,
		Settings:       describeSessionQueueSettings(settings),
		Dispatch:       adminapi.QueueDispatch{Mode: adminapi.ModePlain},
	}
	if maxLength := uint64(settings.SessionMaxLength); maxLength > 0 {
		q.Limits = []queue.Limit{{
			Name: stream.MaxLength, Used: q.MessageCount, Max: maxLength, IsReached: q.MessageCount >= maxLength,
			Drops: settings.SessionOverflow == queue.DropHead,
		}}
	}
	describeLimits(&detail.Queue, &q)
	detail.Warning = fillWarning(detail.FillRatio)
	if !q.OldestMessageAt.IsZero() {
		detail.OldestMessageAt = &q.OldestMessageAt
	}
	if detail.Subscribers, detail.UnresponsiveNodes, err = o.listSubscribers(ctx, q.Channel); err != nil {
		return adminapi.QueueDetail{}, err
	}
	detail.SubscriberCount = len(detail.Subscribers)
	for _, s := range detail.Subscribers {
		detail.Unacked += s.Unacked
	}
	detail.Waiting = countWaiting(&detail.Queue)
	return detail, nil
}
