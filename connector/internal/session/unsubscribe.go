package session

import (
	"errors"

	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
)

// handleUnsubscribe handles UNSUBSCRIBE. It sends the RECEIPT after the last MESSAGE, and after it has requeued the
// unacked messages.
func (c *Conn) handleUnsubscribe(f *frame.Frame) error {
	s, err := c.findSubscription(f)
	if s == nil || supportsDurables(s.route.Pattern) {
		if durable, durableErr := c.durableID(f); durableErr != nil {
			return durableErr
		} else if durable != nil && s != nil && s.durableID() != *durable && durable.Naming != storedtopic.NamedBySubscriptionName {
			// RabbitMQ ends the subscription even if it finds no queue to delete.
			c.warn(compat.NoDurableDeleted, []byte(compat.NoDurableDeleted.Name), []byte(s.rawDestination))
		} else if durable != nil {
			if _, hasID := f.Lookup("id"); !hasID {
				s = c.findDurableSubscriber(f, *durable)
			}
			return c.deleteDurable(f, s, *durable)
		}
	}
	if err != nil {
		return err
	}
	c.unsubscribe(s, c.receiptIDOf(f))
	return nil
}

// unsubscribe ends s and the other entries of its list.
func (c *Conn) unsubscribe(s *subscription, receiptID string) {
	subs := c.subs.listEntries(s.key)
	for _, entry := range subs {
		c.closeSubscription(entry)
	}
	receiptSlot := c.reserveReceipt(receiptID, 0, nil)
	c.finishUnsubscribe(subs, func(error) { c.completeReceipt(receiptSlot, nil) })
}

// finishUnsubscribe calls closeBackend and the Unsubscribed hook for closed subscriptions, and then done.
func (c *Conn) finishUnsubscribe(subs []*subscription, done func(error)) {
	done = stream.CallAfterNResults(len(subs)+1, done)
	for _, s := range subs {
		closeBackend := func() {
			s.closeBackend()
			done(nil)
		}
		if s.isLiveTopic() {
			// The subscription no longer counts against any limit, so it must leave NATS before the next SUBSCRIBE.
			closeBackend()
		} else {
			// Requeue the unacked messages on another goroutine. The requeue then runs at the same time as the
			// Unsubscribed hook, and a slow hook cannot delay it.
			c.runInBackground(closeBackend)
		}
	}
	for _, s := range subs {
		s.notifyUnsubscribed()
	}
	done(nil)
}

// findSubscription returns the subscription that an UNSUBSCRIBE names: by id, or by destination if that is unambiguous.
func (c *Conn) findSubscription(f *frame.Frame) (*subscription, error) {
	if id, _ := f.Lookup("id"); len(id) > 0 {
		if s := c.subs.find(string(id)); s != nil {
			return s, nil
		}
		return nil, clienterr.Newf("subscription %s does not exist on this connection", clienterr.Sanitize(id))
	}
	destination, _ := f.Lookup("destination")
	if len(destination) == 0 {
		return nil, clienterr.Newf("%s requires the id or destination header", f.Command)
	}
	if s := c.subs.find("\x00" + string(destination)); s != nil {
		return s, nil
	}
	route, err := c.parseDestination(destination, router.Subscribe)
	if err != nil {
		return nil, err
	}
	matchingSub, isAmbiguous := c.subs.findByRoute(route)
	if isAmbiguous {
		return nil, clienterr.Newf("this connection has several subscriptions to %s, so UNSUBSCRIBE requires the id header",
			clienterr.Sanitize(destination))
	}
	if matchingSub == nil {
		return nil, clienterr.Newf("this connection has no subscription to %s", clienterr.Sanitize(destination))
	}
	return matchingSub, nil
}

// closeSubscription removes s from the connection and stops its deliveries. The caller then calls closeBackend and
// notifyUnsubscribed.
func (c *Conn) closeSubscription(s *subscription) {
	c.removeSubscription(s)
	s.stopDelivery()
}

// removeSubscription removes s from the connection, and stops counting it against the limits. It does not stop
// deliveries.
func (c *Conn) removeSubscription(s *subscription) {
	c.mu.Lock()
	c.subs.remove(s)
	c.mu.Unlock()
	s.releaseLimits()
	if e := s.listEntry(); e != nil && s.key == e.list.key {
		close(e.list.unsubscribed)
		c.wildcardMatchCount -= e.list.matchCount
	}
}

// supportsDurables reports whether destinations of pattern p can have durable subscriptions.
func supportsDurables(p router.Pattern) bool { return p == router.Events || p == router.Store }

