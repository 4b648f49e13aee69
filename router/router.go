package router

import (
	"slices"
	"strings"
)

// Pattern is a messaging pattern: what happens to a message sent to a destination. The zero value is no pattern.
type Pattern uint8

// The patterns. Reply, TempQueue and TempTopic are local to a connection and have no NATS subject; that of User has the name of the
// user in it, see OfUser.
const (
	Events    Pattern = iota + 1 // /topic/: at most once, to all who listen.
	Store                        // /topic-store/: stored and replayable.
	Queues                       // /queue/: stored, one consumer at a time.
	Commands                     // /command/: a request that does something.
	Queries                      // /query/: a request that asks something.
	Reply                        // /reply/: where the answers to requests arrive.
	TempQueue                    // /temp-queue/: a private reply address, as in RabbitMQ and ActiveMQ.
	TempTopic                    // /temp-topic/: the same under its other name.
	User                         // /user/: at most once, to whatever connections one user has.
	patternEnd
)

// patterns holds the two names of each pattern: the resource that a policy names, and the prefix that a MESSAGE carries.
var patterns = [patternEnd]struct{ resource, prefix string }{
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

// String returns the name of the pattern as a policy's resource, such as "events_store", and "unknown" for a value
// that is no pattern.
func (p Pattern) String() string {
	if p == 0 || p >= patternEnd {
		return "unknown"
	}
	return patterns[p].resource
}

// wildcards reports whether a SUBSCRIBE to the pattern may hold wildcard tokens.
func (p Pattern) wildcards() bool { return p == Events || p == Store || p == User }

// Use says what a destination is parsed for.
type Use uint8

// The uses. Only Subscribe permits wildcards.
const (
	Send Use = iota
	Subscribe
)

// Route is a parsed destination. It is a value without references into the destination's text, free to keep and to
// compare with ==.
type Route struct {
	Pattern  Pattern
	Channel  string // Channel is in dot form, with ">" for a wildcard tail; of a local pattern it is the name.
	Subject  string // Subject is the NATS subject; empty for Reply, TempQueue, TempTopic and User.
	Wildcard bool   // Wildcard is true if a token of the channel is "*" or ">"; never for Send.
	Wide     bool   // Wide is true if the subject's first token is a wildcard: it would match reserved subjects too.

	Filter string // Filter is the pattern that routing keys of an exchange must match besides; empty for none. See MatchesKey.

	Bound *Binding // Bound is the binding that gave the route its subject, which may then be empty; nil without. Read only.
}

// Prefix returns the primary prefix of the route, such as "/topic/", whatever alias was written.
func (r Route) Prefix() string { return patterns[r.Pattern].prefix }

// Spelled returns the destination that the MESSAGEs of a subscription without wildcard show, which Parse has taken as written:
// the primary prefix, and the channel as the subscriber spelled it.
func (r Route) Spelled(written string) string {
	written = strings.TrimPrefix(strings.Trim(written, " "), "/")
	if key, ok := strings.CutPrefix(written, topicExchange); ok {
		return r.Prefix() + key
	}
	if strings.HasPrefix(written, exchangePath) {
		return "/" + written
	}
	if first, channel, more := strings.Cut(written, "/"); more && patternOf(first) != 0 {
		written = channel
	}
	return r.Prefix() + written
}

// Dotted reports whether a destination, which Parse has taken as written, has dots between the tokens of its channel and no
// slash.
func (r Route) Dotted(written string) bool {
	channel := r.Spelled(written)[len(r.Prefix()):]
	return strings.IndexByte(channel, '.') >= 0 && strings.IndexByte(channel, '/') < 0
}

// Router parses destinations. It is immutable and safe for concurrent use.
type Router struct {
	subjects [patternEnd]string // Subject prefix of each pattern.
	roots    []string           // First tokens of the subject prefixes that a topic without prefix must keep clear of.
	bare     Pattern            // Pattern of a destination without any slash; 0 refuses it.
	fallback Pattern            // Pattern of any other unknown first segment; 0 refuses it.
	bindings []bound
}

// New returns a Router for c, or an error that joins all faults found in c, each beginning with the path of the
// setting at fault, such as "destinations.subjects.queue".
func New(c Config) (*Router, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	r := &Router{bare: choices[c.BareNames], fallback: choices[c.DefaultPattern], roots: []string{firstToken(UserRoot)}}
	for _, s := range c.Subjects.list() {
		r.subjects[s.pattern] = s.prefix
		if root := firstToken(s.prefix); s.pattern != Events && !slices.Contains(r.roots, root) {
			r.roots = append(r.roots, root)
		}
	}
	if err := r.compile(c.Bindings); err != nil {
		return nil, err
	}
	return r, nil
}

// IsPrivate reports whether destinations of this pattern exist on one connection only. That is true for /reply,
// /temp-queue and /temp-topic.
func (p Pattern) IsPrivate() bool { return p == Reply || p == TempQueue || p == TempTopic }
