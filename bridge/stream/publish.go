package stream

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/resend"
	"github.com/natstomp/natstomp/bridge/message"
)

var (
	// ErrQueueFull means that the stream rejected a message because it has reached its byte or message limit.
	ErrQueueFull = errors.New("queue full")
	// ErrTooLarge means that a message, including its headers, exceeds the server's max_payload.
	ErrTooLarge = broker.ErrTooLarge
	// ErrHeadersTooLarge means that the headers of a message exceed the size that JetStream can store.
	ErrHeadersTooLarge = errors.New("headers too large")
	// ErrDuplicate means that the message was not stored because the stream has already seen its ID.
	ErrDuplicate = errors.New("duplicate message")
	// ErrBatchUnsupported means that a bound stream does not allow atomic batches, which transactions need.
	ErrBatchUnsupported = errors.New("the stream does not allow atomic batches")
	// ErrTTLUnsupported means that a bound stream does not allow per-message expiry.
	ErrTTLUnsupported = errors.New("the stream does not allow per-message expiry")
	// ErrBindingNotFound means that the stream or consumer to which a destination is bound does not exist. natstomp
	// never creates those.
	ErrBindingNotFound = errors.New("the bound stream or consumer does not exist")
	// ErrNoStream means that no stream stores the subject any more.
	ErrNoStream = errors.New("the stream no longer exists")
)

const (
	// dedupMarkerSubjectPrefix is the subject prefix of markers. A marker is an empty message that records that a batch
	// has been stored; see PublishOnce.
	dedupMarkerSubjectPrefix = "_natstomp.once."
	// DedupMarkerWildcard matches the subjects of the deduplication markers that PublishOnce writes, in all streams.
	// Only natstomp's own streams have such subjects, so DedupMarkerWildcard can also be used to list those streams.
	DedupMarkerWildcard = dedupMarkerSubjectPrefix + ">"
	// InternalSubjects matches a subject of each of natstomp's streams, except for its key-value buckets.
	InternalSubjects = "_natstomp.>"
	// maxBatchesInFlight limits the atomic batches in flight to one stream. JetStream's own limit is 50.
	maxBatchesInFlight = 16
)

// ExpectStream adds a Nats-Expected-Stream header to m if the destination is bound to an existing stream, so that no
// other stream stores the message.
func (st *Stream) ExpectStream(m *nats.Msg) {
	if st.IsOperatorManaged && st.Name != "" {
		message.SetHeader(m, nats.ExpectedStreamHdr, st.Name)
	}
}

// DedupMarkerSubject returns the subject of the deduplication marker that PublishOnce writes for the given ID. The ID
// ">" gives a wildcard that matches all markers of the stream.
func (st *Stream) DedupMarkerSubject(id string) string { return DedupMarkerSubject(st.Name, id) }

// DedupMarkerSubject is like Stream.DedupMarkerSubject, but needs only the stream's name.
func DedupMarkerSubject(streamName, id string) string {
	return dedupMarkerSubjectPrefix + streamName + "." + id
}

// NewCorePublisher returns a publisher for messages that no stream stores. It waits for up to the publish timeout, and
// counts the messages that it drops in Stats.DroppedMessages.
func (c *Client) NewCorePublisher() *resend.CorePublisher {
	return resend.NewCorePublisher(c.scheduler, c.cfg.Broker.DataConn, c.cfg.PublishTimeout, &c.droppedMessageCount)
}

// publishBatch is a publish that is stored completely or not at all: a single message or a JetStream atomic batch.
// The exception is a fast batch; see PublishFastBatch. A publishBatch counts against the stream's limit on publishes in
// flight (see PublishWindow) until finish is called.
type publishBatch struct {
	resend.RetryState
	stream                *Stream
	msgs                  []*nats.Msg
	singleMsgBackingArray [1]*nats.Msg // backing array for msgs, which saves an allocation for a single message
	reservedBytes         int          // bytes reserved with PublishWindow.Acquire
	markerCount           int32        // the markers at the end of msgs; a batch with markers needs no message IDs
	isFastBatch           bool
	options               PublishOptions
	// wasRetransmitted is true if these messages were already sent more than once as part of an earlier batch, which
	// dropDuplicates has replaced with this one.
	wasRetransmitted bool
	// streamSeqBeforeSend is the stream's last known sequence when the batch was first sent. If JetStream later reports
	// a duplicate with a higher sequence, that duplicate is this batch itself, stored by an earlier attempt. Otherwise
	// it is an older message with the same ID.
	streamSeqBeforeSend uint64
	done                func(error)

	// connGenerationAtSend is used to tell whether NATS has reconnected since the batch was last sent. It is 0 if the
	// batch has not been sent. Otherwise it is 1 plus the value that the connection's reconnect counter had then.
	connGenerationAtSend atomic.Uint64
	// attemptAfterCommit is the attempt that follows a successful check of replaceLeaderIfIDIsBlocked, or 0.
	attemptAfterCommit atomic.Int64
}

