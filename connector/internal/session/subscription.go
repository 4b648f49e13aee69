package session

import (
	"fmt"
	"runtime/debug"
	"strconv"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/gateway"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/internal/memlimit"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
)

// ackMode is the value of the ack header of SUBSCRIBE.
type ackMode uint8

const (
	ackAuto ackMode = iota
	ackClient
	ackIndividual
)

var ackModeNames = [...]string{ackAuto: "auto", ackClient: "client", ackIndividual: "client-individual"}

func (m ackMode) String() string { return ackModeNames[m] }

// subscription is the state that all kinds of SUBSCRIBE have in common. Each kind embeds it, and adds the methods
// through which the backend delivers messages:
//
//	liveSubscription        topics, /user, /command and /query (subscription_live.go)
//	  replySubscription     /reply, /temp-queue and /temp-topic (reply.go)
//	storedSubscription      replays and queue browsers (subscription_stored.go)
//	  consumerSubscription  queues, durable subscriptions and bound consumers (subscription_consumer.go)
type subscription struct {
	// These fields point to the structs that embed this one, and are nil for the other kinds. Exactly one of live and
	// stored is set. reply implies live, and consumer implies stored.
	live     *liveSubscription
	reply    *replySubscription
	stored   *storedSubscription
	consumer *consumerSubscription

	// The reader goroutine sets the fields in this group during SUBSCRIBE. They do not change afterwards.
	conn            *Conn
	nats            *natsSubscription // nil for a STOMP client
	key             string            // see subscriptionKey
	index           uint32            // unique within the connection; the second part of message ids
	mode            ackMode
	wantsJSON       bool // the transformation header asks for JSON, which applies only to statistics
	route           router.Route
	rawDestination  string             // the destination as the client wrote it
	destination     string             // the destination header of MESSAGE frames; empty if it varies by message
	omittedPrefix   string             // see message.DeliveryOptions.OmittedPrefix
	selector        *selector.Selector // nil if all messages match
	prefetch        int                // the maximum number of unacked messages; 0 means no limit
	framePrefix     string             // the encoded start of each MESSAGE frame, up to its message number, if any
	ackHeaderPrefix string             // the encoded ack header without the message number; empty with ack:auto
	// parentTopicRoute is the route of the parent topic "a" if this subscription to "a.>" also reads it, and otherwise
	// nil.
	parentTopicRoute *router.Route
	hidden           router.HiddenDeadLetters // the messages of a dead-letter queue that the client may not read

	// These fields record how the subscription counts against the limits. Only the reader goroutine uses them.
	memoryUsage           memlimit.Usage
	isCountedAsSubscriber bool // the subscription counts against limits.subscribers

	// Guarded by conn.mu.
	awaitsReceipt bool // the RECEIPT of the SUBSCRIBE has not been queued yet
	closed        bool
	lastMsgNum    uint64    // the number of the newest message; the last part of its message id
	ackWindow     ackWindow // the unacked messages, unless the subscription is a consumer
	// uncommittedAcks is nil unless an ACK makes room under the prefetch before its transaction is committed.
	uncommittedAcks *uncommittedAcks
}

// initFramePrefix encodes the parts of a MESSAGE frame that are the same for all messages of the subscription.
func (s *subscription) initFramePrefix() {
	b := []byte("MESSAGE\n")
	if id := s.clientAssignedID(); id != "" {
		b = frame.AppendHeader(b, s.conn.encoding, "subscription", id)
	}
	if s.framePrefix = string(b); !s.hasStableIDs() {
		s.framePrefix += "message-id:" + s.messageIDPrefix()
	}
	if s.mode != ackAuto {
		s.ackHeaderPrefix = "ack:" + s.messageIDPrefix()
	}
}

// HistorySubscriptionID is the id of the subscriptions through which the host application reads stored messages. Their
// timestamp header is always the time of storage. The id has no special meaning for other clients.
const HistorySubscriptionID = "history"

// deliveryOptions returns the selector and the encoding options for the subscription's messages. If the client wrote
// its wildcard with dots, the destination headers use dots too, as clients of ActiveMQ and RabbitMQ expect.
func (s *subscription) deliveryOptions() message.DeliveryOptions {
	usesDotSeparator := s.destination == "" && s.route.UsesDotSeparators(s.rawDestination, s.conn.env.Dialect.IsForeign())
	return message.DeliveryOptions{
		Version: s.conn.encoding, Destination: s.destination, UseDotSeparator: usesDotSeparator, Selector: s.selector, Account: s.conn.workAccount,
		Defaults: s.conn.env.MessageDefaults, IsJMS: s.hasStableIDs(), ShowHost: s.conn.transport == InProcess, IsForGateway: s.nats != nil,
		UseRabbitMQNames: s.conn.usesRabbitMQNames(), Hidden: s.hidden,
		Omissions: s.conn.env.Logs.Compatibility, OmittedPrefix: s.omittedPrefix,
	}
}

// usesRabbitMQNames reports whether the destination headers for this client follow RabbitMQ.
func (c *Conn) usesRabbitMQNames() bool {
	return c.env.Dialect == headers.RabbitMQ && c.transport != InProcess && c.nats == nil
}

