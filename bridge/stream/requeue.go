package stream

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
)

const (
	// fetchTimeout is the timeout for a no-wait pull, and for the API calls made while requeuing.
	fetchTimeout = 2 * time.Second
	// cancelPullRetryInterval is how often a stopped subscription tries again to cancel a pull that is still open.
	cancelPullRetryInterval = time.Second
	// flushTimeout limits the wait for a flush of the control connection. It also limits how long Requeue waits for an
	// external server to confirm the nacks.
	flushTimeout = 3 * time.Second
	// maxDeliveryInFlightTime is used when a pull is canceled. If the pull was sent or received a message within this
	// period, the server may have been in the middle of delivering more messages to it.
	maxDeliveryInFlightTime = time.Second
	// maxPauseAfterAckTimeout limits how long a subscription stops pulling after its client has missed an ack timeout.
	// The pause lets other subscriptions get the requeued messages.
	maxPauseAfterAckTimeout = 3 * time.Second
	// redeliveryMargin is how long that pause lasts beyond the due time of the messages.
	redeliveryMargin = 300 * time.Millisecond
)

// Stop ends the subscription and requeues its messages. The receiver must already refuse new messages.
//
// First the loop's goroutine closes the open pull (closePulls). The receiver refuses the messages that still arrive, so
// they collect in deliveriesToRequeue. Stop then calls takeUnacked once, to get the messages that the receiver had
// accepted, and nacks both groups together, in stream order (Client.Requeue). If the pull could not be closed, it is
// abandoned: requeueDeliveriesAfterStop requeues its messages later.
func (s *Subscription) Stop(takeUnacked func() []Delivery) {
	s.Halt()
	<-s.done
	s.stream.SendHeldAcks()
	s.stream.subscribers.Delete(s)
	s.stream.abandonedPulls.forget(s)
	s.deliveriesToRequeue = slices.Concat(takeUnacked(), s.deliveriesToRequeue)
	requeued := s.deliveriesToRequeue
	pullEnded := func() {}
	if s.isAwaitingMessages() {
		pullEnded = s.stream.abandonedPulls.add(s.consumer.Name)
	}
	s.requeueRefusedMessages()
	s.turn.member.Close() // Only now may a subscription that waits for a lingering pull begin.
	if s.link != nil {
		s.link.Leave(streamSequences(requeued))
	}
	s.member.Close()
	if s.OnStopped != nil {
		s.OnStopped()
	}
	if !s.canStillReceive() || !s.client.StartGoroutine(func() { s.requeueDeliveriesAfterStop(requeued, pullEnded) }) {
		s.closeInboxes((*nats.Subscription).Unsubscribe)
		pullEnded()
	}
}

// requeueUnseen adds a message that has not reached the client to the messages to requeue. unseenCount is how many
// earlier deliveries did not reach a client either. This node does not flag a redelivery if all of them were unseen.
func (s *Subscription) requeueUnseen(m *nats.Msg, info message.DeliveryInfo, unseenCount uint64) {
	d := newDelivery(m, info)
	d.subscription, d.unseenCount = s, unseenCount+1
	s.deliveriesToRequeue = append(s.deliveriesToRequeue, d)
}

// requeueRefusedMessages requeues the messages that the receiver did not accept.
func (s *Subscription) requeueRefusedMessages() {
	refusedDeliveries := s.deliveriesToRequeue
	s.deliveriesToRequeue, s.receiverFull = nil, false
	s.turn.trickle = trickle{}
	if err := s.client.Requeue(refusedDeliveries); err != nil {
		s.client.log.Warn("failed to requeue messages; they will be redelivered after the JetStream ack wait", "stream", s.stream.Name, "err", err)
	}
}

// requeueIfNoneInFlight requeues the messages that the receiver refused, but only when no more messages are in flight.
// Messages in flight would otherwise overtake the requeued ones.
func (s *Subscription) requeueIfNoneInFlight() {
	select {
	case <-s.stop: // The subscription is stopping, and Stop will requeue the refused messages.
	default:
		if len(s.messages) == 0 && !s.hasShortPull() && !s.receiver.IsClosed() {
			s.requeueRefusedMessages()
		}
	}
}

