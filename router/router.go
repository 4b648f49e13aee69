package router

import (
	"slices"
	"strings"
)

// Pattern is a messaging pattern, which determines how messages sent to a destination are delivered. The zero value is
// not a valid pattern.
type Pattern uint8

// The messaging patterns. Reply, TempQueue and TempTopic are private to a connection and have no NATS subject. The
// subject for User includes the user name; see [Route.ForUser].
const (
	Events    Pattern = iota + 1 // /topic/: delivered at most once to each current subscriber.
	Store                        // /topic-store/: stored and replayable.
	Queues                       // /queue/: stored, and delivered to one consumer at a time.
	Commands                     // /command/: a request to perform an action.
	Queries                      // /query/: a request for data.
	Reply                        // /reply/: receives the responses to requests.
	TempQueue                    // /temp-queue/: a private reply address, as in RabbitMQ and ActiveMQ.
	TempTopic                    // /temp-topic/: behaves like TempQueue.
	User                         // /user/: delivered at most once to each connection of one user.
	patternEnd
)

// patternNames holds two names for each pattern: the resource name that policies use, and the destination prefix that
// MESSAGE frames use. That prefix is called the primary prefix, as opposed to its aliases.
var patternNames = [patternEnd]struct{ resource, prefix string }{
	Events:    {"events", "/topic/"},
	Store:     {"events_store", "/topic-store/"},
	Queues:    {"queues", "/queue/"},
	Commands:  {"commands", "/command/"},
	Queries:   {"queries", "/query/"},
	Reply:     {"reply", "/reply/"},
	TempQueue: {"temp_queue", "/temp-queue/"},
	TempTopic: {"temp_topic", "/temp-topic/"},
	User:      {"user", "/user/"},
}

// String returns the pattern's resource name in a policy, such as "events_store", or "unknown" if p is invalid.
func (p Pattern) String() string {
	if p == 0 || p >= patternEnd {
		return "unknown"
	}
	return patternNames[p].resource
}

// allowsWildcards reports whether a subscription to this pattern may contain wildcards.
func (p Pattern) allowsWildcards() bool { return p == Events || p == Store || p == User }

// Use identifies the command for which a destination is parsed.
type Use uint8

// The values of Use. Only Subscribe allows wildcards.
const (
	Send Use = iota
	Subscribe
)

// Route is a parsed destination. It does not reference the memory of the parsed string, so it is safe to retain. Routes
// can be compared with ==.
type Route struct {
	Pattern Pattern
	// Channel is the destination's name without its prefix. Its tokens are separated by dots and may be wildcards. For
	// Reply, TempQueue and TempTopic it is the name of the private destination.
	Channel  string
	Subject  string // Subject is the NATS subject; empty for Reply, TempQueue, TempTopic and User.
	Wildcard bool   // Wildcard reports whether the channel has a "*" or ">" token. It is false for Send.
	// LeadingWildcard reports whether the subject starts with a wildcard and thus also matches reserved subjects.
	LeadingWildcard bool

	// Filter, if not empty, is a pattern that the routing keys of an exchange must also match. See [MatchesKey].
	Filter string

	// Binding is the binding that set Subject, or nil. A binding to a stream may leave Subject empty. The binding must
	// not be modified.
	Binding *Binding
}

// Prefix returns the primary prefix of the route, such as "/topic/", even if the destination used an alias.
func (r Route) Prefix() string { return patternNames[r.Pattern].prefix }

// EchoDestination returns the destination header for the MESSAGE frames of a subscription without wildcards: the
// primary prefix, followed by the channel as the subscriber spelled it. original is the destination that r was parsed
// from.
func (r Route) EchoDestination(original string) string {
	original = strings.TrimPrefix(strings.Trim(original, " "), "/")
	if key, ok := strings.CutPrefix(original, topicExchangePath); ok {
		return r.Prefix() + key
	}
	if strings.HasPrefix(original, exchangePath) {
		return "/" + original
	}
	if first, channel, hasSlash := strings.Cut(original, "/"); hasSlash && patternForPrefix(first) != 0 {
		original = channel
	}
	return r.Prefix() + original
}

// UsesDots reports whether original, the destination that r was parsed from, separates the tokens of its channel with
// dots and not with slashes.
func (r Route) UsesDots(original string) bool {
	channel := r.EchoDestination(original)[len(r.Prefix()):]
	return strings.IndexByte(channel, '.') >= 0 && strings.IndexByte(channel, '/') < 0
}

// Router parses destinations. It is immutable and safe for concurrent use.
type Router struct {
	subjectPrefixes [patternEnd]string // The subject prefix of each pattern.
	reservedTokens  []string           // First tokens that topics must not use if their subject prefix is empty.
	barePattern     Pattern            // The pattern of destinations without a slash; 0 rejects them.
	defaultPattern  Pattern            // The pattern of destinations with an unknown prefix; 0 rejects them.
	bindings        []parsedBinding
}

// New returns a Router for c. If c is invalid, it returns all errors joined. Each error starts with the path of the
// invalid setting, such as "destinations.subjects.queue".
func New(c Config) (*Router, error) {
	if err := c.validate(); err != nil {
		return nil, err
	}
	r := &Router{barePattern: patternBySetting[c.BareNames], defaultPattern: patternBySetting[c.DefaultPattern], reservedTokens: []string{firstToken(UserRoot)}}
	for _, s := range c.Subjects.prefixSettings() {
		r.subjectPrefixes[s.pattern] = s.prefix
		if token := firstToken(s.prefix); s.pattern != Events && !slices.Contains(r.reservedTokens, token) {
			r.reservedTokens = append(r.reservedTokens, token)
		}
	}
	if err := r.setBindings(c.Bindings); err != nil {
		return nil, err
	}
	return r, nil
}

// IsPrivate reports whether destinations of this pattern exist on one connection only. That is true for /reply,
// /temp-queue and /temp-topic.
func (p Pattern) IsPrivate() bool { return p == Reply || p == TempQueue || p == TempTopic }
