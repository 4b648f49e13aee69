package connector

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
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
)

// ClientError is a fault whose text the client sees in an ERROR frame.
type ClientError struct {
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
func (e *ClientError) Error() string { return e.Text }

// countedAs is the one of reasons that the metrics and the audit log have for it.
func (e *ClientError) countedAs() string { return cmp.Or(e.reason, "request") }

func refuse(format string, args ...any) *ClientError {
	return &ClientError{Text: fmt.Sprintf(format, args...)}
}

// The fixed texts of DESIGN section 3.
var (
	errConnectionLimit = &ClientError{Text: "connection limit reached", reason: "connection_limit"}
	errRPCSubscribe    = &ClientError{Text: "cannot subscribe to RPC destinations"}
	errLateCommit      = &ClientError{Text: "COMMIT refused, nothing happened; a message that it acknowledges has gone back and is with another consumer"}
	errSlowConsumer    = &ClientError{Text: "slow consumer", reason: "slow_consumer"}
	errQueueFull       = &ClientError{Text: "queue full", reason: "queue_full"}
	errAway            = &ClientError{Text: "NATS is not available, try again later", reason: "nats_unavailable"}
)

var (
	// errDisconnect ends a session after DISCONNECT.
	errDisconnect = errors.New("disconnected")
	// errFailed ends reading because an ERROR is already on its way.
	errFailed = errors.New("failed")
	// errTimeout ends a session whose peer was silent for too long.
	errTimeout = errors.New("the client was silent")
)

// stops says that a session ends because the server does. Its client gets no ERROR.
func stops(err error) bool { return errors.Is(err, errStopping) || errors.Is(err, stream.ErrStopped) }

// silent says that nobody is there to read an ERROR about err.
func silent(err error) bool {
	return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, net.ErrClosed) ||
		errors.Is(err, errTimeout) || errors.Is(err, errCut) || errors.Is(err, os.ErrDeadlineExceeded) || isNetError(err)
}

func isNetError(err error) bool {
	var op *net.OpError
	return errors.As(err, &op)
}

// told are the faults that others name, with what the client is told of them and what they are counted as. The first that
// an error is counts.
var told = []struct {
	fault error
	as    *ClientError
}{
	{stream.ErrQueueFull, errQueueFull},
	{redo.ErrManyIDs, &ClientError{Text: "refused, nothing happened; there is no room to remember more x-dedup-id of COMMIT until some have expired (transactions.remember)"}},
	{broker.ErrStore, &ClientError{Text: "messages cannot be stored at the moment, the server's disk is full or gone", reason: "store"}},
	{bridge.ErrQueueLimit, &ClientError{Text: "no more queues can be created, limits.queues is reached", reason: "queue_limit"}},
	{bridge.ErrQueueName, &ClientError{Text: "the queue cannot be made because its stream's name is taken, choose another channel"}},
	{stream.ErrDenied, &ClientError{Text: "the NATS server does not let natstomp use this destination"}},
	{stream.ErrNoRoom, &ClientError{Text: "NATS has no room for one more queue, each reserves queues.max_bytes"}},
	{stream.ErrTimeout, &ClientError{Text: "not confirmed by NATS within nats.publish_timeout", reason: "publish_timeout"}}, // Before what kept NATS from it.
	{stream.ErrNoStream, &ClientError{Text: "the stream of the destination was removed from NATS", reason: "stream_gone"}},
	{bridge.ErrNoDurable, &ClientError{Text: "the durable subscription was deleted"}},
	{bridge.ErrDurableFilter, &ClientError{Text: "the durable subscription has another destination, which cannot be changed; UNSUBSCRIBE with the same header deletes it"}},
	{bridge.ErrDurableStart, &ClientError{Text: "the durable subscription began elsewhere, which cannot be changed; UNSUBSCRIBE with the same header deletes it"}},
	{bridge.ErrDurableSelector, &ClientError{Text: "the durable subscription has another selector, which cannot be changed; UNSUBSCRIBE with the same header deletes it"}},
	{bridge.ErrDurableLimit, &ClientError{Text: "no more durable subscriptions can be made, limits.durables is reached"}},
	{bridge.ErrNotReplayed, &ClientError{Text: "headers x-start, x-stream-offset, x-end and x-limit need a topic that is kept, one of destinations.stored_topics or of /topic-store"}},
	{bridge.ErrMayNotKeep, &ClientError{Text: "durable subscriptions on this topic are not allowed here, destinations.durable_topics says on which they are"}},
	{bridge.ErrWideDurable, &ClientError{Text: "a durable subscription cannot begin with a wildcard, name the first word of the topics"}},
	{bridge.ErrKeptInPart, &ClientError{Text: "a part of the topics is kept in another stream on NATS, so no durable subscription can have all of them; subscribe to that part and to the rest apart"}},
	{bridge.ErrForeignStore, &ClientError{Text: "stored topics are not available because a stream on NATS that is not natstomp's has their name"}},
	{stream.ErrNotThere, &ClientError{Text: "the stream or consumer that the destination is bound to does not exist (destinations.bindings)"}},
	{bridge.ErrNotShared, &ClientError{Text: "the consumer that the destination is bound to is no pull consumer with explicit acks (destinations.bindings)"}},
	{bridge.ErrNoSubject, &ClientError{Text: "nothing can be sent to the destination because its binding names no subject (destinations.bindings)"}},
	{bridge.ErrNoConsumer, &ClientError{Text: "nothing can be received from the destination because its binding names no consumer (destinations.bindings)"}},
	{stream.ErrNoBatch, &ClientError{Text: "COMMIT refused, nothing was stored; the stream that the destination is bound to takes no transactions"}},
	{stream.ErrNoTTL, &ClientError{Text: "headers expires and expiration are not supported here; the stream that the destination is bound to keeps no message by its own time (allow_msg_ttl)"}},
	{bridge.ErrDelayAge, &ClientError{Text: "the queue would remove the message before x-delay has passed (max_age in queues.settings)"}},
	{bridge.ErrNoDelay, &ClientError{Text: "messages of a bound queue cannot be delayed (destinations.bindings)"}},
	{stream.ErrTooLarge, &ClientError{Text: "message with its headers is larger than NATS takes (max_payload)", reason: "too_large"}},
	{stream.ErrHeaders, &ClientError{Text: "headers too large, NATS stores at most 64 KiB of headers with a message, what natstomp adds included; what NATS cannot carry as it is grows when it is encoded"}},
	{rpc.ErrAddress, &ClientError{Text: "destination is no reply address, only the reply-to of a MESSAGE can be answered"}},
	{broker.ErrNotReady, errAway},
}

