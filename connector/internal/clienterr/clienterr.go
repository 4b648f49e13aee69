package clienterr

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/backup"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// reasonInternal is the metrics label of internal errors. The client cannot fix them and must not see their details.
const reasonInternal = "internal"

// The texts with which internal errors begin.
const internalErrorText, natsRejectionText = "internal error", "NATS rejected the operation"

// changeDurableAdvice ends the errors for a SUBSCRIBE that differs from its durable subscription.
const changeDurableAdvice = "; to change it, consume its messages as before, and then delete it with an UNSUBSCRIBE that names it, " +
	"which discards any that are left"

// AllReasons lists the values of the "reason" label in the metric that counts ERROR frames.
var AllReasons = []string{
	"syntax", "limit", "destination", "request", "authentication", "auth_unavailable", "denied", "expired", "kicked",
	"connection_limit", "slow_consumer", "memory_limit", "queue_full", "store", "queue_limit", "stream_gone",
	"publish_timeout", "too_large", "nats_unavailable", reasonInternal,
}

// ErrMemoryLimit is sent to a client that is disconnected because it holds a large share of the memory when the server
// reaches memory_limit.
var ErrMemoryLimit = New("memory_limit",
	"the server is low on memory (memory_limit), and this connection uses too much for an incomplete frame or an open transaction")

// ErrReplayLimit is sent to a client whose next replayed message would exceed limits.replay_bytes.
var ErrReplayLimit = New("limit", "this connection has replayed too many stored messages (limits.replay_bytes)")

var (
	errQueueFull       = &Error{Text: "queue full", reason: "queue_full"}
	errNATSUnavailable = &Error{Text: "NATS is not available, try again later", reason: "nats_unavailable"}
)

// Error is an error whose text is sent to the client in an ERROR frame.
type Error struct {
	// Text describes the problem and names the header or limit involved. It must not contain internal details.
	Text string
	// headers are added to the standard headers of the ERROR frame.
	headers []frame.Header
	// reason is the metrics label of the error, one of AllReasons. An empty string stands for the label "request".
	reason string
	// action and destination describe the operation that the policy denied. Only Denied sets them.
	action, destination string
	// full says which queue has reached which limit. It is nil for other errors.
	full *stream.FullError
}

// New returns an error with the given text. The reason must be an element of AllReasons.
func New(reason, text string) *Error { return &Error{Text: text, reason: reason} }

// ErrTokenExpired means that the token or the credentials from the Login hook have expired.
var ErrTokenExpired = New("expired", "token expired")

// Newf returns an error for an invalid client request, with a formatted text. Its metrics label is "request".
func Newf(format string, args ...any) *Error {
	return &Error{Text: fmt.Sprintf(format, args...)}
}

// deniedText starts the text of the errors that Denied returns.
const deniedText = "access denied, no permission to"

// Denied returns the error for an action that the policy does not allow. Its text does not reveal the rules.
func Denied(action string, destination []byte) *Error {
	return &Error{
		Text: fmt.Sprintf("%s %s %s", deniedText, action, Sanitize(destination)), reason: "denied",
		action: action, destination: Printable(string(destination)),
	}
}

// WithHeader adds a header to the ERROR frame of e and returns e.
func WithHeader(e *Error, name, value string) *Error {
	e.headers = append(e.headers, frame.Header{Name: []byte(name), Value: []byte(value)})
	return e
}

// Error returns e.Text.
func (e *Error) Error() string { return e.Text }

// Reason returns the element of AllReasons under which e appears in the metrics and the audit log.
func Reason(e *Error) string { return cmp.Or(e.reason, "request") }

// IsInternal reports whether e represents an error whose details belong in the log, not in the ERROR frame.
func IsInternal(e *Error) bool { return e.reason == reasonInternal }

// TextForOperator returns the text of e for the log and the admin API. Unlike e.Text, it names a full queue, which a
// client that sends to an exchange is not meant to know.
func TextForOperator(e *Error) string {
	if e.full != nil {
		return Printable(e.full.Error())
	}
	return Printable(e.Text)
}

// SetDeniedDestination replaces the destination that DeniedAccess returns. The client does not see it.
func SetDeniedDestination(e *Error, destination string) { e.destination = Printable(destination) }

// DeniedAccess returns the action and the destination of an error from Denied, or empty strings for other errors.
func DeniedAccess(e *Error) (action, destination string) { return e.action, e.destination }

