package operator

import (
	"cmp"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/router"
)

// maxRetryLoopLength is the number of queues in the longest retry loop that is recognized.
const maxRetryLoopLength = 16

// deadLetterQueueOf returns the channel that receives a queue's dead letters, or "" for a dead-letter queue.
func (o *Operator) deadLetterQueueOf(q *queue.State) string {
	target, ok := o.bridge.Queues.DeadLetterTargetOf(q.Channel, q.Arguments)
	if !ok {
		return ""
	}
	return cmp.Or(target, router.DeadLetterChannel(q.Channel))
}

// countDeadLetters sets the DeadLetterKind and DeadLetterCount of the queues, and IsRetryQueue. The messages in a
// shared target count for none of its sources, because their origins are unknown without reading them.
func (o *Operator) countDeadLetters(queues []adminapi.Queue) {
	byName, sourceCounts := make(map[string]*adminapi.Queue, len(queues)), make(map[string]int, len(queues))
	for i := range queues {
		byName[queues[i].Name] = &queues[i]
		sourceCounts[queues[i].DeadLetterQueue]++
	}
	for i := range queues {
		q := &queues[i]
		ownName, target := router.DeadLetterChannel(q.Name), byName[q.DeadLetterQueue]
		switch {
		case q.DeadLetterQueue == "":
			continue
		case isInLoop(target, byName):
			q.DeadLetterKind = adminapi.DeadLettersRetried
			// Without a TTL of the queue, each message can have its own.
			q.IsRetryQueue = q.SubscriberCount == 0 && (q.Arguments["max_age"] != "" || target.SubscriberCount > 0)
		case q.DeadLetterQueue != ownName && (router.LocalName(q.DeadLetterQueue) == o.cfg.Env.Queues.DeadLetterQueue || sourceCounts[q.DeadLetterQueue] > 1):
			q.DeadLetterKind = adminapi.DeadLettersShared
		default:
			if q.DeadLetterKind = adminapi.DeadLettersOwn; target != nil && target.Name != ownName {
				q.DeadLetterCount = target.MessageCount
			}
		}
		if own := byName[ownName]; own != nil {
			q.DeadLetterCount += own.MessageCount
		}
	}
}

// isInLoop reports whether the dead letters of q, which may be nil, come back to it.
func isInLoop(q *adminapi.Queue, byName map[string]*adminapi.Queue) bool {
	for next, length := q, 0; next != nil && length < maxRetryLoopLength; length++ {
		if next = byName[next.DeadLetterQueue]; next == q {
			return true
		}
	}
	return false
}
