package clienterr

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// Error is a fault whose text the client sees in an ERROR frame.
type Error struct {
	// Text names what is wrong, and the header or limit; it holds nothing internal.
	Text string
	// headers are further headers of the ERROR frame.
	headers []frame.Header
	// reason is the one of reasons that it is counted as; empty: request.
	reason string
	// action and destination are what the policy did not allow, where that is the fault.
	action, destination string
}

// internal is the reason of faults that the client can do nothing about, nor should know.
const internal = "internal"

// Error returns the text.
func (e *Error) Error() string { return e.Text }

// countedAs is the one of reasons that the metrics and the audit log have for it.
func Reason(e *Error) string { return cmp.Or(e.reason, "request") }

func Newf(format string, args ...any) *Error {
	return &Error{Text: fmt.Sprintf(format, args...)}
}

var (
	errQueueFull = &Error{Text: "queue full", reason: "queue_full"}
	errAway      = &Error{Text: "NATS is not available, try again later", reason: "nats_unavailable"}
)

// errorTable are the faults that others name, with what the client is told of them and what they are counted as. The first that
// an error is counts.
var errorTable = []struct {
	fault error
	as    *Error
}{
	{stream.ErrQueueFull, errQueueFull},
	{redo.ErrTooManyIDs, &Error{Text: "refused, nothing happened; there is no room to remember more x-dedup-id of COMMIT until some have expired (transactions.remember)"}},
	{broker.ErrStore, &Error{Text: "messages cannot be stored at the moment, the server's disk is full or gone", reason: "store"}},
	{bridge.ErrQueueLimit, &Error{Text: "no more queues can be created, limits.queues is reached", reason: "queue_limit"}},
	{bridge.ErrQueueName, &Error{Text: "the queue cannot be made because its stream's name is taken, choose another channel"}},
	{stream.ErrDenied, &Error{Text: "the NATS server does not let natstomp use this destination"}},
	{stream.ErrNoStorage, &Error{Text: "NATS has no room for one more queue, each reserves queues.max_bytes"}},
	{stream.ErrTimeout, &Error{Text: "not confirmed by NATS within nats.publish_timeout", reason: "publish_timeout"}}, // Before what kept NATS from it.
	{stream.ErrNoStream, &Error{Text: "the stream of the destination was removed from NATS", reason: "stream_gone"}},
	{bridge.ErrNoDurable, &Error{Text: "the durable subscription was deleted"}},
	{bridge.ErrDurableFilter, &Error{Text: "the durable subscription has another destination, which cannot be changed; UNSUBSCRIBE with the same header deletes it"}},
	{bridge.ErrDurableStart, &Error{Text: "the durable subscription began elsewhere, which cannot be changed; UNSUBSCRIBE with the same header deletes it"}},
	{bridge.ErrDurableSelector, &Error{Text: "the durable subscription has another selector, which cannot be changed; UNSUBSCRIBE with the same header deletes it"}},
	{bridge.ErrDurableLimit, &Error{Text: "no more durable subscriptions can be made, limits.durables is reached"}},
	{bridge.ErrTopicNotStored, &Error{Text: "headers x-start, x-stream-offset, x-end and x-limit need a topic that is kept, one of destinations.stored_topics or of /topic-store"}},
	{bridge.ErrDurableNotAllowed, &Error{Text: "durable subscriptions on this topic are not allowed here, destinations.durable_topics says on which they are"}},
	{bridge.ErrDurableLeadingWildcard, &Error{Text: "a durable subscription cannot begin with a wildcard, name the first word of the topics"}},
	{bridge.ErrStreamOverlap, &Error{Text: "a part of the topics is kept in another stream on NATS, so no durable subscription can have all of them; subscribe to that part and to the rest apart"}},
	{bridge.ErrForeignStore, &Error{Text: "stored topics are not available because a stream on NATS that is not natstomp's has their name"}},
	{stream.ErrBindingNotFound, &Error{Text: "the stream or consumer that the destination is bound to does not exist (destinations.bindings)"}},
	{bridge.ErrUnsupportedConsumer, &Error{Text: "the consumer that the destination is bound to is no pull consumer with explicit acks (destinations.bindings)"}},
	{bridge.ErrNoSubject, &Error{Text: "nothing can be sent to the destination because its binding names no subject (destinations.bindings)"}},
	{bridge.ErrNoConsumer, &Error{Text: "nothing can be received from the destination because its binding names no consumer (destinations.bindings)"}},
	{stream.ErrBatchUnsupported, &Error{Text: "COMMIT refused, nothing was stored; the stream that the destination is bound to takes no transactions"}},
	{stream.ErrTTLUnsupported, &Error{Text: "headers expires and expiration are not supported here; the stream that the destination is bound to keeps no message by its own time (allow_msg_ttl)"}},
	{bridge.ErrDelayExceedsMaxAge, &Error{Text: "the queue would remove the message before x-delay has passed (max_age in queues.settings)"}},
	{bridge.ErrDelayUnsupported, &Error{Text: "messages of a bound queue cannot be delayed (destinations.bindings)"}},
	{stream.ErrTooLarge, &Error{Text: "message with its headers is larger than NATS takes (max_payload)", reason: "too_large"}},
	{stream.ErrHeadersTooLarge, &Error{Text: "headers too large, NATS stores at most 64 KiB of headers with a message, what natstomp adds included; what NATS cannot carry as it is grows when it is encoded"}},
	{rpc.ErrAddress, &Error{Text: "destination is no reply address, only the reply-to of a MESSAGE can be answered"}},
	{exchange.ErrUnbound, &Error{Text: "no destination is bound to the routing key"}},
	{broker.ErrNotReady, errAway},
}