// sessionQueuesHint is appended to errors about too many queues. Their usual cause is an application that creates a
// queue for each session.
const sessionQueuesHint = "; if each session has its own queue, see queues.sessions"

// clientErrorsByCause maps the sentinel errors of other packages to the errors that clients see. From uses the first
// entry that matches with errors.Is, so the order matters.
var clientErrorsByCause = []struct {
	cause     error
	clientErr *Error
}{
	{sessionqueue.ErrFull, &Error{Text: "queue full, queues.session_max_length or queues.session_max_bytes has been reached", reason: "queue_full"}},
	{sessionqueue.ErrSecondSubscriber, &Error{Text: "the queue has another subscriber, and only one connection can read a session queue (see queues.sessions)"}},
	{sessionqueue.ErrNameTooLong, &Error{
		Text:   fmt.Sprintf("destination too long, the name of a session queue is limited to %d bytes (see queues.sessions)", sessionqueue.MaxNameBytes),
		reason: "destination",
	}},
	{sessionqueue.ErrForeignStream, &Error{
		Text: "session queues are not available because another application uses the NATS stream name that natstomp needs",
	}},
	{stream.ErrSearchTimeout, &Error{Text: "finding the newest messages for header x-start took too long; ask for fewer messages", reason: "limit"}},
	{stream.ErrQueueFull, errQueueFull},
	{transaction.ErrEarlierTransactionWaits, &Error{
		Text:   "COMMIT failed and had no effect; an earlier transaction is still waiting to store its messages in this destination",
		reason: "queue_full",
	}},
	{transaction.ErrTooManyIDs, &Error{
		Text: "the operation failed and had no effect; the server cannot store more x-dedup-id values for COMMIT until older ones expire (see transactions.remember)",
	}},
	{transaction.ErrTooManyQueues, &Error{
		Text: "no message was stored; creating all the queues at once would exceed limits.queues or limits.user_share", reason: "queue_limit",
	}},
	{broker.ErrStoreUnavailable, &Error{
		Text:   "messages cannot be stored right now because the server's disk is full or unavailable",
		reason: "store",
	}},
	{broker.ErrStreamDamaged, &Error{Text: "the queue is unavailable because its files on the server are damaged", reason: "store"}},
	{queue.ErrLimit, &Error{
		Text: "cannot create the queue because limits.queues has been reached" + sessionQueuesHint, reason: "queue_limit",
	}},
	{share.ErrQueues, &Error{
		Text: "cannot create the queue because this user has reached limits.user_share of the queues" + sessionQueuesHint, reason: "queue_limit",
	}},
	{queue.ErrStreamNameTaken, &Error{Text: "cannot create the queue because its NATS stream name is already in use; choose another queue name"}},
	{stream.ErrDenied, &Error{Text: "natstomp has no permission on the NATS server to use this destination"}},
	{stream.ErrNoStorage, &Error{
		Text: "NATS does not have enough storage for this destination; a queue reserves queues.max_bytes, " +
			"and stored topics and durable subscriptions reserve store.max_bytes",
	}},
	// A timeout error may also wrap its cause, such as ErrNoStream. ErrTimeout is listed before those causes, so that
	// the client is told about the timeout.
	{stream.ErrTooFewServers, &Error{
		Text:   `cannot create the destination while a node of the cluster is missing; "natstomp status" names the node`,
		reason: "publish_timeout",
	}},
	{stream.ErrTimeout, &Error{Text: "NATS did not confirm the operation within nats.publish_timeout", reason: "publish_timeout"}},
	{stream.ErrNoStream, &Error{Text: "the NATS stream that stores this destination was deleted", reason: "stream_gone"}},
	{storedtopic.ErrNoDurable, &Error{Text: "the durable subscription was deleted"}},
	{storedtopic.ErrDurableDestinationMismatch, &Error{
		Text: "the durable subscription already exists with a different destination" + changeDurableAdvice,
	}},
	{storedtopic.ErrDurableSubjectChanged, &Error{
		Text: "the durable subscription still has its messages, but its destination now has another NATS subject; an operator must " +
			"restore destinations.subjects or destinations.bindings, or bind the destination to the old subject, which is in the log",
	}},
	{storedtopic.ErrDurableStartMismatch, &Error{
		Text: "the durable subscription already exists with a different start position" + changeDurableAdvice,
	}},
	{storedtopic.ErrDurableSelectorMismatch, &Error{
		Text: "the durable subscription already exists with a different selector" + changeDurableAdvice,
	}},
	{storedtopic.ErrDurableExpiryMismatch, &Error{
		Text: "the durable subscription already exists with a different x-expires" + changeDurableAdvice,
	}},
	{storedtopic.ErrDurableParentBacklog, &Error{
		Text: "the durable subscription has messages of the parent topic, which this user may not read; " +
			"allow that until its backlog is consumed, or purge it",
	}},
	{storedtopic.ErrDurableAmbiguous, &Error{Text: "several durable subscriptions have this id, so UNSUBSCRIBE requires the destination header"}},
	{storedtopic.ErrCheckpointLimit, &Error{Text: "cannot create more durable subscriptions unless max_payload is raised on the NATS servers"}},
	{storedtopic.ErrDurableLimit, &Error{Text: "cannot create the durable subscription because limits.durables has been reached"}},
	{share.ErrDurables, &Error{
		Text: "cannot create the durable subscription because this user has reached limits.user_share of the durable subscriptions",
	}},
	{storedtopic.ErrTopicNotStored, &Error{
		Text: "headers x-start, x-stream-offset, x-end and x-limit require a stored topic; use /topic-store or a topic listed in destinations.stored_topics",
	}},
	{storedtopic.ErrDurableNotAllowed, &Error{
		Text: "durable subscriptions are not allowed on this topic (see destinations.durable_topics)",
	}},
	{storedtopic.ErrDurableLeadingWildcard, &Error{
		Text: "the topic name of a durable subscription cannot start with a wildcard",
	}},
	{storedtopic.ErrTooManyLongTopics, &Error{
		Text: "the names of the topics with durable subscriptions fill half of the max_payload of NATS; use a shorter topic name",
	}},
	{storedtopic.ErrStreamOverlap, &Error{
		Text: "some of the matching topics are stored in another NATS stream; use separate durable subscriptions for those topics and for the rest",
	}},
	{stream.ErrStreamNotBound, &Error{
		Text: "another application's NATS stream stores this topic; a durable subscription needs an entry in destinations.bindings that names that stream",
	}},
	{stream.ErrRetention, &Error{
		Text: "the destination is bound to a NATS stream with work-queue or interest retention, which can be read only through an existing consumer (see destinations.bindings)",
	}},
	{storedtopic.ErrForeignStore, &Error{
		Text: "stored topics are not available because another application uses the NATS stream name that natstomp needs",
	}},
	{stream.ErrBindingNotFound, &Error{
		Text: "the destination is bound to a NATS stream or consumer that does not exist (see destinations.bindings)",
	}},
	{stream.ErrUnsupportedConsumer, &Error{
		Text: "the destination must be bound to a pull consumer with explicit acks (see destinations.bindings)",
	}},
	{stream.ErrUnsafeConsumer, &Error{
		Text: "the destination is bound to a replicated NATS consumer that can lose messages when a server restarts; " +
			"recreate it with memory storage, or set drain in its binding to consume what is left (see destinations.bindings)",
	}},
	{queue.ErrNotDispatchable, &Error{
		Text: "selectors, priorities and exclusive consumers are not available; the queue is bound to a NATS consumer with max_deliver (see destinations.bindings)",
	}},
	{router.ErrSharedBinding, &Error{
		Text: "the destination is bound to a NATS stream that clients can also reach through another destination (see destinations.bindings)",
	}},
	{stream.ErrNoSubject, &Error{
		Text: "cannot send to the destination because its binding has no subject (see destinations.bindings)",
	}},
	{stream.ErrNoConsumer, &Error{
		Text: "cannot subscribe to the destination because its binding has no consumer (see destinations.bindings)",
	}},
	{stream.ErrBatchUnsupported, &Error{
		Text: "COMMIT failed and no message was stored; the destination is bound to a NATS stream that does not support transactions",
	}},
	{stream.ErrTTLUnsupported, &Error{
		Text: "headers expires and expiration are not supported here; the destination is bound to a NATS stream without allow_msg_ttl",
	}},
	{bridge.ErrDelayExceedsMaxAge, &Error{
		Text: "the message would expire before its x-delay has passed (see max_age in queues.settings)",
	}},
	{bridge.ErrNoDeadLetterTarget, &Error{
		Text: "the message would be deleted when it expires, because its queue exists without a dead-letter target; " +
			"set its dead_letter_queue in queues.settings, or consume its messages, delete the queue and create it with x-dead-letter-routing-key",
	}},
	{bridge.ErrNoMessageTTL, &Error{
		Text: "the message would never move to its dead-letter target, because its queue exists without x-message-ttl; " +
			"move its messages to the target, then delete the queue or set its max_age and dead_letter_queue in queues.settings",
	}},
	{bridge.ErrDelayUnsupported, &Error{Text: "messages to a bound queue cannot be delayed (see destinations.bindings)"}},
	{stream.ErrTooLarge, &Error{Text: "message too large, the body and headers together exceed max_payload of the NATS server", reason: "too_large"}},
	{stream.ErrHeadersTooLarge, &Error{
		Text: "headers too large, NATS stores at most 64 KiB of headers per message; this includes the headers that natstomp adds and the encoding of special characters",
	}},
	{rpc.ErrInvalidReplyAddress, &Error{Text: "destination is not a valid reply destination; send replies to the reply-to header of a MESSAGE"}},
	{exchange.ErrNoMatchingBinding, &Error{Text: "no destination is bound to the routing key"}},
	{broker.ErrNoMajority, &Error{Text: "this node cannot reach a majority of the cluster, try another node", reason: "nats_unavailable"}},
	{broker.ErrNotReady, errNATSUnavailable},
	{broker.ErrMigrationPending, &Error{
		Text:   "the destination is not available on this node until all nodes have been upgraded and the stored data is migrated, try again later",
		reason: errNATSUnavailable.reason,
	}},
	{backup.ErrRestoring, &Error{Text: "a backup is being restored, try again later", reason: errNATSUnavailable.reason}},
}

