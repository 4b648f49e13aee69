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
	// ErrNoDelay says that messages of a queue that is bound to somebody else's stream cannot be delayed.
	ErrNoDelay = errors.New("messages of a bound queue cannot be delayed")
	// ErrDelayAge says that the queue would remove a message before its delay is over.
	ErrDelayAge = errors.New("the delay is longer than the queue keeps messages")
)

// Size is the octets of a message, for limits.
func Size(headers []frame.Header, body []byte) int {
	size := len(body)
	for _, h := range headers {
		size += len(h.Name) + len(h.Value)
	}
	return size
}

// SendOptions is what a SEND to a queue asks for beyond being stored (DESIGN section 4.3).
type SendOptions struct {
	// Expires is when the message is removed at the earliest, in ms since the epoch; 0 is never.
	Expires int64
	// TTL is how long the message is kept at least, from the moment it is stored; 0 is for ever. Expires comes first.
	TTL time.Duration
	// Delay is how long the message is not shown to anybody, from the moment it is stored.
	Delay time.Duration
	// DedupID names the message: one of the same Identity and queue with the same id is stored once. Empty: none.
	DedupID string
	// Identity is whose ids these are.
	Identity string
}

// Send is one SEND to a queue.
type Send struct {
	Route   router.Route
	Headers []frame.Header
	Body    []byte
	Options SendOptions
	// Origin, if not empty, names the sending connection to those who want to know.
	Origin string
	// Stored is what the message carries on NATS, in place of Headers, where it comes from a stream; see Carried.
	Stored nats.Header
}

// Carried is what the message carries on NATS of its client's headers. The caller may change it.
func (s *Send) Carried() nats.Header {
	if s.Stored != nil {
		return maps.Clone(s.Stored)
	}
	return message.Headers(s.Headers)
}

// Size is its octets, for limits.
func (s *Send) Size() int {
	size := Size(s.Headers, s.Body)
	for name, values := range s.Stored {
		size += len(name) + len(values[0])
	}
	return size
}

// expiry is when a message stored at now is to be removed, in ms since the epoch; 0: never.
func (o *SendOptions) expiry(now time.Time) int64 {
	switch {
	case o.Expires > 0:
		return o.Expires
	case o.TTL > 0:
		return now.Add(o.TTL).UnixMilli()
	}
	return 0
}

// dead says that a message stored at now would be removed before anybody could see it.
func (o *SendOptions) dead(now time.Time) bool {
	at := o.expiry(now)
	return at > 0 && at <= now.Add(o.Delay).UnixMilli()
}

// message is what is stored for a SEND.
func (s *Send) message(to *stream.Stream, subject string, now time.Time) *nats.Msg {
	m := to.Message(subject, s.Carried(), s.Body)
	if s.Options.Delay > 0 { // It has acted then: who passes the message on with its headers must not delay it again.
		delete(m.Header, "x-delay")
		delete(m.Header, "AMQ_SCHEDULED_DELAY")
		message.Set(m, message.DueHeader, strconv.FormatInt(now.Add(s.Options.Delay+time.Millisecond-1).UnixMilli(), 10))
	}
	if at := s.Options.expiry(now); at > 0 {
		message.Set(m, message.ExpiresHeader, strconv.FormatInt(at, 10))
		stream.SetTTL(m, at, now)
	}
	if id := s.msgID(); id != "" {
		stream.SetID(m, id)
	}
	if s.Origin != "" {
		message.Set(m, originHeader, s.Origin)
	}
	return m
}

// msgID is what JetStream knows the message by: unlike for another identity, queue or id.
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

// CheckSize returns ErrTooLarge, or ErrHeaders, for a message that NATS would refuse by its size.
func (b *Bridge) CheckSize(s Send) error {
	stored := s.Route.Pattern == router.Queues || s.Route.Pattern == router.Store
	return b.Streams.CheckMessage(message.Headers(s.Headers), len(s.Body), stored)
}

// SendQueue stores one message in its queue, or in the stream of a stored topic, which is made at first use. done is
// called once, with nil after the PubAck, with ErrDuplicate if the message was stored before, or with the fault; it must
// not block. SendQueue itself blocks while the stream is made and while more than the window waits for PubAcks. Headers
// and body are copied.
func (b *Bridge) SendQueue(s Send, done func(error)) {
	now := time.Now()
	s.Body = bytes.Clone(s.Body)
	if s.Options.dead(now) && s.Route.Pattern != router.Events { // Who listens to a topic gets it all the same.
		b.expired.Add(1)
		done(nil)
		return
	}
	size := s.Size()
	err := b.MayDelay(&s)
	if err == nil {
		err = b.cfg.Broker.Room(size)
	}
	if err != nil {
		done(err)
		return
	}
	to, subject, err := b.enter(s.Route, 1, size)
	if err != nil {
		done(err)
		return
	}
	to.Publish(now, size, done, s.message(to, subject, now))
}

