package stream

import (
	"errors"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
)

const (
	// fetchTimeout is the timeout for a no-wait pull, and for the API calls made while requeuing.
	fetchTimeout = 2 * time.Second
	// cancelRetryInterval is how often a stopped subscription tries again to cancel a pull that is still open.
	cancelRetryInterval = time.Second
	// flushTimeout limits the wait for a flush of the control connection, and for a requeue on an external server.
	flushTimeout = 3 * time.Second
	// inFlightPeriod is how long after the last activity on a pull the server may still have been sending messages.
	inFlightPeriod = time.Second
	// maxPauseAfterAckTimeout limits how long a subscription stops pulling after its client has missed an ack timeout.
	// The pause lets other subscriptions get the requeued messages.
	maxPauseAfterAckTimeout = 3 * time.Second
)

// Stop stops pulling and requeues, in stream order, the client's unacked messages and those that were still in flight.
// After the last delivery, Stop calls takeUnacked to get the client's unacked messages. The receiver must already
// refuse new messages. If a pull cannot be canceled, a background goroutine requeues any messages that the pull still
// delivers.
func (s *Subscription) Stop(takeUnacked func() []Delivery) {
	s.Halt()
	<-s.done
	s.stream.subs.Delete(s)
	s.toRequeue = append(takeUnacked(), s.toRequeue...)
	s.requeueRefused(true)
	if s.OnStopped != nil {
		s.OnStopped()
	}
	if s.hasOpenPull() {
		s.client.Launch(s.requeueDeliveriesAfterStop)
	}
}

// requeueRefused requeues the messages that the receiver did not accept. If stopping is true, it also hands an
// exclusive queue over to the next subscription.
func (s *Subscription) requeueRefused(stopping bool) {
	refused := s.toRequeue
	s.toRequeue, s.receiverFull = nil, false
	resume := func() {}
	if len(refused) > 0 {
		resume = s.pauseIfPinned()
	}
	if err := s.client.Requeue(refused); err != nil {
		s.client.log.Warn("returning messages failed; they come back after the ack wait", "stream", s.stream.Name, "err", err)
	}
	if stopping {
		s.unpin()
	}
	resume()
}

// requeueIfIdle requeues the messages that the receiver refused, but only when no more messages are in flight. Messages
// in flight would otherwise overtake the requeued ones.
func (s *Subscription) requeueIfIdle() {
	select {
	case <-s.stop: // The subscription is stopping, and Stop will requeue the refused messages.
	default:
		if len(s.messages) == 0 && (s.outstanding == 0 || s.hasWaitingPull) && !s.receiver.IsClosed() {
			s.requeueRefused(false)
		}
	}
}

// requeueExpired nacks the messages whose ack timeout has expired, and gives other subscriptions the first chance to
// get them. JetStream serves the oldest pull first, so this subscription cancels its pulls. It pulls again when the
// messages are due for redelivery, or at the latest after maxPauseAfterAckTimeout.
func (s *Subscription) requeueExpired(expired []Delivery) {
	isShared := s.consumer.Policy != Exclusive
	if isShared && s.outstanding > 0 {
		if s.closePulls(); !s.hasOpenPull() {
			_ = s.openInbox() // openInbox fails only if the connection is closed.
		}
		s.requeueIfIdle()
	}
	var maxDelay time.Duration
	for _, d := range expired {
		delay := s.AckTimeout.RedeliveryDelay(d)
		if err := s.client.Nack(d, delay); err != nil {
			return // NATS is unavailable. JetStream redelivers the expired messages when its ack wait runs out.
		}
		maxDelay = max(maxDelay, delay)
	}
	if isShared {
		s.retryTimer = time.After(min(maxDelay+2*nackFlushInterval, maxPauseAfterAckTimeout))
	}
}

// hasOpenPull reports whether the server may still have a pull of this subscription.
func (s *Subscription) hasOpenPull() bool { return s.outstanding > 0 || len(s.oldInboxes) > 0 }

