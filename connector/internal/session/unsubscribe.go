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

// supportsDurables reports whether destinations of pattern p can have durable subscriptions.
func supportsDurables(p router.Pattern) bool { return p == router.Events || p == router.Store }

// findAttached returns this connection's subscription that is attached to the durable subscription id, or nil. If f has
// a destination header, the subscription must match it.
func (c *Conn) findAttached(f *frame.Frame, id bridge.DurableID) *subscription {
	destination, hasDestination := f.Lookup("destination")
	for _, s := range c.subs {
		if s.durable == id && (!hasDestination || s.rawDestination == string(destination)) {
			return s
		}
	}
	return nil
}

// deleteDurable handles an UNSUBSCRIBE that names a durable subscription, and deletes its stored position. s is the
// connection's subscription that is attached to it, which is closed first, or nil.
func (c *Conn) deleteDurable(f *frame.Frame, s *subscription, id bridge.DurableID) error {
	var route router.Route
	destination, hasDestination := f.Lookup("destination")
	switch {
	case s != nil && s.durable != id:
		return clienterr.Newf("the subscription is not attached to the durable subscription %s", clienterr.Sanitize(id.Name))
	case s != nil:
		route = s.route
		c.closeSubscription(s)
		s.notifyUnsubscribed()
	case hasDestination:
		var err error
		if route, err = c.parseDestination(destination, router.Subscribe); err != nil {
			return err
		}
		if !supportsDurables(route.Pattern) {
			return clienterr.Newf("destination %q has no durable subscriptions", clienterr.Sanitize(destination))
		}
		if err := c.authorizeRead(&route, destination); err != nil {
			return err
		}
	}
	slot := c.reserveReceipt(c.receiptOf(f), 0, nil)
	c.runInBackground(func() {
		var err error
		if s != nil {
			s.closeBackend()
		} else {
			err = c.checkDurableDeletion(route, hasDestination, id)
		}
		if err == nil {
			err = c.env.Backend.DeleteDurable(route, id)
		}
		if errors.Is(err, bridge.ErrNoDurable) && s == nil {
			err = clienterr.Newf("no durable subscription %s exists", clienterr.Sanitize(id.Name))
		}
		c.completeReceipt(slot, err)
	})
	return nil
}

// checkDurableDeletion checks that the client may delete a durable subscription that it is not attached to. If the
// client named a destination, it must be the durable subscription's. Otherwise the client needs the read permission for
// the stored destination.
func (c *Conn) checkDurableDeletion(route router.Route, hasDestination bool, id bridge.DurableID) error {
	if hasDestination {
		err := c.env.Backend.CheckDurable(route, id)
		if errors.Is(err, bridge.ErrDurableFilter) {
			err = clienterr.Newf("the durable subscription %s has another destination", clienterr.Sanitize(id.Name))
		}
		return err
	}
	if c.permissions.Load() == nil {
		return nil
	}
	route, err := c.env.Backend.DurableRoute(id)
	if err != nil {
		return err
	}
	return c.authorizeRead(&route, []byte(route.Prefix()+strings.ReplaceAll(route.Channel, ".", "/")))
}

// durableID returns the durable subscription that f names for this client, or nil if it names none.
func (c *Conn) durableID(f *frame.Frame) (*bridge.DurableID, error) {
	return headers.DurableID(f, c.userName, c.env.Limits.ID)
}