// Publish stores msgs atomically. The caller must have acquired len(msgs) messages and reservedBytes bytes from
// st.PublishWindow; Publish releases them. The messages must have passed CheckSize.
//
// done is called exactly once and must not block. It receives nil after the PubAck, ErrDuplicate if the messages were
// stored before, or another error. The publish timeout is measured from timeoutStart.
func (st *Stream) Publish(timeoutStart time.Time, reservedBytes int, done func(error), msgs ...*nats.Msg) {
	st.PublishWithOptions(timeoutStart, reservedBytes, PublishOptions{}, done, msgs...)
}

// PublishOptions are the options of a publish of a single message. The zero value is valid.
type PublishOptions struct {
	// Deferral lets the disk sync be put off. Create it before acquiring room in Stream.PublishWindow, so that a caller
	// who waits for that room invalidates it.
	Deferral broker.Deferral
	// Sequence, if not nil, receives the sequence of the PubAck before done is called.
	Sequence *atomic.Uint64
}

// PublishWithOptions is like Publish.
func (st *Stream) PublishWithOptions(timeoutStart time.Time, reservedBytes int, options PublishOptions, done func(error), msgs ...*nats.Msg) {
	deadline := timeoutStart.Add(st.client.cfg.PublishTimeout)
	b := &publishBatch{RetryState: resend.RetryState{Deadline: deadline}, stream: st, reservedBytes: reservedBytes, options: options, done: done}
	b.msgs = append(b.singleMsgBackingArray[:0], msgs...)
	b.submit()
}

// PublishOnce is like Publish, but stores the batch at most once for each of the given IDs. For each ID it adds a
// marker, which is an empty message, to the atomic batch. While a marker exists, JetStream rejects any other batch with
// the same ID, and done receives ErrDuplicate. Markers expire after dedupMarkerTTL, rounded down to whole seconds.
//
// dedupIDs must be distinct and not empty, and the caller must have acquired space in st.PublishWindow for the markers
// too.
func (st *Stream) PublishOnce(timeoutStart time.Time, dedupIDs []string, dedupMarkerTTL time.Duration, reservedBytes int, done func(error), msgs ...*nats.Msg) {
	onResult := func(err error) {
		if HasErrorCode(err, CodeWrongLastSequence) {
			err = ErrDuplicate
		}
		done(err)
	}
	msgs = slices.Clip(msgs)
	for _, id := range dedupIDs {
		msgs = append(msgs, st.NewDedupMarker(id, dedupMarkerTTL))
	}
	deadline := timeoutStart.Add(st.client.cfg.PublishTimeout)
	(&publishBatch{RetryState: resend.RetryState{Deadline: deadline}, stream: st, msgs: msgs, reservedBytes: reservedBytes, markerCount: int32(len(dedupIDs)), done: onResult}).submit()
}

// NewDedupMarker returns the marker of an ID. Pass it to PublishOnce as a message if it needs a TTL of its own.
func (st *Stream) NewDedupMarker(id string, ttl time.Duration) *nats.Msg {
	return &nats.Msg{
		Subject: st.DedupMarkerSubject(id),
		Header:  nats.Header{jetstream.ExpectedLastSubjSeqHeader: {"0"}, jetstream.MsgTTLHeader: {strconv.Itoa(int(ttl / time.Second))}},
	}
}

// submit assigns message IDs if needed and passes the batch to the stream's sender. It blocks while too many batches
// are in flight.
func (b *publishBatch) submit() {
	for _, m := range b.msgs {
		if b.stream.sender.Idempotent && b.markerCount == 0 && len(m.Header[jetstream.MsgIDHeader]) == 0 {
			// Give the message a unique ID, so that JetStream stores it only once even if it is sent again.
			message.SetHeader(m, jetstream.MsgIDHeader, b.stream.client.messageIDGenerator.next())
		}
	}
	if !b.wasRetransmitted {
		b.streamSeqBeforeSend = b.stream.lastAckedSeq.Load()
	}
	if len(b.msgs) > 1 {
		b.semaphore() <- struct{}{}
	}
	b.stream.sender.Send(b)
}

// semaphore returns the semaphore that limits batches of this kind. A single message does not use it.
func (b *publishBatch) semaphore() chan struct{} {
	if b.isFastBatch {
		return b.stream.fastBatchSemaphore
	}
	return b.stream.batchSemaphore
}

