package session

import (
	"bytes"
	"strings"

	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/internal/traffic"
	"github.com/natstomp/natstomp/router"
)

// local names a destination that exists on its connection only: /reply, /temp-queue or /temp-topic.
type local struct {
	pattern router.Pattern
	channel string
}

func localOf(route router.Route) local { return local{route.Pattern, route.Channel} }

// subscribeLocal is SUBSCRIBE to a local destination: nothing of it reaches NATS, and it is live at once. One that a
// reply-to of this connection brought into being is taken over.
func (c *Conn) subscribeLocal(f *frame.Frame, s *subscription) error {
	if err := headers.CheckSupported(f, headers.SubscribeReply); err != nil {
		return err
	}
	if durable, err := headers.Bool(f, "durable"); err != nil {
		return err
	} else if durable && s.route.Pattern == router.Reply {
		return clienterr.Newf("header durable on SUBSCRIBE is not supported; a reply address ends with its connection")
	}
	if old := c.locals[localOf(s.route)]; old != nil {
		if !old.implicit {
			return clienterr.Newf("destination %s is subscribed already on this connection", clienterr.Sanitize(s.destination))
		}
		c.forget(old)
		c.mu.Lock()
		old.heir = s
		c.mu.Unlock()
		if s.address = old.address; s.address != nil {
			s.address.Redirect(s.view(), s)
		}
	}
	c.putLocal(s)
	c.enroll(s)
	c.done(c.receiptOf(f))
	return nil
}

// isPrivate says whether a destination, as written, names a local pattern.
func isPrivate(destination []byte) bool {
	first, _, more := bytes.Cut(bytes.TrimPrefix(bytes.Trim(destination, " "), []byte{'/'}), []byte{'/'})
	return more && (string(first) == "reply" || string(first) == "temp-queue" || string(first) == "temp-topic")
}

// openReplyTo makes the reply-to of a SEND to others usable for them: a local destination of this connection is
// replaced by an address that any node routes here. What is no local destination passes as it is.
func (c *Conn) openReplyTo(f *frame.Frame) error {
	h := headers.ReplyTo(f)
	if h == nil || !isPrivate(h.Value) {
		return nil
	}
	route, err := c.env.Router.Parse(string(h.Value), router.Send)
	if err != nil {
		return err
	}
	if route.Pattern == router.Reply && rpc.IsAddress(route.Channel) {
		return nil // Somebody else's, passed on.
	}
	s, err := c.localFor(h.Value, route)
	if err != nil {
		return err
	}
	h.Value = []byte(s.reachable().String())
	return nil
}

// localFor is the subscription that a reply-to names. A /temp-queue or /temp-topic that is not subscribed comes into
// being with a private subscription whose id is the destination, as in RabbitMQ.
func (c *Conn) localFor(destination []byte, route router.Route) (*subscription, error) {
	if s := c.locals[localOf(route)]; s != nil {
		return s, nil
	}
	if route.Pattern == router.Reply {
		return nil, clienterr.Newf("header reply-to names %s, which is not subscribed on this connection", clienterr.Sanitize(destination))
	}
	if c.via == traffic.Local { // An answer would come to whoever publishes next.
		return nil, clienterr.Newf("header reply-to names %s, where Publish hears no answer; name a topic or a queue, and Subscribe to it", clienterr.Sanitize(destination))
	}
	key := string(destination)
	if _, taken := c.subs[key]; taken {
		return nil, clienterr.Newf("header reply-to names %s, which is the id of another subscription on this connection", clienterr.Sanitize(key))
	}
	if err := c.roomForSubscription(); err != nil {
		return nil, err
	}
	c.lastIndex++
	s := &subscription{conn: c, index: c.lastIndex, route: route, destination: egress(route, key, key), key: key, asked: key, implicit: true}
	s.begin()
	c.enroll(s)
	c.putLocal(s)
	return s, nil
}

func (c *Conn) putLocal(s *subscription) {
	if c.locals == nil {
		c.locals = make(map[local]*subscription)
	}
	c.locals[localOf(s.route)] = s
}

// reachable is the address of a local subscription, made when it is first needed.
func (s *subscription) reachable() backend.ReplyAddress {
	if s.address == nil {
		s.address = s.conn.env.Backend.OpenAddress(s.view(), s)
	}
	return s.address
}

// forget takes a subscription off the connection.
func (c *Conn) forget(s *subscription) {
	c.withdraw(s)
	if s.route.Pattern.IsPrivate() {
		delete(c.locals, localOf(s.route))
	}
	if s.noLocal {
		c.noLocal--
	}
}

// acceptReply hands over the answer to a request. false: the subscription has ended. An answer is never left out: where
// it finds no room the connection ends (limits.pending_bytes).
func (s *subscription) acceptReply(tail []byte, shared bool) bool {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.heir != nil {
		s = s.heir
	}
	if s.closed || c.failed.Load() || c.out.Closed {
		return false
	}
	if s.crowded(len(tail)) {
		c.tooSlow()
		return false
	}
	s.put(tail, shared, "")
	return true
}

// sendLocal is SEND to /reply, /temp-queue or /temp-topic: an answer, or a message to this connection's own address.
func (c *Conn) sendLocal(route router.Route, f *frame.Frame, done func(error)) error {
	channel, err := c.addressOf(route)
	if err != nil {
		return err
	}
	if channel == "" {
		return c.answer(route, f, done)
	}
	return c.sender.Address(channel, f.Headers, f.Body, done)
}

// checkLocal says whether a SEND to a local destination could be carried out now.
func (c *Conn) checkLocal(route router.Route) error {
	channel, err := c.addressOf(route)
	if err == nil && channel == "" {
		_, _, err = c.findRequest(route)
	}
	return err
}

// addressOf is the address that a SEND to a local destination goes to; empty for a request that this connection is to
// answer.
func (c *Conn) addressOf(route router.Route) (string, error) {
	switch {
	case route.Pattern == router.Reply && rpc.IsAddress(route.Channel):
		return route.Channel, nil
	case route.Pattern == router.Reply && strings.HasPrefix(route.Channel, requestMark):
		return "", nil
	}
	if s := c.locals[localOf(route)]; s != nil && route.Pattern != router.Reply {
		return s.reachable().Channel(), nil
	}
	if route.Pattern == router.Reply {
		return "", clienterr.Newf("destination %q is no reply address, only the reply-to of a MESSAGE can be answered", addressName(route))
	}
	return "", clienterr.Newf("destination %q is not subscribed on this connection; send answers to the reply-to of a MESSAGE", addressName(route))
}

// addressName is a local destination as text.
func addressName(route router.Route) string {
	return clienterr.Sanitize(route.Prefix() + route.Channel)
}
