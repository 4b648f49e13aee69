package sessionqueue

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/router"
)

// queue is what a node knows about one session queue. It outlives a subscription for as long as the queue holds
// messages, so that the next subscriber on this node continues exactly where the last one stopped. Node.mu guards all
// fields except subject.
type queue struct {
	subject    string
	subscriber *Subscription // nil if this node has none
	// standbys are the later subscriptions of the subscriber's connection, oldest first.
	standbys []*Subscription
	// lastUsedAt is the latest time at which the queue may have had a subscriber on any node.
	lastUsedAt time.Time
	// hasNewMessages is true if a message has arrived since the last usage notice.
	hasNewMessages bool
	position
	delivery, removal task
	// awaitingRemoval holds the callbacks to call once the messages acked so far have been removed.
	awaitingRemoval []func(error)
}

// position is the part of a queue's state that consists of stream sequences. Each of the queue's messages up to cursor
// is in unacked or is acked.
type position struct {
	// cursor is the highest sequence that has been delivered. The node reads the stream while newest > cursor.
	cursor, newest uint64
	// maybeDeliveredUpTo is the highest sequence that another node or an earlier process may have delivered.
	maybeDeliveredUpTo uint64
	unacked            map[uint64]struct{} // includes the requeued messages
	requeued           []requeuedMessage   // sorted by sequence
	acked              []uint64            // acked messages that have not been removed from the stream yet
	// retryAtBySeq holds the ends of the redelivery delays, including those of earlier subscribers. See retries.go.
	retryAtBySeq      map[uint64]time.Time
	hasUnsavedRetries bool
}

// requeuedMessage is a message that waits to be delivered again.
type requeuedMessage struct {
	seq           uint64
	deliveryCount uint64 // how often the message has reached a client
	dueAt         time.Time
}

// nameOf returns the name of a queue, given its subject in the stream.
func nameOf(subject string) string { return strings.TrimPrefix(subject, router.SessionSubjectPrefix) }

// getOrAddQueue returns the queue that has the given subject. The caller holds n.mu.
func (n *Node) getOrAddQueue(subject string) *queue {
	q := n.queues[nameOf(subject)]
	if q == nil {
		q = &queue{subject: subject, lastUsedAt: time.Now()}
		q.delivery, q.removal = task{queue: q, run: (*Node).deliverFromStream}, task{queue: q, run: (*Node).removeAcked}
		n.queues[nameOf(subject)] = q
	}
	return q
}

func (p *position) findRequeued(seq uint64) (index int, isFound bool) {
	return slices.BinarySearchFunc(p.requeued, seq, func(m requeuedMessage, seq uint64) int { return cmp.Compare(m.seq, seq) })
}

// requeue schedules an unacked message for redelivery. It ignores any other message.
func (p *position) requeue(m requeuedMessage) {
	_, isUnacked := p.unacked[m.seq]
	if i, isRequeued := p.findRequeued(m.seq); isUnacked && !isRequeued {
		p.requeued = slices.Insert(p.requeued, i, m)
	}
}

// removeRequeued undoes requeue. The message stays unacked.
func (p *position) removeRequeued(seq uint64) {
	if i, isRequeued := p.findRequeued(seq); isRequeued {
		p.requeued = slices.Delete(p.requeued, i, i+1)
	}
}

// nextRequeued returns the oldest requeued message that is due. If none is due, it returns the message that will be due
// first, or the zero value.
func (p *position) nextRequeued() (next requeuedMessage, isDue bool) {
	if len(p.requeued) == 0 {
		return next, false
	}
	now := time.Now()
	for i, m := range p.requeued {
		if !m.dueAt.After(now) {
			return m, true
		}
		if i == 0 || m.dueAt.Before(next.dueAt) {
			next = m
		}
	}
	return next, false
}

// firstNeededSeq returns the sequence before which all messages of the queue are acked.
func (p *position) firstNeededSeq() uint64 {
	first := p.cursor + 1
	for seq := range p.unacked {
		first = min(first, seq)
	}
	return first
}
