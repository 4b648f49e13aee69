package session

import (
	"errors"
	"strings"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
)

// hasDurables says whether there are durable subscriptions on a pattern.
func hasDurables(p router.Pattern) bool { return p == router.Events || p == router.Store }

// attached is the subscription of this connection that reads from a durable one, if it is to the destination that the frame
// names.
func (c *Conn) attached(f *frame.Frame, id bridge.DurableID) *subscription {
	destination, named := f.Lookup("destination")
	for _, s := range c.subs {
		if s.durable == id && (!named || s.asked == string(destination)) {
			return s
		}
	}
	return nil
}

// deleteDurable is UNSUBSCRIBE with a durable header: the subscription ends, if this connection has it, and its position is
// deleted. s is nil where it is not attached here.
func (c *Conn) deleteDurable(f *frame.Frame, s *subscription, id bridge.DurableID) error {
	var route router.Route
	destination, named := f.Lookup("destination")
	switch {
	case s != nil && s.durable != id:
		return clienterr.Newf("the subscription is not attached to the durable subscription %s", clienterr.Sanitize(id.Name))
	case s != nil:
		route = s.route
		c.remove(s)
		s.unsubscribed()
	case named:
		var err error
		if route, err = c.parse(destination, router.Subscribe); err != nil {
			return err
		}
		if !hasDurables(route.Pattern) {
			return clienterr.Newf("destination %q has no durable subscriptions", clienterr.Sanitize(destination))
		}
		if err := c.mayRead(&route, destination); err != nil {
			return err
		}
	}
	number := c.reserve(c.receiptOf(f), 0, nil)
	c.background(func() {
		var err error
		if s != nil {
			s.leave()
		} else {
			err = c.mayDelete(route, named, id)
		}
		if err == nil {
			err = c.env.Backend.DeleteDurable(route, id)
		}
		if errors.Is(err, bridge.ErrNoDurable) && s == nil {
			err = clienterr.Newf("no durable subscription %s exists", clienterr.Sanitize(id.Name))
		}
		c.settle(number, err)
	})
	return nil
}

// mayDelete says whether a durable subscription that is not attached here can be deleted: it must be one to the destination
// that the client named, or its own has to be one that the session may read.
func (c *Conn) mayDelete(route router.Route, named bool, id bridge.DurableID) error {
	if named {
		err := c.env.Backend.CheckDurable(route, id)
		if errors.Is(err, bridge.ErrDurableFilter) {
			err = clienterr.Newf("the durable subscription %s has another destination", clienterr.Sanitize(id.Name))
		}
		return err
	}
	if c.rights.Load() == nil {
		return nil
	}
	route, err := c.env.Backend.DurableRoute(id)
	if err != nil {
		return err
	}
	return c.mayRead(&route, []byte(route.Prefix()+strings.ReplaceAll(route.Channel, ".", "/")))
}

// durableID returns the durable subscription that f names for this client, or nil if it names none.
func (c *Conn) durableID(f *frame.Frame) (*bridge.DurableID, error) {
	return headers.DurableID(f, c.identity, c.env.Limits.ID)
}
