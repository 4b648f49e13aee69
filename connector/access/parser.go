package access

import (
	"cmp"
	"strings"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/router/exchange"
)

// TokenRefreshDestination is the special destination to which a client sends a new token. It is not routed.
const TokenRefreshDestination = "/$auth/refresh" //nolint:gosec // This is a destination name, not a credential.

var errRPCSubscribe = &clienterr.Error{Text: "cannot subscribe to RPC destinations because rpc.stomp_responders is off"}

// Parser parses the destinations of frames. Its errors are meant for the client.
type Parser struct {
	Router          *router.Router
	Exchanges       exchange.Set
	Dialect         string // the setting headers.dialect
	MaxLength       int    // the setting limits.destination
	StompResponders bool   // the setting rpc.stomp_responders
	// Queues decides the type of a name for which Router.HasAutoType is true. If it is nil, such a name is a queue.
	Queues QueueFinder
}

// QueueFinder knows which queues exist.
type QueueFinder interface {
	// QueueExists reports whether the queue exists or is configured. It may wait for NATS.
	QueueExists(route router.Route, use router.Use) (bool, error)
}

// Parse parses one destination of the client with the given name. A SEND to /user gets the route of that user.
func (p Parser) Parse(destination []byte, use router.Use, userName string) (router.Route, error) {
	if limit := p.MaxLength; limit > 0 && len(destination) > limit && router.CountedLength(string(destination)) > limit {
		return router.Route{}, clienterr.Newf("destination too long, limits.destination is %d (got %d)", limit, len(destination))
	}
	if use == router.Subscribe && string(destination) == TokenRefreshDestination {
		return router.Route{}, clienterr.Newf("cannot subscribe to destination %s; it only accepts a SEND with a new token", destination)
	}
	name := router.TrimOptions(headers.Dialect(p.Dialect).TrimQueueSlash(string(destination)))
	route, err := p.Router.Parse(name, use)
	if err == nil && p.Queues != nil && p.Router.HasAutoType(destination) {
		var exists bool
		if exists, err = p.Queues.QueueExists(route, use); err == nil && !exists {
			route, err = p.Router.Parse("/topic/"+strings.TrimPrefix(strings.Trim(name, " "), "/"), use)
		}
	}
	if err != nil {
		return route, err
	}
	if use == router.Subscribe && !p.StompResponders && (route.Pattern == router.Commands || route.Pattern == router.Queries) {
		return route, errRPCSubscribe
	}
	if userRoute, err := ForUser(route, userName); use == router.Send || err != nil {
		return userRoute, err
	}
	return route, nil
}

// ParseTargets parses the destinations of a SEND, which are separated by commas. It calls check for each one, and stops
// at the first error.
func (p Parser) ParseTargets(list []byte, userName string, check func(*router.Route, []byte) error) ([]exchange.Target, error) {
	destinations, err := headers.SplitDestinations(frame.Send, list, p.MaxLength)
	if err != nil {
		return nil, err
	}
	targets := make([]exchange.Target, len(destinations))
	for i, part := range destinations {
		t := &targets[i]
		t.Destination = string(part)
		if t.Route, err = p.Parse(part, router.Send, userName); err != nil {
			return nil, err
		}
		if len(destinations) > 1 && !exchange.CanFanOut(t.Route.Pattern) {
			return nil, clienterr.Newf("destination %s contains %q, which cannot be combined with other destinations in one SEND",
				clienterr.Sanitize(list), clienterr.Sanitize(part))
		}
		if err := check(&t.Route, part); err != nil {
			return nil, err
		}
		if err := p.CheckDeclared(&t.Route); err != nil {
			return nil, err
		}
	}
	return targets, nil
}

// IsUndeclared reports whether route is an exchange that is neither built in nor configured, in RabbitMQ's dialect.
func (p Parser) IsUndeclared(route *router.Route) bool {
	name, _, isExchange := router.ExchangeOf(*route)
	return isExchange && headers.Dialect(p.Dialect) == headers.RabbitMQ && p.Exchanges[name] == nil &&
		route.Binding == nil && !strings.HasPrefix(router.LocalName(name), "amq.")
}

// CheckDeclared returns an error if route is an exchange that must be declared, but is not. Call it after the check of
// the permission, so that other clients do not learn which exchanges exist.
func (p Parser) CheckDeclared(route *router.Route) error {
	if p.Router.AcceptsUnknownNames() || !p.IsUndeclared(route) {
		return nil
	}
	name, _, _ := router.ExchangeOf(*route)
	return headers.RefuseDestination(compat.UndeclaredExchange, []byte("/exchange/"+router.LocalName(name)))
}

// CheckSubscribable returns an error if route is an exchange that only forwards messages, or fails CheckDeclared. In
// RabbitMQ's dialect, it also refuses a pattern on a direct exchange, which would deliver messages that RabbitMQ does
// not.
func (p Parser) CheckSubscribable(route *router.Route) error {
	name, _, isExchange := router.ExchangeOf(*route)
	switch e := p.Exchanges[name]; {
	case !isExchange || e == nil:
		return p.CheckDeclared(route)
	case !e.AcceptsSubscribers():
		return clienterr.Newf("cannot subscribe to exchange %s because it only forwards messages; "+
			"subscribe to one of its bound destinations", clienterr.Sanitize(router.LocalName(name)))
	case route.Wildcard && cmp.Or(e.Type, "direct") == "direct" && headers.Dialect(p.Dialect) == headers.RabbitMQ:
		return clienterr.Newf("cannot subscribe to a pattern on exchange %s because its type is direct; use an exact routing key",
			clienterr.Sanitize(router.LocalName(name)))
	}
	return nil
}

// CanJoinList reports whether a subscription to route can be part of a SUBSCRIBE to a list that starts with first.
func CanJoinList(route, first *router.Route, scope compat.Scope) bool {
	return route.Pattern == first.Pattern && scope&(compat.SubscribeTopic|compat.SubscribeQueue|compat.SubscribeVirtualTopic) != 0
}

// ForUser binds a /user route to the named user. It returns any other route unchanged.
func ForUser(route router.Route, userName string) (router.Route, error) {
	switch {
	case route.Pattern != router.User:
		return route, nil
	case userName == "":
		return route, clienterr.Newf("/user/ destinations require a user name, but this connection has no login")
	}
	return route.ForUser(userName)
}

// HiddenDeadLetters returns the dead letters that the policy hides from a reader of route, because they belong to a
// topic that the reader may not read. permissions is nil if the client may do everything.
func HiddenDeadLetters(permissions *authz.Session, route router.Route) router.HiddenDeadLetters {
	return route.HideDeadLetters(func(topic router.Route) bool { return IsAllowed(permissions, authz.Read, &topic) })
}

// IsAllowed reports whether the policy allows the action. permissions is nil if the client may do everything. /reply,
// /temp-queue and /temp-topic need no permission.
func IsAllowed(permissions *authz.Session, action authz.Action, route *router.Route) bool {
	return permissions == nil || route.Pattern.IsPrivate() || permissions.Allowed(action, route.Pattern.String(), route.Channel)
}
