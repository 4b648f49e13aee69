package session

import (
	"bytes"
	"slices"
	"strconv"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/gateway"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
)

// maxReplySubjectBytes limits a reply subject, which has to fit into a reply address.
const maxReplySubjectBytes = 256

var errInvalidReplySubject = clienterr.Newf("an inbox or a reply subject must have at most %d bytes", maxReplySubjectBytes)

// These names and headers must not be modified.
var (
	destinationName, contentLengthName = []byte("destination"), []byte("content-length")
	pubAckReceipt, ackReceipt          = gateway.Header("receipt", receiptPubAck), gateway.Header("receipt", receiptAck)
)

func hasPrefix(text []byte, prefix string) bool { return bytes.HasPrefix(text, []byte(prefix)) }

func isAckSubject(subject []byte) bool { return hasPrefix(subject, gateway.AckPrefix) }

// isInboxSubject reports whether subject exists only on its connection. Such a subject never reaches NATS.
func isInboxSubject(subject []byte) bool { return hasPrefix(subject, "_") }

// handleNATSPublish handles a PUB or HPUB as a SEND, an ACK or a NACK.
func (c *Conn) handleNATSPublish(f *frame.Frame) error {
	n, op := c.nats, c.nats.op
	if len(op.Reply) > maxReplySubjectBytes && !hasPrefix(op.Reply, "stomp.reply.") {
		return errInvalidReplySubject
	}
	n.inbox = c.findInbox(op.Reply)
	if isAckSubject(op.Subject) {
		return c.handleNATSAck(f)
	}
	err := c.convertNATSMessage(f)
	_, expectsStream := f.Lookup(gateway.ExpectedStreamHeader)
	isJetStream := expectsStream || op.Subject[0] == '$' || hasPrefix(op.Subject, "stomp.queue.") || hasPrefix(op.Subject, "stomp.store.")
	if isJetStream && len(op.Reply) > 0 {
		f.Headers = append(f.Headers, pubAckReceipt)
	}
	switch {
	case err != nil:
	case isJetStream:
		err = gateway.ApplyJetStreamOptions(f)
	case len(op.Reply) > 0:
		err = c.setNATSReplyTo(f)
	}
	if err != nil {
		return err
	}
	return c.handleCommand(f)
}

// convertNATSMessage gives the SEND f its destination and the client's headers.
func (c *Conn) convertNATSMessage(f *frame.Frame) error {
	n, op := c.nats, c.nats.op
	destination, err := c.destinationForPublish(op.Subject)
	if err != nil {
		return err
	}
	n.contentLength = strconv.AppendInt(n.contentLength[:0], int64(len(op.Body)), 10)
	f.Headers = append(f.Headers, frame.Header{Name: destinationName, Value: destination}, frame.Header{Name: contentLengthName, Value: n.contentLength})
	if len(op.Header) == 0 {
		return nil
	}
	if f.Headers, err = gateway.AppendMessageHeaders(f.Headers, op.Header, frameLimitsAfterConnect(&c.env.Limits, 0)); err != nil {
		return err
	}
	if h := headers.ReplyTo(f); h != nil && !hasPrefix(h.Value, "/") && !bytes.Contains(h.Value, []byte("://")) {
		// The header holds a subject, as it does in a delivery. A destination or any other value stays as it is.
		if replyTo, err := c.destinationForPublish(h.Value); err == nil {
			h.Value = replyTo
		}
	}
	return nil
}

// stampNATSMessage lets the reply topic, the service error and the repeated headers of a NATS client's SEND take
// effect. It runs after the hooks, so that those see ordinary headers and can change them.
func (c *Conn) stampNATSMessage(f *frame.Frame, route *router.Route) {
	if topic := c.nats.replyTopic; topic != nil && f.Get("reply-to") == string(topic) {
		f.Headers = append(f.Headers, message.AuthorizedReplyStamp(c.Host()))
	}
	if len(c.nats.op.Header) == 0 {
		return
	}
	if route.Pattern == router.Reply {
		message.StampServiceError(f.Headers)
	}
	if c.hooks.Frame == nil && c.hooks.Allow == nil { // Hooks check only the first value.
		f.Headers = slices.Insert(f.Headers, 0, message.RepeatsStamp)
	}
}

// destinationForPublish returns the destination of a subject. The caller must not modify the result.
func (c *Conn) destinationForPublish(subject []byte) ([]byte, error) {
	n := c.nats
	switch {
	case len(subject) > 0 && string(subject) == n.lastSubject:
		return n.lastDestination, nil
	case hasPrefix(subject, "$"):
		return nil, errSystemSubject
	case isInboxSubject(subject):
		if inbox := c.findInbox(subject); inbox != nil {
			return inbox.addressFor(subject), nil
		}
		return nil, clienterr.Newf("subjects that start with _ are private to a connection; reply to the reply subject of a message")
	}
	name := string(subject)
	destination, err := n.subjects.AppendDestination(nil, name)
	if err == nil {
		n.lastSubject, n.lastDestination = name, destination
	}
	return destination, err
}

