package bridge

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

var (
	// ErrDelayUnsupported means that a SEND asked for a delay on a queue that is bound to an existing stream.
	ErrDelayUnsupported = errors.New("messages of a bound queue cannot be delayed")
	// ErrDelayExceedsMaxAge means that the queue's maximum age would remove the message before it is due.
	ErrDelayExceedsMaxAge = errors.New("the delay exceeds the queue's max_age")
	// ErrNoDeadLetterTarget means that a SEND needs a dead-letter target for a message that expires, but its queue
	// exists without a target and would delete the message.
	ErrNoDeadLetterTarget = errors.New("the queue has no dead-letter target")
	// ErrNoMessageTTL means that a SEND asks for a queue with a dead-letter target and a message TTL, but its queue
	// exists without a TTL and would never move the message.
	ErrNoMessageTTL = errors.New("the queue has no message TTL")
)

// SendOptions holds the options of a SEND that is stored. Redo records contain it, so do not rename its fields.
type SendOptions struct {
	// Expires is the time after which the message is removed, in Unix milliseconds. 0 means never.
	Expires int64
	// TTL is how long the message is retained after it is stored. 0 means forever. Expires takes precedence.
	TTL time.Duration
	// HasZeroTTL is true if the client has set a TTL of 0. In a queue with a dead-letter target of its own, the message
	// then expires at once, as in RabbitMQ. Otherwise it would keep the messages behind it from expiring.
	HasZeroTTL bool
	// RequiresDeadLetter makes the SEND fail with ErrNoDeadLetterTarget if the queue would delete the message when it
	// expires.
	RequiresDeadLetter bool
	// Delay is how long the message stays invisible to consumers after it is stored.
	Delay time.Duration
	// Repetition numbers the copies of a repeated message, starting at 0.
	Repetition int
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
	// ReserveRoom makes SendQueue check that the queue has room, so that it reports a full queue before it returns.
	// The route must not have a binding.
	ReserveRoom bool
	// HasRoom means that the caller has claimed room for the message with ClaimTopicRoom.
	HasRoom bool
	// BeforePublish, if not nil, is called just before a committed transaction publishes this message to its topic. It
	// is not called after transaction.Log.Commit has returned, even if the message is published later.
	BeforePublish func()
	// QueueArguments, if not nil, configure the queue if this SEND creates it.
	QueueArguments *queue.ArgumentsRequest
	// OnStored, if not nil, tells SendQueue that no client is waiting for the result, so that the disk sync of a queue
	// may be put off. See broker.Broker.NewDeferral for when it is called.
	OnStored func()
	// Sequence, if not nil, receives the stream sequence of the message before SendQueue calls done.
	Sequence *atomic.Uint64
}

// NATSHeaders returns the client's headers in their NATS form. The caller may modify the result.
func (s *Send) NATSHeaders() nats.Header {
	if s.StoredHeaders != nil {
		return maps.Clone(s.StoredHeaders)
	}
	return message.ToNATSHeader(s.Headers)
}

