package bridge

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"maps"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

var (
	// ErrDelayUnsupported means that a SEND asked for a delay on a queue that is bound to an existing stream.
	ErrDelayUnsupported = errors.New("messages of a bound queue cannot be delayed")
	// ErrDelayExceedsMaxAge means that the queue's maximum age would remove the message before it is due.
	ErrDelayExceedsMaxAge = errors.New("the delay exceeds the queue's max_age")
)

// Size returns the size in bytes of a message's headers and body, as counted against limits.
func Size(headers []frame.Header, body []byte) int {
	size := len(body)
	for _, h := range headers {
		size += len(h.Name) + len(h.Value)
	}
	return size
}

// SendOptions holds the expiry, delay and deduplication options of a SEND that is stored.
type SendOptions struct {
	// Expires is the time after which the message is removed, in Unix milliseconds. 0 means never.
	Expires int64
	// TTL is how long the message is retained after it is stored. 0 means forever. Expires takes precedence.
	TTL time.Duration
	// Delay is how long the message stays invisible to consumers after it is stored.
	Delay time.Duration
	// DedupID, if not empty, identifies the message. Messages with the same Identity, channel and DedupID are stored
	// once.
	DedupID string
	// Identity identifies the sender. Messages of different senders are never duplicates, even with the same DedupID.
	Identity string
	// Owner owns the queue if this SEND creates it (see package share). It may be empty.
	Owner string
}

// Send is a SEND to a queue or a stored topic.
type Send struct {
	Route   router.Route
	Headers []frame.Header
	Body    []byte
	Options SendOptions
	// Origin, if not empty, identifies the sending connection, so that its no-local subscriptions can skip the message.
	Origin string
	// StoredHeaders replaces Headers for a message that was read from a stream and already has NATS headers.
	StoredHeaders nats.Header
}

// NATSHeaders returns the client's headers in their NATS form. The caller may modify the result.
func (s *Send) NATSHeaders() nats.Header {
	if s.StoredHeaders != nil {
		return maps.Clone(s.StoredHeaders)
	}
	return message.ToNATSHeader(s.Headers)
}

// Size returns the size of the message in bytes, as counted against limits.
func (s *Send) Size() int {
	size := Size(s.Headers, s.Body)
	for name, values := range s.StoredHeaders {
		size += len(name) + len(values[0])
	}
	return size
}

// expiresAt returns when a message stored at now expires, in Unix milliseconds, or 0 for never.
func (o *SendOptions) expiresAt(now time.Time) int64 {
	switch {
	case o.Expires > 0:
		return o.Expires
	case o.TTL > 0:
		return now.Add(o.TTL).UnixMilli()
	}
	return 0
}

// expiresBeforeDue reports whether a message stored at now would expire before it can be delivered.
func (o *SendOptions) expiresBeforeDue(now time.Time) bool {
	expiresAt := o.expiresAt(now)
	return expiresAt > 0 && expiresAt <= now.Add(o.Delay).UnixMilli()
}

// natsMessage builds the NATS message that is stored for the SEND.
func (s *Send) natsMessage(st *stream.Stream, subject string, now time.Time) *nats.Msg {
	m := st.NewMessage(subject, s.NATSHeaders(), s.Body)
	// Remove the delay headers, so that a client that forwards the message does not delay it again.
	if s.Options.Delay > 0 {
		delete(m.Header, "x-delay")
		delete(m.Header, "AMQ_SCHEDULED_DELAY")
		message.SetHeader(m, message.DueTimeHeader, strconv.FormatInt(now.Add(s.Options.Delay+time.Millisecond-1).UnixMilli(), 10))
	}
	if expiresAt := s.Options.expiresAt(now); expiresAt > 0 {
		message.SetHeader(m, message.ExpiresHeader, strconv.FormatInt(expiresAt, 10))
		stream.SetTTL(m, expiresAt, now)
	}
	if id := s.msgID(); id != "" {
		stream.SetID(m, id)
	}
	if s.Origin != "" {
		message.SetHeader(m, originHeader, s.Origin)
	}
	return m
}