// requeueAfterAckTimeout nacks the messages whose ack timeout has expired, so that they can go to another subscription.
// JetStream serves the oldest pull request first, and could return the messages to this subscription. To prevent that,
// this subscription cancels its pulls and pauses until the messages are due for redelivery. The pause lasts at most
// maxPauseAfterAckTimeout. A client that has only skipped these messages is not paused.
func (s *Subscription) requeueAfterAckTimeout(timedOutDeliveries []Delivery) {
	isBusy := s.AckTimeout.IsBusy != nil && s.AckTimeout.IsBusy()
	if !isBusy && s.link == nil && s.isAwaitingMessages() {
		s.restartPulls()
		s.requeueIfNoneInFlight()
	}
	var maxDelay time.Duration
	for _, d := range timedOutDeliveries {
		delay := s.AckTimeout.RedeliveryDelay(d)
		if err := s.client.Nack(d, delay); err != nil {
			return // NATS is unavailable. JetStream redelivers the expired messages when its ack wait runs out.
		}
		maxDelay = max(maxDelay, delay)
	}
	if !isBusy && !s.DeliveryOptions.IsExclusive {
		s.retryTimer = time.After(min(maxDelay+redeliveryMargin, maxPauseAfterAckTimeout))
	}
}

// restartPulls cancels the open pulls, and prepares a new inbox for the next pull.
func (s *Subscription) restartPulls() {
	if s.closePulls(); !s.canStillReceive() {
		_ = s.openInbox() // openInbox fails only if the connection is closed.
	}
}

// canStillReceive reports whether a message may still arrive, for the latest pull or for one that seemed lost.
func (s *Subscription) canStillReceive() bool { return s.isAwaitingMessages() || len(s.oldInboxes) > 0 }

// closePulls ends the subscription's open pulls and closes their inboxes. canStillReceive stays true if that fails,
// because NATS does not respond or a client is subscribed to all subjects (see hasCatchAllSubscriber).
func (s *Subscription) closePulls() {
	if !s.client.cfg.Broker.ControlConn.IsConnected() { // Messages that were in flight are lost until the ack wait ends.
		s.closeInboxes((*nats.Subscription).Unsubscribe)
		s.receiveBufferedMessages()
		s.resetOutstandingPulls()
	} else if err := s.cancelPulls(); err != nil && !errors.Is(err, nats.ErrConnectionClosed) {
		s.client.log.Warn("failed to cancel pull request", "stream", s.stream.Name, "err", err)
	}
}

// cancelPulls ends the open pulls and receives all messages that the server sent for them. JetStream has no request to
// cancel a pull; it drops a pull when it notices that the inbox has no subscriber.
func (s *Subscription) cancelPulls() error {
	if err := s.awaitShortPull(); err != nil {
		return err
	}
	couldReceive := s.canStillReceive()
	if couldReceive {
		s.client.wildcardSubscribeMu.RLock()
		defer s.client.wildcardSubscribeMu.RUnlock()
		if hasCatchAllSub, err := s.client.hasCatchAllSubscriber(); err != nil || hasCatchAllSub {
			return err
		}
	}
	// Unsubscribe with Drain, which keeps receiving until the server has processed the request. A plain Unsubscribe
	// would drop the messages in flight, and they would stay unacked until the ack wait expires.
	s.closeInboxes((*nats.Subscription).Drain)
	if err := s.client.FlushControlConn(); err != nil {
		return err
	}
	s.receiveBufferedMessages()
	if !couldReceive {
		return nil
	}
	// Request the consumer info only for its side effect: the server drops the pulls whose inbox is closed. Without the
	// request, the server could try to deliver a requeued message to the closed inbox, and would then move that message
	// behind the others.
	_, err := s.client.cfg.Broker.ControlConn.Request(s.client.APIPrefix+"CONSUMER.INFO."+s.stream.Name+"."+s.consumer.Name, nil, fetchTimeout)
	if err == nil && s.isAwaitingMessages() && time.Since(s.lastActivityAt) < maxDeliveryInFlightTime {
		err = s.fetchUndelivered()
	}
	if err == nil && s.isAwaitingMessages() {
		// A client may have subscribed to all subjects meanwhile, which keeps the pull open. If so, reopen the inbox.
		if hasCatchAllSub, _ := s.client.hasCatchAllSubscriber(); hasCatchAllSub {
			s.sub, err = s.client.cfg.Broker.ControlConn.ChanSubscribe(s.inbox, s.messages)
			return err
		}
	}
	s.resetOutstandingPulls()
	return err
}

// closeInboxes calls unsubscribe for the current inbox and all old ones.
func (s *Subscription) closeInboxes(unsubscribe func(*nats.Subscription) error) {
	for _, sub := range append(s.oldInboxes, s.sub) {
		_ = unsubscribe(sub) // Unsubscribing fails only if the connection is closed.
	}
	s.oldInboxes = nil
}

