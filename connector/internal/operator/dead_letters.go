package operator

import (
	"cmp"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/router"
)

// deadLetterSummary says where the dead letters of a queue go, and how many there are.
type deadLetterSummary struct {
	queue string
	count uint64
}

// deadLetterQueueOf returns the channel that receives a queue's dead letters, or "" for a dead-letter queue.
func (o *Operator) deadLetterQueueOf(q *queue.State) string {
	target, ok := o.bridge.Queues.DeadLetterTargetOf(q.Channel, q.Arguments)
	if !ok {
		return ""
	}
	return cmp.Or(target, router.DeadLetterPrefix+q.Channel)
}

// locateDeadLetters returns a summary for each of the queues that is not a dead-letter queue, keyed by channel. The
// messages in a shared target count for none of its sources, because their origins are unknown without reading them.
func (o *Operator) locateDeadLetters(queues []queue.State) map[string]deadLetterSummary {
	messageCounts, sourceCounts := make(map[string]uint64, len(queues)), make(map[string]int, len(queues))
	summaries := make(map[string]deadLetterSummary, len(queues))
	for i := range queues {
		channel := queues[i].Channel
		messageCounts[channel] = queues[i].MessageCount
		if target := o.deadLetterQueueOf(&queues[i]); target != "" {
			summaries[channel] = deadLetterSummary{queue: target}
			sourceCounts[target]++
		}
	}
	for channel, summary := range summaries {
		ownDLQ := router.DeadLetterPrefix + channel
		summary.count = messageCounts[ownDLQ]
		if summary.queue != ownDLQ && summary.queue != o.cfg.Env.Queues.DeadLetterQueue && sourceCounts[summary.queue] == 1 {
			summary.count += messageCounts[summary.queue]
		}
		summaries[channel] = summary
	}
	return summaries
}
