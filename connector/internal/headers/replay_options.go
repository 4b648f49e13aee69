package headers

import (
	"bytes"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
)

// maxReplayAge is the largest duration allowed in x-start:age:<duration>. It is long enough to include every message.
const maxReplayAge = 100 * 365 * 24 * time.Hour

// startValuesHelp describes the valid values of x-start in error messages.
const startValuesHelp = "new, first, last or last-per-channel, or a keyword followed by a colon and a value " +
	"(last with a number from 1 to 10000, seq with a positive number, time with an RFC 3339 time, or age with a duration such as 90m)"

// ReplayStart returns the position at which a subscription to a stored topic starts, as given by x-start or RabbitMQ's
// x-stream-offset. It returns nil if f has neither header, and an error if f has both.
func ReplayStart(f *frame.Frame) (*stream.StartPosition, error) {
	v, hasStart := f.Lookup("x-start")
	offset, hasOffset := f.Lookup("x-stream-offset")
	switch {
	case hasStart && hasOffset:
		return nil, clienterr.Newf("headers x-start and x-stream-offset cannot be used together")
	case hasOffset:
		return parseStreamOffset(string(offset))
	case !hasStart:
		return nil, nil
	}
	start, hasStart := parseStart(string(v))
	if !hasStart {
		return nil, clienterr.Newf("header x-start has the value %q; it must be %s", clienterr.Sanitize(v), startValuesHelp)
	}
	return &start, nil
}

// ApplyRetroactive implements activemq.retroactive for a SUBSCRIBE that is not durable. If route is a stored topic, it
// adds x-start:first to f, unless f already has a start position or lists several destinations. storedSubjects are the
// subjects of destinations.stored_topics.
func ApplyRetroactive(f *frame.Frame, route *router.Route, storedSubjects []string) {
	if isRetroactive, _ := Bool(f, "activemq.retroactive"); !isRetroactive { // As on ActiveMQ, any other value means false.
		return
	}
	isStored := route.Pattern == router.Store && (route.Binding == nil || route.Binding.Consumer == "") ||
		route.Pattern == router.Events && router.AnyCovers(storedSubjects, route.Subject)
	if start, err := ReplayStart(f); isStored && start == nil && err == nil && !bytes.ContainsRune(Destination(f.Headers), ',') {
		f.Headers = append(f.Headers, frame.Header{Name: []byte("x-start"), Value: []byte("first")})
	}
}

// BrowseStart returns the position at which a queue browser starts. The only start positions that a browser supports
// are first, which is the default, seq:<n> and last:<n>.
func BrowseStart(f *frame.Frame) (stream.StartPosition, error) {
	start, err := ReplayStart(f)
	switch {
	case err != nil || start == nil || start.Kind == stream.StartFirst:
		return stream.StartPosition{Kind: stream.StartFirst}, err
	case start.Kind == stream.StartSequence || start.Kind == stream.StartNewest:
		return *start, nil
	}
	return *start, clienterr.Newf("header x-start for a queue browser must be first, or seq followed by a colon and the x-seq of a message, " +
		"or last followed by a colon and a number of messages")
}

// hasReplayEnd reports whether a SUBSCRIBE has an x-end or x-limit header.
func hasReplayEnd(f *frame.Frame) bool {
	_, hasEnd := f.Lookup("x-end")
	_, hasLimit := f.Lookup("x-limit")
	return hasEnd || hasLimit
}

// ReplayEnd returns the point at which a replay or a queue browser stops, as given by x-end and x-limit. It returns the
// zero value if f has neither header.
func ReplayEnd(f *frame.Frame) (end stream.StopCondition, err error) {
	if v, ok := f.Lookup("x-end"); ok {
		if string(v) != "now" {
			return end, clienterr.Newf("header x-end must be now, not %q", clienterr.Sanitize(v))
		}
		end.AfterExistingMessages = true
	}
	if v, ok := f.Lookup("x-limit"); ok {
		if end.MaxMessages, err = strconv.Atoi(string(v)); err != nil || end.MaxMessages < 1 || v[0] == '+' {
			return end, clienterr.Newf("header x-limit must be a positive number of messages, not %q", clienterr.Sanitize(v))
		}
	}
	return end, nil
}

// parseStreamOffset parses the value of x-stream-offset. An offset is the x-seq of a message, and a timestamp is a Unix
// time in seconds.
func parseStreamOffset(v string) (*stream.StartPosition, error) {
	kind, numberText, _ := strings.Cut(v, "=")
	n, err := strconv.ParseUint(numberText, 10, 63)
	switch {
	case v == "next":
		return &stream.StartPosition{Kind: stream.StartNew}, nil
	case v == "first":
		return &stream.StartPosition{Kind: stream.StartFirst}, nil
	case v == "last":
		return &stream.StartPosition{Kind: stream.StartLast}, nil
	case kind == "offset" && err == nil:
		// RabbitMQ's offsets start at 0, but sequence numbers start at 1.
		return &stream.StartPosition{Kind: stream.StartSequence, Sequence: max(n, 1)}, nil
	case kind == "timestamp" && err == nil && n <= math.MaxInt64/uint64(time.Second):
		return &stream.StartPosition{Kind: stream.StartTime, Time: time.Unix(int64(n), 0)}, nil
	}
	return nil, clienterr.Newf(
		"header x-stream-offset has the value %q; it must be first, last, next, offset=<number> or timestamp=<Unix time in seconds>",
		clienterr.Sanitize(v))
}

// parseStart parses the value of x-start. ok is false if the value is invalid.
func parseStart(v string) (start stream.StartPosition, ok bool) {
	switch v {
	case "new":
		return start, true
	case "first":
		return stream.StartPosition{Kind: stream.StartFirst}, true
	case "last":
		return stream.StartPosition{Kind: stream.StartLast}, true
	case "last-per-channel":
		return stream.StartPosition{Kind: stream.StartLastPerChannel}, true
	}
	kind, value, _ := strings.Cut(v, ":")
	switch kind {
	case "last":
		n, err := strconv.ParseUint(value, 10, 31)
		return stream.StartPosition{Kind: stream.StartNewest, Count: int(n)}, err == nil && n > 0 && n <= stream.MaxStartCount
	case "seq":
		n, err := strconv.ParseUint(value, 10, 63)
		return stream.StartPosition{Kind: stream.StartSequence, Sequence: n}, err == nil && n > 0 && value[0] != '+'
	case "time":
		t, err := time.Parse(time.RFC3339Nano, value)
		// Accept only the years in which a time can be represented as an int64 of Unix nanoseconds.
		return stream.StartPosition{Kind: stream.StartTime, Time: t}, err == nil && t.Year() >= 1678 && t.Year() < 2262
	case "age":
		age, ok := parseAge(value)
		return stream.StartPosition{Kind: stream.StartAge, Age: age}, ok
	}
	return start, false
}

// parseAge parses a number of milliseconds, or a duration such as 2d6h. It reports false if v is malformed, negative or
// greater than maxReplayAge.
func parseAge(v string) (time.Duration, bool) {
	if ms, err := strconv.ParseInt(v, 10, 64); err == nil {
		return time.Duration(ms) * time.Millisecond, ms >= 0 && ms <= maxReplayAge.Milliseconds()
	}
	d, err := config.ParseDuration(v)
	return d, err == nil && d >= 0 && d <= maxReplayAge
}