// awaitShortPull receives messages until the open short pull, if there is one, has ended. Canceling it could break the
// order, because JetStream would redeliver its messages in flight ahead of older messages that are requeued later.
func (s *Subscription) awaitShortPull() error {
	s.receiveBufferedMessages()
	timeout := time.NewTimer(fetchTimeout)
	defer timeout.Stop()
	for s.hasShortPull() {
		select {
		case m := <-s.messages:
			s.receive(m)
		case <-timeout.C:
			return ErrTimeout
		}
	}
	return nil
}

// ListenOn subscribes to subject with nc.SubscribeConfirmed. Use it for subjects that may start with a wildcard.
//
// If nc is the connection for wildcard subscriptions, ListenOn first waits until no pull is being canceled.
func (c *Client) ListenOn(nc *broker.Conn, subject, queueGroup string, handler nats.MsgHandler, onReady func(error)) *nats.Subscription {
	if nc != c.cfg.Broker.WildcardConn {
		return nc.SubscribeConfirmed(subject, queueGroup, handler, onReady)
	}
	// Messages are published on another connection. Without this flush, the subscription could overtake and then
	// receive a message that its client has sent earlier.
	if conn := c.cfg.Broker.DataConn; conn.IsConnected() {
		_ = conn.FlushTimeout(time.Second)
	}
	c.wildcardSubscribeMu.Lock()
	c.unconfirmedWildcardSubCount.Add(1)
	c.wildcardSubscribeMu.Unlock()
	return nc.SubscribeConfirmed(subject, queueGroup, handler, func(err error) {
		c.unconfirmedWildcardSubCount.Add(-1)
		onReady(err)
	})
}

// hasCatchAllSubscriber reports whether any client is subscribed to all subjects, for example to /topic/> or, natively,
// to ">". While such a subscription exists, closing an inbox does not cancel its pull request. The server still sees a
// subscriber for the inbox, so it keeps sending messages there and counts them as delivered. The caller must hold
// wildcardSubscribeMu.
func (c *Client) hasCatchAllSubscriber() (bool, error) {
	if c.unconfirmedWildcardSubCount.Load() > 0 {
		return true, nil
	}
	// Only a subscription to all subjects can match a newly generated random subject.
	return c.HasSubscribers(c.cfg.Broker.ControlConn.NewInbox())
}

// receiveBufferedMessages handles all messages that have already arrived.
func (s *Subscription) receiveBufferedMessages() {
	for {
		select {
		case m := <-s.messages:
			s.receive(m)
		default:
			return
		}
	}
}

// fetchUndelivered fetches the messages that the server was about to send when the pull's inbox was closed. JetStream
// would redeliver them ahead of the client's older unacked messages. Fetching them allows all messages to be requeued
// together, in order. They may later be flagged as redelivered, because JetStream counts a first delivery even if it
// found the inbox closed.
//
// Two fetches are needed. The server handles pulls in order, so the response to the first fetch proves that it has
// noticed the closed inbox. The second fetch then gets the undelivered messages before any others.
func (s *Subscription) fetchUndelivered() error {
	handle, toDeliver := s.requeueFetched, map[uint64]*nats.Msg{}
	if s.isPausing { // See followPause.
		handle = func(m *nats.Msg, info message.DeliveryInfo) { toDeliver[info.Sequence] = m }
	}
	err := s.fetchAvailable(1, handle)
	if err == nil {
		err = s.fetchAvailable(s.outstandingMessages, handle)
	}
	// The first fetch may have returned a later message than the second.
	for _, sequence := range slices.Sorted(maps.Keys(toDeliver)) {
		s.pullsExceedCredit = true
		s.handleMessage(toDeliver[sequence])
	}
	return err
}

// requeueFetched adds a result of fetchAvailable to the messages to requeue.
func (s *Subscription) requeueFetched(m *nats.Msg, info message.DeliveryInfo) {
	s.consumer.messageSizeTracker.record(m.Size())
	s.requeueUnseen(m, info, s.client.Dispatch.TakeUnseenCount(&info))
}

// fetchAvailable fetches up to maxMessages messages without waiting, and calls handle for each.
func (s *Subscription) fetchAvailable(maxMessages int, handle func(*nats.Msg, message.DeliveryInfo)) error {
	ctx, cancel := context.WithTimeoutCause(context.Background(), fetchTimeout, ErrTimeout)
	defer cancel()
	req := FetchRequest{Stream: s.consumer.Source.Name, Consumer: s.consumer.Name, MaxMessages: maxMessages}
	err := s.client.Fetch(ctx, req, handle)
	if errors.Is(err, errPullStatus) || errors.Is(err, nats.ErrNoResponders) {
		return nil // No more messages are available.
	}
	return err
}
