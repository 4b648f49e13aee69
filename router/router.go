package router

import (
	"cmp"
	"slices"
	"strings"
	"sync"

	"github.com/natstomp/natstomp/connector/config"
)

// Pattern is a messaging pattern, which determines how messages sent to a destination are delivered. The zero value is
// not a valid pattern. Redo records store its number, so add new patterns at the end.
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

	// patternTableSize is the length of an array that is indexed by Pattern.
	patternTableSize
)

// patternNames holds two names for each pattern. resource is its name in authorization policies. prefix is its primary
// destination prefix, which MESSAGE frames use even if the client used an alias such as /events/.
var patternNames = [patternTableSize]struct{ resource, prefix string }{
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
	if p == 0 || p >= patternTableSize {
		return "unknown"
	}
	return patternNames[p].resource
}

// allowsWildcards reports whether subscriptions to this kind of destination may contain wildcards.
func (p Pattern) allowsWildcards() bool { return p == Events || p == Store || p == Queues || p == User }

// Use identifies the command for which a destination is parsed.
type Use uint8

// The values of Use. Send allows no wildcards.
const (
	Send Use = iota
	Subscribe
	Match // for comparing destinations; like Subscribe, but allows wildcards in every kind of destination
)

// Route is a parsed destination. It does not reference the memory of the parsed string, so it is safe to retain. Routes
// can be compared with ==. Redo records store a Route and its Binding, so do not rename their fields.
type Route struct {
	Pattern Pattern
	// Channel is the destination's name without its prefix. Its tokens are separated by dots and may be wildcards. In a
	// virtual host it starts with the [Host]. For Reply, TempQueue and TempTopic it is the name of the private
	// destination.
	Channel  string
	Subject  string // Subject is the NATS subject; empty for Reply, TempQueue, TempTopic and User.
	Wildcard bool   // Wildcard reports whether the channel has a "*" or ">" token. It is false for Send.
	// LeadingWildcard reports whether Subject starts with a wildcard, apart from its host. Such a subject also matches
	// internal subjects, which a subscriber must not see; see [Router.IsReserved].
	LeadingWildcard bool
	// IsSessionQueue reports whether the route is a session queue. Parse never sets it; see [Router.SessionQueue].
	IsSessionQueue bool

	// Filter is set for a subscription to an exchange if NATS cannot express its key pattern, such as "a.#.b". Subject
	// then matches too many messages, and only those whose routing key matches Filter are delivered. See [MatchesKey].
	Filter string

	// Binding is the configured mapping to an existing NATS subject or stream that applies to this route, or nil. If it
	// names only a stream, Subject is empty. The binding must not be modified.
	Binding *Binding
}

// Prefix returns the standard destination prefix of the route. For example, it returns "/topic/" even if the
// destination used the alias "/events/".
func (r Route) Prefix() string { return patternNames[r.Pattern].prefix }

// CanonicalDestination returns the same destination for all spellings of a route. It has the standard prefix, and
// slashes between its tokens. Only the routing key of an exchange has dots.
func (r Route) CanonicalDestination() string {
	if _, _, isExchange := ExchangeOf(r); isExchange {
		return r.DottedDestination()
	}
	return r.Prefix() + strings.ReplaceAll(r.Channel, ".", "/")
}

// MessageDestination returns the destination header for the MESSAGE frames of a subscription without wildcards.
// originalDestination is the destination that r was parsed from. The result keeps the subscriber's spelling of the
// channel, but replaces a prefix alias such as /events/ with the standard prefix.
func (r Route) MessageDestination(originalDestination string) string {
	originalDestination, _, _ = standardPath(strings.Trim(TrimOptions(originalDestination), " "))
	if key, ok := strings.CutPrefix(originalDestination, exchangePathPrefix+"amq.topic/"); ok {
		return r.Prefix() + key
	}
	if strings.HasPrefix(originalDestination, exchangePathPrefix) {
		return "/" + originalDestination
	}
	if firstSegment, channel, hasSlash := strings.Cut(originalDestination, "/"); hasSlash && patternForPrefix(firstSegment) != 0 {
		originalDestination = channel
	}
	return r.Prefix() + originalDestination
}

