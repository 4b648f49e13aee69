package headers

import (
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// startValues tells what x-start may be.
const startValues = "new, first, last or last-per-channel, or seq, time or age with a colon and a number from 1, an RFC 3339 time or a duration such as 90m"

// ReplayStart reads where a subscription to stored topics begins: x-start, or RabbitMQ's x-stream-offset. nil: neither is
// there.
func ReplayStart(f *frame.Frame) (*stream.Start, error) {
	v, ok := f.Lookup("x-start")
	offset, also := f.Lookup("x-stream-offset")
	switch {
	case ok && also:
		return nil, clienterr.Newf("headers x-start and x-stream-offset say the same, give one of them")
	case also:
		return offsetStart(string(offset))
	case !ok:
		return nil, nil
	}
	s, ok := parseStart(string(v))
	if !ok {
		return nil, clienterr.Newf("header x-start has the value %q; it must be %s", clienterr.Sanitize(v), startValues)
	}
	return &s, nil
}

// offsetStart reads x-stream-offset. RabbitMQ's numbers and times count in its own streams.
func offsetStart(v string) (*stream.Start, error) {
	kind := stream.StartNew
	switch {
	case v == "next":
	case v == "first":
		kind = stream.StartFirst
	case v == "last":
		kind = stream.StartLast
	case strings.HasPrefix(v, "offset="):
		return nil, clienterr.Newf("header x-stream-offset with %q is not supported; use x-start with seq, a colon and the x-seq of a message", clienterr.Sanitize(v))
	case strings.HasPrefix(v, "timestamp="):
		return nil, clienterr.Newf("header x-stream-offset with %q is not supported; use x-start with time, a colon and an RFC 3339 time", clienterr.Sanitize(v))
	default:
		return nil, clienterr.Newf("header x-stream-offset must be first, last or next, not %q; x-start knows more", clienterr.Sanitize(v))
	}
	return &stream.Start{Kind: kind}, nil
}

// HasReplayEnd says whether a SUBSCRIBE says where it ends.
func HasReplayEnd(f *frame.Frame) bool {
	_, now := f.Lookup("x-end")
	_, limit := f.Lookup("x-limit")
	return now || limit
}

// ReplayEnd reads where a SUBSCRIBE to what is stored ends: x-end and x-limit.
func ReplayEnd(f *frame.Frame) (e stream.End, err error) {
	if v, ok := f.Lookup("x-end"); ok {
		if string(v) != "now" {
			return e, clienterr.Newf("header x-end must be now, not %q", clienterr.Sanitize(v))
		}
		e.AtSnapshot = true
	}
	if v, ok := f.Lookup("x-limit"); ok {
		if e.Limit, err = strconv.Atoi(string(v)); err != nil || e.Limit < 1 || v[0] == '+' {
			return e, clienterr.Newf("header x-limit must be a number of messages, at least 1, not %q", clienterr.Sanitize(v))
		}
	}
	return e, nil
}

func parseStart(v string) (s stream.Start, ok bool) {
	switch v {
	case "new":
		return s, true
	case "first":
		return stream.Start{Kind: stream.StartFirst}, true
	case "last":
		return stream.Start{Kind: stream.StartLast}, true
	case "last-per-channel":
		return stream.Start{Kind: stream.StartLastPerChannel}, true
	}
	kind, value, _ := strings.Cut(v, ":")
	switch kind {
	case "seq":
		n, err := strconv.ParseUint(value, 10, 63)
		return stream.Start{Kind: stream.StartSequence, Sequence: n}, err == nil && n > 0 && value[0] != '+'
	case "time":
		t, err := time.Parse(time.RFC3339Nano, value)
		return stream.Start{Kind: stream.StartTime, Time: t}, err == nil && t.Year() >= 1678 && t.Year() < 2262 // Nanoseconds in 64 bits.
	case "age":
		age, ok := parseAge(value)
		return stream.Start{Kind: stream.StartAge, Age: age}, ok
	}
	return s, false
}

// parseAge reads a duration with units, days included, or a number of milliseconds.
func parseAge(v string) (time.Duration, bool) {
	if ms, err := strconv.ParseInt(v, 10, 64); err == nil {
		return time.Duration(ms) * time.Millisecond, ms >= 0 && ms <= maxAge.Milliseconds()
	}
	days := time.Duration(0)
	if before, after, ok := strings.Cut(v, "d"); ok {
		const day = 24 * time.Hour
		n, err := strconv.ParseUint(before, 10, 32)
		if err != nil || n > uint64(maxAge/day) {
			return 0, false
		}
		days = time.Duration(n) * day
		if v = after; v == "" {
			return days, true
		}
	}
	d, err := time.ParseDuration(v)
	return days + d, err == nil && d >= 0 && d <= maxAge-days
}

// maxAge bounds age:<duration>, which is so long that it means everything.
const maxAge = 100 * 365 * 24 * time.Hour

// BrowseStart is the place in a queue that a browser begins at.
func BrowseStart(f *frame.Frame) (uint64, error) {
	start, err := ReplayStart(f)
	switch {
	case err != nil || start == nil || start.Kind == stream.StartFirst:
		return 0, err
	case start.Kind == stream.StartSequence:
		return start.Sequence, nil
	}
	return 0, clienterr.Newf("header x-start of a browser must be first, or seq with a colon and the x-seq of a message")
}
