package router

import "strings"

// RabbitMQ-style destinations have the form /exchange/<name>/<key>. They are routed like topics, but on separate NATS
// subjects of the form stomp.exchange.<name>.<key>. The configured subject prefix for topics is not added. The exchange
// amq.topic is an exception: /exchange/amq.topic/ is an alias of /topic/.
const (
	exchangePathPrefix    = "exchange/"
	exchangeSubjectPrefix = "stomp.exchange."
)

// parseExchange parses the part of a destination that follows "/exchange/". The routing key may be missing.
func (r *Router) parseExchange(route *Route, path string, use Use) (err error) {
	host, path, err := r.selectHost(path)
	if err != nil {
		return err
	}
	if host != r.host {
		r = r.ForHost(host)
	}
	name, key, _ := strings.Cut(path, "/")
	if key == "" {
		key = EmptyToken
	}
	if r.ignoresKey(host, name, key) {
		if use != Send {
			key = "#"
		}
		if *route, err = r.parseRoutingKey(name, key, use); err != nil {
			*route, err = r.parseRoutingKey(name, EmptyToken, use) // The key does not affect routing.
		}
		return err
	}
	switch name {
	case "amq.topic":
		return r.parseChannel(route, Events, key, use)
	case "amq.direct":
		if *route, err = r.parseRoutingKey(name, key, use); route.Wildcard && use != Match {
			return errWildcardInDirectExchange
		}
	case "amq.rabbitmq.event", "amq.rabbitmq.log", "amq.rabbitmq.trace":
		*route, err = r.parseRoutingKey(name, key, use) // Package compat lets clients subscribe to these, but not send.
	default:
		if strings.HasPrefix(name, "amq.") {
			return errUnknownBuiltInExchange
		}
		*route, err = r.parseRoutingKey(name, key, use)
	}
	return err
}

// ignoresKey reports whether a subscriber with the given key receives all messages of an exchange. A STOMP subscription
// to a headers exchange has no header conditions, so it also matches every message.
func (r *Router) ignoresKey(host Host, name, key string) bool {
	if strings.HasPrefix(name, "amq.") {
		return name == "amq.fanout" || name == "amq.headers" || name == "amq.match"
	}
	hasKeys, isFanout := r.hasKeysByFanout[host.Channel(name)]
	return isFanout && (!hasKeys || key == EmptyToken)
}

// IgnoredKey returns the routing key of a subscription to a fanout exchange, which is not part of its route. It returns
// "" for any other destination.
func (r *Router) IgnoredKey(destination string) string {
	route, _ := r.Parse(TrimOptions(destination), Subscribe) // The zero Route is not an exchange.
	name, _, isExchange := ExchangeOf(route)
	if !isExchange {
		return ""
	}
	_, key, _ := strings.Cut(route.MessageDestination(destination)[1+len(exchangePathPrefix):], "/")
	if !r.ignoresKey(route.Host(), LocalName(name), key) {
		return ""
	}
	return key
}

// parseRoutingKey returns the route for a routing key or key pattern of the named exchange.
func (r *Router) parseRoutingKey(name, key string, use Use) (Route, error) {
	keyFilter := ""
	if use != Send {
		key, keyFilter = splitKeyPattern(key)
	}
	channel, hasWildcard, err := normalizeChannel(string(r.host), exchangeSubjectPrefix+escapeToken(name)+".", Events, key, use)
	switch local := LocalName(channel); {
	case err != nil:
		return Route{}, err
	case len(local) > maxDestinationLength || strings.Count(local, ".") >= maxChannelTokens:
		return Route{}, errRoutingKeyTooLong
	}
	if route := r.exchangeRoute(channel, keyFilter, hasWildcard); len(route.Subject) <= maxSubjectLength {
		return route, nil
	}
	return Route{}, errSubjectTooLong
}

// trimSlashBeforeEmptyKey returns "exchange/<name>" for "exchange/<name>/", and any other path unchanged.
func trimSlashBeforeEmptyKey(path string) string {
	if strings.HasSuffix(path, "/") && strings.HasPrefix(path, exchangePathPrefix) && strings.Count(path, "/") == 2 {
		return path[:len(path)-1]
	}
	return path
}

// exchangeRoute returns the route for the channel of an exchange. That channel is also the NATS subject, apart from its
// escapes, so exchangeSubjectPrefix follows its host.
func (r *Router) exchangeRoute(channel, keyFilter string, hasWildcard bool) Route {
	route := Route{Pattern: Events, Channel: channel, Subject: toSubject(channel), Filter: keyFilter, Wildcard: hasWildcard}
	r.applyBinding(&route)
	return route
}