// UsesDotSeparators reports whether a destination separates its tokens with dots (/topic/a.b) rather than slashes
// (/topic/a/b). originalDestination is the destination that r was parsed from. If it has only one token, the result is
// prefersDots.
func (r Route) UsesDotSeparators(originalDestination string, prefersDots bool) bool {
	channel := r.MessageDestination(originalDestination)[len(r.Prefix()):]
	return (prefersDots || strings.IndexByte(channel, '.') >= 0) && strings.IndexByte(channel, '/') < 0
}

// Router parses destinations. It is immutable and safe for concurrent use.
type Router struct {
	subjectPrefixes [patternTableSize]string // The NATS subject prefix for each kind of destination.
	// reservedFirstTokens lists the tokens that a topic must not start with, unless topics have a subject prefix.
	reservedFirstTokens []string
	// bareNamePattern is the pattern for destinations without a slash, or 0 to reject them.
	bareNamePattern Pattern
	// defaultPattern is the pattern for destinations with an unknown prefix, or 0 to reject them.
	defaultPattern Pattern
	// isBareNameAuto and isDefaultAuto are true if the setting for the respective pattern is "auto".
	isBareNameAuto, isDefaultAuto bool
	// Unless isDefaultPatternSet is true, an unknown prefix must not resemble /queue, or must be in configuredPrefixes.
	isDefaultPatternSet bool
	configuredPrefixes  []string

	bindings []parsedBinding
	hosts    []Host // See Hosts.
	isHost   map[Host]bool
	// routesToSubjects caches listRoutesToSubjects, which the check of each binding needs.
	routesToSubjects func() []Route
	// hasKeysByFanout tells for each fanout exchange in destinations.exchanges whether one of its bindings has a key.
	hasKeysByFanout map[string]bool

	// If isConfined is set, all destinations belong to host. See ForHost.
	host       Host
	isConfined bool
}

// New returns a Router for c. If c is invalid, it returns all errors joined. Each error starts with the path of the
// invalid setting, such as "destinations.subjects.queue".
func New(c config.Destinations) (*Router, error) {
	if err := validate(c); err != nil {
		return nil, err
	}
	hosts, isHost, err := parseHosts(c.Hosts)
	if err != nil {
		return nil, err
	}
	r := &Router{
		bareNamePattern:     patternBySettingValue[c.BareNames],
		defaultPattern:      patternBySettingValue[cmp.Or(c.DefaultPattern, "events")],
		isDefaultPatternSet: c.DefaultPattern != "", configuredPrefixes: configuredPrefixes(c),
		isBareNameAuto: c.BareNames == "auto", isDefaultAuto: c.DefaultPattern == "auto",
		reservedFirstTokens: []string{firstToken(UserSubjectPrefix)}, hosts: hosts, isHost: isHost, hasKeysByFanout: map[string]bool{},
	}
	for _, e := range c.Exchanges {
		if e.Type == "fanout" {
			r.hasKeysByFanout[e.Name] = slices.ContainsFunc(e.Bindings, func(b config.ExchangeBinding) bool { return b.Key != "" })
		}
	}
	for _, s := range prefixSettings(c.Subjects) {
		r.subjectPrefixes[s.pattern] = s.prefix
		if token := firstToken(s.prefix); s.pattern != Events && !slices.Contains(r.reservedFirstTokens, token) {
			r.reservedFirstTokens = append(r.reservedFirstTokens, token)
		}
	}
	if err := r.setBindings(c.Bindings); err != nil {
		return nil, err
	}
	r.routesToSubjects = sync.OnceValue(r.listRoutesToSubjects)
	return r, nil
}

// IsPrivate reports whether destinations of this pattern exist on one connection only. That is true for /reply,
// /temp-queue and /temp-topic.
func (p Pattern) IsPrivate() bool { return p == Reply || p == TempQueue || p == TempTopic }
