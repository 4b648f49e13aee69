package stream

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
)

var (
	// ErrQueueFull means that the stream rejected a message because it has reached its byte or message limit.
	ErrQueueFull = errors.New("queue full")
	// ErrTooLarge means that a message, including its headers, exceeds the server's max_payload.
	ErrTooLarge = broker.ErrTooLarge
	// ErrHeadersTooLarge means that the headers of a message exceed the size that JetStream can store.
	ErrHeaders = errors.New("headers too large")
	// ErrDuplicate means that the message was not stored because the stream has already seen its ID.
	ErrDuplicate = errors.New("stored before")
	// ErrBatchUnsupported means that a bound stream does not allow atomic batches, which transactions need.
	ErrNoBatch = errors.New("the stream takes no atomic batches")
	// ErrTTLUnsupported means that a bound stream does not allow per-message expiry.
	ErrNoTTL = errors.New("the stream takes no messages that expire")
	// ErrBindingNotFound means that the stream or consumer to which a destination is bound does not exist. natstomp
	// never creates those.
	ErrNotThere = errors.New("what the destination is bound to does not exist")
	// ErrNoStream means that no stream stores the subject any more.
	ErrNoStream = errors.New("the stream is gone")
)

const (
	// markerPrefix is the subject prefix of markers. A marker is an empty message that records that a batch has been
	// stored; see PublishOnce.
	markerPrefix = "_natstomp.once."
	// MarkerWildcard matches the marker subjects of all streams. Only natstomp's own streams have such subjects, so it
	// can be used to list them.
	Markers = markerPrefix + ">"
	// maxBatches limits the atomic batches in flight to one stream. JetStream's own limit is 50.
	maxBatches = 16
	// clientIDPrefix is prepended to message IDs chosen by clients, to keep them apart from generated IDs.
	clientIDPrefix = "stomp-"
	// maxTTL is the longest TTL that is set. A message with a longer one never expires, because the value could
	// overflow JetStream's nanosecond timestamps.
	maxTTL = 100 * 365 * 24 * time.Hour
	// maxStoredHeaderBytes limits the headers of a stored message. It is JetStream's limit of 64 KiB, less room for the
	// headers that natstomp and the server add after the check.
	maxStoredHeaderBytes = 64<<10 - 1 - 512
	// headerReserve is the number of bytes of max_payload reserved for headers that natstomp adds to a message.
	headerReserve = 2 << 10
)

// NewMessage returns the NATS message to publish for a SEND. For a bound stream it adds a header that makes any other
// stream reject the message.
func (st *Stream) Message(subject string, headers nats.Header, body []byte) *nats.Msg {
	m := &nats.Msg{Subject: subject, Header: headers, Data: body}
	if st.Bound && st.Name != "" {
		message.Set(m, nats.ExpectedStreamHdr, st.Name)
	}
	return m
}

// MarkerSubject returns the subject of the marker with the given ID. The ID ">" matches all markers of the stream.
func (st *Stream) Marker(id string) string { return markerPrefix + st.Name + "." + id }

// SetTTL makes JetStream remove m at expiresAt, in milliseconds since the Unix epoch. The TTL is rounded up to whole
// seconds.
func SetTTL(m *nats.Msg, expiresAt int64, now time.Time) {
	const maxMillis = int64(maxTTL / time.Millisecond)
	remaining := expiresAt - now.UnixMilli()
	if expiresAt > math.MaxInt64/2 || remaining > maxMillis {
		return
	}
	message.Set(m, jetstream.MsgTTLHeader, strconv.FormatInt(max((remaining+999)/1000, 1), 10))
}

// SetID sets a deduplication ID chosen by a client. JetStream stores only the first message with that ID.
func SetID(m *nats.Msg, id string) { message.Set(m, jetstream.MsgIDHeader, clientIDPrefix+id) }

// CheckMessage returns ErrTooLarge or ErrHeadersTooLarge if NATS would reject a message because of its size. stored is
// true if the message goes to a JetStream stream.
func (c *Client) CheckMessage(h nats.Header, bodyBytes int, stored bool) error {
	headerBytes := headerSize(h)
	if stored && headerBytes > maxStoredHeaderBytes {
		return fmt.Errorf("%w: %d octets", ErrHeaders, headerBytes)
	}
	if int64(bodyBytes+headerBytes+headerReserve) > c.cfg.Broker.Data.MaxPayload() {
		return ErrTooLarge
	}
	return nil
}

// headerSize returns the size in bytes of h in the NATS wire format.
func headerSize(h nats.Header) int {
	if len(h) == 0 {
		return 0
	}
	size := len("NATS/1.0\r\n\r\n")
	for name, values := range h {
		for _, v := range values {
			size += len(name) + len(v) + len(": \r\n")
		}
	}
	return size
}

