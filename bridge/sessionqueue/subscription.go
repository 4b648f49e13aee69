package sessionqueue

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// responseTimeout is how long to wait for another node to report that it has a queue's subscriber. Normally NATS
	// reports at once that no node listens. NATS cannot do so while some client subscribes to all subjects.
	responseTimeout = 500 * time.Millisecond
	// hasSubscriberResponse is that node's response.
	hasSubscriberResponse = "subscribed"
	// handoverTimeout is how long Stop waits for NATS before it lets another node take the queue.
	handoverTimeout = 2 * time.Second
)

// Subscription delivers the messages of a session queue to one receiver. Its methods are safe for concurrent use.
type Subscription struct {
	node       *Node
	queue      *queue
	receiver   stream.Receiver
	options    message.DeliveryOptions
	ackTimeout stream.AckTimeoutPolicy
	stopped    chan struct{} // closed when the queue is free for the next subscriber
	// awaitsCredit is true if the receiver had no room when it was last asked.
	awaitsCredit atomic.Bool
	isHalted     atomic.Bool
	// singleReadCount counts the calls of deliverNextFromLeader. Only the queue's delivery task uses it.
	singleReadCount int

	// Guarded by Node.mu.
	connID          string // the connection whose later subscriptions become standbys
	copySub         *nats.Subscription
	ackTimer        *time.Timer // nil while the client holds no message
	redeliveryTimer *time.Timer
}

// Subscribe starts delivering the messages of a session queue to r, which belongs to the connection connID. It waits
// for NATS, and returns ErrSecondSubscriber if another connection on any node subscribes to the queue. If the same
// connection does, the new subscription is a standby: it gets messages when the earlier ones have stopped.
//
// The receiver must have no credit until Subscribe has returned. The caller must call Stop on the result.
func (n *Node) Subscribe(
	route router.Route, connID string, options message.DeliveryOptions, ackTimeout stream.AckTimeoutPolicy, r stream.Receiver,
) (*Subscription, error) {
	if _, err := n.Stream(); err != nil {
		return nil, err
	}
	s := &Subscription{node: n, connID: connID, receiver: r, options: options, ackTimeout: ackTimeout, stopped: make(chan struct{})}
	if s.attachAsStandby(route.Subject) {
		return s, nil
	}
	if err := s.attach(route.Subject); err != nil {
		return nil, err
	}
	if err := s.start(); err != nil {
		s.detach()
		return nil, err
	}
	return s, nil
}

// attachAsStandby adds s to the queue's standbys if the subscriber has the same connection, and reports whether it did.
func (s *Subscription) attachAsStandby(subject string) bool {
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	q := s.node.queues[nameOf(subject)]
	if q == nil || q.subscriber == nil || q.subscriber.connID != s.connID {
		return false
	}
	s.queue, q.standbys = q, append(q.standbys, s)
	return true
}

// attach makes s the queue's subscriber on this node. If the previous subscriber is just leaving, attach waits until
// its unacked messages have been requeued.
func (s *Subscription) attach(subject string) error {
	n := s.node
	ctx, cancel := n.cfg.Streams.WithTimeout(n.cfg.Streams.PublishTimeout())
	defer cancel()
	for {
		n.mu.Lock()
		s.queue = n.getOrAddQueue(subject)
		previous := s.queue.subscriber
		if previous == nil {
			s.queue.subscriber = s
			n.subscriberCount++
		}
		n.mu.Unlock()
		if previous == nil {
			return nil
		}
		// A connection that is closing must not wait, because the previous subscription may belong to that connection.
		if !previous.receiver.IsClosed() || s.receiver.IsClosed() {
			return ErrSecondSubscriber
		}
		select {
		case <-previous.stopped:
		case <-ctx.Done():
			return ErrSecondSubscriber
		}
	}
}

// start claims the queue among the nodes, listens for new messages, and then looks for stored ones. In this order no
// message is missed.
func (s *Subscription) start() error {
	n, q := s.node, s.queue
	isTaken, err := n.hasRemoteSubscriber(q.subject)
	if err != nil {
		return err
	}
	if isTaken {
		return ErrSecondSubscriber
	}
	if err := s.listenForCopies(); err != nil {
		return err
	}
	last, err := n.getFromLeader(map[string]any{"last_by_subj": q.subject})
	if err == nil && last.seq > 0 {
		err = n.loadRetries(q)
	}
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	q.newest, q.maybeDeliveredUpTo = max(q.newest, last.seq), max(n.lastSeqAtStart, n.stream.Watermark.Sequence())
	if n.cfg.Broker.IsShared() {
		q.maybeDeliveredUpTo = last.seq
	}
	n.resumeDelivery(q)
	return nil
}

// listenForCopies subscribes to the queue's copy subject. It uses the data connection, where a copy arrives before the
// PubAck of its message. The limit on unconfirmed publishes therefore also limits the copies in flight.
func (s *Subscription) listenForCopies() error {
	n := s.node
	conn, subject, subscribedAt := n.cfg.Broker.DataConn, copySubjectPrefix+nameOf(s.queue.subject), time.Now()
	sub, err := conn.ChanSubscribe(subject, n.copies)
	if err != nil {
		return err
	}
	n.mu.Lock()
	s.copySub = sub
	n.mu.Unlock()
	if n.cfg.Broker.IsShared() {
		// The claim ends a subscription that did not respond in time, or that began on another node at the same moment.
		_ = conn.Publish(subject, []byte(n.id)) // If NATS is unavailable, the flush reports that.
		n.sendUsageNotice([]byte(nameOf(s.queue.subject)))
	}
	if err := conn.FlushTimeout(n.cfg.Streams.PublishTimeout()); err != nil {
		return err
	}
	return conn.CheckDenied(false, subject, subscribedAt)
}

