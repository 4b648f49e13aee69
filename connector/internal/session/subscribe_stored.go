package session

import (
	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/ackwindow"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
)

// wantsStored says whether a SUBSCRIBE to a topic asks for what is stored of it. All others get what is sent from now on.
func (c *Conn) wantsStored(f *frame.Frame) (bool, error) {
	if start, err := headers.ReplayStart(f); err != nil || start != nil || headers.HasReplayEnd(f) {
		return true, err
	}
	id, err := c.durableID(f)
	return id != nil, err
}

// subscribeStore is SUBSCRIBE to what is stored of topics: durable, or ephemeral and ordered.
func (c *Conn) subscribeStore(f *frame.Frame, s *subscription) error {
	if err := headers.CheckSupported(f, headers.SubscribeStored); err != nil {
		return err
	}
	if to := s.route.Bound; to != nil && to.Consumer != "" {
		if err := headers.CheckSupported(f, headers.SubscribeBoundConsumer); err != nil {
			return err
		}
		return c.share(f, s, c.openQueue(bridge.QueueOptions{}))
	}
	if err := s.choose(f); err != nil {
		return err
	}
	start, err := headers.ReplayStart(f)
	if err != nil {
		return err
	}
	id, err := c.durableID(f)
	if err != nil {
		return err
	}
	if id == nil {
		return c.subscribeOrdered(f, s, start)
	}
	s.durable = *id
	return c.share(f, s, func(route router.Route, view message.View, room int, hold stream.Hold, r stream.Receiver) (backend.Pull, error) {
		if !c.awaitEarlier() {
			return nil, errFailed
		}
		return c.env.Backend.SubscribeDurable(route, c.storedAbove(s), *id, start, view, room, hold, r)
	})
}

// subscribeOrdered is an ephemeral subscription. ACK and NACK only move the window of prefetch-count, where that is given.
func (c *Conn) subscribeOrdered(f *frame.Frame, s *subscription, start *stream.Start) error {
	if err := headers.CheckSupported(f, headers.SubscribeReplay); err != nil {
		return err
	}
	end, err := headers.ReplayEnd(f)
	if err != nil {
		return err
	}
	if end.Destination = s.destination; s.destination == "" {
		end.Destination = s.asked
	}
	if start == nil {
		start = &stream.Start{}
		if end.Now {
			start.Kind = stream.StartFirst // What is stored from now on would be nothing.
		}
	}
	if s.mode != ackAuto {
		if s.prefetch, err = c.ackWindow(f); err != nil {
			return err
		}
	}
	s.awaitsReceipt = true
	number := c.reserve(c.receiptOf(f), 0, s.release)
	filters := []string(nil)
	if above := c.storedAbove(s); above != "" {
		filters = []string{s.route.Subject, above}
	}
	if !c.awaitEarlier() {
		return errFailed
	}
	pull, err := c.env.Backend.SubscribeOrdered(s.route, filters, *start, end, s.view(), s)
	if err != nil {
		c.settle(number, err)
		return errFailed
	}
	c.fetches(s, pull)
	c.enroll(s)
	c.settle(number, nil)
	return nil
}

// subscribeVirtual is SUBSCRIBE to the queue of a virtual topic of ActiveMQ's: a durable subscription of the topic that all who
// subscribe to the queue share.
func (c *Conn) subscribeVirtual(f *frame.Frame, s *subscription, topic router.Route) error {
	for _, scope := range []headers.Scope{headers.SubscribeQueue, headers.SubscribeQueueConsumer, headers.SubscribeVirtualTopic} {
		if err := headers.CheckSupported(f, scope); err != nil {
			return err
		}
	}
	id := bridge.DurableID{Name: s.route.Channel, Queue: true}
	return c.share(f, s, func(_ router.Route, view message.View, room int, hold stream.Hold, r stream.Receiver) (backend.Pull, error) {
		if !c.awaitEarlier() {
			return nil, errFailed
		}
		return c.env.Backend.SubscribeDurable(topic, "", id, nil, view, room, hold, r)
	})
}

// fetches notes what fetches the messages of a subscription.
func (c *Conn) fetches(s *subscription, p backend.Pull) {
	c.mu.Lock()
	s.pull = p
	c.queues[s] = struct{}{}
	c.mu.Unlock()
	c.queueSubs.Add(1)
}

// ackWindow is how many messages an ephemeral subscription in a client mode may have delivered and not acknowledged; 0:
// any number. An ACK has no other effect there, so without prefetch-count nobody who does not acknowledge is held up.
func (c *Conn) ackWindow(f *frame.Frame) (int, error) {
	n, _, err := headers.Prefetch(f)
	return min(n, ackwindow.Size), err
}

// DeliverStored implements bridge.StoreReceiver.
func (s *subscription) DeliverStored(tail []byte) bool {
	defer s.recovered()
	c := s.conn
	c.mu.Lock()
	taken := !s.closed && !c.failed.Load() && !c.out.Closed
	if taken {
		if s.mode != ackAuto {
			s.window.Add(s.last + 1)
		}
		c.out.Commit(frame.Message, 1, append(s.appendHead(c.out.Buffer(s.headRoom()+len(tail)), ""), tail...))
	}
	c.mu.Unlock()
	if taken {
		c.kick()
		c.traceDelivery(tail)
	}
	return taken
}

// mayEnd refuses that on subscriptions that share messages with others, or hear them live.
func (c *Conn) mayEnd(f *frame.Frame, route *router.Route) error {
	if !headers.HasReplayEnd(f) {
		return nil
	}
	browser, err := headers.Bool(f, "browser")
	if err != nil || route.Pattern == router.Queues && browser {
		return err
	}
	id, err := c.durableID(f)
	if err != nil || hasDurables(route.Pattern) && id == nil && (route.Bound == nil || route.Bound.Consumer == "") {
		return err
	}
	return clienterr.Newf("headers x-end and x-limit are for what a client reads for itself, a queue with browser or a stored topic without a durable name")
}