// batch is a publish that is stored completely or not at all: a single message or a JetStream atomic batch. It holds
// space in its stream's Window until finish is called.
type batch struct {
	unacked
	stream     *Stream
	msgs       []*nats.Msg
	inline     [1]*nats.Msg // backing array for msgs, which saves an allocation for a single message
	size       int          // bytes held in the window
	hasMarker  bool         // ends with markers, which prevent duplicates without message IDs
	sentBefore bool         // split from a batch that was retransmitted; see dropDuplicates
	// seqBeforeSend is the stream's last acked sequence when the batch was first sent. A duplicate at or below it is an
	// older message with the same ID, not an earlier transmission of this batch.
	seqBeforeSend uint64
	done          func(error)

	sentGeneration atomic.Uint64 // connection generation of the last transmission, plus 1; 0 if not sent
}

// Publish stores msgs atomically. The caller must have acquired len(msgs) messages and size bytes from st.Window;
// Publish releases them.
//
// done is called exactly once and must not block. It receives nil after the PubAck, ErrDuplicate if the messages were
// stored before, or another error. The publish timeout is measured from since.
func (st *Stream) Publish(since time.Time, size int, done func(error), msgs ...*nats.Msg) {
	bt := &batch{unacked: unacked{until: since.Add(st.client.cfg.PublishTimeout)}, stream: st, size: size, done: done}
	bt.msgs = append(bt.inline[:0], msgs...)
	bt.submit()
}

// PublishOnce is like Publish, but adds one marker per ID to the atomic batch. While a marker exists, JetStream rejects
// any other batch with the same ID, and done receives ErrDuplicate. Markers expire after markerTTL, rounded down to
// whole seconds.
//
// ids must be distinct and not empty, and the caller must have acquired window space for the markers too. The publish
// timeout starts now.
func (st *Stream) PublishOnce(ids []string, markerTTL time.Duration, size int, done func(error), msgs ...*nats.Msg) {
	onResult := func(err error) {
		if Refused(err, CodeWrongLast) {
			err = ErrDuplicate
		}
		done(err)
	}
	msgs = slices.Clip(msgs)
	for _, id := range ids {
		msgs = append(msgs, &nats.Msg{
			Subject: st.Marker(id),
			Header:  nats.Header{jetstream.ExpectedLastSubjSeqHeader: {"0"}, jetstream.MsgTTLHeader: {strconv.Itoa(int(markerTTL / time.Second))}},
		})
	}
	deadline := time.Now().Add(st.client.cfg.PublishTimeout)
	(&batch{unacked: unacked{until: deadline}, stream: st, msgs: msgs, size: size, hasMarker: true, done: onResult}).submit()
}

// submit checks the headers, assigns message IDs if needed and passes the batch to the stream's sender. It blocks while
// too many atomic batches are in flight.
func (bt *batch) submit() {
	for _, m := range bt.msgs {
		if size := headerSize(m.Header); size > maxStoredHeaderBytes {
			bt.finish(fmt.Errorf("%w: %d octets", ErrHeaders, size))
			return
		}
		if bt.stream.sender.repeats && !bt.hasMarker && len(m.Header[jetstream.MsgIDHeader]) == 0 {
			message.Set(m, jetstream.MsgIDHeader, bt.stream.client.messageIDs.next()) // Lets JetStream drop retransmissions.
		}
	}
	if !bt.sentBefore {
		bt.seqBeforeSend = bt.stream.lastAckedSeq.Load()
	}
	if len(bt.msgs) > 1 {
		bt.stream.batchSlots <- struct{}{}
	}
	bt.stream.sender.send(bt)
}

// Transmit implements resend.Item. It publishes the batch and decides from the PubAck whether to retry.
func (bt *batch) transmit(try int, generation uint64) {
	st, msgs := bt.stream, bt.msgs
	if try > 1 {
		st.client.retries.Add(1)
		if st.markResend != nil && bt.sentGeneration.Load() == generation+1 {
			msgs = []*nats.Msg{st.markResend(msgs[0])}
		}
	}
	bt.sentGeneration.Store(generation + 1)
	st.publish(msgs, func(m *nats.Msg, err error) {
		if isDisconnected(err) {
			bt.sentGeneration.Store(0) // No subscriber has received it.
		}
		if err == nil {
			err = PubAck(m)
		}
		retry := isRetryablePublishError(err)
		switch {
		case !st.sender.repeats:
			retry = st.Ensure != nil && (errors.Is(err, ErrNoStream) || Refused(err, codeBatchIncomplete))
		case err == nil:
			st.recordAckedSeq(pubAckSequence(m))
		case errors.Is(err, ErrDuplicate) && (bt.sentBefore || try > 1) && pubAckSequence(m) > min(bt.seqBeforeSend, st.lastAckedSeq.Load()):
			err = nil // An earlier try was stored, but its PubAck was lost. The min covers a recreated stream.
		}
		bt.answered(try, err, retry)
	})
}

