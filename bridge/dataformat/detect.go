package dataformat

import (
	"fmt"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/router"
)

// LastUnnumbered is the latest format that a backup or an external NATS server can have without saying so.
const LastUnnumbered = 2

// OfBackup returns the format of the data in a backup, given the two numbers in its manifest, or Unknown if only Detect
// can tell.
func OfBackup(backupFormat, dataFormat int) int {
	switch backupFormat {
	case 1:
		return 0
	case 2:
		return Unknown
	}
	return dataFormat
}

// AmbiguousError means that data without a number can have the format 1 or 2, and that the difference matters.
type AmbiguousError struct{ stream, subject string }

func (e *AmbiguousError) Error() string {
	return fmt.Sprintf("the data does not say whether it has format 1 or 2, which decides the destination of the subject %.200q in stream %s; "+
		"the format is 1 if that destination is spelled like the subject, and 2 if it has %%25 in place of %%", e.subject, e.stream)
}

// Detect returns the format of data that has no number. If it has several formats, the result is the oldest. Data that
// is the same in several formats counts as the latest. Any error is an *AmbiguousError.
func Detect(r *router.Router, streams []Stream) (int, error) {
	var evidence []int
	var ambiguous error
	convert := subjectConverter(r)
	for _, s := range streams {
		if longStreamName(s, r) != s.Config.Name {
			return 0, nil
		}
		for _, cfg := range s.Consumers {
			if shortConsumerName.MatchString(cfg.Durable) && cfg.Metadata["natstomp_name"] != "" {
				return 0, nil
			}
			if !s.IsForeign {
				evidence = append(evidence, formatOfSubject(firstFilter(cfg), cfg.Metadata[topicChannelKey]))
			}
		}
		if s.IsForeign {
			continue
		}
		for _, subject := range slices.Concat(s.Config.Subjects, s.Subjects) {
			if convert(subject) == subject && !strings.ContainsAny(subject, "/,?") {
				continue
			}
			evidence = append(evidence, formatOfSubject(subject, s.Config.Metadata[queueChannelKey]), formatOfHost(subject, r))
			if convert(subject) != subject {
				ambiguous = &AmbiguousError{s.Config.Name, subject}
			}
		}
	}
	switch {
	case slices.Contains(evidence, 1):
		return 1, nil
	case slices.Contains(evidence, 2):
		return LatestLike(2), nil
	}
	return LatestLike(LastUnnumbered), ambiguous
}

// formatOfHost returns the format in which a subject belongs to a configured virtual host, or Unknown.
func formatOfHost(subject string, r *router.Router) int {
	format := Unknown
	for _, host := range r.Hosts() {
		switch oldToken := string(host); {
		case !escape.MatchString(oldToken):
		case strings.Contains(subject, unescapeOnce(oldToken)):
			return 2
		case strings.Contains(subject, oldToken):
			format = 1
		}
	}
	return format
}
