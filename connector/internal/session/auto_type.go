package session

import (
	"bytes"
	"strings"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
)

// This file makes a name without a prefix behave like an address in Artemis, if destinations.bare_names or
// destinations.default_pattern is "auto". access.Parser chooses between the queue and the topic.

// createQueueEarly creates the queue of a SEND that waits in a transaction or in the backlog. Otherwise a later SEND
// without a type would go to the topic of that name.
func (c *Conn) createQueueEarly(s bridge.Send) error {
	if !c.env.Router.UsesAutoTypes() || headers.SendScope(&s.Route) != compat.SendQueue {
		return nil
	}
	return c.env.Backend.EnsureQueue(s)
}

// checkAutoType records the warnings for one destination of the SUBSCRIBE f. For a queue, it removes the name of a
// durable subscription, which Artemis ignores there.
func (c *Conn) checkAutoType(f *frame.Frame, route *router.Route, destination []byte) {
	switch {
	case route.Pattern == router.Events && c.env.Router.HasAutoType(destination):
		c.warn(compat.AutoTypedTopic, nil, destination)
	case route.Pattern == router.Queues && c.env.Router.UsesAutoTypes():
		rule := compat.DurableNameOnQueue
		for _, name := range compat.Spellings(rule.Name) {
			if _, ok := f.Lookup(name); ok {
				c.warn(rule, []byte(name), destination)
				headers.Remove(f, name)
			}
		}
	}
}

// omitAutoPrefix leaves the prefix out of the destination header of the MESSAGE frames if the client has left it out.
// written is the destination of s before a type header added a prefix.
func (s *subscription) omitAutoPrefix(written []byte) {
	if s.conn.transport == InProcess || !s.conn.env.Router.HasAutoType(written) {
		return
	}
	s.omittedPrefix = s.route.Prefix()
	if bytes.HasPrefix(written, []byte("/")) {
		s.omittedPrefix = strings.TrimSuffix(s.omittedPrefix, "/")
	}
}
