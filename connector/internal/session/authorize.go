package session

import (
	"maps"
	"slices"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
)

// mayWrite is the right to SEND. It and mayRead ask the host program too, so they are for what a client does at the moment.
func (c *Conn) mayWrite(route *router.Route, destination []byte) error {
	return c.may(authz.Write, route, destination)
}

// mayRead is the right to SUBSCRIBE.
func (c *Conn) mayRead(route *router.Route, destination []byte) error {
	return c.may(authz.Read, route, destination)
}

func (c *Conn) may(a authz.Action, route *router.Route, destination []byte) error {
	switch {
	case !c.allowed(a, route):
		return c.denied(a, destination)
	case c.hooks.Allow != nil && !route.Pattern.IsPrivate():
		return c.askAllow(a, destination)
	}
	return nil
}

func (c *Conn) allowed(a authz.Action, route *router.Route) bool {
	rights := c.rights.Load()
	if rights == nil || route.Pattern.IsPrivate() {
		return true
	}
	return rights.Allowed(a, route.Pattern.String(), route.Channel)
}

// denied is the refusal of an action that the policy does not allow. The text says no more than the client knows.
func (c *Conn) denied(a authz.Action, destination []byte) error {
	c.noteDenied(a, destination)
	return clienterr.Denied(a.String(), destination)
}

func (c *Conn) noteDenied(a authz.Action, destination []byte) {
	c.mu.Lock()
	session := c.shown.session
	c.mu.Unlock()
	c.audit.Warn("client.denied", "session", session, "action", a.String(), "destination", clienterr.Printable(string(destination)))
}

// mayKeep says whether the policy still gives the session the rights that a subscription rests on.
func (c *Conn) mayKeep(s *subscription) error {
	if c.allowed(authz.Read, &s.route) && (s.rests == nil || c.allowed(authz.Read, s.rests)) {
		return nil
	}
	return c.denied(authz.Read, []byte(s.asked))
}

// RecheckPermissions closes the connection if the client may no longer read a destination that it is subscribed to.
func (c *Conn) RecheckPermissions() {
	if c.rights.Load() == nil {
		return // Everything is allowed to it, or it has no CONNECTED yet.
	}
	c.mu.Lock()
	subs := slices.Collect(maps.Values(c.subs))
	c.mu.Unlock()
	for _, s := range subs {
		if err := c.mayKeep(s); err != nil {
			c.revoke(err)
			return
		}
	}
}

// revoke ends a session that has lost what it rests on. What waits to be written it has no right to any more: the ERROR
// comes next.
func (c *Conn) revoke(err error) { c.dismiss(err, true) }

// dismiss ends a session with an ERROR, behind what waits to be written or in its place. finish waits for no client that does not read it.
func (c *Conn) dismiss(err error, discard bool) {
	c.mu.Lock()
	if !c.failed.Load() {
		if discard {
			c.lost = append(c.lost, c.out.Discard()...)
		}
		c.revoked = true
		c.fail(err, "")
	}
	c.mu.Unlock()
	c.kick()
}