// jetStreamErrorDetails maps a JetStream error code to an explanation for the ERROR frame.
var jetStreamErrorDetails = map[int]string{
	10049: " because it cannot write to its storage",
	10054: " because the message exceeds the stream's size limit",
	10065: " because another application's stream already uses the subject",
	10077: " because it cannot write to its storage",
	10109: " because the stream is sealed",
	10113: " because its account has max_bytes_required; turn that off, or set queues.max_bytes and store.max_bytes",
}

// From converts any error to the Error that the client sees. An unrecognized error yields a generic text and an Error
// for which IsInternal is true; the caller should then log err. The result may be shared and must not be modified.
func From(err error) *Error {
	var (
		clientErr *Error
		syntaxErr *frame.SyntaxError
		limitErr  *frame.LimitError
		routeErr  *router.Error
	)
	switch {
	case errors.As(err, &clientErr):
		return clientErr
	case errors.As(err, &syntaxErr):
		return &Error{Text: syntaxErr.Text, reason: "syntax"}
	case errors.As(err, &limitErr):
		e := fromLimitError(limitErr)
		e.reason = "limit"
		return e
	case errors.As(err, &routeErr):
		return &Error{Text: routeErr.Text, reason: "destination"}
	}
	for _, entry := range clientErrorsByCause {
		if errors.Is(err, entry.cause) {
			return withFullQueue(entry.clientErr, err)
		}
	}
	if stream.IsUnavailable(err) {
		return errNATSUnavailable
	}
	e := &Error{Text: internalErrorText, reason: reasonInternal}
	if code := stream.ErrorCode(err); code != 0 {
		e.Text = fmt.Sprintf("%s%s (JetStream error %d)", natsRejectionText, jetStreamErrorDetails[code], code)
	}
	return e
}

