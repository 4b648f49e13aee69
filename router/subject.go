package router

import (
	"fmt"
	"slices"
	"strings"
)

// IsReserved reports whether subject is off limits to topics, because NATS, natstomp or another kind of destination
// uses it. Two groups of subjects are reserved, also after the token of a host:
//   - Subjects that start with "$" or "_".
//   - Subjects with the same first token as the subject prefix of another kind of destination ("stomp" by default).
//
// A subscription with Route.LeadingWildcard also receives messages on reserved subjects, and must drop them before any
// other processing. IsReserved does not allocate.
func (r *Router) IsReserved(subject string) bool {
	if topicPrefix := r.subjectPrefixes[Events]; topicPrefix != "" && strings.HasPrefix(subject, topicPrefix) {
		return false
	}
	subject = LocalName(subject)
	return subject != "" && (subject[0] == '$' || subject[0] == '_') || slices.Contains(r.reservedFirstTokens, firstToken(subject))
}

// checkReserved returns an error if the subject of a topic channel is reserved.
func (r *Router) checkReserved(subject string) error {
	if !r.IsReserved(subject) {
		return nil
	}
	first := firstToken(LocalName(subject))
	if first[0] == '$' || first[0] == '_' {
		return fmt.Errorf(`topic names that start with %s are reserved (see destinations.subjects)`, quote(first[:1]))
	}
	return fmt.Errorf("topic names whose first token is %s are reserved (see destinations.subjects)", quote(first))
}

// Channel converts a NATS subject, which may contain wildcards, to a channel by removing the subject prefix of p and
// converting its escapes. It returns false if subject does not start with that prefix or contains a literal space.
func (r *Router) Channel(p Pattern, subject string) (string, bool) {
	tokens, ok := strings.CutPrefix(subject, r.subjectPrefixes[p])
	return toChannel(tokens), ok && strings.IndexByte(tokens, ' ') < 0
}

// DeliveryDestination returns the destination header for a message that a wildcard subscription to route received on
// subject. The result is the route's destination prefix, such as "/topic/", followed by the tokens of the channel. The
// tokens are joined with dots if useDots is true or a token is empty, and with slashes otherwise. The result names the
// host; see [Host.Trim].
//
// DeliveryDestination returns false in these cases:
//   - The message belongs to another host than route.
//   - The route is private, or subject does not start with the subject prefix of its pattern or binding. The subject
//     of a bound route's parent is an exception; see [Router.ParentRoute].
//   - The channel has forbidden characters or more than 512 bytes. Only a NATS client can publish to such a subject.
//
// The result can exceed the 512-byte limit of Parse by up to 13 bytes, if the sender used a shorter prefix. There is
// also a result for some subjects that only a NATS client can publish to, such as those with the token "#".
func (r *Router) DeliveryDestination(route Route, subject string, useDots bool) (string, bool) {
	if route.Pattern == User {
		_, channel, ok := ParseUserSubject(subject)
		if !ok || HostOf(channel) != route.Host() {
			return "", false
		}
		return formatDestination(User, channel, useDots)
	}
	if IsExchangeSubject(route.Channel) {
		return exchangeDestination(route, subject)
	}
	if route.Pattern < Events || route.Pattern > Queries {
		return "", false
	}
	channel, ok := r.deliveryChannel(route, subject)
	if !ok || HostOf(channel) != route.Host() {
		return "", false
	}
	return formatDestination(route.Pattern, channel, useDots)
}

// deliveryChannel returns the channel of a message that a wildcard subscription to route received on subject.
func (r *Router) deliveryChannel(route Route, subject string) (string, bool) {
	if topic, isVirtual := r.VirtualTopic(route); isVirtual {
		channel, ok := r.deliveryChannel(topic, subject)
		return strings.TrimSuffix(route.Channel, LocalName(topic.Channel)) + LocalName(channel), ok
	}
	if route.Binding == nil {
		if _, _, isExchange := ExchangeOf(route); isExchange {
			return toChannel(subject), true
		}
		return r.Channel(route.Pattern, subject)
	}
	b := r.findParsedBinding(route.Binding)
	rest, ok := strings.CutPrefix(subject, route.Binding.Subject)
	if b == nil || !ok || rest == "" || rest[0] != '.' {
		// A stored subscription also receives the parent topic, which the binding of its wildcard does not cover.
		parent, hasParent := r.ParentRoute(route)
		return parent.Channel, hasParent && parent.Subject == subject
	}
	return b.channel + toChannel(rest), true
}

// formatDestination returns the destination for a channel, or false if the channel cannot be written as one.
func formatDestination(p Pattern, channel string, useDots bool) (string, bool) {
	maxLength := len(HostOf(channel)) + maxDestinationLength
	if isDeadLetterQueue(p, channel) {
		maxLength += len(DeadLetterPrefix)
	}
	if !allTokensNonEmpty(channel) || !isValidName(channel, maxLength) {
		return "", false
	}
	prefix := patternNames[p].prefix
	if name := RestoreEmptyTokens(channel); name != channel && !hasDotSegment(name) {
		return prefix + name, true // Only dots can delimit an empty token.
	}
	if useDots {
		return prefix + channel, true
	}
	var stackBuf [stackBufferSize]byte
	b := append(append(stackBuf[:0], prefix...), channel...)
	for i := len(prefix); i < len(b); i++ {
		if b[i] == '.' {
			b[i] = '/'
		}
	}
	return string(b), true
}

// isValidName reports whether name, whose tokens are separated by dots, can follow the prefix of a destination.
func isValidName(name string, maxLength int) bool {
	return name != "" && len(name) <= maxLength && !hasSpaceAtTokenEdge(name) && checkCharacters(name) == nil
}

// allTokensNonEmpty reports whether the dot-separated channel has at least one token and no empty tokens.
func allTokensNonEmpty(channel string) bool {
	return channel != "" && channel[0] != '.' && channel[len(channel)-1] != '.' && !strings.Contains(channel, "..")
}

func firstToken(subject string) string {
	first, _, _ := strings.Cut(subject, ".")
	return first
}

// SubjectWildcard returns the wildcard subject that matches all unbound destinations of a pattern, such as
// "stomp.store.>".
func (r *Router) SubjectWildcard(p Pattern) string { return r.subjectPrefixes[p] + ">" }
