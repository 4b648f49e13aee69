package exchange

import (
	"slices"
	"strings"

	"github.com/natstomp/natstomp/router"
)

// OverlapChecker decides whether access to one destination also gives access to the messages of another. It
// implements Access.Overlaps of package connector, and is safe for concurrent use if its fields do not change.
type OverlapChecker struct {
	Router *router.Router
	// DeadLetterSources maps the channel of each configured dead-letter queue to the destinations whose dead letters it
	// receives. Their channels may contain wildcards.
	DeadLetterSources map[string][]router.Route
}

// Parse parses a destination for Overlaps. Any kind of destination may contain wildcards. If the destination does not
// name a host, it belongs to h. In the default host, parsing it again only refuses the names that start with "@".
func (c *OverlapChecker) Parse(h router.Host, destination string) (router.Route, error) {
	destination = router.TrimOptions(destination)
	route, err := c.Router.Parse(destination, router.Match)
	if err != nil || route.Host() != "" || h == "" && !strings.Contains(destination, "@") {
		return route, err
	}
	return c.Router.ForHost(h).Parse(destination, router.Match)
}

// Overlaps reports whether the accessed route reaches a destination that matches the protected route. A queue that
// receives the messages of such a destination counts too.
func (c *OverlapChecker) Overlaps(accessed, protected router.Route) bool {
	accessedRoutes := c.appendWithSources(nil, accessed)
	return slices.ContainsFunc(c.matchedRoutes(protected), func(p router.Route) bool {
		return slices.ContainsFunc(accessedRoutes, func(a router.Route) bool { return namesOverlap(a, p) || subjectsOverlap(a, p) })
	})
}

// matchedRoutes returns route and the matching routes that its NATS subject does not cover: the parent "a" of "a.>",
// and the destinations that are bound to other subjects.
func (c *OverlapChecker) matchedRoutes(route router.Route) []router.Route {
	routes := []router.Route{route}
	if parent, ok := c.Router.ParentRoute(route); ok {
		routes = append(routes, parent)
	}
	if !route.Wildcard {
		return routes
	}
	names := routes
	for _, bound := range c.Router.BoundRoutes() {
		if slices.ContainsFunc(names, func(r router.Route) bool { return r.Binding != bound.Binding && namesOverlap(r, bound) }) {
			bound.Pattern = 0 // Compare only the subject of bound, because its name may match more than route does.
			routes = append(routes, bound)
		}
	}
	return routes
}

// appendWithSources appends route and all routes whose messages a subscription to route can receive.
func (c *OverlapChecker) appendWithSources(routes []router.Route, route router.Route) []router.Route {
	if slices.Contains(routes, route) {
		return routes
	}
	routes = append(routes, route)
	if route.Subject == "" && route.Binding == nil { // A route from DeadLetterSources has no subject yet, so parse it.
		if parsed, err := c.Parse("", route.CanonicalDestination()); err == nil {
			routes = append(routes, c.matchedRoutes(parsed)...)
		}
	}
	if parent, ok := c.Router.ParentRoute(route); ok {
		routes = append(routes, parent)
	}
	if route.Pattern != router.Queues {
		return routes
	}
	if topic, ok := c.Router.VirtualTopic(route); ok {
		routes = append(routes, topic)
	}
	if route.IsDeadLetterQueue() {
		for _, source := range DeadLetterSources(router.DeadLetterSource(route.Channel)) {
			routes = c.appendWithSources(routes, source)
		}
	}
	for channel, sources := range c.DeadLetterSources {
		if route.Host() != router.HostOf(channel) || !router.Covers(route.Channel, channel) {
			continue
		}
		for _, source := range sources {
			routes = c.appendWithSources(routes, source)
		}
	}
	return routes
}

// DeadLetterSources returns the queue, topic and stored topic routes for channel. These are the kinds of destination
// that can produce dead letters. The routes have no subject.
func DeadLetterSources(channel string) []router.Route {
	return []router.Route{
		{Pattern: router.Queues, Channel: channel}, {Pattern: router.Events, Channel: channel}, {Pattern: router.Store, Channel: channel},
	}
}

// namesOverlap reports whether at least one destination matches the names of both routes.
func namesOverlap(a, b router.Route) bool {
	return a.Pattern == b.Pattern && a.Host() == b.Host() && router.Overlap(a.Channel, b.Channel) &&
		!excludesExchangeKey(a, b) && !excludesExchangeKey(b, a)
}

// excludesExchangeKey reports whether other is an exchange destination that route cannot receive, because route starts
// with a wildcard or its key filter does not match.
func excludesExchangeKey(route, other router.Route) bool {
	_, key, isExchange := router.ExchangeOf(other)
	return isExchange && (route.LeadingWildcard || route.Filter != "" && !other.Wildcard && !router.MatchesKey(route.Filter, key))
}

// subjectsOverlap reports whether a binding makes two routes share messages, whatever their names are.
func subjectsOverlap(a, b router.Route) bool {
	switch {
	case a.Binding == nil && b.Binding == nil:
		return false
	case readsStreamOf(a, b), readsStreamOf(b, a):
		return true
	}
	// A binding cannot have a reserved subject, so a leading wildcard needs no special treatment.
	return a.Subject != "" && b.Subject != "" && router.Overlap(a.Subject, b.Subject)
}

// readsStreamOf reports whether route may receive any message of the stream to which other is bound.
func readsStreamOf(route, other router.Route) bool {
	b := route.Binding
	return b != nil && (b.Subject == "" || b.Consumer != "") && other.Binding != nil && b.Stream == other.Binding.Stream
}
