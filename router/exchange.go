package router

import "strings"

// RabbitMQ's destinations /exchange/<name>/<key>. Each exchange is a space of its own among the channels of Events, whose subjects are
// the channels themselves: no /topic/ reaches them. Only amq.topic is /topic/ itself.
const (
	exchangePath   = "exchange/"
	topicExchange  = "exchange/amq.topic/"
	directExchange = "exchange/amq.direct/"
	exchangeRoot   = "stomp.exchange."
)

// exchange makes the Route of a path that begins with "exchange/", and is none of amq.topic.
func (r *Router) exchange(path string, use Use) (Route, error) {
	name, key, ok := strings.Cut(path[len(exchangePath):], "/")
	direct := strings.HasPrefix(path, directExchange)
	if !ok || strings.HasPrefix(name, "amq.") && !direct {
		return Route{}, errExchange
	}
	filter := ""
	if use == Subscribe && !direct {
		key, filter = cutFilter(key)
	}
	channel, wildcard, err := write(exchangeRoot+Token(name)+".", Events, key, use)
	switch {
	case err != nil:
		return Route{}, err
	case wildcard && direct:
		return Route{}, errDirect
	case len(channel) > maxDestination || strings.Count(channel, ".") >= maxTokens:
		return Route{}, errKey
	}
	return r.ofExchange(channel, filter, wildcard), nil
}

// ofExchange makes the Route of a channel below exchangeRoot.
func (r *Router) ofExchange(channel, filter string, wildcard bool) Route {
	route := Route{Pattern: Events, Channel: channel, Subject: onNATS(channel), Filter: filter, Wildcard: wildcard}
	r.bind(&route)
	return route
}

// cutFilter returns what NATS can say of a pattern of AMQP, in which "#" may stand anywhere: all that comes from the first one on. The
// whole pattern, in dot form, is then the filter of what comes; empty: there is no need of one.
func cutFilter(key string) (cut, filter string) {
	pattern := strings.ReplaceAll(key, "/", ".")
	head, tail, inside := strings.Cut("."+pattern, ".#.")
	if !inside || strings.Trim(tail, ".#") == "" {
		return key, ""
	}
	return strings.TrimPrefix(head+".#", "."), pattern
}

// MatchesKey reports whether a pattern of AMQP matches a routing key: "*" is one token, "#" any number, also none. The time that it
// takes is bounded by the product of their lengths, whatever a client writes.
func MatchesKey(pattern, key string) bool {
	tokens, left := strings.Split(pattern, "."), strings.Split(key, ".")
	after, again := -1, 0 // Behind the latest "#", and from where in the key it was tried.
	at, i := 0, 0
	for i < len(left) {
		switch {
		case at < len(tokens) && tokens[at] == "#":
			at++
			after, again = at, i
		case at < len(tokens) && (tokens[at] == "*" || tokens[at] == left[i]):
			at++
			i++
		case after >= 0: // The "#" takes one more.
			again++
			at, i = after, again
		default:
			return false
		}
	}
	for at < len(tokens) && tokens[at] == "#" {
		at++
	}
	return at == len(tokens)
}

// ExchangeOf returns the name of the exchange and the routing key of a route, false for any other route.
func ExchangeOf(route Route) (name, key string, ok bool) {
	rest, ok := strings.CutPrefix(route.Channel, exchangeRoot)
	if !ok || route.Pattern != Events {
		return "", "", false
	}
	token, key, _ := strings.Cut(rest, ".")
	name, ok = fromToken(token)
	return name, key, ok
}

// shownByExchange is Shown for a route of an exchange. What the filter does not match is not shown.
func shownByExchange(route Route, subject string) (string, bool) {
	name, key, ok := ExchangeOf(Route{Pattern: Events, Channel: offNATS(subject)})
	if !ok || route.Filter != "" && !MatchesKey(route.Filter, key) {
		return "", false
	}
	if _, ok := destination(Events, key, true); !ok {
		return "", false
	}
	return "/" + exchangePath + name + "/" + key, true
}
