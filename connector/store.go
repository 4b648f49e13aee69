package connector

import (
	"slices"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// Headers that a stored topic does not honour, with what to do instead.
var (
	unsupportedOnStore = map[string]string{
		"x-dedup-id":           "a stored topic does not suppress duplicates, use /queue",
		"_AMQ_DUPL_ID":         "a stored topic does not suppress duplicates, use /queue",
		"expires":              "messages of a stored topic are kept for store.max_age",
		"expiration":           "messages of a stored topic are kept for store.max_age",
		"x-delay":              "messages of a stored topic are not delayed, use /queue",
		"AMQ_SCHEDULED_DELAY":  "messages of a stored topic are not delayed, use /queue",
		"AMQ_SCHEDULED_TIME":   "messages of a stored topic are not delayed, use /queue",
		"AMQ_SCHEDULED_PERIOD": "a message is stored once, repeat the SEND",
		"AMQ_SCHEDULED_REPEAT": "a message is stored once, repeat the SEND",
		"AMQ_SCHEDULED_CRON":   "a message is stored once, repeat the SEND",
	}
	notOnStore = map[string]string{
		"browser":                      "reading a stored topic takes nothing away, use x-start with first",
		"auto-delete":                  "a subscription that is not durable ends with its connection, a durable one with UNSUBSCRIBE",
		"activemq.maximumRedeliveries": "the server decides, see queues.max_deliveries",
		"activemq.exclusive":           "exclusive consumers are for queues",
		"activemq.priority":            "prioritised consumers are for queues",
		"x-group":                      "the connections that attach to one durable subscription share its messages",
		"no-local":                     "no-local is for subscriptions that are neither durable nor replayed",
		"activemq.noLocal":             "no-local is for subscriptions that are neither durable nor replayed",
	}
	notOnVirtual = map[string]string{
		"browser":     "the queue of a virtual topic cannot be browsed, use a queue",
		"auto-delete": "the queue of a virtual topic stays until an operator deletes it",
		"x-expires":   "the queue of a virtual topic stays until an operator deletes it",

		"activemq.exclusive": "consumers share the queue of a virtual topic, use a queue",
		"activemq.priority":  "consumers share the queue of a virtual topic, use a queue",
		"x-priority":         "consumers share the queue of a virtual topic, use a queue",
	}
	notEphemeral = map[string]string{
		"x-ack-wait": "only a durable subscription waits for an ACK",
	}
	notOnBoundConsumer = map[string]string{
		"selector":                  "the destination is bound to a consumer, whose messages are for all who read from it",
		"x-start":                   "the destination is bound to a consumer, which has its own start",
		"x-stream-offset":           "the destination is bound to a consumer, which has its own start",
		"durable":                   "the destination is bound to a consumer, which is durable by itself",
		"durable-subscription-name": "the destination is bound to a consumer, which is durable by itself",
		"activemq.subscriptionName": "the destination is bound to a consumer, which is durable by itself",
		"activemq.subcriptionName":  "the destination is bound to a consumer, which is durable by itself",
	}
)

// wantsStored says whether a SUBSCRIBE to a topic asks for what is stored of it. All others get what is sent from now on.
func (c *conn) wantsStored(f *frame.Frame) (bool, error) {
	if start, err := startOf(f); err != nil || start != nil || hasEnd(f) {
		return true, err
	}
	id, err := c.durableOf(f)
	return id != nil, err
}

// subscribeStore is SUBSCRIBE to what is stored of topics: durable, or ephemeral and ordered.
func (c *conn) subscribeStore(f *frame.Frame, s *subscription) error {
	if err := unsupported(f, notOnStore); err != nil {
		return err
	}
	if to := s.route.Bound; to != nil && to.Consumer != "" {
		if err := unsupported(f, notOnBoundConsumer); err != nil {
			return err
		}
		return c.share(f, s, c.openQueue(bridge.QueueOptions{}))
	}
	if err := s.choose(f); err != nil {
		return err
	}
	start, err := startOf(f)
	if err != nil {
		return err
	}
	id, err := c.durableOf(f)
	if err != nil {
		return err
	}
	if id == nil {
		return c.subscribeOrdered(f, s, start)
	}
	s.durable = *id
	return c.share(f, s, func(route router.Route, view message.View, room int, hold stream.Hold, r stream.Receiver) (pull, error) {
		if !c.awaitEarlier() {
			return nil, errFailed
		}
		return c.srv.backend.SubscribeDurable(route, c.storedAbove(s), *id, start, view, room, hold, r)
	})
}

// subscribeOrdered is an ephemeral subscription. ACK and NACK only move the window of prefetch-count, where that is given.
func (c *conn) subscribeOrdered(f *frame.Frame, s *subscription, start *stream.Start) error {
	if err := unsupported(f, notEphemeral); err != nil {
		return err
	}
	end, err := endOf(f)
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
	pull, err := c.srv.backend.SubscribeOrdered(s.route, filters, *start, end, s.view(), s)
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
func (c *conn) subscribeVirtual(f *frame.Frame, s *subscription, topic router.Route) error {
	for _, names := range []map[string]string{notOnQueue, notOnConsumer, notOnVirtual} {
		if err := unsupported(f, names); err != nil {
			return err
		}
	}
	id := bridge.DurableID{Name: s.route.Channel, Queue: true}
	return c.share(f, s, func(_ router.Route, view message.View, room int, hold stream.Hold, r stream.Receiver) (pull, error) {
		if !c.awaitEarlier() {
			return nil, errFailed
		}
		return c.srv.backend.SubscribeDurable(topic, "", id, nil, view, room, hold, r)
	})
}

// fetches notes what fetches the messages of a subscription.
func (c *conn) fetches(s *subscription, p pull) {
	c.mu.Lock()
	s.pull = p
	c.queues[s] = struct{}{}
	c.mu.Unlock()
	c.queueSubs.Add(1)
}

// ackWindow is how many messages an ephemeral subscription in a client mode may have delivered and not acknowledged; 0:
// any number. An ACK has no other effect there, so without prefetch-count nobody who does not acknowledge is held up.
func (c *conn) ackWindow(f *frame.Frame) (int, error) {
	n, _, err := prefetchOf(f)
	return min(n, topicWindowSize), err
}

// DeliverStored implements bridge.StoreReceiver.
func (s *subscription) DeliverStored(tail []byte) bool {
	defer s.recovered()
	c := s.conn
	c.mu.Lock()
	taken := !s.closed && !c.failed.Load() && !c.out.closed
	if taken {
		if s.mode != ackAuto {
			s.window.issue(s.last + 1)
		}
		c.out.keep(frame.Message, 1, append(s.appendHead(c.out.tail(s.headRoom()+len(tail)), ""), tail...))
	}
	c.mu.Unlock()
	if taken {
		c.kick()
		c.traceDelivery(tail)
	}
	return taken
}

// mayKeep returns what says whether a durable subscription may have NATS keep a subject (destinations.durable_topics).
func (s *Server) mayKeep() func(subject string) bool {
	topics := subjectsOf(s.router, s.cfg.Destinations.DurableTopics)
	return func(subject string) bool {
		if len(topics) == 0 {
			return !s.broker.External()
		}
		return slices.ContainsFunc(topics, func(topic string) bool { return router.Covers(topic, subject) })
	}
}
