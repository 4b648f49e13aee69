package router

import (
	"cmp"
	"strings"
)

// BoundTopicStreams returns the streams that /topic and /topic-store destinations are bound to. A stream may occur more
// than once.
func (r *Router) BoundTopicStreams() (names []string) {
	for _, b := range r.bindings {
		if b.Stream != "" && b.pattern != Queues {
			names = append(names, b.Stream)
		}
	}
	return names
}

// StoredTopicRoute returns the route of a subscription that reads a subject from a stream, or the zero Route if no
// destination maps to the subject. The subject may contain wildcards. p is the pattern of the stream's destinations,
// unless a binding names the stream. keyFilter becomes Route.Filter.
func (r *Router) StoredTopicRoute(p Pattern, stream, subject, keyFilter string) Route {
	route := Route{Pattern: p, Subject: subject, Filter: keyFilter}
	route.Wildcard = strings.ContainsAny(subject, "*>")
	for _, b := range r.bindings {
		if b.pattern == Queues || b.Stream != stream && (b.Stream != "" || b.pattern != p) {
			continue
		}
		rest, ok := strings.CutPrefix(subject, cmp.Or(b.Subject, ">"))
		if channel := b.channel + toChannel(rest); ok && b.matches(b.pattern, channel) {
			route.Pattern, route.Channel, route.Binding, route.Wildcard = b.pattern, channel, b.Binding, route.Wildcard && rest != ""
			return route
		}
	}
	ok := false
	if p == Events && IsExchangeSubject(subject) {
		route.Channel = toChannel(subject)
	} else if route.Channel, ok = r.Channel(p, subject); !ok {
		return Route{}
	}
	return route
}

// DottedDestination returns a destination for the route of a queue, a topic or an exchange, with dots between the
// tokens of its name.
func (r Route) DottedDestination() string {
	name, key, isExchange := ExchangeOf(r)
	if !isExchange {
		return r.Prefix() + RestoreEmptyTokens(r.Channel)
	}
	if parent, hasWildcard := strings.CutSuffix(key, ">"); hasWildcard {
		key = parent + "#"
	}
	return strings.TrimSuffix("/"+exchangePathPrefix+name+"/"+cmp.Or(r.Filter, key), "/")
}