// From turns any fault into what the client is told, and what it is counted as. One with the reason internal is
// for the log.
func From(err error) *Error {
	var (
		client *Error
		syntax *frame.SyntaxError
		limit  *frame.LimitError
		dest   *router.Error
	)
	switch {
	case errors.As(err, &client):
		return client
	case errors.As(err, &syntax):
		return &Error{Text: syntax.Text, reason: "syntax"}
	case errors.As(err, &limit):
		e := limitError(limit)
		e.reason = "limit"
		return e
	case errors.As(err, &dest):
		return &Error{Text: dest.Text, reason: "destination"}
	}
	for _, known := range errorTable {
		if errors.Is(err, known.fault) {
			return known.as
		}
	}
	if stream.IsUnavailable(err) {
		return errAway
	}
	e := &Error{Text: "internal error", reason: internal}
	if code := stream.ErrorCode(err); code != 0 {
		e.Text = fmt.Sprintf("NATS refused it%s (JetStream error %d)", refusals[code], code)
	}
	return e
}

// ForHost is a *Error for a fault that a client would be told of, else the fault as it is.
func ForHost(err error) error {
	if e := From(err); e.reason != internal {
		return e
	}
	return err
}

// refusals are what a client should know of why JetStream refused something, by its code.
var refusals = map[int]string{
	10049: ", it cannot write to its store",
	10054: ", the message is larger than the stream takes",
	10065: ", a stream that is not natstomp's keeps the subject",
	10077: ", it cannot write to its store",
	10109: ", the stream is sealed",
}

func limitError(e *frame.LimitError) *Error {
	if e.Bodiless != frame.Unknown {
		return Newf("%s carries no body, and its NUL did not follow its headers within %d octets (limits.%s)", e.Bodiless, e.Max, e.Name)
	}
	got := ""
	if e.Got > 0 {
		got = fmt.Sprintf(" (got %d)", e.Got)
	}
	what := map[string]string{ //nolint:gosec // Texts about limits, no credentials.
		"headers":              "too many headers",
		"header_line":          "header line too long",
		"header_bytes":         "headers too large",
		"passcode":             "header line before CONNECTED too long",
		"body":                 "body too large",
		"frame_before_connect": "frame too large before CONNECT",
	}[e.Name]
	if what == "" {
		what = "limit exceeded"
	}
	return Newf("%s, limits.%s is %d%s", what, e.Name, e.Max, got)
}

// Printable makes text safe for a header of any version and for a log line.
func Printable(text string) string {
	const most = 512
	if len(text) > most {
		text = text[:most]
	}
	return strings.Map(func(r rune) rune {
		if r < ' ' || r >= 0x7f && r < 0xa0 || r == 0x2028 || r == 0x2029 || r == 0xfffd {
			return '?'
		}
		return r
	}, strings.ToValidUTF8(text, "?"))
}

// Sanitize makes what a client sent fit for the text of an ERROR: on one line, without colon and backslash, which many
// clients show as they are escaped.
func Sanitize[T ~string | ~[]byte](text T) string {
	const most = 1_024
	return strings.Map(func(r rune) rune {
		if r == ':' || r == '\\' || r == utf8.RuneError || !strconv.IsPrint(r) {
			return '?'
		}
		return r
	}, string(text[:min(len(text), most)]))
}

// Encode is the ERROR that tells e (DESIGN section 3). The content type is not exactly text/plain: that, with a
// small content-length, kills the Node client stompit 1.0.0.
func Encode(v frame.Version, e *Error, receipt string) []byte {
	text := Sanitize(e.Text) // Again, for what slipped through.
	f := frame.Frame{Command: frame.Error, Body: []byte(text)}
	add := func(name, value string) {
		f.Headers = append(f.Headers, frame.Header{Name: []byte(name), Value: []byte(value)})
	}
	add("message", text)
	add("content-type", "text/plain;charset=utf-8")
	if receipt != "" {
		add("receipt-id", receipt)
	}
	f.Headers = append(f.Headers, e.headers...)
	return frame.Append(nil, v, &f)
}

// New returns an error with the given text. The reason is one of Reasons.
func New(reason, text string) *Error { return &Error{Text: text, reason: reason} }

// WithHeader adds a header to the ERROR frame of e and returns e.
func WithHeader(e *Error, name, value string) *Error {
	e.headers = append(e.headers, frame.Header{Name: []byte(name), Value: []byte(value)})
	return e
}

// Denied returns the error for an action that the policy does not allow. Its text reveals nothing about the policy.
func Denied(action string, destination []byte) *Error {
	return &Error{
		Text: fmt.Sprintf("access denied, no right to %s %s", action, Sanitize(destination)), reason: "denied",
		action: action, destination: Printable(string(destination)),
	}
}

// DeniedAccess returns the action and the destination of an error from Denied, or empty strings for other errors.
func DeniedAccess(e *Error) (action, destination string) { return e.action, e.destination }

// IsInternal reports whether e stands for an error whose details belong in the log, not in the ERROR frame.
func IsInternal(e *Error) bool { return e.reason == internal }

// Reasons are what ERROR frames are counted by.
var Reasons = []string{
	"syntax", "limit", "destination", "request", "authentication", "denied", "expired", "kicked", "connection_limit", "slow_consumer", "memory_limit", "queue_full", "store", "queue_limit",
	"stream_gone", "publish_timeout", "too_large", "nats_unavailable", internal,
}

// ErrMemoryLimit ends a connection that holds what others need.
var ErrMemoryLimit = New("memory_limit", "memory is short (memory_limit), and this connection holds much of it in an unfinished frame or an open transaction")
