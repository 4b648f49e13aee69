package router

import (
	"fmt"
	"strings"
)

// Limits on a destination. They are stricter than those of NATS, to keep lines short in policies, logs and the NATS
// protocol.
const (
	maxDestinationLength = 512 // In bytes.
	maxChannelTokens     = 32  // The maximum number of tokens in a channel.

	stackBufferSize = 128 // The size in bytes of the stack buffers in which names are built.
	// maxSubjectLength is in bytes. A subject can reach this length because each space is escaped as "%20". Dead-letter
	// queues are exempt. Their subjects can be about twice as long, which still fits in a line of the NATS protocol.
	maxSubjectLength = 1_024
)

// Parse parses the unescaped value of a destination header. Any error is an *[Error].
func (r *Router) Parse(destination string, use Use) (route Route, err error) {
	if err := r.parse(&route, destination, use, maxDestinationLength); err != nil {
		return Route{}, newError(destination, err)
	}
	return route, nil
}

// ParseQueueName is like Parse for a SEND to "/queue/" + name, but that prefix does not count towards the length limit.
// It therefore accepts the channel of every queue, even if a client created the queue with a shorter prefix or none.
func (r *Router) ParseQueueName(name string) (route Route, err error) {
	prefix := patternNames[Queues].prefix
	if err := r.parse(&route, prefix+name, Send, len(prefix)+maxDestinationLength); err != nil {
		return Route{}, newError(prefix+name, err)
	}
	return route, nil
}

// parse implements Parse. It fills in route through a pointer for speed. Copying a Route out of each helper function
// would take a fifth of the parsing time.
func (r *Router) parse(route *Route, destination string, use Use, maxLength int) error {
	if len(destination) > maxLength && r.isTooLong(destination, maxLength) {
		return fmt.Errorf("it is %d bytes long, but the limit is %d", len(destination), maxLength)
	}
	if err := checkCharacters(destination); err != nil {
		return err
	}
	path, isBare, err := standardPath(strings.Trim(destination, " "))
	if err != nil {
		return err
	}
	if path == "" {
		return errEmpty
	}
	if path[0] == '/' || path[len(path)-1] == '/' || strings.Contains(path, "//") {
		return errEmptySegment
	}
	if err := checkUnsupported(path); err != nil {
		return err
	}
	if isBare {
		if r.bareNamePattern == 0 {
			return errNoPrefix
		}
		return r.parseChannel(route, r.bareNamePattern, path, use)
	}
	if nameAndKey, ok := strings.CutPrefix(path, exchangePathPrefix); ok {
		return r.parseExchange(route, nameAndKey, use)
	}
	pattern, path, err := r.selectPattern(path)
	if err != nil {
		return err
	}
	return r.parseChannel(route, pattern, path, use)
}

// isTooLong reports whether destination exceeds maxLength. A host and the prefix of a dead-letter queue do not count.
func (r *Router) isTooLong(destination string, maxLength int) bool {
	if prefix, path, hasHost := strings.Cut(destination, "/@"); hasHost && !r.isConfined {
		if _, name, ok := cutToken(path); ok && len(path)-len(name) <= 3*maxHostNameLength+1 {
			destination = prefix + "/" + name
		}
	}
	return len(destination) > maxLength && CountedLength(destination) > maxDestinationLength
}

// checkUnsupported rejects destination syntax that only other brokers support. Without this check, such a destination
// would be accepted as an ordinary name, and its messages would silently miss the intended recipients.
func checkUnsupported(path string) error {
	if strings.IndexByte(path, ',') >= 0 {
		return errCompositeDestination
	}
	if strings.IndexByte(path, '?') >= 0 {
		return errDestinationOptions
	}
	return nil
}

