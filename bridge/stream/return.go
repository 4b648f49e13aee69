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
	// fetchTimeout bounds a fetch of what is there.
	fetchTimeout = 2 * time.Second
	// lingerCheck is how often a pull that could not be ended is tried again.
	lingerCheck = time.Second
	// leaveTimeout bounds each wait for the server at the end of a subscription.
	leaveTimeout = 3 * time.Second
	// lastMessages is how long after the last word from the server it may still be sending.
	lastMessages = time.Second
	// mostYield is how long a subscription whose client has timed out leaves the queue to others at most.
	mostYield = 3 * time.Second
)

// Stop ends pulling, after the receiver has begun to refuse. It returns when every message that the server sent to this
// subscription is either settled or back in the queue, together with what held takes from the receiver: all in stream
// order. held is called after the last delivery.
func (s *Subscription) Stop(held func() []Delivery) {
	s.Halt()
	<-s.done
	s.source.subs.Delete(s)
	s.refused = append(held(), s.refused...)
	s.putBack(true)
	if s.Stopped != nil {
		s.Stopped()
	}
	if s.isOpen() {
		s.c.Launch(s.linger)
	}
}

// putBack returns what was refused. Over: an exclusive queue passes to the next subscription then.
func (s *Subscription) putBack(over bool) {
	back := s.refused
	s.refused, s.crowded = nil, false
	resume := func() {}
	if len(back) > 0 {
		resume = s.pausePinned()
	}
	if err := s.c.GiveBack(back); err != nil {
		s.c.log.Warn("returning messages failed; they come back after the ack wait", "stream", s.source.Name, "err", err)
	}
	if over {
		s.unpin()
	}
	resume()
}

// giveBack returns what the receiver had no room for, when nothing more is on the way that would go before it.
func (s *Subscription) giveBack() {
	select {
	case <-s.stop: // Stop does it.
	default:
		if len(s.messages) == 0 && (s.outstanding == 0 || s.waiting) && !s.receiver.Ended() {
			s.putBack(false)
		}
	}
}

// passOn gives back what the client has held for too long, to others first: JetStream serves the oldest pull, so this subscription ends its own
// and asks again when the messages are back, or after mostYield.
func (s *Subscription) passOn(expired []Delivery) {
	shared := s.d.Policy != Exclusive
	if shared && s.outstanding > 0 {
		if s.leave(); !s.isOpen() {
			_ = s.listen() // Fails only when the connection is gone.
		}
		s.giveBack()
	}
	var longest time.Duration
	for _, d := range expired {
		delay := s.Hold.Delay(d)
		if err := s.c.Nack(d, delay); err != nil {
			return // NATS is away; they come again after the ack wait.
		}
		longest = max(longest, delay)
	}
	if shared {
		s.retry = time.After(min(longest+2*returnInterval, mostYield))
	}
}

// isOpen says that a pull may wait at the server.
func (s *Subscription) isOpen() bool { return s.outstanding > 0 || len(s.old) > 0 }

// leave ends the open pulls, so that no message is on its way to nobody. Where that fails, as it does while somebody listens to
// everything, linger sees to it.
func (s *Subscription) leave() {
	if !s.c.cfg.Broker.Control.IsConnected() { // Nothing is on the way over a link that is down.
		s.shut((*nats.Subscription).Unsubscribe)
		s.receiveAll()
		s.forget()
	} else if err := s.end(); err != nil && !errors.Is(err, nats.ErrConnectionClosed) {
		s.c.log.Warn("ending a pull failed", "stream", s.source.Name, "err", err)
	}
}

func (s *Subscription) end() error {
	if err := s.finish(); err != nil {
		return err
	}
	open := s.isOpen()
	if open {
		// No wide filter of this node may open between the question and the end of the pull: it would swallow a message.
		s.c.wideGate.RLock()
		defer s.c.wideGate.RUnlock()
		if overheard, err := s.c.overheard(); err != nil || overheard {
			return err
		}
	}
	// Drain keeps the places in the client until the server's last message is in the channel; a plain unsubscribe would strand what is
	// on the way (research: return of held messages).
	s.shut((*nats.Subscription).Drain)
	if err := s.c.FlushControl(); err != nil {
		return err
	}
	s.receiveAll()
	if !open {
		return nil
	}
	// Where the server notices the missing interest only at a message given back, it puts that message behind the others. Asking for
	// the consumer's state makes it look.
	_, err := s.c.cfg.Broker.Control.Request(s.c.API+"CONSUMER.INFO."+s.source.Name+"."+s.from.Name, nil, fetchTimeout)
	if err == nil && s.outstanding > 0 && time.Since(s.heard) < lastMessages {
		err = s.collect()
	}
	if err == nil && s.outstanding > 0 {
		if overheard, _ := s.c.overheard(); overheard { // Since a moment ago: the server may have kept the pull.
			s.sub, err = s.c.cfg.Broker.Control.ChanSubscribe(s.inbox, s.messages)
			return err
		}
	}
	s.forget()
	return err
}