// SendBatch stores all of sends, which belong to one stream (see SameStream), or none of them (DESIGN section 4.6). Those that were stored
// before, by their dedup id, and those that have expired are left out; done is called with ErrDuplicate if nothing was
// left. done and blocking are as with SendQueue; the bodies must not change afterwards.
func (b *Bridge) SendBatch(sends []Send, done func(error)) {
	now := time.Now()
	if to, msgs, size := b.messages(sends, 0, now, done); to != nil {
		to.Publish(now, size, done, msgs...)
	}
}

// SendOnce is SendBatch, for SENDs that began at that time, and stores with them the marker of an id, which is kept for so long: a
// second call with it stores nothing, and done is told ErrDuplicate. It returns the stream that has the marker; nil: none.
func (b *Bridge) SendOnce(id string, keep time.Duration, sends []Send, since time.Time, done func(error)) *stream.Stream {
	to, msgs, size := b.messages(sends, 1, since, done)
	if to != nil {
		to.PublishOnce([]string{id}, keep, size, done, msgs...)
	}
	return to
}

// live returns what is to be stored of a batch.
func (b *Bridge) live(sends []Send, now time.Time) (live []Send, err error) {
	live = make([]Send, 0, len(sends))
	var seen map[string]bool
	for _, s := range sends {
		if err := b.MayDelay(&s); err != nil {
			return nil, err
		}
		if s.Options.dead(now) {
			b.expired.Add(1)
			continue
		}
		if id := s.msgID(); id != "" {
			if seen[id] {
				continue
			}
			if seen == nil {
				seen = make(map[string]bool)
			}
			seen[id] = true
		}
		live = append(live, s)
	}
	return live, nil
}

// messages are what is stored for SENDs to one stream, in whose window they, and so many more, have taken room. No stream: done was
// called.
func (b *Bridge) messages(sends []Send, more int, now time.Time, done func(error)) (*stream.Stream, []*nats.Msg, int) {
	sends, err := b.live(sends, now)
	size := 0
	for i := range sends {
		size += sends[i].Size()
	}
	if err == nil {
		err = b.cfg.Broker.Room(size)
	}
	if err != nil || len(sends) == 0 {
		done(err)
		return nil, nil, 0
	}
	to, subject, err := b.enter(sends[0].Route, len(sends)+more, size)
	if err != nil {
		done(err)
		return nil, nil, 0
	}
	msgs := make([]*nats.Msg, len(sends))
	for i := range sends {
		if i > 0 {
			if _, subject, err = b.target(sends[i].Route); err != nil {
				to.Window.Leave(len(sends)+more, size)
				done(err)
				return nil, nil, 0
			}
		}
		msgs[i] = sends[i].message(to, subject, now)
	}
	return to, msgs, size
}

// enter takes room in the window of a route's stream, and returns it with the route's subject there.
func (b *Bridge) enter(route router.Route, messages, octets int) (*stream.Stream, string, error) {
	for {
		to, subject, err := b.target(route)
		if err != nil || to.Window.Enter(messages, octets) {
			return to, subject, err
		}
	}
}

// MayDelay says whether the message of a SEND can wait in its queue until it is due.
func (b *Bridge) MayDelay(s *Send) error {
	switch {
	case s.Options.Delay == 0:
	case s.Route.Bound != nil:
		return ErrNoDelay
	case b.cfg.Queues.Settings != nil:
		if most := b.cfg.Queues.Settings(s.Route.Channel).MaxAge; most > 0 && s.Options.Delay >= most {
			return ErrDelayAge
		}
	}
	return nil
}

// MaxAge asks NATS how long the stream of a route, which is made if need be, keeps a message; 0: for ever.
func (b *Bridge) MaxAge(ctx context.Context, route router.Route) (time.Duration, error) {
	st, _, err := b.target(route)
	if err != nil {
		return 0, err
	}
	info, err := b.Streams.Info(ctx, st.Name)
	if err != nil {
		return 0, err
	}
	return info.Config.MaxAge, nil
}

// target returns where a SEND is stored, and on which subject.
func (b *Bridge) target(route router.Route) (st *stream.Stream, subject string, err error) {
	switch {
	case route.Pattern == router.Events:
		st, err = b.storedTopics.target(route.Subject)
		return st, route.Subject, err
	case route.Bound != nil:
		return b.bindings.target(route)
	case route.Pattern == router.Store:
		st, err = b.store.open()
		return st, route.Subject, err
	}
	q, err := b.queues.get(route, true)
	if err != nil {
		return nil, "", err
	}
	return q.Stream, q.subject, nil
}

// SameStream says whether SENDs to the routes are stored in one stream.
func SameStream(a, b router.Route) bool {
	switch {
	case a.Bound != nil && b.Bound != nil:
		return a.Bound.Stream == b.Bound.Stream && (a.Bound.Stream != "" || a.Subject == b.Subject)
	case a.Bound != nil || b.Bound != nil || a.Pattern != b.Pattern:
		return false
	}
	return a.Pattern == router.Store || a.Channel == b.Channel
}
