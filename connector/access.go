package connector

import (
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// Action is the kind of access that a client asks for. Its value is the name of the action in a policy.
type Action string

const (
	// Read is needed to subscribe, to browse a queue, to serve requests and to delete a durable subscription.
	Read Action = "read"
	// Write is needed to send a message or a request.
	Write Action = "write"
)

// Access describes a client's request to use one destination, for the Allow hook. To allow only certain destinations,
// compare Destination. To refuse certain destinations, call [Access.Overlaps].
type Access struct {
	// Action is [Read] or [Write].
	Action Action
	// Pattern is the kind of destination, as in a policy: "events" (a topic or an exchange), "events_store" (a stored
	// topic), "queues", "commands", "queries" or "user".
	Pattern string
	// Host is the name of the client's virtual host, or "" for the default host.
	Host string
	// Channel is the destination's name without its prefix, with dots as separators: "a.b" for /topic/a/b. In a virtual
	// host, Channel and Destination start with the host: "@shop.a.b" and /topic/@shop/a/b.
	Channel string
	// Destination is the destination in canonical form, however the client wrote it. That form has the standard prefix,
	// slashes as separators, and the wildcards * and >. For example, /events/a.# becomes /topic/a/>. The routing key of
	// an exchange has dots and the wildcards * and #, as in /exchange/logs/a.#.
	//
	// A subscription to /topic/a/> also receives the messages of /topic/a.
	Destination string
	// Headers contains all headers of the frame as the client sent them. Do not modify the map.
	Headers map[string]string

	route   router.Route
	checker *exchange.OverlapChecker // nil if the host application created the Access
}

// Overlaps reports whether this access reaches the given destination or its messages. Use it to protect a
// destination:
//
//	if a.Overlaps("/topic/admin/>") && !isAdmin(s.User()) {
//		return connector.Refuse("this topic is for administrators")
//	}
//
// The result is true for every spelling of the destination and every wildcard that matches it. It is also true for the
// destination's dead-letter queues (its own and those in the configuration), for the queues of a virtual topic, and for
// destinations that are bound to the same NATS subject. /topic/a, /topic-store/a and /queue/a do not overlap.
//
// Protecting a destination does not protect the sources of its messages, so check those too. The sources are the
// virtual topic of a queue, the queues that send their dead letters to the destination, and the exchanges that forward
// to it, which clients can subscribe to. To match all keys of an exchange, write /exchange/logs/#.
//
// Like a deny rule of a policy, an argument without a virtual host applies in every host. /topic/@shop/admin/> applies
// only in the host shop.
//
// Never use Overlaps to grant access: a subscription to /topic/> overlaps /topic/public, but also every other topic.
//
// The argument may have wildcards, even for a queue. A final > also matches the parent, so /topic/admin/> includes
// /topic/admin. Overlaps panics if the argument is not a valid destination. In a hook, the panic is logged and the
// client is refused.
//
// To test a hook, create an Access with a Destination. Overlaps then assumes the default configuration.
func (a Access) Overlaps(destination string) bool {
	if a.checker == nil {
		r, _ := router.New(config.DefaultDestinations()) // The default configuration is valid.
		a.checker = &exchange.OverlapChecker{Router: r}
		a.route = a.mustParse(a.Destination)
	}
	return a.checker.Overlaps(a.route, a.mustParse(destination))
}

func (a Access) mustParse(destination string) router.Route {
	route, err := a.checker.Parse(a.route.Host(), destination)
	if err != nil {
		panic("connector.Access.Overlaps: " + err.Error())
	}
	return route
}