// spareHeaderBytes returns how many bytes of headers must still fit into the message. A client's message must leave
// room for the headers that it gets as a dead letter, or it could never leave its queue.
func (s *Send) spareHeaderBytes() int {
	const deadLetterHeaderBytes = 1 << 10
	if s.StoredHeaders != nil {
		return 0
	}
	if s.Route.Pattern != router.Queues {
		return deadLetterHeaderBytes + len(s.Route.Subject) // See message.SetDeadLetterSubscription.
	}
	return deadLetterHeaderBytes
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

// namesDeadLetterTarget reports whether the SEND asks for a queue that has a dead-letter target.
func (s *Send) namesDeadLetterTarget() bool {
	return s.QueueArguments != nil && s.QueueArguments.DeadLetterQueue != ""
}

// needsDeadLetterTarget reports whether the SEND must fail if its queue would delete the message when it expires. A
// recovered transaction cannot be refused.
func (s *Send) needsDeadLetterTarget() bool {
	return s.Options.RequiresDeadLetter && s.StoredHeaders == nil || s.namesDeadLetterTarget()
}

// isDroppedAsExpired reports whether a SEND would expire before it can be delivered, and would not be dead-lettered
// then. It may create the queue, and counts the message in its totals. If the SEND is going to fail, the result is
// false.
func (b *Bridge) isDroppedAsExpired(s *Send, now time.Time) bool {
	if !s.Options.expiresBeforeDue(now) {
		return false
	}
	if r := &s.Route; r.Pattern != router.Queues || r.Binding != nil || r.IsSessionQueue {
		return true
	}
	st, expiry, err := b.Queues.StreamForSend(s.Route, s.Options.Owner, s.QueueArguments)
	if err != nil || expiry.Moved.Includes(s.NATSHeaders()) || s.needsDeadLetterTarget() {
		return false
	}
	st.CountExpired()
	return true
}

// natsMessage builds the NATS message that is stored for the SEND.
func (s *Send) natsMessage(subject string, now time.Time) *nats.Msg {
	m := &nats.Msg{Subject: subject, Header: s.NATSHeaders(), Data: s.Body}
	delete(m.Header, "x-require-dead-letter")
	// Remove the delay headers, so that a client that forwards the message does not delay it again.
	if s.Options.Delay > 0 {
		delete(m.Header, "x-delay")
		delete(m.Header, "AMQ_SCHEDULED_DELAY")
		message.SetHeader(m, message.DueTimeHeader, strconv.FormatInt(now.Add(s.Options.Delay+time.Millisecond-1).UnixMilli(), 10))
	}
	if expiresAt := s.Options.expiresAt(now); expiresAt > 0 {
		message.SetHeader(m, message.ExpiresHeader, strconv.FormatInt(expiresAt, 10))
		message.SetTTL(m, expiresAt, now)
	}
	if id := s.msgID(); id != "" {
		message.SetID(m, id)
	}
	if s.Options.Repetition > 0 {
		message.NumberID(m, s.Options.Repetition)
	}
	if s.Origin != "" {
		message.SetHeader(m, message.OriginHeader, s.Origin)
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
	_, err := stream.CheckSize(b.cfg.Broker.DataConn, s.natsMessage(s.Route.Subject, time.Now()), s.spareHeaderBytes(), b.IsStored(s.Route))
	return err
}

// SendQueue stores one message in a queue or a stored topic, and creates the stream on first use. It blocks while the
// stream is created, and while too many earlier messages are waiting for their PubAcks. Headers and body are copied.
//
// The done callback is called once and must not block. It receives nil after the PubAck, stream.ErrDuplicate if the
// message was already stored, or another error.
func (b *Bridge) SendQueue(s Send, done func(error)) {
	now := time.Now()
	s.Body = bytes.Clone(s.Body)
	// An expired /topic message is published anyway, because the topic's live subscribers must still receive it.
	if s.Route.Pattern != router.Events && b.isDroppedAsExpired(&s, now) {
		b.expiredOnSendCount.Add(1)
		done(nil)
		return
	}
	if err := b.checkDelay(&s); err != nil {
		done(err)
		return
	}
	b.publish([]Send{s}, now, done)
}

// SendBatch stores all the messages atomically. They must belong to one stream (see SameStream). Duplicates and expired
// messages are skipped. If all messages were duplicates, done receives stream.ErrDuplicate. SendBatch blocks and calls
// done as SendQueue does. The caller must not modify the bodies afterwards.
func (b *Bridge) SendBatch(sends []Send, done func(error)) {
	now := time.Now()
	sends, err := b.DropExpiredAndDuplicates(sends, now)
	if err != nil || len(sends) == 0 {
		done(err)
		return
	}
	b.publish(sends, now, done)
}

// publish stores messages in one stream. It blocks while too many messages to that stream are waiting for their
// PubAcks. If the stream is deleted during the wait, it starts again with the recreated stream.
func (b *Bridge) publish(sends []Send, now time.Time, done func(error)) {
	var singleMessage [1]*nats.Msg // saves an allocation for a single message
	options := stream.PublishOptions{Deferral: b.cfg.Broker.NewDeferral(sends[0].OnStored), Sequence: sends[0].Sequence}
	for {
		batch, err := b.newBatch(singleMessage[:0], sends, now)
		if err == nil && sends[0].Route.IsSessionQueue {
			var release func()
			if release, err = b.AdmitToSessionQueues(sends); err == nil {
				done = finishSessionPublish(release, done)
			}
		}
		if err == nil && sends[0].ReserveRoom {
			endClaim := batch.Stream.PublishWindow.Claim(0)
			defer endClaim() // Later publishes are queued behind this one, so they cannot take its room.
		}
		switch {
		case err != nil:
		case sends[0].HasRoom:
			if !batch.Stream.PublishWindow.Acquire(len(batch.Messages), batch.Bytes) {
				err = stream.ErrStreamDeleted
			}
		case b.StoredTopics.MayBeFull(sends[0].Route):
			err = b.StoredTopics.Admit(batch.Stream, batch.Messages, batch.Bytes)
		default:
			err = batch.Stream.PublishWindow.Admit(len(batch.Messages), batch.Bytes, batch.Length)
		}
		switch {
		case err == nil && sends[0].Route.Pattern == router.Events:
			if len(sends) == 1 {
				rpc.SetReplySubject(batch.Messages[0])
			}
			b.Topics.Pacer.Do(batch.Bytes, func() { batch.Stream.PublishWithOptions(now, batch.Bytes, options, done, batch.Messages...) })
			return
		case err == nil:
			batch.Stream.PublishWithOptions(now, batch.Bytes, options, done, batch.Messages...)
			return
		case !errors.Is(err, stream.ErrStreamDeleted):
			done(err)
			return
		}
	}
}

// DropExpiredAndDuplicates returns the messages of a batch that should be stored. It omits expired messages that
// are not dead-lettered, and messages whose DedupID occurred earlier in the batch. It returns an error if a message has
// an invalid delay. It keeps all messages to topics, whose live subscribers must receive them.
func (b *Bridge) DropExpiredAndDuplicates(sends []Send, now time.Time) (sendsToStore []Send, err error) {
	sendsToStore = make([]Send, 0, len(sends))
	var seenIDs map[string]bool
	for _, s := range sends {
		if s.Route.Pattern == router.Events {
			sendsToStore = append(sendsToStore, s)
			continue
		}
		if err := b.checkDelay(&s); err != nil {
			return nil, err
		}
		if b.isDroppedAsExpired(&s, now) {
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

// Batch holds the messages for one stream, exactly as they will be stored.
type Batch struct {
	Stream   *stream.Stream
	Messages []*nats.Msg
	// Bytes is an upper bound on the room that the messages need in the stream.
	Bytes int
	// Length is how much the messages count towards the length limits of a queue.
	Length stream.Length
}

// NewBatch builds the NATS messages for one or more SENDs to the same stream, and creates the stream if necessary.
// Delays and TTLs count from sentAt. It returns an error if a message is too large, or if the disk is full.
func (b *Bridge) NewBatch(sends []Send, sentAt time.Time) (Batch, error) {
	return b.newBatch(make([]*nats.Msg, 0, len(sends)+1), sends, sentAt)
}

// newBatch is like NewBatch, but appends the messages to buf.
func (b *Bridge) newBatch(buf []*nats.Msg, sends []Send, sentAt time.Time) (Batch, error) {
	batch := Batch{Messages: buf}
	for i := range sends {
		s := &sends[i]
		st, subject, expiry, err := b.resolveStreamAndSubject(s)
		if err != nil {
			return Batch{}, err
		}
		if s.Options.HasZeroTTL && (expiry.Moved == queue.MoveAll || s.needsDeadLetterTarget()) {
			expiry.TTL = time.Millisecond
		}
		if expiry.TTL > 0 {
			limited := *s
			limited.Options.limitLifetime(expiry.TTL, sentAt)
			s = &limited
		}
		m := s.natsMessage(subject, sentAt)
		switch expiresAt := s.Options.expiresAt(sentAt); {
		case expiresAt > 0 && expiry.Moved.Includes(m.Header):
			message.SetDeadline(m, expiresAt, sentAt)
		case expiresAt > 0 && s.needsDeadLetterTarget():
			return Batch{}, ErrNoDeadLetterTarget
		case expiresAt > 0:
			st.NoteTTL()
		case s.StoredHeaders != nil: // A recovered transaction cannot be refused.
		case s.namesDeadLetterTarget() && s.QueueArguments.MessageTTL > 0 && expiry.TTL != queue.None:
			return Batch{}, ErrNoMessageTTL
		}
		st.ExpectStream(m)
		storedBytes, err := stream.CheckSize(b.cfg.Broker.DataConn, m, s.spareHeaderBytes(), true)
		if err != nil {
			return Batch{}, err
		}
		batch.Stream, batch.Messages, batch.Bytes = st, append(batch.Messages, m), batch.Bytes+storedBytes
		batch.Length.Messages++
		batch.Length.BodyBytes += int64(len(m.Data))
	}
	return batch, b.cfg.Broker.ReserveDiskSpace(batch.Bytes)
}

// UpdateExpiry prepares a batch that is stored some time after its messages were sent. It removes the messages that
// have expired meanwhile, and shortens the TTLs of the others, because JetStream counts a TTL from the time of storage.
// A message that is dead-lettered when it expires has no TTL, and stays as it is.
func (b *Bridge) UpdateExpiry(batch *Batch, now time.Time) {
	batch.Messages = slices.DeleteFunc(batch.Messages, func(m *nats.Msg) bool {
		switch expiresAt := (&message.Metadata{}).ExpiresAtMillis(m.Header); {
		case expiresAt > now.UnixMilli():
			message.SetTTL(m, expiresAt, now)
		case expiresAt > 0:
			batch.Stream.CountExpired()
			b.expiredOnSendCount.Add(1)
			return true
		}
		return false
	})
}

// checkDelay returns an error if the SEND has a delay that its queue cannot honor.
func (b *Bridge) checkDelay(s *Send) error {
	switch {
	case s.Options.Delay == 0:
	case s.Route.Binding != nil:
		return ErrDelayUnsupported
	default:
		if maxAge := b.cfg.QueueSettings(s.Route.Channel).StreamMaxAge(queue.Arguments{}); maxAge > 0 && s.Options.Delay >= maxAge {
			return ErrDelayExceedsMaxAge
		}
	}
	return nil
}

// StreamName returns the name of the stream that stores a queue or /topic-store. The route must not have a binding.
func StreamName(route router.Route) string {
	if route.Pattern == router.Store {
		return storedtopic.StoreStreamName
	}
	if route.IsSessionQueue {
		return sessionqueue.StreamName
	}
	return queue.StreamName(route.Channel)
}

// IsStored reports whether a SEND to the route must be stored in a stream. If so, the caller must use SendQueue. For a
// topic, call StoredTopics.WaitForIndex first.
func (b *Bridge) IsStored(route router.Route) bool {
	return route.Pattern == router.Queues || route.Pattern == router.Store || route.Pattern == router.Events && b.StoredTopics.IsStored(route.Subject)
}

// resolveStreamAndSubject returns the stream and subject in which a SEND is stored. It creates the stream if necessary.
func (b *Bridge) resolveStreamAndSubject(s *Send) (st *stream.Stream, subject string, expiry queue.Expiry, err error) {
	if err := b.cfg.Broker.CheckDataFormat(s.Route.Channel); err != nil {
		return nil, "", expiry, err
	}
	switch route := s.Route; {
	case route.Binding != nil && route.Pattern != router.Events:
		st, subject, err = b.Streams.BoundStreamAndSubject(route)
		return st, subject, expiry, err
	case route.Pattern != router.Queues:
		st, err = b.StoredTopics.StreamForSend(route)
	case route.IsSessionQueue:
		st, err = b.SessionQueues.Stream()
	default:
		st, expiry, err = b.Queues.StreamForSend(route, s.Options.Owner, s.QueueArguments)
	}
	return st, s.Route.Subject, expiry, err
}

// SameStream reports whether SENDs to the two routes are stored in the same stream.
func SameStream(a, b router.Route) bool {
	switch {
	case a.Binding != nil && b.Binding != nil:
		return a.Binding.Stream == b.Binding.Stream && (a.Binding.Stream != "" || a.Subject == b.Subject)
	case a.Binding != nil || b.Binding != nil || a.Pattern != b.Pattern || a.IsSessionQueue != b.IsSessionQueue:
		return false
	}
	return a.Pattern == router.Store || a.IsSessionQueue || a.Channel == b.Channel
}

// limitLifetime makes a message that is stored at now expire at most ttl after it is due.
func (o *SendOptions) limitLifetime(ttl time.Duration, now time.Time) {
	if limit, own := now.Add(o.Delay).Add(ttl).UnixMilli(), o.expiresAt(now); own == 0 || limit < own {
		o.Expires = limit
	}
}