// Complete implements resend.Item.
func (bt *batch) ended(err error) {
	if len(bt.msgs) > 1 {
		<-bt.stream.batchSlots
	}
	if Refused(err, codeBatchHasDuplicate, codeIDInProcess) && bt.stream.client.Launch(bt.dropDuplicates) {
		return
	}
	if errors.Is(err, ErrNoStream) && bt.stream.Ensure == nil {
		bt.stream.verifyAsync()
		err = bt.stream.notFoundError()
	}
	bt.finish(err)
}

// finish releases the batch's space in the window and reports the result to the publisher.
func (bt *batch) finish(err error) {
	bt.stream.Window.Leave(len(bt.msgs), bt.size)
	if err != nil && !errors.Is(err, ErrDuplicate) {
		err = fmt.Errorf("storing in %s: %w", bt.stream.Name, err)
	}
	bt.done(err)
}

// publish sends one message, or several as an atomic batch with a new batch ID, and calls done with the response. It
// does not modify msgs.
func (st *Stream) publish(msgs []*nats.Msg, done func(*nats.Msg, error)) {
	c, expectedStream := st.client, ""
	if st.OneSubject {
		expectedStream = st.Name
	}
	if len(msgs) == 1 {
		c.cfg.Broker.Data.StoreAsync(expectedStream, msgs[0], done)
		return
	}
	id := c.batchIDs.next()
	for i, original := range msgs {
		m := *original
		m.Header = make(nats.Header, len(original.Header)+3)
		for name, values := range original.Header {
			m.Header[name] = values
		}
		m.Header[broker.BatchIDHeader] = []string{id}
		m.Header[broker.BatchSequenceHeader] = []string{strconv.Itoa(i + 1)}
		if i == len(msgs)-1 {
			m.Header[broker.BatchCommitHeader] = []string{"1"}
			c.cfg.Broker.Data.StoreAsync(expectedStream, &m, done)
			return
		}
		if err := c.cfg.Broker.Data.PublishMsg(&m); err != nil {
			done(nil, err) // Without its commit message, the server discards the batch.
			return
		}
	}
}

// idGenerator creates unique IDs from a random prefix and a counter.
type idGenerator struct {
	prefix  string
	counter atomic.Uint64
}

func (g *idGenerator) next() string { return g.prefix + strconv.FormatUint(g.counter.Add(1), 36) }

// Byte patterns that let ParsePubAck recognize a successful PubAck without decoding JSON.
var pubAckPrefix, errorField, duplicateField = []byte(`{"stream":"`), []byte(`"error":`), []byte(`"duplicate":`)

// errNotPubAck means that the response to a publish did not come from JetStream.
var errNotPubAck = errors.New("not a PubAck")

// isPubAck reports whether the response to a publish comes from JetStream. A native subscriber to the same subject,
// such as a service, may respond too.
func isPubAck(m *nats.Msg) bool {
	return bytes.HasPrefix(m.Data, pubAckPrefix) || !errors.Is(PubAck(m), errNotPubAck)
}

// ParsePubAck returns the result in JetStream's response to a publish: nil if the message was stored, and otherwise one
// of this package's errors or a *jetstream.APIError.
func PubAck(m *nats.Msg) error {
	if message.NoResponders(m) {
		return ErrNoStream
	}
	if bytes.HasPrefix(m.Data, pubAckPrefix) && !bytes.Contains(m.Data, errorField) && !bytes.Contains(m.Data, duplicateField) {
		return nil
	}
	var ack struct {
		Error     *jetstream.APIError `json:"error"`
		Stream    string              `json:"stream"`
		Duplicate bool                `json:"duplicate"`
	}
	if err := json.Unmarshal(m.Data, &ack); err != nil {
		return errNotPubAck
	}
	switch {
	case ack.Stream == "": // JetStream names the stream even in an error; a service does not.
		return errNotPubAck
	case ack.Error == nil && ack.Duplicate:
		return ErrDuplicate
	case ack.Error == nil:
		return nil
	case strings.Contains(ack.Error.Description, "maximum bytes exceeded"),
		strings.Contains(ack.Error.Description, "maximum messages exceeded"):
		return ErrQueueFull
	case ack.Error.ErrorCode == codeWrongStream:
		return ErrNotThere
	case ack.Error.ErrorCode == codeBatchesDisabled:
		return ErrNoBatch
	case ack.Error.ErrorCode == codeTTLDisabled:
		return ErrNoTTL
	}
	return ack.Error
}

