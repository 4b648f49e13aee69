package session

import (
	"strings"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/user"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
)

// subscribeUser is SUBSCRIBE to /user: the node hears what is for users anyway, and looks for their subscriptions.
func (c *Conn) subscribeUser(f *frame.Frame, s *subscription) error {
	if err := headers.CheckSupported(f, headers.SubscribeUser); err != nil {
		return err
	}
	if err := s.chooseOthers(f); err != nil {
		return err
	}
	if err := s.choose(f); err != nil {
		return err
	}
	receipt := c.receiptOf(f)
	s.awaitsReceipt = receipt != ""
	number := c.reserve(receipt, 0, s.release)
	c.enroll(s)
	c.settle(number, nil)
	return nil
}

// own gives a route of /user the subject of this session's user.
func (c *Conn) own(route router.Route) (router.Route, error) {
	if c.identity == "" {
		return route, clienterr.Newf("destinations below /user/ belong to a user, and this connection has no login")
	}
	return route.OfUser(c.identity)
}

// hearer is a subscription that a message for a user is for.
type hearer struct {
	sub   *subscription
	view  message.View
	topic bool // it is one to the message's topic
}

// hearing are the subscriptions of a session that a message is for.
func (c *Conn) hearing(m *user.Message) (list []hearer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.subs {
		switch {
		case s.route.Pattern == router.User && c.hearsUser(&s.route, m.Channel):
			list = append(list, hearer{s, s.view().Of(s.route), false})
		case m.Topic == "" || s.topic == nil || s.route.Wide && c.env.Router.Reserved(m.Topic):
		case router.Covers(s.route.Subject, m.Topic):
			list = append(list, hearer{s, s.view().Of(s.route), true})
		case s.parent != nil && s.parent.route.Subject == m.Topic:
			list = append(list, hearer{s, s.parent.view.Of(s.parent.route), true})
		}
	}
	return list
}

// hearsUser says whether a subscription to /user is for a channel: a wildcard tail is also for no token, if the client may read that.
func (c *Conn) hearsUser(route *router.Route, channel string) bool {
	if router.Covers(route.Channel, channel) {
		return true
	}
	above, tail := strings.CutSuffix(route.Channel, ".>")
	return tail && router.Covers(above, channel) && c.allowed(authz.Read, &router.Route{Pattern: router.User, Channel: channel})
}

// DeliverToUser passes m to the matching subscriptions of the connection and returns how many accepted it.
func (c *Conn) DeliverToUser(m *user.Message) (taken int) {
	for _, h := range c.hearing(m) {
		if tail, shared := m.Tail(h.view, h.topic); tail != nil && h.sub.DeliverTopic(tail, shared, m.Origin) {
			taken++
		}
	}
	return taken
}
