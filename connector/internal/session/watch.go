package session

import (
	"slices"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// This file tells operators which client holds a message, and what the client does with it.

// The values of queue.Event.Reason for a requeued message.
const (
	requeuedByNack         = "nack"
	requeuedByTimeout      = "timeout"
	requeuedByUnsubscribe  = "unsubscribe"
	requeuedByDisconnect   = "disconnect"
	requeuedByFailedCommit = "commit-failed"
	requeuedByFailedMove   = "dead-letter-failed"
)

// isWatched reports whether s, which may be nil, consumes from a queue that an operator is watching.
func (s *consumerSubscription) isWatched() bool {
	return s != nil && s.conn.env.Watches.IsWatched(s.route.Channel) && s.route.Pattern == router.Queues
}

// recordEvent reports an event for each of the deliveries, if the queue is watched. s may be nil.
func (s *consumerSubscription) recordEvent(kind queue.EventKind, reason string, deliveries ...stream.Delivery) {
	if !s.isWatched() {
		return
	}
	consumer := s.identify()
	for _, d := range deliveries {
		s.conn.env.Watches.Record(s.route.Channel, queue.Event{Kind: kind, Reason: reason, Delivery: d, Consumer: consumer})
	}
}

// recordDelivery reports a delivery, if the queue is watched. The caller holds conn.mu, so the ack cannot be reported
// first.
func (s *consumerSubscription) recordDelivery(headersAndBody []byte, d stream.Delivery) {
	if s.isWatched() {
		s.conn.env.Watches.Record(s.route.Channel, queue.Event{
			Kind: queue.Delivered, Delivery: d, Consumer: s.identify(), FrameTail: headersAndBody, Version: s.conn.encoding,
		})
	}
}

// identify describes the subscription, except for its node. It uses only fields that do not change.
func (s *consumerSubscription) identify() *queue.Consumer {
	c := s.conn
	return &queue.Consumer{
		ConnectionID: c.id, Username: c.identity.shownLogin, ConnectClientID: c.shownClientID(),
		RemoteAddr: c.netConn.RemoteAddr().String(), SubscriptionID: s.clientAssignedID(),
	}
}

// UnackedQuery asks which consumers hold some messages of a queue or a durable subscription. Nodes exchange it.
type UnackedQuery struct {
	// Either Queue, which is a channel, or DurableID is set.
	Queue, DurableID string
	// Sequences are the stream sequences of the messages, in ascending order.
	Sequences []uint64
}

// FindUnacked adds the messages of q that await an ACK from this connection to holders, keyed by their sequences.
func (c *Conn) FindUnacked(q *UnackedQuery, holders map[uint64]*queue.Consumer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for sub := range c.subs.all() {
		s := sub.consumer
		if s == nil || !s.consumesFrom(q) {
			continue
		}
		consumer := s.identify()
		for _, p := range s.pendingAcks {
			if _, isWanted := slices.BinarySearch(q.Sequences, p.delivery.Sequence); isWanted {
				holders[p.delivery.Sequence] = consumer
			}
		}
	}
}

// consumesFrom reports whether s belongs to the queue or the durable subscription of q. The caller holds conn.mu.
func (s *consumerSubscription) consumesFrom(q *UnackedQuery) bool {
	if q.DurableID == "" {
		return s.route.Pattern == router.Queues && s.route.Channel == q.Queue
	}
	pull, ok := s.pull.(*stream.Subscription)
	return ok && pull.DurableID == q.DurableID
}
