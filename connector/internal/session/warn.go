package session

import (
	"cmp"

	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
)

// warn records a compatibility warning. header is nil if the warning is about the destination. warn must not keep its
// arguments, which may be part of a frame.
func (c *Conn) warn(rule *compat.Rule, header, destination []byte) {
	if c.warnings != nil {
		c.warnings.Record(rule, header, destination)
	}
}

// enableWarnings starts recording compatibility warnings after the login, and checks the headers of the CONNECT
// frame f. Earlier warnings are discarded, so that unauthenticated clients cannot fill the list.
func (c *Conn) enableWarnings(f *frame.Frame) {
	c.mu.Lock()
	client := headers.WarnedClient{Username: c.identity.userName, IsAuthenticated: c.identity.isAuthenticated()}
	c.mu.Unlock()
	if addr := c.remoteIP(); addr.IsValid() {
		client.RemoteHost = addr.String()
	}
	c.warnings = c.env.Logs.Compatibility.NewRecorder(client)
	if host, _ := f.Lookup("host"); c.mayExpectOwnHost(host) {
		c.warn(compat.AnotherHost, []byte("host"), nil)
	}
	if headers.IsIgnoredHeartbeat(f.Get("heart-beat")) {
		c.warn(compat.MalformedHeartbeat, []byte("heart-beat"), nil)
	}
}

// warnIfUnprefixed records a warning if the destination of a SEND falls back to destinations.default_pattern.
func (c *Conn) warnIfUnprefixed(destination []byte) {
	if router.UsesDefaultPattern(string(destination)) && !c.env.Router.HasAutoType(destination) {
		c.warn(compat.UnknownPrefix, nil, destination)
	}
}

// warnIfUndeclared records a warning if a RabbitMQ client sends to an exchange that is neither built in nor declared,
// and the settings accept that.
func (c *Conn) warnIfUndeclared(route router.Route, destination []byte) {
	if c.env.Router.AcceptsUnknownNames() && c.parser().IsUndeclared(&route) {
		c.warn(compat.AcceptedUndeclaredExchange, nil, destination)
	}
}

// suggestSessionQueues records a warning if route is one of many ordinary queues that are named after a session. The
// warning has a pattern as its destination, so that all sessions share one entry in the list.
func (c *Conn) suggestSessionQueues(route *router.Route, scope compat.Scope) {
	if scope&compat.ManySessionNames.Scope == 0 || route.IsDeadLetterQueue() || c.env.DeclaredQueues[route.Channel] {
		return
	}
	limits := &c.env.Limits
	maxQueues := cmp.Or(share.Limit(c.identity.shareOwner, limits.Queues, limits.UserShare), limits.Queues)
	prefix, areMany := c.env.Logs.Compatibility.SessionNames.Add(route.Channel, maxQueues)
	if areMany {
		c.warn(compat.ManySessionNames, nil, []byte("/queue/"+prefix+"*"))
	}
}

// warnAboutHeader returns a function that records compatibility warnings about the headers of f.
func (c *Conn) warnAboutHeader(f *frame.Frame) headers.WarnFunc {
	return func(rule *compat.Rule, header []byte) { c.warn(rule, header, headers.Destination(f.Headers)) }
}