var errSystemSubject = gateway.Unsupported("the JetStream API, KV, the object store, or other subjects that start with $")

// setNATSReplyTo gives the SEND f a reply-to header for the reply subject of the PUB.
func (c *Conn) setNATSReplyTo(f *frame.Frame) (err error) {
	var replyTo []byte
	switch n := c.nats; {
	case n.inbox != nil:
		replyTo = n.inbox.addressFor(n.op.Reply)
	case isInboxSubject(n.op.Reply):
		return nil // No subscription can receive a reply.
	default:
		replyTo, err = c.authorizeReplySubject(f)
	}
	headers.Replace(f, "reply-to", replyTo)
	return err
}

// authorizeReplySubject returns the destination of a reply subject that other connections receive. NATS programs reply
// without looking at the subject, so the requester itself must be allowed to write there.
func (c *Conn) authorizeReplySubject(f *frame.Frame) ([]byte, error) {
	destination, err := c.destinationForPublish(c.nats.op.Reply)
	if err != nil {
		return nil, err
	}
	route, err := c.parseDestination(destination, router.Send)
	switch {
	case err != nil || route.Pattern == router.Reply: // The client passes on a request that it has received.
		return destination, err
	case !hasPrefix(destination, "/topic/"):
		return nil, clienterr.Newf("a reply subject must be an inbox or a topic")
	case c.hooks.Send != nil || c.hooks.Frame != nil: // Those could not check the reply as a message of this client.
		return nil, clienterr.Newf("on this server, a reply subject must match a subscription of the same connection")
	case c.hooks.Allow != nil:
		c.clientHeaders = HookHeaders(f)
	}
	c.nats.replyTopic = destination
	return destination, c.authorizeWrite(&route, destination)
}

// findInbox returns the subscription of the client that receives the replies to subject, or nil. If several match, it
// takes the longest subject, which is probably that of the library's own inbox.
func (c *Conn) findInbox(subject []byte) (inbox *liveSubscription) {
	if len(subject) == 0 || len(subject) > maxReplySubjectBytes || bytes.ContainsAny(subject, " \t") {
		return nil
	}
	name := string(subject)
	consider := func(s *liveSubscription) {
		if (inbox == nil || len(s.nats.subject) > len(inbox.nats.subject)) && router.Covers(s.nats.subject, name) && !s.IsClosed() {
			inbox = s
		}
	}
	if isInboxSubject(subject) {
		for _, s := range c.subs.replies {
			consider(s.live)
		}
	} else if !hasPrefix(subject, "stomp.") {
		for s := range c.subs.all() {
			if s.isLiveTopic() {
				consider(s.live)
			}
		}
	}
	return inbox
}

// addressFor returns a reply address whose messages reach s with the given subject.
func (s *liveSubscription) addressFor(subject []byte) []byte {
	if s.nats.address == nil {
		s.nats.address = s.conn.env.Backend.OpenAddress(s.deliveryOptions(), s)
	}
	return []byte(s.nats.address.WithDestination(gateway.InboxPrefix + string(subject)))
}

// handleNATSAck handles a publish to the ack subject of a message.
func (c *Conn) handleNATSAck(f *frame.Frame) error {
	op := c.nats.op
	if len(op.Reply) > 0 {
		f.Headers = append(f.Headers, ackReceipt)
	}
	if err := gateway.ParseAck(f, op.Subject, op.Body); err != nil {
		return err
	}
	id, _ := f.Lookup("id")
	s, msgNum, err := c.resolveMessageID(&frame.Frame{Command: frame.Ack}, id)
	switch {
	case err != nil:
		return err
	case len(op.Reply) > 0 && c.wasRequeued(s, msgNum):
		c.env.Stats.LateAcks.Add(1)
		return clienterr.Newf("the message has already been requeued")
	case f.Command != frame.Unknown:
		err = c.handleCommand(f)
	default:
		if s != nil {
			s.consumer.restartAckTimeout(msgNum)
		}
		c.sendReceipt(c.receiptIDOf(f))
	}
	if s != nil {
		c.closeIfDrained(s.nats)
	}
	return err
}

// wasRequeued reports whether it is too late to ack message n of s, which may be nil.
func (c *Conn) wasRequeued(s *subscription, n uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return ackRequest{deliveryRef: deliveryRef{s, n}}.isTooLate()
}

// restartAckTimeout records that the client is still working on message n. That also shows that the messages
// which the client has not reached are only waiting for their turn.
func (s *consumerSubscription) restartAckTimeout(n uint64) {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if p, isUnacked := s.pendingAcks[n]; isUnacked {
		p.restartedAt = time.Now()
		s.pendingAcks[n] = p
		s.progress().record(n, max(n, s.progress().reachedNum)+1)
	}
}
