package router

import (
	"errors"
	"fmt"
	"slices"
)

// A policy decides by the name of a destination. A rule for a bound destination therefore holds only if no other name
// leads to the same messages. Two kinds of sharing are deliberate, and do not count: between bindings of the same
// pattern in different hosts, and between different consumers of a stream if clients cannot send to them.

// ErrSharedBinding means that clients could bypass the policy for a bound destination by using another destination.
var ErrSharedBinding = errors.New("clients could bypass the policy")

// CheckBindingIsExclusive returns an error that wraps [ErrSharedBinding] if another destination reaches the messages of
// b, which must be one of the router's bindings. storedSubjects are the subjects that b reads from its stream, if the
// caller knows them.
func (r *Router) CheckBindingIsExclusive(b Binding, storedSubjects ...string) error {
	routes := r.routesToSubjects()
	route := routes[slices.IndexFunc(r.bindings, func(other parsedBinding) bool { return *other.Binding == b })]
	for _, subject := range append([]string{route.Subject}, storedSubjects...) {
		route.Subject = subject
		for i := range routes {
			if other := &routes[i]; r.sharesMessages(&route, other) {
				return fmt.Errorf("%w, because %s reaches the messages of %s", ErrSharedBinding, other.DottedDestination(), b.Destination)
			}
		}
	}
	return nil
}

// listRoutesToSubjects returns routes that together reach every subject that a client can reach. It starts with the
// bound routes.
func (r *Router) listRoutesToSubjects() []Route {
	routes := r.BoundRoutes()
	for p := Events; p <= Queries; p++ {
		routes = append(routes, Route{Pattern: p, Channel: ">", Subject: r.SubjectWildcard(p), Wildcard: true})
	}
	for _, host := range r.hosts {
		channel := host.Channel(exchangeSubjectPrefix + ">")
		routes = append(routes, Route{Pattern: Events, Channel: channel, Subject: toSubject(channel), Wildcard: true})
	}
	return routes
}

// sharesMessages reports whether other gives a second name to messages of the bound route.
func (r *Router) sharesMessages(bound, other *Route) bool {
	a, b := bound.Binding, other.Binding
	switch {
	case a == b, b != nil && bound.Pattern == other.Pattern && HostOf(bound.Channel) != HostOf(other.Channel):
		return false
	case other.Subject == "":
		return a.Subject == "" && a.Stream == b.Stream && (a.Consumer == b.Consumer || a.Consumer == "" || b.Consumer == "")
	case bound.Subject == "":
		return other.Subject == ">" // Topics without a prefix reach the subjects of any stream.
	}
	return Overlap(bound.Subject, other.Subject) && !r.hasSameName(*bound, *other) && !r.hasSameName(*other, *bound)
}

// hasSameName reports whether a subscription to wider receives the messages of route under the route's own name.
func (r *Router) hasSameName(route, wider Route) bool {
	channel, ok := r.deliveryChannel(wider, route.Subject)
	return ok && wider.Wildcard && route.Pattern == wider.Pattern && channel == route.Channel
}

// SharesStream reports whether a SEND to a bound route may also reach another destination of its host, whose binding
// has the same stream and no subject.
func (r *Router) SharesStream(route Route) bool {
	return slices.ContainsFunc(r.bindings, func(b parsedBinding) bool {
		return b.Binding != route.Binding && b.Stream == route.Binding.Stream && b.Subject == "" && HostOf(b.channel) == route.Host()
	})
}
