package router

import (
	"errors"
	"fmt"
	"strings"
)

// maxPrefixLength is the maximum length of a subject prefix in bytes. A channel adds at most maxDestinationLength bytes
// to the prefix. The sum is 1,024 bytes, which safely fits in a line of the NATS protocol.
const maxPrefixLength = 512

// Config configures a [Router]. Start from [DefaultConfig], because [New] rejects the zero value.
type Config struct {
	// BareNames selects how to treat a destination without a slash, such as "orders". The values are "queues" (the
	// default), "events" for a topic, "store" for a stored topic, and "none" to reject the destination.
	BareNames string
	// DefaultPattern selects how to treat a destination with an unknown prefix, such as "/foo/bar". The values are
	// "events" for a topic (the default), "queues", "store" for a stored topic, and "none" to reject the destination.
	DefaultPattern string
	// Subjects holds the NATS subject prefix for each kind of destination.
	Subjects Subjects

	Bindings []Binding // Bindings map destinations to existing NATS subjects and streams.
}

// Subjects holds the NATS subject prefix for each kind of destination. A prefix ends with a dot, and the channel is
// appended to it to form the subject. A prefix must not start with another prefix, "stomp.user.", "stomp.session.", "$"
// or "_".
//
// Only Topic may be empty. Topics could then collide with other subjects, so some topic channels are rejected. These
// are the channels that start with "$" or "_", and those whose first token is "stomp" or the first token of another
// prefix.
type Subjects struct {
	Topic   string // Topic is the NATS subject prefix for /topic/ destinations; default empty.
	Store   string // Store is the NATS subject prefix for /topic-store/ destinations; default "stomp.store.".
	Queue   string // Queue is the NATS subject prefix for /queue/ destinations; default "stomp.queue.".
	Command string // Command is the NATS subject prefix for /command/ destinations; default "stomp.command.".
	Query   string // Query is the NATS subject prefix for /query/ destinations; default "stomp.query.".
}

// DefaultConfig returns a Config with the default value of each field.
func DefaultConfig() Config {
	return Config{
		BareNames:      "queues",
		DefaultPattern: "events",
		Subjects: Subjects{
			Store:   "stomp.store.",
			Queue:   "stomp.queue.",
			Command: "stomp.command.",
			Query:   "stomp.query.",
		},
	}
}

// subjectPrefixSetting is the NATS subject prefix for one kind of destination, together with its configuration key.
type subjectPrefixSetting struct {
	pattern Pattern
	key     string
	prefix  string
}

func (s Subjects) prefixSettings() [5]subjectPrefixSetting {
	return [5]subjectPrefixSetting{
		{Events, "destinations.subjects.topic", s.Topic},
		{Store, "destinations.subjects.store", s.Store},
		{Queues, "destinations.subjects.queue", s.Queue},
		{Commands, "destinations.subjects.command", s.Command},
		{Queries, "destinations.subjects.query", s.Query},
	}
}

// validate returns all errors in c, joined.
func (c Config) validate() error {
	var errs []error
	for _, s := range [...]struct{ key, value string }{
		{"destinations.bare_names", c.BareNames},
		{"destinations.default_pattern", c.DefaultPattern},
	} {
		if _, ok := patternBySettingValue[s.value]; !ok {
			errs = append(errs, fmt.Errorf("%s: must be events, queues, store or none, not %q", s.key, s.value))
		}
	}
	settings := c.Subjects.prefixSettings()
	for i, s := range settings {
		if err := checkPrefix(s); err != nil {
			errs = append(errs, err)
			continue
		}
		if prefixesOverlap(UserSubjectPrefix, s.prefix) {
			errs = append(errs, fmt.Errorf("%s: %q overlaps %q, which is reserved for user destinations", s.key, s.prefix, UserSubjectPrefix))
		}
		if prefixesOverlap(SessionSubjectPrefix, s.prefix) && !prefixesOverlap(UserSubjectPrefix, s.prefix) {
			errs = append(errs, fmt.Errorf("%s: %q overlaps %q, which is reserved for session queues", s.key, s.prefix, SessionSubjectPrefix))
		}
		for _, earlier := range settings[:i] {
			if prefixesOverlap(earlier.prefix, s.prefix) {
				errs = append(errs, fmt.Errorf("%s: %q overlaps %q of %s", s.key, s.prefix, earlier.prefix, earlier.key))
			}
		}
	}
	return errors.Join(errs...)
}

// patternBySettingValue maps the valid values of BareNames and DefaultPattern to patterns. The zero Pattern means that
// the destination is rejected.
var patternBySettingValue = map[string]Pattern{"events": Events, "queues": Queues, "store": Store, "none": 0}

// prefixesOverlap reports whether one subject prefix starts with the other, so that a subject could belong to both. It
// returns false if either is empty. Only the topic prefix can be empty, and Parse then rejects the individual topics
// that would collide.
func prefixesOverlap(a, b string) bool {
	return a != "" && b != "" && (strings.HasPrefix(a, b) || strings.HasPrefix(b, a))
}

func checkPrefix(s subjectPrefixSetting) error {
	if s.prefix == "" {
		if s.pattern == Events {
			return nil
		}
		return fmt.Errorf("%s: must not be empty", s.key)
	}
	if len(s.prefix) > maxPrefixLength {
		return fmt.Errorf("%s: is %d bytes long, but the limit is %d", s.key, len(s.prefix), maxPrefixLength)
	}
	if err := checkSubjectCharacters(s.prefix); err != nil {
		return fmt.Errorf("%s: %q is invalid because %w", s.key, s.prefix, err)
	}
	if s.prefix[0] == '$' || s.prefix[0] == '_' {
		return fmt.Errorf(`%s: %q must not start with "$" or "_", which are reserved for NATS and natstomp`, s.key, s.prefix)
	}
	if strings.ContainsAny(s.prefix, "*>/") {
		return fmt.Errorf(`%s: %q must not contain "*", ">" or "/"`, s.key, s.prefix)
	}
	if s.prefix[len(s.prefix)-1] != '.' {
		return fmt.Errorf("%s: %q must end with a dot", s.key, s.prefix)
	}
	if s.prefix[0] == '.' || strings.Contains(s.prefix, "..") {
		return fmt.Errorf("%s: %q is invalid because %w", s.key, s.prefix, errEmptyToken)
	}
	return nil
}
