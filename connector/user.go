package connector

import (
	"context"
	"errors"
	"fmt"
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
func (c *conn) subscribeUser(f *frame.Frame, s *subscription) error {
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
func (c *conn) own(route router.Route) (router.Route, error) {
	if c.identity == "" {
		return route, clienterr.Newf("destinations below /user/ belong to a user, and this connection has no login")
	}
	return route.OfUser(c.identity)
}

// roll is the sessions of clients, by their ids and by the names of their users. It is guarded by Server.mu.
type roll struct {
	ids   map[string]*conn
	users map[string]map[*conn]struct{}
}

func newRoll() roll { return roll{make(map[string]*conn), make(map[string]map[*conn]struct{})} }

// enlist puts a session on the roll.
func (s *Server) enlist(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.roll.ids[c.id] = c
	if c.identity == "" {
		return
	}
	if s.roll.users[c.identity] == nil {
		s.roll.users[c.identity] = make(map[*conn]struct{})
	}
	s.roll.users[c.identity][c] = struct{}{}
}

// delist undoes enlist.
func (s *Server) delist(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.roll.ids, c.id)
	delete(s.roll.users[c.identity], c)
	if len(s.roll.users[c.identity]) == 0 {
		delete(s.roll.users, c.identity)
	}
}

// sessionOf is the session of a client of this node by its id, nil if there is none.
func (s *Server) sessionOf(id string) *Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c := s.roll.ids[id]; c != nil {
		return &c.public
	}
	return nil
}

// addressed are the sessions of this node that a message is for.
func (s *Server) addressed(m *user.Message) []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	if m.Session {
		if c := s.roll.ids[m.Name]; c != nil {
			return []*conn{c}
		}
		return nil
	}
	conns := make([]*conn, 0, len(s.roll.users[m.Name]))
	for c := range s.roll.users[m.Name] {
		conns = append(conns, c)
	}
	return conns
}

// deliverTo hands a message to the subscriptions of some sessions that it is for, and returns how many took it.
func deliverTo(conns []*conn, m *user.Message) (taken int) {
	for _, c := range conns {
		for _, h := range c.hearing(m) {
			if tail, shared := m.Tail(h.view, h.topic); tail != nil && h.sub.DeliverTopic(tail, shared, m.Origin) {
				taken++
			}
		}
	}
	return taken
}

// hearer is a subscription that a message for a user is for.
type hearer struct {
	sub   *subscription
	view  message.View
	topic bool // it is one to the message's topic
}

// hearing are the subscriptions of a session that a message is for.
func (c *conn) hearing(m *user.Message) (list []hearer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.subs {
		switch {
		case s.route.Pattern == router.User && c.hearsUser(&s.route, m.Channel):
			list = append(list, hearer{s, s.view().Of(s.route), false})
		case m.Topic == "" || s.topic == nil || s.route.Wide && c.srv.router.Reserved(m.Topic):
		case router.Covers(s.route.Subject, m.Topic):
			list = append(list, hearer{s, s.view().Of(s.route), true})
		case s.above != nil && s.above.topic != nil && s.above.route.Subject == m.Topic:
			list = append(list, hearer{s, s.above.view.Of(s.above.route), true})
		}
	}
	return list
}

// hearsUser says whether a subscription to /user is for a channel: a wildcard tail is also for no token, if the client may read that.
func (c *conn) hearsUser(route *router.Route, channel string) bool {
	if router.Covers(route.Channel, channel) {
		return true
	}
	above, tail := strings.CutSuffix(route.Channel, ".>")
	return tail && router.Covers(above, channel) && c.allowed(authz.Read, &router.Route{Pattern: router.User, Channel: channel})
}

// PublishToUser sends a message to all connections of a user, on whatever node: to their subscriptions on /user followed by the
// destination, such as /user/queue/events for /queue/events, and, if that is a topic, to those on the topic itself. Nothing is kept for
// who is not there. It returns how many subscriptions on this node got it, once the NATS server has it for the other nodes. Native clients
// see it at stomp.user.<name>.<channel>. Headers and errors are those of Publish.
func (s *Server) PublishToUser(ctx context.Context, user, destination string, headers map[string]string, body []byte) (int, error) {
	return s.publishTo(ctx, user, false, destination, headers, body)
}

// PublishToSession is PublishToUser for the one session of that Session.ID, on whatever node. Native clients do not see it.
func (s *Server) PublishToSession(ctx context.Context, id, destination string, headers map[string]string, body []byte) (int, error) {
	return s.publishTo(ctx, id, true, destination, headers, body)
}

func (s *Server) publishTo(ctx context.Context, name string, session bool, destination string, headers map[string]string, body []byte) (taken int, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("publishing to %s of %s: %w", destination, name, s.why(clienterr.ForHost(err)))
		}
	}()
	switch {
	case ctx.Err() != nil:
		return 0, ctx.Err()
	case !s.running():
		return 0, ErrStopped
	case name == "":
		return 0, errors.New("there is no name")
	}
	own, topic, err := s.routesTo(destination)
	if err != nil {
		return 0, err
	}
	f, err := programFrame(frame.Send, nil, headers, body)
	if err != nil {
		return 0, err
	}
	if most := int(s.maxBody.Load()); len(body) > most {
		return 0, clienterr.Newf("body too large, limits.body is %d (got %d)", most, len(body))
	}
	m, err := s.relay.New(name, session, own, topic, f.Headers, body)
	if err != nil {
		return 0, err
	}
	conns := s.addressed(m)
	taken = deliverTo(conns, m)
	if session && len(conns) > 0 {
		return taken, nil // It is on no other node.
	}
	return taken, s.relay.Send(ctx, m)
}

// routesTo returns the route below /user that stands for a destination, and its subject if it is a topic.
func (s *Server) routesTo(destination string) (own router.Route, topic string, err error) {
	route, err := s.router.Parse(destination, router.Send)
	if err != nil || route.Pattern == router.User {
		return route, "", err
	}
	if route.Pattern == router.Events {
		topic = route.Subject
	}
	own, err = s.router.Parse("/user/"+strings.TrimPrefix(strings.Trim(destination, " "), "/"), router.Send)
	return own, topic, err
}