// closePulls cancels the open pulls so that the server sends no message to a closed inbox. Pulls cannot be canceled
// while some NATS client is subscribed to all subjects; hasOpenPull then remains true.
func (s *Subscription) closePulls() {
	if !s.client.cfg.Broker.Control.IsConnected() { // No messages are in flight while the connection is down.
		s.closeInboxes((*nats.Subscription).Unsubscribe)
		s.receiveAll()
		s.forgetPulls()
	} else if err := s.cancelPulls(); err != nil && !errors.Is(err, nats.ErrConnectionClosed) {
		s.client.log.Warn("ending a pull failed", "stream", s.stream.Name, "err", err)
	}
}

// cancelPulls ends the open pulls and receives all messages that the server sent for them. JetStream has no request to
// cancel a pull; it drops a pull when it notices that the inbox has no subscriber.
func (s *Subscription) cancelPulls() error {
	if err := s.awaitNoWaitPull(); err != nil {
		return err
	}
	wasOpen := s.hasOpenPull()
	if wasOpen {
		// Keep this node from subscribing to all subjects until the pull is canceled. Such a subscription would also
		// match the pull's closed inbox, and would swallow a queue message sent there.
		s.client.wildcardMu.RLock()
		defer s.client.wildcardMu.RUnlock()
		if hasCatchAll, err := s.client.hasCatchAllSubscriber(); err != nil || hasCatchAll {
			return err
		}
	}
	// Drain keeps receiving until the server has processed the unsubscribe. A plain Unsubscribe would drop the messages
	// in flight, and they would stay unacked until the ack wait expires.
	s.closeInboxes((*nats.Subscription).Drain)
	if err := s.client.FlushControl(); err != nil {
		return err
	}
	s.receiveAll()
	if !wasOpen {
		return nil
	}
	// Requesting the consumer info makes the server notice now that the inbox is closed. Otherwise the server would
	// notice only when it tried to deliver a requeued message there, and would move that message behind the others.
	_, err := s.client.cfg.Broker.Control.Request(s.client.APIPrefix+"CONSUMER.INFO."+s.stream.Name+"."+s.consumer.Name, nil, fetchTimeout)
	if err == nil && s.outstanding > 0 && time.Since(s.lastActivity) < inFlightPeriod {
		err = s.fetchUndelivered()
	}
	if err == nil && s.outstanding > 0 {
		// A client may have subscribed to all subjects just now. The server then still sees a subscriber for the closed
		// inbox and keeps the pull open, so subscribe to the inbox again.
		if hasCatchAll, _ := s.client.hasCatchAllSubscriber(); hasCatchAll {
			s.sub, err = s.client.cfg.Broker.Control.ChanSubscribe(s.inbox, s.messages)
			return err
		}
	}
	s.forgetPulls()
	return err
}

// closeInboxes calls unsubscribe for the current inbox and all old ones.
func (s *Subscription) closeInboxes(unsubscribe func(*nats.Subscription) error) {
	for _, sub := range append(s.oldInboxes, s.sub) {
		_ = unsubscribe(sub) // Unsubscribing fails only if the connection is closed.
	}
	s.oldInboxes = nil
}

// awaitNoWaitPull receives messages until an open no-wait pull has ended, which happens quickly. If its inbox were
// closed instead, the messages in flight would be redelivered ahead of the requeued ones.
func (s *Subscription) awaitNoWaitPull() error {
	s.receiveAll()
	timeout := time.NewTimer(fetchTimeout)
	defer timeout.Stop()
	for s.outstanding > 0 && !s.hasWaitingPull {
		select {
		case m := <-s.messages:
			s.receive(m)
		case <-timeout.C:
			return ErrTimeout
		}
	}
	return nil
}

