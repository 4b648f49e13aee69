package session

import (
	"cmp"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/gateway"
)

// drainTimeout is how long a consumer keeps its unacked messages after UNSUB and after each later ack. A NATS client
// that drains sends UNSUB first, and then handles the messages that it has received.
const drainTimeout = 5 * time.Second

var natsLineEnd = []byte(gateway.LineEnd)

// natsSubscription is the state of a SUB. All entries of a queueList share it.
type natsSubscription struct {
	encoder gateway.Encoder
	subject string
	address backend.ReplyAddress // nil until the subscription is the inbox of a request; guarded by Conn.readerMu

	// Guarded by Conn.mu.
	messageCount, maxMessages int  // maxMessages is 0 unless the client has asked for an automatic end
	isStopped                 bool // the subscription gets no more messages, but still accepts acks
	stoppedAt                 time.Time
	closeTimer                *time.Timer
}

// isStopped reports whether a NATS client has ended s. The caller holds conn.mu.
func (s *subscription) isStopped() bool { return s.nats != nil && s.nats.isStopped }

// handleNATSSubscribe handles a SUB as a SUBSCRIBE.
func (c *Conn) handleNATSSubscribe(f *frame.Frame) (err error) {
	n, op := c.nats, c.nats.op
	id, subject := string(op.ID), string(op.Subject)
	f.Command = frame.Subscribe
	if s := c.subs.find(id); s != nil {
		c.mu.Lock()
		isStopped := s.isStopped()
		c.mu.Unlock()
		if !isStopped {
			return nil // nats-server ignores a repeated ID too.
		}
		c.unsubscribe(s, "")
	}
	var destination []byte
	isShared := false
	switch {
	case isInboxSubject(op.Subject), strings.HasPrefix(subject, "$SRV."): // A micro service fails without $SRV.
		if len(subject) > maxReplySubjectBytes {
			return errInvalidReplySubject
		}
		destination, isShared = strconv.AppendUint([]byte("/reply/inbox-"), uint64(c.subs.nextIndex()), 10), true
	case subject[0] == '$':
		return errSystemSubject
	case strings.HasPrefix(subject, "stomp.reply."):
		return clienterr.Newf("a reply address cannot be subscribed to")
	default:
		if destination, err = n.subjects.AppendDestination(nil, subject); err != nil {
			return err
		}
		isShared = hasPrefix(destination, "/queue/") || hasPrefix(destination, "/command/") || hasPrefix(destination, "/query/")
	}
	f.Headers = append(f.Headers, frame.Header{Name: destinationName, Value: destination}, gateway.Header("id", id))
	if f.Headers, err = gateway.AppendGroupHeaders(f.Headers, string(op.Group), isShared, c.env.Limits.Headers); err != nil {
		return err
	}
	if err := checkIDLengths(f, c.encoding, c.env.Limits.ID); err != nil {
		return err
	}
	n.newSub = &natsSubscription{encoder: gateway.Encoder{Options: &n.options, Subjects: &n.subjects, ID: id}, subject: subject}
	return c.handleCommand(f)
}

// handleNATSUnsubscribe handles an UNSUB.
func (c *Conn) handleNATSUnsubscribe(f *frame.Frame) error {
	op := c.nats.op
	f.Command = frame.Unsubscribe
	s := c.subs.find(string(op.ID))
	if s == nil {
		return nil // The SUB was refused, or the subscription has reached its maximum.
	}
	if c.hooks.Frame != nil {
		op.Subject, f.Headers = []byte(s.nats.subject), append(f.Headers, gateway.Header("id", s.key))
		if err := c.callFrameHook(f); err != nil {
			return err
		}
	}
	c.mu.Lock()
	if s.nats.isStopped { // nats.js repeats the UNSUB when the subscription reaches its maximum.
		c.mu.Unlock()
		return nil
	}
	s.nats.maxMessages = op.Max
	endsLater := s.nats.messageCount < op.Max
	c.mu.Unlock()
	var source backend.Drainer
	if s.live != nil {
		source = cmp.Or[backend.Drainer](s.live.topicSub, s.live.responderService)
	}
	switch {
	case endsLater:
		if source != nil && s.selector == nil && !s.isNoLocal() { // Otherwise NATS would count more messages.
			source.LeaveGroupAfter(op.Max)
		}
		return nil
	case source != nil:
		source.Drain()
	}
	c.mu.Lock()
	s.nats.isStopped, s.nats.stoppedAt = true, time.Now()
	c.mu.Unlock()
	c.closeIfDrained(s.nats)
	return nil
}

// appendNATSHead is like gateway.Encoder.AppendHead, and counts the message. The caller holds conn.mu.
func (s *subscription) appendNATSHead(dst, headersAndBody []byte) (_, body []byte, ok bool) {
	dst, body, ok = s.nats.encoder.AppendHead(dst, headersAndBody, strings.TrimPrefix(s.ackHeaderPrefix, "ack:"), s.lastMsgNum+1)
	if ok {
		s.countMessage()
		s.conn.countNATSMessage(s.nats)
	}
	return dst, body, ok
}

// countNATSMessage counts a message for ns, and stops ns at its maximum. The caller holds c.mu.
func (c *Conn) countNATSMessage(ns *natsSubscription) {
	if ns.messageCount++; ns.maxMessages > 0 && ns.messageCount >= ns.maxMessages {
		ns.isStopped, ns.stoppedAt = true, time.Now()
		c.scheduleClose(ns, 0)
	}
}

// scheduleClose calls closeIfDrained after delay, between two operations of the client. The caller holds c.mu.
func (c *Conn) scheduleClose(ns *natsSubscription, delay time.Duration) {
	if ns.closeTimer != nil {
		ns.closeTimer.Reset(delay)
		return
	}
	ns.closeTimer = time.AfterFunc(delay, func() {
		c.readerMu.Lock()
		defer c.readerMu.Unlock()
		if c.decoder != nil { // Otherwise teardown closes the subscription.
			c.closeIfDrained(ns)
		}
	})
}

// closeIfDrained closes a stopped subscription, unless it still expects acks. The caller holds c.readerMu.
func (c *Conn) closeIfDrained(ns *natsSubscription) {
	s := c.subs.find(ns.encoder.ID)
	if s == nil || s.nats != ns {
		return
	}
	c.mu.Lock()
	isDrained := ns.isStopped
	if isDrained && s.consumer != nil {
		if timeLeft := s.consumer.drain(); timeLeft > 0 {
			isDrained = false
			c.scheduleClose(ns, timeLeft)
		}
	}
	c.mu.Unlock()
	if isDrained {
		c.unsubscribe(s, "")
	}
}

// drain cancels the pulls of a stopped consumer, and returns how long to wait for more acks. The caller holds conn.mu.
func (s *consumerSubscription) drain() (timeLeft time.Duration) {
	oldestUnacked := uint64(math.MaxUint64)
	for _, entry := range s.conn.subs.listEntries(s.key) {
		for n := range entry.consumer.pendingAcks {
			oldestUnacked = min(oldestUnacked, n)
		}
		if pull, ok := entry.consumer.pull.(*stream.Subscription); ok {
			pull.Pause()
		}
	}
	switch {
	case oldestUnacked == math.MaxUint64:
		return 0
	case oldestUnacked <= uint64(s.nats.maxMessages):
		return drainTimeout // The client has asked for this message, so only its ack timeout applies.
	}
	return drainTimeout - min(time.Since(s.nats.stoppedAt), time.Since(*s.lastAckTime()))
}