// clientError turns any fault into what the client is told, and what it is counted as. One with the reason internal is
// for the log.
func clientError(err error) *ClientError {
	var (
		client *ClientError
		syntax *frame.SyntaxError
		limit  *frame.LimitError
		dest   *router.Error
	)
	switch {
	case errors.As(err, &client):
		return client
	case errors.As(err, &syntax):
		return &ClientError{Text: syntax.Text, reason: "syntax"}
	case errors.As(err, &limit):
		e := limitError(limit)
		e.reason = "limit"
		return e
	case errors.As(err, &dest):
		return &ClientError{Text: dest.Text, reason: "destination"}
	}
	for _, known := range told {
		if errors.Is(err, known.fault) {
			return known.as
		}
	}
	if stream.Away(err) {
		return errAway
	}
	e := &ClientError{Text: "internal error", reason: internal}
	if code := stream.Refusal(err); code != 0 {
		e.Text = fmt.Sprintf("NATS refused it%s (JetStream error %d)", refusals[code], code)
	}
	return e
}

// forProgram is a *ClientError for a fault that a client would be told of, else the fault as it is.
func forProgram(err error) error {
	if e := clientError(err); e.reason != internal {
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

func limitError(e *frame.LimitError) *ClientError {
	if e.Bodiless != frame.Unknown {
		return refuse("%s carries no body, and its NUL did not follow its headers within %d octets (limits.%s)", e.Bodiless, e.Max, e.Name)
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
	return refuse("%s, limits.%s is %d%s", what, e.Name, e.Max, got)
}

// printable makes text safe for a header of any version and for a log line.
func printable(text string) string {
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

// quotable makes what a client sent fit for the text of an ERROR: on one line, without colon and backslash, which many
// clients show as they are escaped.
func quotable[T ~string | ~[]byte](text T) string {
	const most = 1_024
	return strings.Map(func(r rune) rune {
		if r == ':' || r == '\\' || r == utf8.RuneError || !strconv.IsPrint(r) {
			return '?'
		}
		return r
	}, string(text[:min(len(text), most)]))
}

// errorFrame is the ERROR that tells e (DESIGN section 3). The content type is not exactly text/plain: that, with a
// small content-length, kills the Node client stompit 1.0.0.
func errorFrame(v frame.Version, e *ClientError, receipt string) []byte {
	text := quotable(e.Text) // Again, for what slipped through.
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
