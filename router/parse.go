package router

import (
	"fmt"
	"strings"
)

// Bounds of a destination. Those of NATS are wider; these keep policies, logs and control lines small.
const (
	maxDestination = 512 // Octets of the raw value.
	maxTokens      = 32  // Tokens of the channel.

	usualName  = 128   // Octets up to which a name is put together on the stack.
	maxSubject = 1_024 // Octets of a subject; only one with escaped blanks could have more.
)

// Parse reads the value of a destination header, as it stands after the frame's unescaping. The error is an *Error
// that wraps ErrDestination.
func (r *Router) Parse(destination string, use Use) (route Route, err error) {
	if err := r.parse(&route, destination, use); err != nil {
		return Route{}, newError(destination, err)
	}
	return route, nil
}

// parse fills in a route: to return it from step to step takes a fifth of the time.
func (r *Router) parse(route *Route, destination string, use Use) error {
	if len(destination) > maxDestination {
		return fmt.Errorf("it has %d octets, the limit is %d", len(destination), maxDestination)
	}
	if err := checkText(destination); err != nil {
		return err
	}
	destination = strings.Trim(destination, " ")
	path := strings.TrimPrefix(destination, "/")
	if path == "" {
		return errEmpty
	}
	if path[0] == '/' || path[len(path)-1] == '/' || strings.Contains(path, "//") {
		return errEmptySegment
	}
	if err := checkForeign(path); err != nil {
		return err
	}
	if len(path) == len(destination) && strings.IndexByte(path, '/') < 0 {
		if r.bare == 0 {
			return errBare
		}
		return r.route(route, r.bare, path, use)
	}
	if strings.HasPrefix(path, exchangePath) {
		if key, ok := strings.CutPrefix(path, topicExchange); ok {
			return r.route(route, Events, key, use)
		}
		var err error
		*route, err = r.exchange(path, use)
		return err
	}
	pattern, path, err := r.selectPattern(path)
	if err != nil {
		return err
	}
	return r.route(route, pattern, path, use)
}

// checkForeign refuses by name what other brokers understand and we do not: taken for a channel of the default
// pattern it would lose messages without a word.
func checkForeign(path string) error {
	if strings.IndexByte(path, ',') >= 0 {
		return errComma
	}
	if strings.IndexByte(path, '?') >= 0 {
		return errOptions
	}
	first, rest, more := strings.Cut(path, "/")
	if !more {
		return nil
	}
	switch first {
	case "amq":
		if strings.HasPrefix(rest, "queue/") {
			return errAMQQueue
		}
	case "reply-queue":
		return errReplyQ
	case "dsub":
		return errDsub
	}
	return nil
}

// selectPattern returns the pattern that the first segment names and the segments after it, or the default pattern
// and the whole path.
func (r *Router) selectPattern(path string) (Pattern, string, error) {
	first, rest, _ := strings.Cut(path, "/")
	pattern := patternOf(first)
	switch {
	case pattern == 0 && r.fallback == 0:
		return 0, "", fmt.Errorf("%s is no known prefix such as /topic/ or /queue/ (setting destinations.default_pattern)", quote(first))
	case pattern == 0:
		return r.fallback, path, nil
	case rest == "":
		return 0, "", fmt.Errorf("no channel follows /%s", first)
	}
	return pattern, rest, nil
}

// patternOf returns the pattern that a first segment names, 0 for none.
func patternOf(first string) Pattern {
	switch first {
	case "topic", "events":
		return Events
	case "topic-store", "store", "events-store":
		return Store
	case "queue", "queues":
		return Queues
	case "command", "commands":
		return Commands
	case "query", "queries":
		return Queries
	case "reply":
		return Reply
	case "temp-queue":
		return TempQueue
	case "temp-topic":
		return TempTopic
	case "user":
		return User
	}
	return 0
}

// Guessed reports whether the pattern of a destination that Parse has taken is the one of DefaultPattern, because its first
// segment names none. Whoever wrote it may have meant another.
func (r *Router) Guessed(destination string) bool {
	destination = strings.Trim(destination, " ")
	first, _, more := strings.Cut(strings.TrimPrefix(destination, "/"), "/")
	return (more || destination[0] == '/') && patternOf(first) == 0 && first != "exchange"
}

