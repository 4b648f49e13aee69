package session

import (
	"slices"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
)

// authorizeWrite checks that the client may SEND to route.
func (c *Conn) authorizeWrite(route *router.Route, destination []byte) error {
	return c.authorize(authz.Write, route, destination)
}

// authorizeRead checks that the client may SUBSCRIBE to route.
func (c *Conn) authorizeRead(route *router.Route, destination []byte) error {
	return c.authorize(authz.Read, route, destination)
}

// authorize checks an action against the policy and then against the Allow hook. Use it when the client requests the
// action. To recheck an existing subscription, use identity.isAllowed, which does not call the hook.
func (c *Conn) authorize(action authz.Action, route *router.Route, destination []byte) error {
	switch {
	case !c.identity.isAllowed(action, route):
		return c.deny(action, route, destination)
	case c.hooks.Allow != nil && !route.Pattern.IsPrivate():
		return c.callAllowHook(action, route, destination)
	}
	return nil
}

// deny audits an action that the policy denies, and returns the error for the client. The error reveals nothing about
// the permissions of other clients.
func (c *Conn) deny(action authz.Action, route *router.Route, destination []byte) error {
	c.auditDenied(action, destination)
	err := clienterr.Denied(action.String(), destination)
	if route.Host() != "" { // Operators need the host to explain the decision.
		clienterr.SetDeniedDestination(err, route.CanonicalDestination())
	}
	if action == authz.Read && route.Pattern == router.Queues && c.env.Authorizer.IsSharedDeadLetterQueue(route.Channel) {
		err.Text += "; a shared dead-letter queue needs a rule that names it for your user or role, " +
			"or permission to read all destinations whose dead letters it receives"
	}
	if name := c.identity.permissions.Load().EncodedChannel(action, route.Pattern.String(), route.Channel); name != "" {
		err.Text += "; you may use the encoded name " + clienterr.Printable(name)
	}
	return err
}

func (c *Conn) auditDenied(action authz.Action, destination []byte) {
	c.auditLog.Warn("client.denied", "session", c.auditSessionID(), "action", action.String(),
		"destination", clienterr.Printable(string(destination)), c.hostAttr())
}

// auditSessionID returns the name of the session in the audit log. The caller does not hold c.mu.
func (c *Conn) auditSessionID() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.identity.sessionID
}

// reauthorize checks that the current policy still allows subscription s. If s ends in a wildcard (a.>) and also reads
// the parent channel (a), the policy must allow the parent too. The same goes for the topics whose dead letters s
// reads. The queues that a wildcard has matched are subscriptions of their own, so the wildcard needs no permission.
func (c *Conn) reauthorize(s *subscription) error {
	if s.route.IsQueueWildcard() {
		return nil
	}
	mayReadParent := s.parentTopicRoute == nil || c.identity.isAllowed(authz.Read, s.parentTopicRoute)
	if c.identity.isAllowed(authz.Read, &s.route) && mayReadParent && !c.identity.hiddenDeadLetters(s.route).HidesMoreThan(s.hidden) {
		return nil
	}
	return c.deny(authz.Read, &s.route, []byte(s.rawDestination))
}

// RecheckPermissions closes the connection if the client may no longer read a destination that it is subscribed to.
func (c *Conn) RecheckPermissions() {
	if !c.identity.hasPolicy() {
		return
	}
	c.mu.Lock()
	subs := slices.Collect(c.subs.all())
	c.mu.Unlock()
	for _, s := range subs {
		if err := c.reauthorize(s); err != nil {
			c.revokeAccess(err)
			return
		}
		if s.route.IsQueueWildcard() {
			s.listEntry().list.recheckDeniedQueues()
		}
	}
}

// revokeAccess closes a connection that has lost its credentials or a permission. It drops the unsent frames, because
// the client is no longer allowed to read them.
func (c *Conn) revokeAccess(err error) { c.closeWithError(err, true) }
