package headers

import (
	"math"
	"strconv"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router/compat"
)

const (
	// maxDelay is the longest delivery delay that a SEND may request.
	maxDelay = 10 * 365 * 24 * time.Hour
	// maxExpiration is the limit of the expiration header. A message with this value or a greater one never expires.
	maxExpiration = 100 * 365 * 24 * time.Hour
)

// isSendOption holds all spellings of the headers that SendOptions parses.
var isSendOption = func() map[string]bool {
	set := make(map[string]bool)
	for _, name := range []string{"expires", "expiration", "x-delay", "AMQ_SCHEDULED_TIME", "x-dedup-id", "x-require-dead-letter"} {
		set[name] = true
		for _, alias := range compat.Aliases(name) {
			set[alias] = true
		}
	}
	return set
}()

// SendOptions returns the expiry, the delivery delay and the deduplication id that a SEND to a queue requests.
// Deduplication ids are separate for each user, so a result with such an id also holds userName, the sender's name.
// The owner is recorded if the SEND creates the queue.
func SendOptions(f *frame.Frame, userName, owner string) (opts bridge.SendOptions, err error) {
	opts.Owner = owner
	hasOptions := false
	for _, h := range f.Headers {
		hasOptions = hasOptions || isSendOption[string(h.Name)]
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
	_, _, hasTTL := lookup(f, "expiration")
	opts.HasZeroTTL = hasTTL && ttlMillis == 0 && opts.Expires == 0
	if opts.Delay, err = parseDelay(f); err != nil {
		return opts, err
	}
	if id, _, _ := lookup(f, "x-dedup-id"); len(id) > 0 {
		opts.DedupID, opts.Identity = string(id), userName
	}
	opts.RequiresDeadLetter, err = Bool(f, "x-require-dead-letter")
	return opts, err
}

// parseMillis returns the value of a header that holds a non-negative number of milliseconds, or 0 if the header is
// absent.
func parseMillis(f *frame.Frame, name string) (int64, error) {
	v, name, ok := lookup(f, name)
	if !ok {
		return 0, nil
	}
	n, err := strconv.ParseInt(string(v), 10, 64)
	if err != nil || n < 0 {
		return 0, clienterr.Newf("header %s must be a number of milliseconds, not %q", name, clienterr.Sanitize(v))
	}
	return n, nil
}

// parseDelay returns the delivery delay given by x-delay or, without that header, by Artemis's AMQ_SCHEDULED_TIME. It
// returns 0 if f has neither header, or if the scheduled time has passed.
func parseDelay(f *frame.Frame) (time.Duration, error) {
	if delay, ok, err := Milliseconds(f, "x-delay", 0, maxDelay); ok || err != nil {
		return delay, err
	}
	dueAtMillis, err := parseMillis(f, "AMQ_SCHEDULED_TIME")
	delay := max(time.Until(time.UnixMilli(dueAtMillis)), 0)
	if delay > maxDelay {
		_, name, _ := lookup(f, "AMQ_SCHEDULED_TIME")
		return 0, clienterr.Newf("header %s must be a time in milliseconds that is at most 10 years ahead", name)
	}
	return delay, err
}

// RequestOptions parses the timeout and correlation-id headers of a request to /command or /query. The timeout is
// maxTimeout if its header is absent or larger. correlationID is nil if its header is absent. An invalid timeout
// returns a client error.
func RequestOptions(f *frame.Frame, maxTimeout time.Duration) (timeout time.Duration, correlationID *string, err error) {
	timeout, hasTimeout, err := Milliseconds(f, "timeout", time.Millisecond, math.MaxInt64)
	if err != nil {
		return 0, nil, err
	}
	if !hasTimeout || timeout > maxTimeout {
		timeout = maxTimeout
	}
	if id, ok := f.Lookup("correlation-id"); ok {
		correlationID = new(string(id))
	}
	return timeout, correlationID, nil
}