// withFullQueue returns a copy of e with the stream.FullError in err, or e if there is none.
func withFullQueue(e *Error, err error) *Error {
	full, ok := errors.AsType[*stream.FullError](err)
	if !ok {
		return e
	}
	text := e.Text
	if full.Limit == queue.MaxTotalBytes || full.Limit == storedtopic.StoreMaxBytes {
		text = describeLimit(full)
	}
	return &Error{Text: text, reason: e.reason, full: full}
}

func describeLimit(full *stream.FullError) string {
	return errQueueFull.Text + ", " + full.Limit + " has been reached"
}

// ReasonOfText is like Reason, but takes the error's text, as produced by From. Use it when only the ERROR frame is
// available. It returns "request" for all errors that describe an invalid frame.
func ReasonOfText(text string) string {
	if strings.HasPrefix(text, errQueueFull.Text) {
		return errQueueFull.reason
	}
	if strings.HasPrefix(text, deniedText) {
		return "denied"
	}
	for _, entry := range clientErrorsByCause {
		if entry.clientErr.Text == text {
			return Reason(entry.clientErr)
		}
	}
	if text == internalErrorText || strings.HasPrefix(text, natsRejectionText) {
		return reasonInternal
	}
	return Reason(&Error{})
}

// fromLimitError returns an Error that describes the exceeded frame limit and names its setting.
func fromLimitError(e *frame.LimitError) *Error {
	if e.Bodiless != frame.Unknown {
		return Newf("%s must not have a body, but no NUL byte ended the frame within %d bytes after the headers (limits.%s)",
			e.Bodiless, e.Max, e.Name)
	}
	got := ""
	if e.Got > 0 {
		got = fmt.Sprintf(" (got %d)", e.Got)
	}
	limitDescription := map[string]string{
		"headers":              "too many headers",
		"header_line":          "header line too long",
		"header_bytes":         "headers too large",
		"passcode":             "header line too long in the CONNECT frame",
		"body":                 "body too large",
		"frame_before_connect": "frame too large before CONNECT",
	}[e.Name]
	if limitDescription == "" {
		limitDescription = "limit exceeded"
	}
	return Newf("%s, limits.%s is %d%s", limitDescription, e.Name, e.Max, got)
}