// route makes the Route of a path, whose tokens are separated by slashes and dots alike.
func (r *Router) route(route *Route, pattern Pattern, path string, use Use) error {
	subject, wildcard, err := write(r.subjects[pattern], pattern, path, use)
	if err != nil {
		return err
	}
	err = r.place(route, pattern, subject, wildcard)
	if err == nil && use == Send && pattern == Queues && route.virtual() {
		err = errVirtual
	}
	return err
}

// write returns the channel of a path behind a prefix, and whether it has wildcards.
func write(prefix string, pattern Pattern, path string, use Use) (written string, wildcard bool, err error) {
	var room [usualName]byte
	b := append(room[:0], prefix...) // The subject, of which the channel is the tail: one allocation for both.
	marked := strings.IndexByte(path, '*') >= 0 || strings.IndexByte(path, '>') >= 0
	for n, more := 1, true; more; n++ {
		if n > maxTokens {
			return "", false, errTokens
		}
		var token string
		token, path, more = cutToken(path)
		if token == "" {
			return "", false, errEmptyToken
		}
		if token[0] == ' ' || token[len(token)-1] == ' ' {
			return "", false, errBlankEdge
		}
		if wild := wildcardOf(token); wild != "" {
			if err := checkWildcard(pattern, use, wild, more); err != nil {
				return "", false, err
			}
			token, wildcard = wild, true
		} else if marked && (strings.IndexByte(token, '*') >= 0 || strings.IndexByte(token, '>') >= 0) {
			return "", false, errInside
		}
		b = append(b, token...)
		if more {
			b = append(b, '.')
		}
	}
	return string(b), wildcard, nil
}

// place makes the Route of a pattern's subject prefix with a channel behind it.
func (r *Router) place(route *Route, pattern Pattern, subject string, wildcard bool) error {
	prefix := r.subjects[pattern]
	*route = Route{Pattern: pattern, Channel: subject[len(prefix):], Subject: subject, Wildcard: wildcard}
	if written := onNATS(route.Channel); written != route.Channel {
		route.Subject = prefix + written
	}
	switch pattern {
	case Reply, TempQueue, TempTopic, User:
		route.Subject = ""
		return nil
	case Events:
		if err := r.checkReserved(subject); err != nil {
			return err
		}
		route.Wide = subject[0] == '*' || subject[0] == '>'
	}
	r.bind(route)
	if len(route.Subject) > maxSubject {
		return errSubject
	}
	return nil
}

// Above returns the route that a wildcard tail stands for where it stands for no token: of a for a.>, which NATS takes for one
// or more. It is false for a route without a tail, and for a tail alone, since there is no channel without a token.
func (r *Router) Above(route Route) (Route, bool) {
	channel, ok := strings.CutSuffix(route.Channel, ".>")
	if !ok {
		return Route{}, false
	}
	wildcard := strings.Contains("."+channel+".", ".*.")
	if rest, of := strings.CutPrefix(channel, exchangeRoot); of && route.Pattern == Events {
		return r.ofExchange(channel, "", wildcard), route.Filter == "" && strings.Contains(rest, ".") // Behind the name there is a key.
	}
	var above Route
	err := r.place(&above, route.Pattern, r.subjects[route.Pattern]+channel, wildcard)
	return above, err == nil
}

// cutToken splits path at its first separator and reports whether there was one.
func cutToken(path string) (token, rest string, more bool) {
	for i := 0; i < len(path); i++ {
		if path[i] == '.' || path[i] == '/' {
			return path[:i], path[i+1:], true
		}
	}
	return path, "", false
}

// wildcardOf returns "*" or ">", NATS's spelling, for a token that is a wildcard, else "".
func wildcardOf(token string) string {
	switch token {
	case "*":
		return "*"
	case ">", "**", "#":
		return ">"
	}
	return ""
}

// checkWildcard refuses a wildcard token where it has no meaning; more says that tokens follow it.
func checkWildcard(pattern Pattern, use Use, wild string, more bool) error {
	switch {
	case use != Subscribe:
		return errWildSend
	case !pattern.wildcards():
		return fmt.Errorf("wildcards are not supported on %s, only on /topic/ and /topic-store/", patterns[pattern].prefix)
	case wild == ">" && more:
		return errNotLast
	}
	return nil
}