// hasRemoteSubscriber asks the other nodes whether one of them has the queue's subscriber.
func (n *Node) hasRemoteSubscriber(subject string) (hasSubscriber bool, err error) {
	if !n.cfg.Broker.IsShared() {
		return false, nil
	}
	err = n.cfg.Streams.Retry(func(context.Context) error {
		response, err := n.cfg.Broker.ControlConn.Request(copySubjectPrefix+nameOf(subject), nil, responseTimeout)
		if errors.Is(err, nats.ErrNoResponders) || errors.Is(err, nats.ErrTimeout) {
			return nil
		}
		hasSubscriber = err == nil && string(response.Data) == hasSubscriberResponse
		return err
	})
	return hasSubscriber, err
}

// handleNodeMessage handles a message that a node has sent to the copy subject: the request of hasRemoteSubscriber, or
// the claim of listenForCopies.
func (s *Subscription) handleNodeMessage(m *nats.Msg) {
	switch {
	case s.receiver.IsClosed():
	case m.Reply != "":
		_ = m.Respond([]byte(hasSubscriberResponse)) // This fails only if NATS is unavailable.
	case string(m.Data) != s.node.id:
		s.receiver.NotifyFailure(ErrSecondSubscriber)
	}
}

// credit returns how many messages and bytes the receiver accepts. If it has no room, the next Wake resumes delivery.
func (s *Subscription) credit() (messages, bytes int) {
	if s.isHalted.Load() {
		return 0, 0
	}
	s.awaitsCredit.Store(true) // Set the flag first, so that no Wake is lost.
	messages, bytes = s.receiver.Credit(0)
	if messages > 0 {
		s.awaitsCredit.Store(false)
	}
	return messages, bytes
}

// Wake signals that the receiver may have room again. It does not block.
func (s *Subscription) Wake() {
	// A connection wakes all its subscriptions after each write, and a load is much cheaper than a swap.
	if s.awaitsCredit.Load() && s.awaitsCredit.Swap(false) {
		s.node.mu.Lock()
		s.node.schedule(&s.queue.delivery)
		s.node.mu.Unlock()
	}
}

// Halt stops further deliveries and returns immediately.
func (s *Subscription) Halt() { s.isHalted.Store(true) }

// Halted returns a closed channel. A message that is being read stays in the stream, so there is nothing to wait for.
func (s *Subscription) Halted() <-chan struct{} {
	halted := make(chan struct{})
	close(halted)
	return halted
}

// Stop ends the subscription and requeues the deliveries that takeUnacked returns. The receiver must be closed. With
// shared NATS, Stop waits briefly for NATS, so that a subscriber on another node does not get acked messages.
func (s *Subscription) Stop(takeUnacked func() []stream.Delivery) {
	n := s.node
	s.Halt()
	n.Requeue(takeUnacked(), nil)
	needsHandover := n.cfg.Broker.IsShared() && n.cfg.Broker.ControlConn.IsConnected()
	if needsHandover {
		ctx, cancel := n.cfg.Streams.WithTimeout(handoverTimeout)
		defer cancel()
		n.awaitRemoval(ctx, s.queue)
		n.sendUsageNotice([]byte(nameOf(s.queue.subject)))
	}
	s.detach()
	if needsHandover {
		_ = n.cfg.Broker.DataConn.FlushTimeout(handoverTimeout) // Otherwise the next subscriber waits for responseTimeout.
	}
}

// detach undoes attach and start, or attachAsStandby.
func (s *Subscription) detach() {
	isLast := s.handOver()
	if isLast && s.copySub != nil {
		_ = s.copySub.Unsubscribe() // This fails only if the connection is closed.
	}
	s.node.mu.Lock()
	defer s.node.mu.Unlock()
	for _, timer := range []*time.Timer{s.ackTimer, s.redeliveryTimer} {
		if timer != nil {
			timer.Stop()
		}
	}
	if isLast {
		s.queue.subscriber, s.queue.lastUsedAt = nil, time.Now()
		s.node.subscriberCount--
	}
	close(s.stopped)
}

// handOver leaves the queue to the other subscriptions of the same connection. If there are none, it returns true, and
// s stays the subscriber but accepts no more standbys.
func (s *Subscription) handOver() (isLast bool) {
	n, q := s.node, s.queue
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case q.subscriber != s:
		q.standbys = slices.DeleteFunc(q.standbys, func(other *Subscription) bool { return other == s })
	case len(q.standbys) > 0:
		q.subscriber = q.standbys[0]
		q.subscriber.copySub, q.standbys = s.copySub, slices.Delete(q.standbys, 0, 1)
		n.resumeDelivery(q)
	default:
		s.connID = ""
		return true
	}
	return false
}