// shut closes the inboxes.
func (s *Subscription) shut(one func(*nats.Subscription) error) {
	for _, sub := range append(s.old, s.sub) {
		_ = one(sub) // Fails only when the connection is gone, and then it is done.
	}
	s.old = nil
}

// finish reads a pull that takes what is there to its end, which comes by itself and soon: to take the interest away
// would let what is on the way be redelivered before what is given back.
func (s *Subscription) finish() error {
	s.receiveAll()
	limit := time.NewTimer(fetchTimeout)
	defer limit.Stop()
	for s.outstanding > 0 && !s.waiting {
		select {
		case m := <-s.messages:
			s.receive(m)
		case <-limit.C:
			return ErrTimeout
		}
	}
	return nil
}

// ListenOn is Listen of a connection. A filter that begins with a wildcard hears the inboxes of pulls too: it waits while one is being ended.
func (c *Client) ListenOn(nc *broker.Conn, subject, group string, receive nats.MsgHandler, live func(error)) *nats.Subscription {
	if nc != c.cfg.Broker.Wide {
		return nc.Listen(subject, group, receive, live)
	}
	c.wideGate.Lock()
	c.opening.Add(1)
	c.wideGate.Unlock()
	return nc.Listen(subject, group, receive, func(err error) {
		c.opening.Add(-1)
		live(err)
	})
}

// overheard says whether somebody listens to every subject, such as a subscription to /topic/> or a native one to >. Then
// the server believes that an inbox is wanted when it is not: it keeps the pull, and takes what it sends there for
// delivered. wideGate is held.
func (c *Client) overheard() (bool, error) {
	if c.opening.Load() > 0 {
		return true, nil
	}
	return c.Listens(c.cfg.Broker.Control.NewInbox()) // Nobody else listens to a subject that nobody knows.
}

// linger keeps the inboxes until the pulls that wait have ended, or can be ended, and gives back at once what they bring.
func (s *Subscription) linger() {
	defer s.forget()
	defer s.shut((*nats.Subscription).Unsubscribe)
	over := time.NewTimer(pullExpires + time.Second)
	defer over.Stop()
	tick := time.NewTicker(lingerCheck)
	defer tick.Stop()
	for s.isOpen() || len(s.refused) > 0 {
		select {
		case m := <-s.messages:
			s.receive(m)
		case <-tick.C:
			s.leave()
		case <-over.C:
			return
		case <-s.c.stop:
			return
		}
		if len(s.refused) > 0 && len(s.messages) == 0 {
			s.putBack(true)
		}
	}
}

// receiveAll handles what is in the channel.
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

// collect fetches what the server had decided to send when the interest went: it would otherwise be redelivered before
// everything that is given back, and so out of order. The server sends in order, so the answer to the first fetch says
// that it has noticed the loss; the second then gets what was lost before anything else.
func (s *Subscription) collect() error {
	if err := s.fetch(1); err != nil {
		return err
	}
	return s.fetch(s.outstanding)
}

// fetch takes up to so many messages that are there now, to be given back.
func (s *Subscription) fetch(messages int) error {
	inbox := s.c.cfg.Broker.Control.NewInbox()
	got := make(chan *nats.Msg, messages+1)
	sub, err := s.c.cfg.Broker.Control.ChanSubscribe(inbox, got)
	if err != nil {
		return err
	}
	defer sub.Unsubscribe() //nolint:errcheck // fails only when the connection is gone, and then it is done
	request := strconv.AppendInt([]byte(`{"no_wait":true,"batch":`), int64(messages), 10)
	if err := s.c.cfg.Broker.Control.PublishRequest(s.next(), inbox, append(append(request, s.group...), '}')); err != nil {
		return err
	}
	limit := time.NewTimer(fetchTimeout)
	defer limit.Stop()
	for range messages {
		select {
		case m := <-got:
			at, ok := message.PositionOf(m.Reply)
			if !ok {
				return nil // No more there.
			}
			s.sizes.delivered(m.Size())
			s.refused = append(s.refused, deliveryOf(m, at))
		case <-limit.C:
			return ErrTimeout
		}
	}
	return nil
}