// splitKeyPattern converts an AMQP key pattern such as "a.#.b" into a NATS subscription and a filter. NATS allows a
// multi-token wildcard only at the end, so it cannot express such a pattern directly. subscriptionKey is the part to
// subscribe to, which ends at the first "#" ("a.#"). keyFilter is the whole pattern with dots, and the caller must
// apply it to the received messages.
//
// If NATS can express the pattern, splitKeyPattern returns key and an empty filter.
func splitKeyPattern(key string) (subscriptionKey, keyFilter string) {
	pattern := strings.ReplaceAll(key, "/", ".")
	beforeHash, afterHash, found := strings.Cut("."+pattern, ".#.")
	if !found || strings.Trim(afterHash, ".#") == "" {
		return key, ""
	}
	return strings.TrimPrefix(beforeHash+".#", "."), RestoreEmptyTokens(pattern)
}

// MatchesKey reports whether an AMQP key pattern matches a routing key. "*" matches one token and "#" matches zero or
// more tokens. The empty key has no tokens. The running time is at most proportional to the product of the lengths.
func MatchesKey(pattern, key string) bool {
	patternTokens, keyTokens := strings.Split(pattern, "."), strings.Split(key, ".")
	if key == "" {
		keyTokens = nil
	}
	// These variables record the positions just after the most recent "#" in the pattern. After a mismatch, matching
	// backtracks to them. backtrackPatternPos is -1 until a "#" is seen.
	backtrackPatternPos, backtrackKeyPos := -1, 0
	patternPos, keyPos := 0, 0
	for keyPos < len(keyTokens) {
		switch {
		case patternPos < len(patternTokens) && patternTokens[patternPos] == "#":
			patternPos++
			backtrackPatternPos, backtrackKeyPos = patternPos, keyPos
		case patternPos < len(patternTokens) && (patternTokens[patternPos] == "*" || patternTokens[patternPos] == keyTokens[keyPos]):
			patternPos++
			keyPos++
		case backtrackPatternPos >= 0: // Backtrack and let the "#" consume one more token.
			backtrackKeyPos++
			patternPos, keyPos = backtrackPatternPos, backtrackKeyPos
		default:
			return false
		}
	}
	for patternPos < len(patternTokens) && patternTokens[patternPos] == "#" {
		patternPos++
	}
	return patternPos == len(patternTokens)
}

// ExchangeOf returns the exchange name and routing key of route. The name starts with the [Host], as it does in
// destinations.exchanges. The key may be empty. ExchangeOf returns false if route is not an exchange route.
func ExchangeOf(route Route) (name, key string, ok bool) {
	host, channel := CutHost(route.Channel)
	rest, ok := strings.CutPrefix(channel, exchangeSubjectPrefix)
	if !ok || route.Pattern != Events {
		return "", "", false
	}
	token, key, _ := strings.Cut(rest, ".")
	name, ok = unescapeToken(token)
	return host.Channel(name), RestoreEmptyTokens(key), ok
}

// exchangeDestination returns the destination header for a message that a subscription to an exchange received on
// subject. It returns false if the message's routing key does not match the route's filter, or cannot be written as a
// destination.
func exchangeDestination(route Route, subject string) (string, bool) {
	name, key, ok := ExchangeOf(Route{Pattern: Events, Channel: toChannel(subject)})
	if !ok || route.Filter != "" && !MatchesKey(route.Filter, key) {
		return "", false
	}
	if strings.HasSuffix(subject, EmptyToken) && key == "" {
		_, pattern, _ := ExchangeOf(route)
		return "/" + exchangePathPrefix + name, pattern == "" || pattern == ">" // "*" does not match the empty key.
	}
	if !isValidName(key, maxDestinationLength) || !allTokensNonEmpty(subject) {
		return "", false
	}
	return "/" + exchangePathPrefix + name + "/" + key, true
}

// SubjectMatchesKey reports whether subject belongs to an exchange and has a routing key that matches pattern.
func SubjectMatchesKey(pattern, subject string) bool {
	_, key, ok := ExchangeOf(Route{Pattern: Events, Channel: toChannel(subject)})
	return ok && MatchesKey(pattern, key)
}

// IsExchangeSubject reports whether subject carries the messages of an exchange.
func IsExchangeSubject(subject string) bool {
	return strings.HasPrefix(LocalName(subject), exchangeSubjectPrefix)
}