// Transmit implements resend.Resendable. It publishes the batch and decides from the PubAck whether to retry.
func (b *publishBatch) Transmit(attempt int, connGeneration uint64) {
	st, msgs := b.stream, b.msgs
	if attempt > 1 {
		st.client.publishRetryCount.Add(1)
		if st.copyForResend != nil && b.connGenerationAtSend.Load() == connGeneration+1 {
			msgs = []*nats.Msg{st.copyForResend(msgs[0])}
		}
	}
	b.connGenerationAtSend.Store(connGeneration + 1)
	st.publish(msgs, b.isFastBatch, b.options.Deferral, func(m *nats.Msg, err error) {
		if isDisconnected(err) {
			b.connGenerationAtSend.Store(0) // The connection was down, so record the batch as not sent.
		}
		if err == nil && b.isFastBatch {
			err = parseFastBatchResponse(m, len(msgs))
		} else if err == nil {
			err = ParsePubAck(m)
		}
		if b.options.Sequence != nil && (err == nil || errors.Is(err, ErrDuplicate)) {
			b.options.Sequence.Store(pubAckSequence(m))
		}
		b.replaceLeaderIfIDIsBlocked(attempt, err)
		shouldRetry := isRetryablePublishError(err)
		switch {
		case err == nil:
			st.recordAckedSeq(pubAckSequence(m))
		case !st.sender.Idempotent:
			shouldRetry = st.EnsureExists != nil && (errors.Is(err, ErrNoStream) || HasErrorCode(err, codeBatchIncomplete))
		// JetStream reports a duplicate for a batch that was sent more than once. If the duplicate's sequence is higher
		// than the stream's sequence before the first attempt, an earlier attempt stored this batch. The min covers a
		// stream that was recreated meanwhile and has restarted at sequence 1.
		case errors.Is(err, ErrDuplicate) && (b.wasRetransmitted || attempt > 1) && pubAckSequence(m) > min(b.streamSeqBeforeSend, st.lastAckedSeq.Load()):
			err = nil // An earlier try was stored, but its PubAck was lost.
		}
		b.ReportResult(attempt, err, shouldRetry)
	})
}

// Complete implements resend.Resendable.
func (b *publishBatch) Complete(err error) {
	if len(b.msgs) > 1 {
		<-b.semaphore()
	}
	canProbe := !b.isFastBatch && b.stream.copyForResend == nil // The subscribers of a topic would receive the probe.
	if canProbe && HasErrorCode(err, codeBatchHasDuplicate, codeMessageIDBeingStored) && b.stream.client.StartGoroutine(b.dropDuplicates) {
		return
	}
	if errors.Is(err, ErrNoStream) && b.stream.EnsureExists == nil {
		b.stream.verifyExistsAsync()
		err = b.stream.notFoundError()
	}
	b.finish(err)
}

// finish releases the batch's share of the limit on publishes in flight, and reports the result to the publisher.
func (b *publishBatch) finish(err error) {
	b.stream.PublishWindow.Release(len(b.msgs), b.reservedBytes)
	if b.stream.OnPublished != nil {
		b.stream.OnPublished(b.msgs)
	}
	if err == nil {
		b.stream.storedCount.Add(uint64(len(b.msgs) - int(b.markerCount)))
	} else if !errors.Is(err, ErrDuplicate) {
		if incomplete, ok := errors.AsType[*IncompleteBatchError](err); ok {
			b.stream.storedCount.Add(uint64(incomplete.StoredCount))
		}
		b.stream.PublishWindow.nameQueue(err)
		err = fmt.Errorf("storing in stream %s: %w", b.stream.Name, err)
	}
	b.done(err)
}

// publish sends one message, or several as a batch with a new batch ID, and calls done with the response. It does not
// modify msgs.
func (st *Stream) publish(msgs []*nats.Msg, isFastBatch bool, deferral broker.Deferral, done func(*nats.Msg, error)) {
	c, expectedStream := st.client, ""
	if st.HasSingleSubject {
		expectedStream = st.Name
	}
	if isFastBatch {
		c.cfg.Broker.DataConn.StoreFastBatchAsync(expectedStream, msgs, deferral, done)
		return
	}
	if len(msgs) == 1 && msgs[0].Reply != "" {
		c.cfg.Broker.DataConn.StoreRequestAsync(st.Name, msgs[0], done)
		return
	}
	if len(msgs) == 1 {
		c.cfg.Broker.DataConn.StoreAsync(expectedStream, msgs[0], deferral, done)
		return
	}
	id := c.batchIDGenerator.next()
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
			c.cfg.Broker.DataConn.StoreAsync(expectedStream, &m, broker.Deferral{}, done)
			return
		}
		if err := c.cfg.Broker.DataConn.PublishBatchMsg(&m); err != nil {
			// The incomplete batch needs no cleanup. The server discards an atomic batch if its last message, which
			// commits it, never arrives.
			done(nil, err)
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
