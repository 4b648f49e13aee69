package session

import (
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/router"
)

// maxGone bounds the ended subscriptions that a session remembers.
const maxGone = 256

// maxAckWait bounds x-ack-wait.
const maxAckWait = 24 * time.Hour

// subscribe is SUBSCRIBE. Its RECEIPT precedes the first MESSAGE.
func (c *Conn) subscribe(f *frame.Frame) error {
	destination, err := headers.Required(f, "destination")
	if err != nil {
		return err
	}
	if string(destination) == refreshDestination {
		return clienterr.Newf("destination %s takes a SEND with a new token, nothing comes from it", refreshDestination)
	}
	key, err := c.subscriptionKey(f, destination)
	if err != nil {
		return err
	}
	if old := c.subs[key]; old != nil && (!old.implicit || old.destination != string(destination)) {
		return clienterr.Newf("subscription %s is in use on this connection", clienterr.Sanitize(strings.TrimPrefix(key, "\x00")))
	}
	if err := headers.CheckSupported(f, headers.SubscribeAny); err != nil {
		return err
	}
	if err := c.roomForSubscription(); err != nil {
		return err
	}
	route, err := c.parse(destination, router.Subscribe)
	if err != nil {
		return err
	}
	if err := c.mayRead(&route, destination); err != nil {
		return err
	}
	if name, _, ok := router.ExchangeOf(route); ok && c.env.Exchanges[name] != nil && !c.env.Exchanges[name].AcceptsSubscribers() {
		return clienterr.Newf("the exchange %s passes each message on, and keeps none for subscriptions; subscribe to its destinations", clienterr.Sanitize(name))
	}
	if err := c.mayEnd(f, &route); err != nil {
		return err
	}
	s, err := c.newSubscription(f, key, route, string(destination))
	if err != nil {
		return err
	}
	if err := s.count(); err != nil {
		return err
	}
	if err := c.subscribeTo(f, s); err != nil {
		s.uncount()
		return err
	}
	return c.mayKeep(s) // Again: recheck did not know it when the right was looked up.
}

// subscribeTo is the part of SUBSCRIBE that depends on the pattern.
func (c *Conn) subscribeTo(f *frame.Frame, s *subscription) error {
	switch s.route.Pattern {
	case router.Queues:
		if topic, virtual := c.env.Router.VirtualTopic(s.route); virtual {
			return c.subscribeVirtual(f, s, topic)
		}
		return c.subscribeQueue(f, s)
	case router.Store:
		return c.subscribeStore(f, s)
	case router.Commands, router.Queries:
		return c.subscribeResponder(f, s)
	case router.Reply, router.TempQueue, router.TempTopic:
		return c.subscribeLocal(f, s)
	case router.User:
		return c.subscribeUser(f, s)
	}
	return c.subscribeTopic(f, s)
}

func (c *Conn) roomForSubscription() error {
	if most := c.env.Limits.Subscriptions; most > 0 && len(c.subs) >= most {
		return clienterr.Newf("too many subscriptions, limits.subscriptions is %d", most)
	}
	return nil
}

// subscriptionKey is the id; STOMP 1.0 may do without and is then known by its destination.
func (c *Conn) subscriptionKey(f *frame.Frame, destination []byte) (string, error) {
	id, ok := f.Lookup("id")
	switch {
	case ok && len(id) > 0:
		return string(id), nil
	case c.version == frame.V10:
		return "\x00" + string(destination), nil
	}
	_, err := headers.Required(f, "id")
	return "", err
}

func (c *Conn) newSubscription(f *frame.Frame, key string, route router.Route, destination string) (*subscription, error) {
	c.lastIndex++
	s := &subscription{conn: c, index: c.lastIndex, route: route, destination: egress(route, destination, key), key: key, asked: destination}
	ack, given := f.Lookup("ack")
	switch {
	case !given || string(ack) == "auto":
		s.mode = ackAuto
	case string(ack) == "client":
		s.mode = ackClient
	case string(ack) == "client-individual":
		s.mode = ackIndividual
	default:
		return nil, clienterr.Newf("header ack must be auto, client or client-individual, not %q", clienterr.Sanitize(ack))
	}
	s.begin()
	return s, nil
}