// pubAckSequence returns the stream sequence in a PubAck.
func pubAckSequence(m *nats.Msg) uint64 {
	_, number, _ := bytes.Cut(m.Data, []byte(`"seq":`))
	number = number[:len(number)-len(bytes.TrimLeft(number, "0123456789"))]
	sequence, _ := strconv.ParseUint(string(number), 10, 64) // JetStream always sends a valid number.
	return sequence
}

// isRetryablePublishError reports whether a publish or ack that failed with err may succeed if it is sent again.
func isRetryablePublishError(err error) bool {
	if err == nil || isDisconnected(err) || errors.Is(err, ErrNoStream) {
		return err != nil
	}
	var apiErr *jetstream.APIError
	return errors.As(err, &apiErr) && (apiErr.Code == 503 || apiErr.Code == 429 || Refused(err, codeNotLeader, codeIDInProcess, codeBatchIncomplete, CodeLastInDoubt))
}

const (
	// maxWindowMessages and maxWindowBytes limit the publishes of this node that wait for one stream's PubAcks.
	// JetStream rejects publishes when more than 100,000 messages or 128 MiB are queued.
	maxWindowMessages = 4_000
	maxWindowBytes    = 32 << 20
)

// Window limits the messages and bytes in flight to one stream, and so applies backpressure to publishers. It also
// counts the node's subscriptions to the stream.
//
// The window makes it safe to delete a stream. CloseIfUnused blocks new publishers and subscribers, and Drain waits for
// the publishes in flight. Then either Open lets the blocked callers continue, or the window is marked as deleted and
// they must look the stream up again. Its methods are safe for concurrent use.
type Window struct {
	maxMessages, maxBytes int

	mu              sync.Mutex
	changed         sync.Cond
	messages, bytes int  // guarded by mu; currently in flight
	subscriptions   int  // guarded by mu
	closed          bool // guarded by mu
	deleted         bool // guarded by mu; natstomp has deleted the stream
}

func newWindow(messages, bytes int) *Window {
	w := &Window{maxMessages: messages, maxBytes: bytes}
	w.changed.L = &w.mu
	return w
}

// Acquire blocks until the window is open and has room, and then reserves the messages and bytes. An empty window
// accepts any size. Every reservation is released within the publish timeout. Acquire returns false if the stream was
// deleted.
func (w *Window) Enter(messages, bytes int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for !w.deleted && (w.closed || w.messages > 0 && (w.messages+messages > w.maxMessages || w.bytes+bytes > w.maxBytes)) {
		w.changed.Wait()
	}
	if w.deleted {
		return false
	}
	w.messages += messages
	w.bytes += bytes
	return true
}

// Release frees space that was reserved with Acquire.
func (w *Window) Leave(messages, bytes int) {
	w.mu.Lock()
	w.messages -= messages
	w.bytes -= bytes
	w.mu.Unlock()
	w.changed.Broadcast()
}

// AddSubscription counts a new subscription. It blocks while the window is closed, and returns false if the stream was
// deleted.
func (w *Window) Join() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.closed && !w.deleted {
		w.changed.Wait()
	}
	if w.deleted {
		return false
	}
	w.subscriptions++
	return true
}

// RemoveSubscription undoes AddSubscription.
func (w *Window) Part() {
	w.mu.Lock()
	w.subscriptions--
	w.mu.Unlock()
}

// IsUnused reports whether this node has no subscription to the stream.
func (w *Window) IsUnused() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.subscriptions == 0
}

// CloseIfUnused closes the window and returns true, unless it has subscriptions, is already closed or is marked as
// deleted.
func (w *Window) HoldUnused() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || w.deleted || w.subscriptions > 0 {
		return false
	}
	w.closed = true
	return true
}

// Drain waits until no messages are in flight. It returns false if that takes longer than timeout.
func (w *Window) Drain(timeout time.Duration) bool {
	timedOut := false
	timer := time.AfterFunc(timeout, func() {
		w.mu.Lock()
		timedOut = true
		w.mu.Unlock()
		w.changed.Broadcast()
	})
	defer timer.Stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.messages > 0 && !timedOut {
		w.changed.Wait()
	}
	return w.messages == 0
}

// Open reopens a closed window and wakes the blocked callers.
func (w *Window) Open() {
	w.mu.Lock()
	w.closed = false
	w.mu.Unlock()
	w.changed.Broadcast()
}

// markDeleted makes all current and future calls of Acquire and AddSubscription return false.
func (w *Window) markDeleted() {
	w.mu.Lock()
	w.deleted = true
	w.mu.Unlock()
	w.changed.Broadcast()
}

// MarkDeletedIfUnused marks the stream as deleted and returns true, unless the window is closed or has subscriptions or
// messages in flight.
func (w *Window) Retire() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || w.subscriptions > 0 || w.messages > 0 {
		return false
	}
	w.deleted = true
	return true
}
