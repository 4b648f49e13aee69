package dataformat

import (
	"net/url"
	"regexp"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/router"
)

// This file is the step from format 1 to 2. In format 1, the channel "a%2Fb" has the subject "a%2Fb". In format 2, it
// has the subject "a/b", and the subject "a%2Fb" belongs to the channel "a%252Fb". The same holds for "," and "?".
// Applying the step twice would therefore move messages to another destination.

var (
	escape       = regexp.MustCompile(`%(25)*(2F|2C|3F)`)
	escapedOrRaw = regexp.MustCompile(escape.String() + `|[/,?]`)
	escapedSpace = regexp.MustCompile(`%((25)*20)`)
)

// unescapeOnce removes one level of escaping from the characters that format 2 allows in subjects.
func unescapeOnce(subject string) string {
	if !strings.Contains(subject, "%") {
		return subject
	}
	return escape.ReplaceAllStringFunc(subject, func(escaped string) string {
		text, _ := url.PathUnescape(escaped) // The escape is valid.
		return text
	})
}

// formatOfSubject returns the format in which subject is the subject of channel, or Unknown if it is in both or none.
func formatOfSubject(subject, channel string) int {
	oldEnd := strings.ReplaceAll(escapedSpace.ReplaceAllString(channel, "%25$1"), " ", "%20")
	switch {
	case !escape.MatchString(channel):
		return Unknown
	case strings.HasSuffix(subject, oldEnd):
		return 1
	case strings.HasSuffix(subject, unescapeOnce(oldEnd)):
		return 2
	}
	return Unknown
}

// subjectConverter returns a function that converts a subject to format 2. The part of a subject that the settings
// spell out is the same in both formats.
func subjectConverter(r *router.Router) func(subject string) string {
	literals := []string{"_natstomp.>", r.SubjectWildcard(router.Events), r.SubjectWildcard(router.Store), r.SubjectWildcard(router.Queues)}
	for _, route := range r.BoundRoutes() {
		literals = append(literals, route.Subject)
	}
	return func(subject string) string {
		if !strings.Contains(subject, "%") {
			return subject
		}
		length := 0
		for _, literal := range literals {
			if prefix, isPrefix := strings.CutSuffix(literal, ">"); subject == literal || isPrefix && strings.HasPrefix(subject, prefix) {
				length = max(length, len(prefix))
			}
		}
		return subject[:length] + unescapeOnce(subject[length:])
	}
}

func planSubjectEscapes(s Stream, r *router.Router) (change, error) {
	convertSubject := subjectConverter(r)
	// Data on external NATS may have both forms, because a version with format 2 has used it without a migration.
	convert := func(subject, channel string) string {
		if s.IsForeign || !strings.Contains(subject, "%") || formatOfSubject(subject, channel) == 2 {
			return subject
		}
		return convertSubject(subject)
	}
	queueChannel := s.Config.Metadata[queueChannelKey]
	return change{
		name:    s.Config.Name,
		subject: func(subject string) string { return convert(subject, queueChannel) },
		consumer: func(cfg *server.ConsumerConfig) bool {
			channel := queueChannel + cfg.Metadata[topicChannelKey] // At most one of them is set.
			if formatOfSubject(firstFilter(cfg), channel) != 2 {
				cfg.FilterSubject = convert(cfg.FilterSubject, "")
				cfg.FilterSubjects = mapSubjects(cfg.FilterSubjects, func(filter string) string { return convert(filter, "") })
			}
			return true
		},
		route: func(route *storedRoute) { route.Subject = convert(route.Subject, route.Channel) },
	}, nil
}