// ForHostApp converts err into the error that the host application receives. That is normally the *Error that a client
// would see. An internal error is returned unchanged, so that the host application gets all its details.
func ForHostApp(err error) error {
	if e := From(err); e.reason != reasonInternal {
		return e
	}
	return err
}

// Printable makes text safe for a log line and for a header in any STOMP version. It truncates text to 512 bytes and
// replaces control characters, line separators and invalid UTF-8 with '?'.
func Printable(text string) string {
	const maxLength = 512
	if len(text) > maxLength {
		text = text[:maxLength]
	}
	return strings.Map(func(r rune) rune {
		if r < ' ' || r >= 0x7f && r < 0xa0 || r == 0x2028 || r == 0x2029 || r == 0xfffd {
			return '?'
		}
		return r
	}, strings.ToValidUTF8(text, "?"))
}

// Sanitize makes client input safe to quote in an ERROR frame. It truncates text to 1,024 bytes and replaces
// unprintable characters with '?'. It also replaces colons and backslashes, because many clients display them without
// unescaping.
func Sanitize[T ~string | ~[]byte](text T) string {
	const maxLength = 1_024
	return strings.Map(func(r rune) rune {
		if r == ':' || r == '\\' || r == utf8.RuneError || !strconv.IsPrint(r) {
			return '?'
		}
		return r
	}, string(text[:min(len(text), maxLength)]))
}

// Encode returns the encoded ERROR frame for e. If receiptID is not empty, it becomes the receipt-id header.
//
// The content type includes a charset because a bare text/plain with a small content-length crashes the Node.js client
// stompit 1.0.0.
func Encode(v frame.Version, e *Error, receiptID string) []byte {
	text := Sanitize(e.Text) // The text may quote client input that the caller did not sanitize.
	f := frame.Frame{Command: frame.Error, Body: []byte(text)}
	if e.full != nil && text == errQueueFull.Text {
		f.Body = []byte(describeLimit(e.full)) // Clients match the header "message", so it stays short.
	}
	addHeader := func(name, value string) {
		f.Headers = append(f.Headers, frame.Header{Name: []byte(name), Value: []byte(value)})
	}
	addHeader("message", text)
	addHeader("content-type", "text/plain;charset=utf-8")
	if receiptID != "" {
		addHeader("receipt-id", receiptID)
	}
	f.Headers = append(f.Headers, e.headers...)
	return frame.Append(nil, v, &f)
}

// ErrPartialEffect is joined with the error of a frame that failed after it had partly taken effect.
var ErrPartialEffect = errors.New("the frame had a partial effect")

// ConcernsOneFrame reports whether err only means that a well-formed frame is invalid or not allowed, or that a new
// token cannot be checked now. The connection can then stay open (see close_on_error). The result is false for invalid
// credentials, and for size, storage and internal errors. It is also false for an error without a text, because the
// client then gets no ERROR frame.
func ConcernsOneFrame(err error) bool {
	switch e := From(err); Reason(e) {
	case "request", "destination", "denied", "queue_limit", "auth_unavailable":
		return e.Text != "" && !errors.Is(err, stream.ErrNoStorage) && !errors.Is(err, stream.ErrHeadersTooLarge) &&
			!errors.Is(err, ErrPartialEffect)
	}
	return false
}