// storedDeliveryOptions is like deliveryOptions, for a subscription to stored messages. f is the SUBSCRIBE.
func (s *subscription) storedDeliveryOptions(f *frame.Frame) message.DeliveryOptions {
	opts := s.deliveryOptions()
	_, opts.ShowStreamOffset = f.Lookup("x-stream-offset")
	opts.ShowStorageTime = s.conn.transport == InProcess && s.key == HistorySubscriptionID
	return opts
}

// maxDeliveryHeadersSize returns an upper bound on the bytes that appendDeliveryHeaders adds, excluding
// message.SenderConnHeader.
func (s *subscription) maxDeliveryHeadersSize() int {
	return len(s.framePrefix) + len(s.ackHeaderPrefix) + 2*21
}

// countMessage assigns the next message number. The caller holds conn.mu.
func (s *subscription) countMessage() {
	s.lastMsgNum++
	s.conn.traffic.messagesDelivered[s.route.Pattern].Add(1)
}

// appendToOutbox appends a whole message to a buffer of the outbox. The caller holds conn.mu, and commits the result.
func (s *subscription) appendToOutbox(headersAndBody []byte, senderConnID string) []byte {
	dst := s.conn.outbox.buffer(s.maxDeliveryHeadersSize() + len(headersAndBody))
	if s.nats == nil {
		return append(s.appendDeliveryHeaders(dst, senderConnID), headersAndBody...)
	}
	dst, body, ok := s.appendNATSHead(dst, headersAndBody)
	if !ok {
		return dst
	}
	return append(append(dst, body...), gateway.LineEnd...)
}

// appendDeliveryHeaders assigns the next message number, and appends the start of a MESSAGE frame to dst: the command
// and the subscription, message-id and ack headers. It leaves a stable message-id to the rest of the frame. For the
// host application it also appends message.SenderConnHeader. The caller holds conn.mu.
func (s *subscription) appendDeliveryHeaders(dst []byte, senderConnID string) []byte {
	s.countMessage()
	dst = append(dst, s.framePrefix...)
	if !s.hasStableIDs() {
		dst = append(strconv.AppendUint(dst, s.lastMsgNum, 10), '\n')
	}
	if s.ackHeaderPrefix != "" {
		dst = append(dst, s.ackHeaderPrefix...)
		dst = append(strconv.AppendUint(dst, s.lastMsgNum, 10), '\n')
	}
	if senderConnID != "" && s.conn.transport == InProcess {
		dst = frame.AppendHeader(dst, s.conn.encoding, message.SenderConnHeader, senderConnID)
	}
	return dst
}

// recoverPanic is deferred by delivery callbacks. It logs a panic and aborts only this connection.
func (s *subscription) recoverPanic() {
	if p := recover(); p != nil {
		s.conn.log.Error("panic while delivering a message", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
		s.conn.Abort()
	}
}

// IsClosed reports whether the subscription accepts no more messages. It implements stream.Receiver.
func (s *subscription) IsClosed() bool {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	return s.isClosedLocked()
}

// isClosedLocked is like IsClosed, for a caller that holds conn.mu.
func (s *subscription) isClosedLocked() bool {
	return s.closed || s.conn.closing.Load() || s.conn.outbox.closed || s.isStopped() && s.consumer == nil
}

// stopDelivery marks the subscription as closed. No MESSAGE is queued for it afterwards.
func (s *subscription) stopDelivery() {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	s.closed = true
	if !c.closing.Load() {
		c.stableIDs.markClosed(s)
	}
	if s.nats != nil && s.nats.closeTimer != nil {
		s.nats.closeTimer.Stop()
	}
	if s.live != nil {
		s.live.discardWaitingMessages()
	} else {
		c.credit.detach(s.stored)
	}
}

// closeBackend ends the subscription in NATS and requeues its unacked messages. It waits for NATS.
func (s *subscription) closeBackend() {
	if s.nats != nil && s.nats.address != nil {
		s.nats.address.Close()
	}
	switch {
	case s.reply != nil:
		s.reply.closeAddress()
	case s.live != nil:
		s.live.unsubscribe()
	case s.stored.pull != nil: // The wildcard of a queueList has none.
		s.stored.stopPull()
		if s.durableID().Naming == headers.NamedQueueNaming {
			s.consumer.leaveNamedQueue()
		}
	}
}

// isImplicit reports whether a reply-to header created s, without a SUBSCRIBE.
func (s *subscription) isImplicit() bool { return s.reply != nil && s.reply.isFromReplyTo }

// isLiveTopic reports whether s receives the live messages of a topic.
func (s *subscription) isLiveTopic() bool { return s.live != nil && s.live.topicSub != nil }

// isNoLocal reports whether s skips the messages of its own connection.
func (s *subscription) isNoLocal() bool { return s.live != nil && s.live.noLocal }

// listEntry returns the state of s within its queueList, or nil if it is not part of one.
func (s *subscription) listEntry() *listEntry {
	if s.consumer == nil {
		return nil
	}
	return s.consumer.entry
}

// durableID returns the durable subscription that s is attached to, or the zero value.
func (s *subscription) durableID() storedtopic.DurableID {
	if s.consumer == nil {
		return storedtopic.DurableID{}
	}
	return s.consumer.durable
}

// messageIDPrefix returns the common prefix of the subscription's message ids.
func (s *subscription) messageIDPrefix() string {
	return headers.MessageIDPrefix(s.conn.id, s.index)
}
