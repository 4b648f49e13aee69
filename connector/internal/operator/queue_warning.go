package operator

import (
	"slices"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/connector/adminapi"
)

const (
	// nearlyFullRatio is the fraction of a limit above which a queue is reported as nearly full. It matches the
	// alerts NatstompQueueNearlyFull and NatstompSessionQueuesNearlyFull.
	nearlyFullRatio = 0.8
	// maxUnackedAge is the threshold for the "not acknowledged" warning. A queue gets that warning if it has unacked
	// messages, no messages are leaving it, and its oldest message is older than this.
	maxUnackedAge = 30 * time.Second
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

// queueWarning returns the most urgent warning if the queue needs an operator's attention, and "" otherwise.
// recentlySelected is the sum of queueUsage.RecentlySelected over all nodes.
func queueWarning(q *adminapi.Queue, recentlySelected int) string {
	switch fill := fillWarning(q.FillRatio); {
	case fill == adminapi.WarningFull, fill != "" && q.MessageCount > 0: // Other queues can use up a shared limit.
		return fill
	case slices.ContainsFunc(q.Limits, func(l adminapi.QueueLimit) bool { return l.Drops && l.IsReached }):
		return adminapi.WarningDropsOldest
	case q.IsPaused:
		return adminapi.WarningPaused
	case q.MessageCount == 0, q.IsRetryQueue:
	case q.SubscriberCount == 0 && q.DeadLetterQueue == "":
		return adminapi.WarningDeadLetters
	case q.OutPerSecond > 0:
	case q.SubscriberCount == 0:
		return adminapi.WarningNoConsumers
	case q.Unacked > recentlySelected && q.OldestMessageAt != nil && time.Since(*q.OldestMessageAt) > maxUnackedAge:
		return adminapi.WarningNotAcknowledged
	}
	return ""
}
