package headers

import (
	"strconv"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

const (
	// maxDelay is the longest delivery delay that a SEND may request.
	maxDelay = 10 * 365 * 24 * time.Hour
	// maxExpiration is the limit of the expiration header. A message with this value or a greater one never expires.
	maxExpiration = 100 * 365 * 24 * time.Hour
)

// SendOptions returns the expiry, the delivery delay and the deduplication id that a SEND to a queue requests.
// Deduplication ids are separate for each user, so a result with such an id also holds userName, the sender's name.
// The owner is recorded if the SEND creates the queue.
func SendOptions(f *frame.Frame, userName, owner string) (opts bridge.SendOptions, err error) {
	opts.Owner = owner
	hasOptions := false
	for _, h := range f.Headers {
		switch string(h.Name) {
		case "expires", "expiration", "x-delay", "AMQ_SCHEDULED_DELAY", "x-dedup-id", "_AMQ_DUPL_ID":
			hasOptions = true
		}
	}
	if !hasOptions {
		return opts, nil
	}
	if opts.Expires, err = parseMillis(f, "expires"); err != nil {
		return opts, err
	}
	ttlMillis, err := parseMillis(f, "expiration")
	if err != nil {
		return opts, err
	}
	if ttlMillis < maxExpiration.Milliseconds() {
		opts.TTL = time.Duration(ttlMillis) * time.Millisecond
	}
	if opts.Delay, err = parseDelay(f); err != nil {
		return opts, err
	}
	if opts.DedupID = dedupID(f); opts.DedupID != "" {
		opts.Identity = userName
	}
	return opts, nil
}

// parseMillis returns the value of a header that holds a non-negative number of milliseconds, or 0 if the header is
// absent.
func parseMillis(f *frame.Frame, name string) (int64, error) {
	v, ok := f.Lookup(name)
	if !ok {
		return 0, nil
	}
	n, err := strconv.ParseInt(string(v), 10, 64)
	if err != nil || n < 0 {
		return 0, clienterr.Newf("header %s must be a number of milliseconds, not %q", name, clienterr.Sanitize(v))
	}
	return n, nil
}

// parseDelay returns the delivery delay given by x-delay or ActiveMQ's AMQ_SCHEDULED_DELAY, or 0 if f has neither.
func parseDelay(f *frame.Frame) (time.Duration, error) {
	for _, name := range []string{"x-delay", "AMQ_SCHEDULED_DELAY"} {
		if d, ok, err := Milliseconds(f, name, 0, maxDelay); ok || err != nil {
			return d, err
		}
	}
	return 0, nil
}

// dedupID returns the id by which duplicates of the message are detected, from x-dedup-id or Artemis's _AMQ_DUPL_ID. It
// returns "" if f has neither header.
func dedupID(f *frame.Frame) string {
	for _, name := range []string{"x-dedup-id", "_AMQ_DUPL_ID"} {
		if v, ok := f.Lookup(name); ok {
			return string(v)
		}
	}
	return ""
}
