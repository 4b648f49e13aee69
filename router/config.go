package router

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/natstomp/natstomp/connector/config"
)

// maxPrefixLength is the maximum length of a subject prefix in bytes. A channel adds at most maxDestinationLength bytes
// to the prefix. The sum is 1,024 bytes, which safely fits in a line of the NATS protocol.
const maxPrefixLength = 512

// subjectPrefixSetting is the NATS subject prefix for one kind of destination, together with its configuration key.
type subjectPrefixSetting struct {
	pattern Pattern
	key     string
	prefix  string
}

func prefixSettings(s config.Subjects) [5]subjectPrefixSetting {
	return [5]subjectPrefixSetting{
		{Events, "destinations.subjects.topic", s.Topic},
		{Store, "destinations.subjects.store", s.Store},
		{Queues, "destinations.subjects.queue", s.Queue},
		{Commands, "destinations.subjects.command", s.Command},
		{Queries, "destinations.subjects.query", s.Query},
	}
}

// validate returns all errors in c, joined, except those in its hosts and bindings.
//
// A subject prefix ends with a dot, and must not start with another prefix, "stomp.user.", "stomp.session.", "$",
// "_" or "@". Only the topic prefix may be empty; see [Router.IsReserved].
func validate(c config.Destinations) error {
	var errs []error
	for _, s := range [...]struct{ key, value string }{
		{"destinations.bare_names", c.BareNames},
		{"destinations.default_pattern", cmp.Or(c.DefaultPattern, "events")},
	} {
		if _, ok := patternBySettingValue[s.value]; !ok {
			errs = append(errs, fmt.Errorf("%s: must be events, queues, store, auto or none, not %q", s.key, s.value))
		}
	}
	settings := prefixSettings(c.Subjects)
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
// the destination is rejected. For "auto", see Router.HasAutoType.
var patternBySettingValue = map[string]Pattern{"events": Events, "queues": Queues, "store": Store, "auto": Queues, "none": 0}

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
	if s.prefix[0] == '$' || s.prefix[0] == '_' || s.prefix[0] == '@' {
		return fmt.Errorf(`%s: %q must not start with "$", "_" or "@", which are reserved for NATS and natstomp`, s.key, s.prefix)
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
