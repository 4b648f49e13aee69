// Package withhold decides how long a subscription keeps the dead letters that its client is not allowed to read.
//
// All subscriptions of a queue share one JetStream consumer, so a subscription cannot avoid fetching such messages. If
// it requeued each message at once, it would fetch that message again and never reach the later ones. The subscription
// therefore holds the messages while it continues to read, and requeues them together when it has no reason to read
// further. It then pauses, so that other subscriptions get the messages.
//
// In two cases the subscription postpones the messages instead, by nacking them with a [Delay], and does not pause:
//
//   - There are too many to read past. One user's dead letters would otherwise hide everyone else's.
//   - The queue is an ordinary one. Any of its producers can name it as a dead-letter target, and could otherwise slow
//     down its consumers for good with a single message.
package withhold

import "time"

const (
	// maxHoldTime limits how long messages are kept.
	maxHoldTime = time.Second
	// pauseFactor is the length of the pause in relation to the time for which messages were kept.
	pauseFactor = 4
	// idlePause is added to the pause if the queue has no other messages for the subscription.
	idlePause = 500 * time.Millisecond
	// minDelay and maxDelay bound the result of Delay.
	minDelay, maxDelay = 100 * time.Millisecond, 5 * time.Minute
)

// Delay returns how long to postpone a message that has been in its queue for the given time. The delay grows with age.
// A new message thus soon reaches an authorized client, while a message that stays unread causes less and less work.
func Delay(age time.Duration) time.Duration { return min(max(age/2, minDelay), maxDelay) }

// List holds the withheld messages of one subscription. The zero value is empty. It is not safe for concurrent use.
type List[T any] struct {
	messages []T
	since    time.Time
	timer    *time.Timer
}

// Add adds a message. wake is called from another goroutine when the messages are overdue, and must not block.
func (l *List[T]) Add(message T, wake func()) {
	if l.IsEmpty() {
		l.since, l.timer = time.Now(), time.AfterFunc(maxHoldTime, wake)
	}
	l.messages = append(l.messages, message)
}

// Len returns the number of withheld messages.
func (l *List[T]) Len() int { return len(l.messages) }

// IsEmpty reports whether no message is withheld.
func (l *List[T]) IsEmpty() bool { return len(l.messages) == 0 }

// IsOverdue reports whether the messages must be requeued, even if the subscription could read on.
func (l *List[T]) IsOverdue() bool { return !l.IsEmpty() && time.Since(l.since) >= maxHoldTime }

// Take empties the list. It returns the messages to requeue, and how long the subscription must then pause. isIdle is
// true if the subscription had room for more messages, but found none to deliver.
func (l *List[T]) Take(isIdle bool) (messages []T, pause time.Duration) {
	if l.IsEmpty() {
		return nil, 0
	}
	l.timer.Stop()
	messages, l.messages = l.messages, nil
	if pause = pauseFactor * min(time.Since(l.since), maxHoldTime); isIdle {
		pause += idlePause
	}
	return messages, pause
}