// selectPattern returns the pattern named by the first segment of path, and the remaining segments. If the first
// segment is not a known prefix, it returns the default pattern and the whole path.
func (r *Router) selectPattern(path string) (Pattern, string, error) {
	firstSegment, rest, _ := strings.Cut(path, "/")
	pattern := patternForPrefix(firstSegment)
	switch {
	case pattern == 0 && r.defaultPattern == 0:
		return 0, "", fmt.Errorf("%s is not a known prefix such as /topic/ or /queue/ (see destinations.default_pattern)", quote(firstSegment))
	case pattern == 0:
		return r.defaultPattern, path, r.checkUnknownPrefix(path)
	case rest == "":
		return 0, "", fmt.Errorf("it has no name after /%s", firstSegment)
	}
	return pattern, rest, nil
}

// patternForPrefix returns the pattern that a destination's first segment names, or 0 if the segment is unknown.
func patternForPrefix(segment string) Pattern {
	switch segment {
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

// UsesDefaultPattern reports whether destination starts with an unknown prefix, such as the typo "/topik/".
// The setting destinations.default_pattern decides how such a destination is treated. Call it only for a destination
// that Parse has accepted.
func UsesDefaultPattern(destination string) bool {
	_, hasPrefix := PrefixPattern(destination)
	return !hasPrefix && strings.IndexByte(destination, '/') >= 0
}

// parseChannel fills in route for the channel in path, whose tokens are separated by slashes or dots.
func (r *Router) parseChannel(route *Route, pattern Pattern, path string, use Use) (err error) {
	var host Host
	if !pattern.IsPrivate() {
		if host, path, err = r.selectHost(path); err != nil {
			return err
		}
	}
	subject, hasWildcard, err := normalizeChannel(r.subjectPrefixes[pattern], string(host), pattern, path, use)
	if err != nil {
		return err
	}
	err = r.fillRoute(route, pattern, subject, hasWildcard)
	if err == nil && use == Send && pattern == Queues && route.isVirtualQueue() {
		err = errSendToVirtualQueue
	}
	if err == nil && use == Subscribe && pattern == Queues && hasWildcard {
		err = route.checkQueueWildcard()
	}
	return err
}

// checkQueueWildcard returns an error if a subscription to r, a queue with wildcards, could never receive a message.
func (r Route) checkQueueWildcard() error {
	switch topic := r.VirtualTopicChannel(); {
	case r.IsDeadLetterQueue():
		return errDeadLetterWildcard
	case topic != "" && strings.Contains(strings.TrimSuffix(r.Channel, LocalName(topic)), "*"):
		return errVirtualConsumerWildcard
	}
	return nil
}

// normalizeChannel validates the tokens of path, joins them with dots and prepends both prefixes. It encodes empty
// tokens and converts wildcards to NATS syntax. hasWildcard reports whether path has any wildcards.
func normalizeChannel(outerPrefix, innerPrefix string, pattern Pattern, path string, use Use) (prefixedChannel string, hasWildcard bool, err error) {
	var stackBuf [stackBufferSize]byte
	// The prefix and the channel are built as one string, so that Route.Subject and Route.Channel share one allocation.
	b := append(append(stackBuf[:0], outerPrefix...), innerPrefix...)
	prefixLength := len(b)
	hasWildcardChar := strings.IndexByte(path, '*') >= 0 || strings.IndexByte(path, '>') >= 0
	wholePath := path
	for n, hasMoreTokens := 1, true; hasMoreTokens; n++ {
		if n > maxChannelTokens && (n > maxChannelTokens+1 || !isDeadLetterQueue(pattern, string(b[prefixLength:]))) {
			return "", false, errTooManyTokens
		}
		var token string
		token, path, hasMoreTokens = cutToken(path)
		if token == "" {
			if hasDotSegment(wholePath) {
				return "", false, errDotSegment
			}
			token = EmptyToken
		}
		if token[0] == ' ' || token[len(token)-1] == ' ' {
			return "", false, errSpaceAtTokenEdge
		}
		if natsToken := natsWildcard(token); natsToken != "" {
			if err := checkWildcard(pattern, use, natsToken, hasMoreTokens); err != nil {
				return "", false, err
			}
			token, hasWildcard = natsToken, true
		} else if hasWildcardChar && (strings.IndexByte(token, '*') >= 0 || strings.IndexByte(token, '>') >= 0) {
			return "", false, errWildcardInToken
		}
		b = append(b, token...)
		if hasMoreTokens {
			b = append(b, '.')
		}
	}
	// Only the encoding of empty tokens can make a channel longer than its destination.
	if channel := b[prefixLength:]; len(channel) > maxDestinationLength &&
		(len(channel) > len(DeadLetterPrefix)+maxDestinationLength || !isDeadLetterQueue(pattern, string(channel))) {
		return "", false, errChannelTooLong
	}
	return string(b), hasWildcard, nil
}

// fillRoute sets all fields of route. subject must be the NATS subject prefix for pattern followed by the channel,
// which has not yet been through toSubject.
func (r *Router) fillRoute(route *Route, pattern Pattern, subject string, hasWildcard bool) error {
	prefix := r.subjectPrefixes[pattern]
	*route = Route{Pattern: pattern, Channel: subject[len(prefix):], Subject: subject, Wildcard: hasWildcard}
	if escapedChannel := toSubject(route.Channel); escapedChannel != route.Channel {
		route.Subject = prefix + escapedChannel
	}
	switch pattern {
	case Reply, TempQueue, TempTopic, User:
		route.Subject = ""
		return nil
	case Events:
		if err := r.checkReserved(subject); err != nil {
			return err
		}
		if prefix != "" && IsExchangeSubject(route.Channel) {
			return errExchangeChannel
		}
		route.LeadingWildcard = startsWithWildcard(LocalName(subject))
	}
	r.applyBinding(route)
	if len(route.Subject) > maxSubjectLength && !isDeadLetterQueue(pattern, route.Channel) {
		return errSubjectTooLong
	}
	return nil
}

// ParentRoute returns the route for "a", given the route for "a.>". The NATS wildcard ">" needs at least one token, so
// "a.>" does not match "a". A subscriber that wants both needs a second NATS subscription, on the parent route.
//
// ParentRoute returns false if route does not end in ">" or has no valid parent. For example, ">" alone has no parent.
func (r *Router) ParentRoute(route Route) (Route, bool) {
	channel, ok := strings.CutSuffix(route.Channel, ".>")
	if !ok || LocalName(route.Channel) == ">" {
		return Route{}, false
	}
	wildcard := strings.Contains("."+channel+".", ".*.")
	if rest, isExchange := strings.CutPrefix(LocalName(channel), exchangeSubjectPrefix); isExchange && route.Pattern == Events {
		// For an exchange, the parent must still have a routing key after the exchange name. A route with a Filter has
		// no parent, because its key pattern does not end at the wildcard.
		return r.exchangeRoute(channel, "", wildcard), route.Filter == "" && strings.Contains(rest, ".")
	}
	var parent Route
	err := r.fillRoute(&parent, route.Pattern, r.subjectPrefixes[route.Pattern]+channel, wildcard)
	return parent, err == nil
}

// cutToken splits path at its first dot or slash and reports whether it found a separator.
func cutToken(path string) (token, rest string, found bool) {
	for i := 0; i < len(path); i++ {
		if path[i] == '.' || path[i] == '/' {
			return path[:i], path[i+1:], true
		}
	}
	return path, "", false
}

// natsWildcard returns the NATS equivalent of a wildcard token, "*" or ">", or "" if token is not a wildcard.
func natsWildcard(token string) string {
	switch token {
	case "*":
		return "*"
	case ">", "**", "#":
		return ">"
	}
	return ""
}

// checkWildcard returns an error if a wildcard token is not allowed here. hasNextToken reports whether another token
// follows.
func checkWildcard(pattern Pattern, use Use, wildcard string, hasNextToken bool) error {
	switch {
	case use == Send:
		return errWildcardInSend
	case use == Subscribe && !pattern.allowsWildcards():
		return fmt.Errorf("wildcards are not supported on %s, only on /topic/, /topic-store/ and /queue/", patternNames[pattern].prefix)
	case wildcard == ">" && hasNextToken:
		return errMultiTokenWildcardNotLast
	}
	return nil
}
