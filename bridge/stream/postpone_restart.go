package stream

import (
	"slices"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
)

// A single node cannot leave retries to JetStream's timer, because its next start recreates the consumers of queues and
// requeues the unacked messages of durable subscriptions. It saves the due times with the watermarks instead, and
// postpones each message again when JetStream delivers it.

// RetryMarkerPrefix starts the IDs of the markers in which session queues store their retries. Unlike the markers of
// transactions, they outlast a restart.
const RetryMarkerPrefix = "retry."

type retryKey struct {
	ConsumerKey
	sequence uint64
}

// restoredRetries holds the retries of the previous run whose messages have not arrived yet.
type restoredRetries struct {
	lastDueAt int64    // in Unix nanoseconds; constant once messages arrive
	byKey     sync.Map // broker.Retry by retryKey
}

// RestoreRetries takes the result of Retries at the previous stop. Call it before Start.
func (c *Client) RestoreRetries(retries []broker.Retry) {
	restored := &c.dueTimers.restored
	for _, r := range retries {
		restored.byKey.Store(retryKey{ConsumerKey{r.Stream, r.Consumer}, r.Sequence}, r)
		restored.lastDueAt = max(restored.lastDueAt, r.DueAt)
	}
}

// take forgets the retry of a message, and returns its due time in Unix nanoseconds. It returns 0 if there is none.
func (r *restoredRetries) take(info *message.DeliveryInfo) (dueAt int64) {
	if r.lastDueAt == 0 || r.lastDueAt <= time.Now().UnixNano() {
		return 0
	}
	value, _ := r.byKey.LoadAndDelete(retryKey{ConsumerKey{info.Stream, info.Consumer}, info.Sequence})
	retry, _ := value.(broker.Retry)
	isNewSubscription := info.Consumer != DurableName && info.DeliveryCount == 1
	if isNewSubscription || info.StoredAt.UnixNano() > retry.SavedAt {
		return 0
	}
	return retry.DueAt
}

// Retries returns the messages of a single node whose redelivery delay has not ended. Call it after Stop.
func (c *Client) Retries() (retries []broker.Retry) {
	if c.cfg.Broker.IsShared() {
		return nil
	}
	now := time.Now().UnixNano()
	for _, r := range c.dueTimers.restored.byKey.Range {
		retries = append(retries, r.(broker.Retry))
	}
	for key, t := range c.dueTimers.byConsumer {
		postponed := slices.Clone(t.waiting)
		for _, p := range slices.Concat(t.unsent, t.added) {
			postponed = append(postponed, p.postponement)
		}
		for _, p := range postponed {
			if p.IsRetry {
				retries = append(retries, broker.Retry{
					Stream: key.Stream, Consumer: key.Consumer, Sequence: p.Sequence, DueAt: p.DueAt, SavedAt: now,
				})
			}
		}
	}
	return slices.DeleteFunc(retries, func(r broker.Retry) bool { return r.DueAt <= now })
}
