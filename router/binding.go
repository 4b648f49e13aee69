package router

import (
	"errors"
	"fmt"
	"strings"

	"github.com/natstomp/natstomp/connector/config"
)

// Binding maps a destination to an existing NATS subject, stream or consumer. It is an entry of destinations.bindings.
type Binding = config.Binding

// parsedBinding is a Binding whose destination has been parsed.
type parsedBinding struct {
	*Binding
	pattern         Pattern
	channel         string
	matchesByPrefix bool
}

// matches reports whether the binding applies to the pattern and channel.
func (b *parsedBinding) matches(p Pattern, channel string) bool {
	if p != b.pattern {
		return false
	}
	rest, ok := strings.CutPrefix(channel, b.channel)
	if b.matchesByPrefix {
		return ok && rest != "" && rest[0] == '.'
	}
	return ok && rest == ""
}

// applyBinding finds the most specific binding that matches route, and sets the route's Binding and Subject from it. It
// reports whether any binding matched.
func (r *Router) applyBinding(route *Route) bool {
	var bestMatch *parsedBinding
	for i := range r.bindings {
		b := &r.bindings[i]
		if b.matches(route.Pattern, route.Channel) && (bestMatch == nil || !b.matchesByPrefix || len(b.channel) > len(bestMatch.channel)) {
			bestMatch = b
			if !b.matchesByPrefix {
				break
			}
		}
	}
	if bestMatch == nil {
		return false
	}
	route.Binding = bestMatch.Binding
	route.Subject = bestMatch.Subject
	if bestMatch.matchesByPrefix {
		route.Subject += toSubject(route.Channel[len(bestMatch.channel):])
	}
	return true
}

// BoundRoutes returns a route for each binding. The route of a binding that applies to a prefix ends in ">".
func (r *Router) BoundRoutes() []Route {
	routes := make([]Route, len(r.bindings))
	for i, b := range r.bindings {
		routes[i] = Route{Pattern: b.pattern, Channel: b.channel, Subject: b.Subject, Wildcard: b.matchesByPrefix, Binding: b.Binding}
		if b.matchesByPrefix {
			routes[i].Channel, routes[i].Subject = b.channel+".>", b.Subject+".>"
		}
	}
	return routes
}

// findParsedBinding returns the parsed form of b, or nil if b does not belong to this router.
func (r *Router) findParsedBinding(b *Binding) *parsedBinding {
	for i := range r.bindings {
		if r.bindings[i].Binding == b {
			return &r.bindings[i]
		}
	}
	return nil
}

// setBindings parses, validates and stores the bindings. Each error starts with the path of the invalid setting.
func (r *Router) setBindings(configuredBindings []Binding) error {
	var errs []error
	bindings := make([]parsedBinding, 0, len(configuredBindings))
	for i := range configuredBindings {
		b, err := r.parseBinding(configuredBindings[i])
		if err == nil && isDuplicateBinding(bindings, b) {
			err = fmt.Errorf("%q already has a binding", b.Destination)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("destinations.bindings[%d]: %w", i, err))
			continue
		}
		bindings = append(bindings, b)
	}
	r.bindings = bindings
	return errors.Join(errs...)
}

func isDuplicateBinding(bindings []parsedBinding, b parsedBinding) bool {
	for _, earlier := range bindings {
		if earlier.pattern == b.pattern && earlier.channel == b.channel && earlier.matchesByPrefix == b.matchesByPrefix {
			return true
		}
	}
	return false
}

func (r *Router) parseBinding(b Binding) (parsedBinding, error) {
	destination, isPrefix := strings.CutSuffix(b.Destination, "/")
	route, err := r.Parse(destination, Send)
	if err != nil {
		return parsedBinding{}, err
	}
	if _, key, isExchange := ExchangeOf(route); isExchange && key == "" {
		return parsedBinding{}, fmt.Errorf("%q cannot be bound, because it has no routing key", b.Destination)
	}
	parsed := parsedBinding{Binding: &b, pattern: route.Pattern, channel: route.Channel, matchesByPrefix: isPrefix}
	return parsed, parsed.validate(r)
}

// validate returns an error if the binding lacks a required field, or sets a field that its kind of destination does
// not support.
func (b *parsedBinding) validate(r *Router) error {
	usesStream := b.pattern == Store || b.pattern == Queues || b.pattern == Events
	switch {
	case b.pattern > Queries:
		return fmt.Errorf("%q cannot be bound, because this destination type does not support bindings", b.Destination)
	case b.Stream != "" && !usesStream:
		return fmt.Errorf("%q cannot be bound to a stream, because this destination type does not use streams", b.Destination)
	case b.Consumer != "" && b.Stream == "":
		return fmt.Errorf("consumer %q requires a stream", b.Consumer)
	case b.Consumer != "" && b.pattern == Events:
		return fmt.Errorf("%q cannot be bound to a consumer, because each subscriber of a topic receives all messages", b.Destination)
	case b.Consumer != "" && b.matchesByPrefix:
		return fmt.Errorf("consumer %q can be bound only to a single destination, not to all destinations under %q", b.Consumer, b.Destination)
	case b.pattern == Store && b.Stream == "":
		return fmt.Errorf("%q requires a stream", b.Destination)
	case b.Subject == "" && (b.matchesByPrefix || b.Stream == "" || b.pattern == Events):
		return fmt.Errorf("%q requires a subject", b.Destination)
	case b.Subject == "":
		return nil
	}
	return r.checkBoundSubject(b.Subject, b.matchesByPrefix)
}

// checkBoundSubject returns an error if the subject of a binding is invalid or reserved.
func (r *Router) checkBoundSubject(subject string, isPrefix bool) error {
	maxLength := 2 * maxPrefixLength
	if isPrefix {
		maxLength = maxPrefixLength
	}
	switch {
	case len(subject) > maxLength:
		return fmt.Errorf("subject is %d bytes long, but the limit is %d", len(subject), maxLength)
	case checkSubjectCharacters(subject) != nil, !allTokensNonEmpty(subject), strings.ContainsAny(subject, "*>"):
		return fmt.Errorf("%q is not a valid NATS subject", subject)
	case r.IsReserved(subject):
		return fmt.Errorf("subject %q is reserved", subject)
	}
	return nil
}