// ListenOn subscribes to subject with nc.SubscribeConfirmed. If nc is the wildcard connection, ListenOn first waits for
// any pull that is being canceled. A subject that starts with a wildcard also matches the pull's inbox, so the new
// subscription could swallow a queue message.
func (c *Client) ListenOn(nc *broker.Conn, subject, group string, receive nats.MsgHandler, onReady func(error)) *nats.Subscription {
	if nc != c.cfg.Broker.Wildcard {
		return nc.SubscribeConfirmed(subject, group, receive, onReady)
	}
	c.wildcardMu.Lock()
	c.unconfirmedWildcardSubs.Add(1)
	c.wildcardMu.Unlock()
	return nc.SubscribeConfirmed(subject, group, receive, func(err error) {
		c.unconfirmedWildcardSubs.Add(-1)
		onReady(err)
	})
}

// hasCatchAllSubscriber reports whether any client is subscribed to all subjects, for example to /topic/> or, natively,
// to ">". The server then sees a subscriber for a closed inbox, keeps serving its pull, and counts those messages as
// delivered. The caller must hold wildcardMu.
func (c *Client) hasCatchAllSubscriber() (bool, error) {
	if c.unconfirmedWildcardSubs.Load() > 0 {
		return true, nil
	}
	// Only a subscription to all subjects can match a newly generated random subject.
	return c.HasSubscribers(c.cfg.Broker.Control.NewInbox())
}

// requeueDeliveriesAfterStop runs if Stop could not cancel a pull. It keeps the inboxes open and requeues every message
// that arrives. It returns when the pulls have expired or have been canceled.
func (s *Subscription) requeueDeliveriesAfterStop() {
	defer s.forgetPulls()
	defer s.closeInboxes((*nats.Subscription).Unsubscribe)
	deadline := time.NewTimer(pullExpiry + time.Second)
	defer deadline.Stop()
	tick := time.NewTicker(cancelRetryInterval)
	defer tick.Stop()
	for s.hasOpenPull() || len(s.toRequeue) > 0 {
		select {
		case m := <-s.messages:
			s.receive(m)
		case <-tick.C:
			s.closePulls()
		case <-deadline.C:
			return
		case <-s.client.stop:
			return
		}
		if len(s.toRequeue) > 0 && len(s.messages) == 0 {
			s.requeueRefused(true)
		}
	}
}

// receiveAll handles all messages that have already arrived.
func (s *Subscription) receiveAll() {
	for {
		select {
		case m := <-s.messages:
			s.receive(m)
		default:
			return
		}
	}
}

// fetchUndelivered fetches the messages that the server was about to send when the inbox closed, so that they can be
// requeued in order. Otherwise they would be redelivered ahead of the requeued messages.
//
// Two fetches are needed. The server sends in order, so the response to the first fetch proves that the server has
// noticed the closed inbox. The second fetch then gets the undelivered messages before any others.
func (s *Subscription) fetchUndelivered() error {
	if err := s.fetchForRequeue(1); err != nil {
		return err
	}
	return s.fetchForRequeue(s.outstanding)
}

// fetchForRequeue fetches up to maxMessages messages without waiting, and adds them to the list of messages to requeue.
func (s *Subscription) fetchForRequeue(maxMessages int) error {
	inbox := s.client.cfg.Broker.Control.NewInbox()
	responses := make(chan *nats.Msg, maxMessages+1)
	sub, err := s.client.cfg.Broker.Control.ChanSubscribe(inbox, responses)
	if err != nil {
		return err
	}
	defer sub.Unsubscribe() //nolint:errcheck // fails only if the connection is closed
	request := strconv.AppendInt([]byte(`{"no_wait":true,"batch":`), int64(maxMessages), 10)
	if err := s.client.cfg.Broker.Control.PublishRequest(s.pullSubject(), inbox, append(append(request, s.policyFields...), '}')); err != nil {
		return err
	}
	timeout := time.NewTimer(fetchTimeout)
	defer timeout.Stop()
	for range maxMessages {
		select {
		case m := <-responses:
			info, ok := message.ParseAckSubject(m.Reply)
			if !ok {
				return nil // A status means that no more messages are available.
			}
			s.messageSizes.record(m.Size())
			s.toRequeue = append(s.toRequeue, newDelivery(m, info))
		case <-timeout.C:
			return ErrTimeout
		}
	}
	return nil
}