// egress is the destination header of the subscription's messages; empty: made from each message's subject. A 1.0
// subscriber without id gets exactly what it subscribed with.
func egress(route router.Route, destination, key string) string {
	switch {
	case strings.HasPrefix(key, "\x00"):
		return destination
	case route.Wildcard:
		return ""
	}
	return route.Spelled(destination)
}

func (c *Conn) subscribeTopic(f *frame.Frame, s *subscription) error {
	if stored, err := c.wantsStored(f); err != nil {
		return err
	} else if stored {
		return c.subscribeStore(f, s)
	}
	if err := headers.CheckSupported(f, headers.SubscribeTopic); err != nil {
		return err
	}
	group, err := headers.GroupName(f)
	if err != nil {
		return err
	}
	if err := s.chooseOthers(f); err != nil {
		return err
	}
	if err := s.choose(f); err != nil {
		return err
	}
	const excluded = "headers x-group and %s on SUBSCRIBE exclude each other; what this member does not take no other would get"
	switch {
	case group != "" && s.noLocal:
		return clienterr.Newf(excluded, "no-local")
	case group != "" && s.selector != nil:
		return clienterr.Newf(excluded, "selector")
	case group != "" && s.route.Filter != "":
		return clienterr.Newf("header x-group and # elsewhere than at the end of a key exclude each other; what this member does not take no other would get")
	}
	receipt := c.receiptOf(f)
	s.awaitsReceipt = receipt != ""
	number := c.reserve(receipt, 0, s.release)
	live := make(chan struct{})
	begun := stream.AfterAll(3, func(err error) {
		c.settle(number, err)
		close(live)
	})
	s.topic = c.env.Backend.SubscribeTopic(s.route, group, s.view(), s, begun)
	c.subscribeParent(s, group, func() { begun(nil) })
	c.enroll(s)
	begun(nil)
	if !s.ordered() {
		<-live // The SENDs that may follow must not overtake.
	}
	return nil
}

// chooseOthers reads whether the subscription is for what other connections send only.
func (s *subscription) chooseOthers(f *frame.Frame) error {
	for _, name := range []string{"no-local", "activemq.noLocal"} {
		asked, err := headers.Bool(f, name)
		if err != nil {
			return err
		}
		s.noLocal = s.noLocal || asked
	}
	if s.noLocal {
		s.conn.noLocal++
	}
	return nil
}

func (c *Conn) subscribeQueue(f *frame.Frame, s *subscription) error {
	if err := headers.CheckSupported(f, headers.SubscribeQueue); err != nil {
		return err
	}
	if browser, err := headers.Bool(f, "browser"); err != nil {
		return err
	} else if browser {
		return c.subscribeBrowser(f, s)
	}
	if err := headers.CheckSupported(f, headers.SubscribeQueueConsumer); err != nil {
		return err
	}
	set := resolve.QueueSettingFor(&c.env.Queues, s.route.Channel)
	options, err := c.queueOptions(f, s.route, set)
	if err != nil {
		return err
	}
	s.ackWait, s.maxDeliveries = set.AckTimeout, set.MaxDeliveries
	return c.share(f, s, c.openQueue(options))
}

// opener starts the pull of a subscription whose messages are settled on JetStream.
type opener func(router.Route, message.View, int, stream.Hold, stream.Receiver) (backend.Pull, error)

// openQueue starts the pull of a subscription on a queue, or on a consumer that exists.
func (c *Conn) openQueue(o bridge.QueueOptions) opener {
	return func(route router.Route, view message.View, room int, hold stream.Hold, r stream.Receiver) (backend.Pull, error) {
		return c.env.Backend.SubscribeQueue(route, view, room, hold, o, r)
	}
}

