package connector

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/router"
)

// above is the channel that a wildcard tail stands for where it stands for no token, as ActiveMQ and RabbitMQ have it: a for
// a.>. NATS takes the tail for one token or more, so this channel has a subscription of its own, as long as the client may read it.
type above struct {
	route router.Route
	group string
	view  message.View
	turn  chan struct{} // one token, for who asks the policy and acts on it: the last one to act has seen the newest

	// Guarded by conn.mu.
	topic   backend.TopicSubscription // nil while the client may not read it
	opening int                       // subscriptions that NATS has not confirmed yet
	waiting []func()                  // for there to be none
}

// aboveTimeout bounds how long Reload waits for NATS, which may be away.
const aboveTimeout = 3 * time.Second

// aboveOf returns what a subscription to topics hears besides; nil: nothing.
func (c *conn) aboveOf(s *subscription, group string) *above {
	route, ok := c.srv.router.Above(s.route)
	if !ok || route.Pattern != router.Events {
		return nil
	}
	a := &above{route: route, group: group, view: s.view(), turn: make(chan struct{}, 1)}
	if _, _, exchange := router.ExchangeOf(route); s.destination == "" && !route.Wildcard && !exchange {
		a.view.Destination = route.Prefix() + route.Channel
		if !a.view.Dots {
			a.view.Destination = route.Prefix() + strings.ReplaceAll(route.Channel, ".", "/")
		}
	}
	return a
}

// storedAbove returns the subject of the channel above the wildcard tail of a subscription to stored topics, where that is in the
// same stream and the client may read it; empty: it hears no such. With the right to it the subscription ends.
func (c *conn) storedAbove(s *subscription) string {
	route, ok := c.srv.router.Above(s.route)
	sameStream := route.Pattern == router.Events || bridge.SameStream(s.route, route)
	if !ok || !sameStream || route.Subject == "" || !c.allowed(authz.Read, &route) {
		return ""
	}
	s.rests = &route
	return route.Subject
}

// attune makes the subscription hear the channel above its tail if the client may read that now, and else not. live is called
// once NATS knows; it must not block.
func (s *subscription) attune(live func()) {
	if a := s.above; a != nil {
		a.turn <- struct{}{}
		defer func() { <-a.turn }()
		if s.conn.allowed(authz.Read, &a.route) {
			s.openAbove()
		} else {
			s.leaveAbove()
		}
	}
	s.whenAttuned(live)
}

// whenAttuned calls live once NATS knows what attune has begun.
func (s *subscription) whenAttuned(live func()) {
	s.conn.mu.Lock()
	if a := s.above; a != nil && a.opening > 0 {
		a.waiting, live = append(a.waiting, live), func() {}
	}
	s.conn.mu.Unlock()
	live()
}

// awaitAttuned returns when NATS knows what attune has begun for any session, or after aboveTimeout.
func (s *Server) awaitAttuned() {
	limit := time.After(aboveTimeout)
	for _, c := range s.sessions() {
		c.mu.Lock()
		subs := slices.Collect(maps.Values(c.subs))
		c.mu.Unlock()
		for _, sub := range subs {
			live := make(chan struct{})
			sub.whenAttuned(func() { close(live) })
			select {
			case <-live:
			case <-limit:
				return
			}
		}
	}
}

// openAbove is for whoever has the turn. A fault, such as a NATS that does not allow it, leaves the rest as it is.
func (s *subscription) openAbove() {
	a, c := s.above, s.conn
	c.mu.Lock()
	if a.topic != nil || s.closed {
		c.mu.Unlock()
		return
	}
	a.opening++
	c.mu.Unlock()
	topic := c.srv.backend.SubscribeTopic(a.route, a.group, a.view, s, func(err error) {
		if err != nil {
			c.log.Debug("the channel above a wildcard tail is not heard", "channel", a.route.Channel, "err", err)
		}
		var waiting []func()
		c.mu.Lock()
		if a.opening--; a.opening == 0 {
			waiting, a.waiting = a.waiting, nil
		}
		c.mu.Unlock()
		for _, live := range waiting {
			live()
		}
	})
	c.mu.Lock()
	if !s.closed {
		a.topic, topic = topic, nil
	}
	c.mu.Unlock()
	if topic != nil {
		topic.Close()
	}
}

// leaveAbove ends what attune has begun. It is for whoever has the turn, or has closed the subscription.
func (s *subscription) leaveAbove() {
	if s.above == nil {
		return
	}
	s.conn.mu.Lock()
	topic := s.above.topic
	s.above.topic = nil
	s.conn.mu.Unlock()
	if topic != nil {
		topic.Close()
	}
}

// ordered says whether a SEND that follows the SUBSCRIBE comes behind it at the server even before that is live.
func (s *subscription) ordered() bool {
	if !s.topic.Ordered() || s.above == nil {
		return s.topic.Ordered()
	}
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	return s.above.topic == nil || s.above.topic.Ordered()
}