// msgID returns the Nats-Msg-Id for deduplication, a hash of identity, channel and DedupID. It returns "" if the SEND
// has no DedupID.
func (s *Send) msgID() string {
	if s.Options.DedupID == "" {
		return ""
	}
	h := sha256.New()
	for _, part := range []string{s.Options.Identity, s.Route.Channel, s.Options.DedupID} {
		var size [8]byte
		binary.BigEndian.PutUint64(size[:], uint64(len(part)))
		h.Write(size[:])
		h.Write([]byte(part))
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}

// CheckSize returns stream.ErrTooLarge or stream.ErrHeadersTooLarge if NATS would reject the message because of its
// size.
func (b *Bridge) CheckSize(s Send) error {
	needsStorage := s.Route.Pattern == router.Queues || s.Route.Pattern == router.Store
	return b.Streams.CheckMessageSize(message.ToNATSHeader(s.Headers), len(s.Body), needsStorage)
}

// SendQueue stores one message in a queue or a stored topic, and creates the stream on first use. It blocks while the
// stream is created, and while too many earlier messages are waiting for their PubAcks. Headers and body are copied.
//
// The done callback is called once and must not block. It receives nil after the PubAck, stream.ErrDuplicate if the
// message was already stored, or another error.
func (b *Bridge) SendQueue(s Send, done func(error)) {
	now := time.Now()
	s.Body = bytes.Clone(s.Body)
	// Drop a message that expires before it can be delivered. A /topic message is published anyway, because the topic's
	// live subscribers must still receive it.
	if s.Options.expiresBeforeDue(now) && s.Route.Pattern != router.Events {
		b.expiredOnSendCount.Add(1)
		done(nil)
		return
	}
	size := s.Size()
	err := b.CheckDelay(&s)
	if err == nil {
		err = b.cfg.Broker.ReserveDiskSpace(size)
	}
	if err != nil {
		done(err)
		return
	}
	st, subject, err := b.reservePublishCapacity(s.Route, s.Options.Owner, 1, size)
	if err != nil {
		done(err)
		return
	}
	st.Publish(now, size, done, s.natsMessage(st, subject, now))
}

// SendBatch stores all the messages atomically. They must belong to one stream (see SameStream). Duplicates and expired
// messages are skipped. If all messages were duplicates, done receives stream.ErrDuplicate. SendBatch blocks and calls
// done as SendQueue does. The caller must not modify the bodies afterwards.
func (b *Bridge) SendBatch(sends []Send, done func(error)) {
	now := time.Now()
	if st, msgs, size := b.prepareBatch(sends, 0, now, done); st != nil {
		st.Publish(now, size, done, msgs...)
	}
}

// SendOnce is like SendBatch, but stores the batch only once per batchID. It stores an extra message, the marker, which
// records the batchID and expires after dedupMarkerTTL. While the marker exists, another call with the same batchID
// stores no messages, and done receives stream.ErrDuplicate.
//
// Delays and TTLs count from sentAt. SendOnce returns the stream that holds the marker, or nil if no marker is
// published.
func (b *Bridge) SendOnce(batchID string, dedupMarkerTTL time.Duration, sends []Send, sentAt time.Time, done func(error)) *stream.Stream {
	st, msgs, size := b.prepareBatch(sends, 1, sentAt, done)
	if st != nil {
		st.PublishOnce([]string{batchID}, dedupMarkerTTL, size, done, msgs...)
	}
	return st
}

// dropExpiredAndDuplicates returns the messages of a batch that should be stored. It omits expired messages, and
// messages whose DedupID occurred earlier in the batch. It returns an error if a message has an invalid delay.
func (b *Bridge) dropExpiredAndDuplicates(sends []Send, now time.Time) (sendsToStore []Send, err error) {
	sendsToStore = make([]Send, 0, len(sends))
	var seenIDs map[string]bool
	for _, s := range sends {
		if err := b.CheckDelay(&s); err != nil {
			return nil, err
		}
		if s.Options.expiresBeforeDue(now) {
			b.expiredOnSendCount.Add(1)
			continue
		}
		if id := s.msgID(); id != "" {
			if seenIDs[id] {
				continue
			}
			if seenIDs == nil {
				seenIDs = make(map[string]bool)
			}
			seenIDs[id] = true
		}
		sendsToStore = append(sendsToStore, s)
	}
	return sendsToStore, nil
}

// prepareBatch builds the NATS messages of a batch. It returns their stream, the messages and their size in bytes.
//
// It counts these messages, plus extraMessageCount, against the stream's limit on unconfirmed messages. If it fails, or
// if no message needs to be stored, it calls done and returns a nil stream.
func (b *Bridge) prepareBatch(sends []Send, extraMessageCount int, now time.Time, done func(error)) (*stream.Stream, []*nats.Msg, int) {
	sends, err := b.dropExpiredAndDuplicates(sends, now)
	size := 0
	for i := range sends {
		size += sends[i].Size()
	}
	if err == nil {
		err = b.cfg.Broker.ReserveDiskSpace(size)
	}
	if err != nil || len(sends) == 0 {
		done(err)
		return nil, nil, 0
	}
	st, subject, err := b.reservePublishCapacity(sends[0].Route, sends[0].Options.Owner, len(sends)+extraMessageCount, size)
	if err != nil {
		done(err)
		return nil, nil, 0
	}
	msgs := make([]*nats.Msg, len(sends))
	for i := range sends {
		if i > 0 {
			if _, subject, err = b.resolveStreamAndSubject(sends[i].Route, sends[i].Options.Owner); err != nil {
				st.PublishWindow.Release(len(sends)+extraMessageCount, size)
				done(err)
				return nil, nil, 0
			}
		}
		msgs[i] = sends[i].natsMessage(st, subject, now)
	}
	return st, msgs, size
}

// reservePublishCapacity returns the stream and subject for a SEND to the route. It blocks while too many messages to
// that stream are waiting for their PubAcks, and then counts messageCount more as in flight. If the stream is deleted
// during the wait, it starts again with the recreated stream.
func (b *Bridge) reservePublishCapacity(route router.Route, owner string, messageCount, size int) (*stream.Stream, string, error) {
	for {
		st, subject, err := b.resolveStreamAndSubject(route, owner)
		if err != nil || st.PublishWindow.Acquire(messageCount, size) {
			return st, subject, err
		}
	}
}

// CheckDelay returns an error if the SEND has a delay that its queue cannot honor.
func (b *Bridge) CheckDelay(s *Send) error {
	switch {
	case s.Options.Delay == 0:
	case s.Route.Binding != nil:
		return ErrDelayUnsupported
	default:
		if maxAge := b.cfg.Queues.Settings(s.Route.Channel).MaxAge; maxAge > 0 && s.Options.Delay >= maxAge {
			return ErrDelayExceedsMaxAge
		}
	}
	return nil
}

// MaxAge returns how long the route's stream retains a message, or 0 for forever. It creates the stream if necessary.
// A new queue belongs to owner.
func (b *Bridge) MaxAge(ctx context.Context, route router.Route, owner string) (time.Duration, error) {
	st, _, err := b.resolveStreamAndSubject(route, owner)
	if err != nil {
		return 0, err
	}
	info, err := b.Streams.StreamInfo(ctx, st.Name)
	if err != nil {
		return 0, err
	}
	return info.Config.MaxAge, nil
}

// resolveStreamAndSubject returns the stream and subject in which a SEND to the route is stored. It creates the stream
// if necessary. A new queue belongs to owner.
func (b *Bridge) resolveStreamAndSubject(route router.Route, owner string) (st *stream.Stream, subject string, err error) {
	switch {
	case route.Pattern == router.Events:
		st, err = b.storedTopics.streamForSubject(route.Subject)
		return st, route.Subject, err
	case route.Binding != nil:
		return b.bindings.resolveStreamAndSubject(route)
	case route.Pattern == router.Store:
		st, err = b.storeStream.open()
		return st, route.Subject, err
	}
	q, err := b.queues.getOrCreateQueue(route, owner, 0)
	if err != nil {
		return nil, "", err
	}
	return q.stream, q.subject, nil
}

// SameStream reports whether SENDs to the two routes are stored in the same stream.
func SameStream(a, b router.Route) bool {
	switch {
	case a.Binding != nil && b.Binding != nil:
		return a.Binding.Stream == b.Binding.Stream && (a.Binding.Stream != "" || a.Subject == b.Subject)
	case a.Binding != nil || b.Binding != nil || a.Pattern != b.Pattern:
		return false
	}
	return a.Pattern == router.Store || a.Channel == b.Channel
}