// share is SUBSCRIBE to what several clients may share: a queue, a durable subscription, a consumer that exists.
func (c *Conn) share(f *frame.Frame, s *subscription, open opener) error {
	var err error
	if s.prefetch, err = c.prefetch(f); err != nil {
		return err
	}
	if s.ackWait == 0 {
		s.ackWait, s.maxDeliveries = c.env.Queues.AckTimeout, c.env.Queues.MaxDeliveries
	}
	if wait, ok, err := headers.Milliseconds(f, "x-ack-wait", time.Second, maxAckWait); err != nil {
		return err
	} else if ok {
		s.ackWait = wait
	}
	s.explicit = true
	s.pending = make(map[uint64]pendingAck)
	receipt := c.receiptOf(f)
	s.awaitsReceipt = true
	number := c.reserve(receipt, 0, s.release)
	hold := stream.Hold{Check: holdCheck(s.ackWait), Delay: s.redeliveryDelay}
	pull, err := open(s.route, s.view(), s.prefetch, hold, s)
	if err != nil {
		c.settle(number, err)
		return errFailed
	}
	c.fetches(s, pull)
	c.enroll(s)
	c.settle(number, nil)
	return nil
}

// holdCheck is how often holding times are looked at: a tenth of them, within bounds.
func holdCheck(ackWait time.Duration) time.Duration {
	return min(max(ackWait/10, 100*time.Millisecond), 5*time.Second)
}

// prefetch is how many messages the subscription may hold.
func (c *Conn) prefetch(f *frame.Frame) (int, error) {
	most := c.env.Limits.Unacked
	if most == 0 {
		most = 1 << 16
	}
	n, asked, err := headers.Prefetch(f)
	switch {
	case !asked:
		n = c.env.Queues.Prefetch
	case n == 0:
		n = most // RabbitMQ: no limit.
	}
	return min(n, most), err
}

// unsubscribe is UNSUBSCRIBE. Its RECEIPT follows the last MESSAGE; what the client held is then on its way back.
func (c *Conn) unsubscribe(f *frame.Frame) error {
	s, err := c.named(f)
	if s == nil || hasDurables(s.route.Pattern) {
		if durable, derr := c.durableID(f); derr != nil {
			return derr
		} else if durable != nil {
			if _, byID := f.Lookup("id"); !byID {
				s = c.attached(f, *durable)
			}
			return c.deleteDurable(f, s, *durable)
		}
	}
	if err != nil {
		return err
	}
	c.remove(s)
	number := c.reserve(c.receiptOf(f), 0, nil)
	done := stream.AfterAll(2, func(error) { c.settle(number, nil) })
	c.background(func() { // Others do not wait for the hook.
		s.leave()
		done(nil)
	})
	s.unsubscribed()
	done(nil)
	return nil
}

// named is the subscription that an UNSUBSCRIBE names: by its id, or by its destination where no other has it.
func (c *Conn) named(f *frame.Frame) (*subscription, error) {
	if id, _ := f.Lookup("id"); len(id) > 0 {
		if s := c.subs[string(id)]; s != nil {
			return s, nil
		}
		return nil, clienterr.Newf("no subscription %s on this connection", clienterr.Sanitize(id))
	}
	destination, _ := f.Lookup("destination")
	if len(destination) == 0 {
		return nil, clienterr.Newf("%s needs a header id or destination", f.Command)
	}
	if s := c.subs["\x00"+string(destination)]; s != nil {
		return s, nil
	}
	route, err := c.parse(destination, router.Subscribe)
	if err != nil {
		return nil, err
	}
	var found *subscription
	for _, s := range c.subs {
		if s.route != route {
			continue
		}
		if found != nil {
			return nil, clienterr.Newf("several subscriptions to %s on this connection, UNSUBSCRIBE needs the header id of one", clienterr.Sanitize(destination))
		}
		found = s
	}
	if found == nil {
		return nil, clienterr.Newf("no subscription to %s on this connection", clienterr.Sanitize(destination))
	}
	return found, nil
}

// remember keeps which messages an ended subscription has delivered in a client mode: an ACK may cross the UNSUBSCRIBE.
func (c *Conn) remember(s *subscription) {
	c.mu.Lock()
	last := s.last
	c.mu.Unlock()
	if s.mode == ackAuto || last == 0 {
		return
	}
	if len(c.gone) >= maxGone {
		clear(c.gone)
		c.forgotten = c.lastIndex
	}
	c.gone[s.index] = last
}

// remove takes a subscription off the connection: it delivers nothing more. The caller tells the host program.
func (c *Conn) remove(s *subscription) {
	c.remember(s)
	c.forget(s)
	s.close()
}
