package operator

import (
	"context"
	"slices"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/adminapi"
)

const (
	// nearlyFullRatio is the fraction of a limit above which a queue is reported as nearly full. It matches the
	// alerts NatstompQueueNearlyFull and NatstompSessionQueuesNearlyFull.
	nearlyFullRatio = 0.8
	// maxUnmatchedAge is how old a message that no selector matches must be to cause a warning.
	maxUnmatchedAge = 30 * time.Second
	// maxDrainTime is how soon the outflow of a queue must empty it to count as a consumer that comes and goes. A
	// smaller outflow is usually an operator who has removed a few messages.
	maxDrainTime = 10 * time.Minute
)

// describeLimits sets the fields of q that concern the limits of the queue with the given state.
func describeLimits(q *adminapi.Queue, state *queue.State) {
	q.Limits = make([]adminapi.QueueLimit, len(state.Limits))
	for i, l := range state.Limits {
		q.Limits[i] = adminapi.QueueLimit(l)
	}
	q.FillLimit, q.FillRatio = state.Fullness()
}

// fillWarning returns the warning for a fill ratio, or "".
func fillWarning(ratio float64) string {
	switch {
	case ratio >= 1:
		return adminapi.WarningFull
	case ratio > nearlyFullRatio:
		return adminapi.WarningNearlyFull
	}
	return ""
}

// confirmUnmatched removes WarningUnmatched from the queues whose dispatchers hold no message. Their old messages are
// only delayed.
func (o *Operator) confirmUnmatched(ctx context.Context, queues []adminapi.Queue) {
	var mayBeUnmatched []*adminapi.Queue
	for i := range queues {
		if q := &queues[i]; q.Warning == adminapi.WarningUnmatched {
			mayBeUnmatched = append(mayBeUnmatched, q)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, dispatchStatusTimeout)
	defer cancel()
	stream.InParallel(mayBeUnmatched, func(q *adminapi.Queue) {
		if d := o.describeDispatch(ctx, q.Stream, q.Consumer); d.InWindow+d.SetAside == 0 {
			q.Warning = ""
		}
	})
}

// queueWarning returns the most urgent warning if the queue needs an operator's attention, and "" otherwise.
// usage is the sum over all nodes.
func queueWarning(q *adminapi.Queue, usage *queueUsage) string {
	switch fill := fillWarning(q.FillRatio); {
	case fill == adminapi.WarningFull, fill != "" && q.MessageCount > 0: // Other queues can use up a shared limit.
		return fill
	case slices.ContainsFunc(q.Limits, func(l adminapi.QueueLimit) bool { return l.Drops && l.IsReached }):
		return adminapi.WarningDropsOldest
	case q.IsPaused:
		return adminapi.WarningPaused
	case q.Losses.HasRecentDrops:
		return adminapi.WarningDropsOldest
	case q.MessageCount == 0, q.IsRetryQueue:
	case q.SubscriberCount == 0 && q.DeadLetterQueue == "":
		return adminapi.WarningDeadLetters
	case q.SubscriberCount == 0 && q.OutPerSecond*maxDrainTime.Seconds() < float64(q.MessageCount):
		return adminapi.WarningNoConsumers
	case usage.Stalled > 0:
		return adminapi.WarningNotAcknowledged
	case usage.WithSelector > 0 && usage.WithSelector == q.SubscriberCount && q.Unacked == 0 &&
		q.OldestMessageAt != nil && time.Since(*q.OldestMessageAt) > maxUnmatchedAge:
		return adminapi.WarningUnmatched // See confirmUnmatched.
	}
	return ""
}