// findDurableSubscriber returns this connection's subscription that is attached to the durable subscription id, or nil.
// If f has a destination header, the subscription must match it.
func (c *Conn) findDurableSubscriber(f *frame.Frame, id storedtopic.DurableID) *subscription {
	destination, hasDestination := f.Lookup("destination")
	route, _ := c.parseDestination(destination, router.Subscribe) // deleteDurable reports an invalid destination.
	for s := range c.subs.all() {
		if s.durableID() == id && (!hasDestination || s.route == route) {
			return s
		}
	}
	return nil
}

// deleteDurable handles an UNSUBSCRIBE that names a durable subscription, and deletes its stored position. If the
// connection is attached to the durable subscription, s is the attached subscription and is closed first. Otherwise s
// is nil.
func (c *Conn) deleteDurable(f *frame.Frame, s *subscription, id storedtopic.DurableID) error {
	var route router.Route
	destination, hasDestination := f.Lookup("destination")
	switch {
	case s != nil && s.durableID() != id:
		return clienterr.Newf("the subscription is not attached to the durable subscription %s", clienterr.Sanitize(id.Name))
	case s != nil && c.env.Dialect.KeepsAttachedDurable(f):
		return clienterr.Newf("durable subscription %s is in use; to delete it, first send an UNSUBSCRIBE without its name",
			clienterr.Sanitize(id.Name))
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
			return clienterr.Newf("destination %q does not support durable subscriptions", clienterr.Sanitize(destination))
		}
		if err := c.authorizeRead(&route, destination); err != nil {
			return err
		}
	}
	receiptSlot := c.reserveReceipt(c.receiptIDOf(f), 0, nil)
	deleteFromNATS := func() error {
		// Deleting the durable subscription deletes its messages, including nacked ones that have not been moved yet.
		c.env.Backend.FlushDeadLetters(c.identity.shareOwner)
		return c.env.Backend.DeleteDurable(route, id)
	}
	if s != nil {
		c.runInBackground(func() {
			s.closeBackend()
			c.completeReceipt(receiptSlot, deleteFromNATS())
		})
		return nil
	}
	err := c.checkDurableDeletion(route, hasDestination, id)
	if err == nil {
		err = deleteFromNATS()
	}
	if errors.Is(err, storedtopic.ErrNoDurable) {
		err = clienterr.Newf("durable subscription %s does not exist", clienterr.Sanitize(id.Name))
	}
	if err != nil {
		return c.failReservedFrame(receiptSlot, err)
	}
	c.completeReceipt(receiptSlot, nil)
	return nil
}

// checkDurableDeletion checks that the client may delete a durable subscription that it is not attached to. If the
// UNSUBSCRIBE has a destination, it must match the destination of the durable subscription. Otherwise the client needs
// permission to read the durable subscription's destination.
func (c *Conn) checkDurableDeletion(route router.Route, hasDestination bool, id storedtopic.DurableID) error {
	if hasDestination {
		err := c.env.Backend.CheckDurable(route, id)
		if errors.Is(err, storedtopic.ErrDurableDestinationMismatch) {
			err = clienterr.Newf("durable subscription %s has a different destination", clienterr.Sanitize(id.Name))
		}
		return err
	}
	if !c.identity.hasPolicy() && c.hooks.Allow == nil {
		return nil
	}
	route, err := c.env.Backend.DurableRoute(id)
	if err != nil {
		return err
	}
	return c.authorizeDurableRoute(route)
}

// authorizeDurableRoute checks that the client may read the destination of a stored durable subscription.
func (c *Conn) authorizeDurableRoute(route router.Route) error {
	return c.authorizeRead(&route, []byte(route.Host().Trim(route.CanonicalDestination())))
}

// durableID returns the durable subscription that f names for this client, or nil if it names none.
func (c *Conn) durableID(f *frame.Frame) (*storedtopic.DurableID, error) {
	id, err := headers.DurableID(f, c.namingClient())
	if id == nil || id.Naming != storedtopic.NamedByID {
		return id, err
	}
	// All keys of a fanout exchange have the same route, but each names a durable subscription of its own.
	destination := f.Get("destination")
	if s := c.subs.find(id.Name); s != nil && f.Command == frame.Unsubscribe {
		destination = s.rawDestination
	}
	if key := c.identity.router.IgnoredKey(destination); key != "" {
		id.Name += " (" + key + ")"
	}
	return id, nil
}

// namingClient returns the properties of the connection that the names of its subscriptions depend on.
func (c *Conn) namingClient() headers.Client {
	return headers.Client{
		Host: c.identity.host, UserName: c.identity.userName, ClientID: c.identity.clientID,
		IsUnverified: !c.identity.isAuthenticated(), Version: c.version, MaxNameBytes: c.env.Limits.ID,
	}
}
