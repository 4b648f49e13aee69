package topic

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// This file distributes messages that are addressed to one user or one session (the /user/ destinations).
//
// The sender does not know which node the user is connected to, so a [UserRelay] publishes each message over core NATS
// to all nodes, and each node delivers it to the matching subscriptions of its own clients. The messages are not
// stored: a user who is not subscribed at that moment misses them.

const (
	// sessionSubjectPrefix is the subject prefix of messages for one session. These subjects have the same form as
	// those that start with router.UserSubjectPrefix, but contain the session ID in place of the user name.
	sessionSubjectPrefix = "_natstomp.session."

	// topicHeader is the name of the optional header that carries UserMessage.Topic. If the header is set, the
	// addressed user also gets the message on subscriptions to that topic.
	topicHeader = "Nats-Stomp-Topic"
	// senderNodeHeader holds the ID of the sending node. That node ignores the message when it comes back from NATS,
	// because it delivers to its own clients directly.
	senderNodeHeader = "Nats-Stomp-Node"
)

// UserRelayConfig holds the dependencies of a UserRelay. All fields are required.
type UserRelayConfig struct {
	// Conn is the NATS connection on which messages are published and received.
	Conn *broker.Conn
	// Router derives the destination header for wildcard subscriptions.
	Router *router.Router
	// Logger receives errors.
	Logger *slog.Logger
	// AddReplyToHeader is called for each received message. If the message is a request from a native NATS client,
	// AddReplyToHeader adds a reply-to header, so that a STOMP client can respond.
	AddReplyToHeader func(*nats.Msg)
	// Deliver passes a message to its recipients among the clients of this node. It must not block, and may
	// retain the message.
	Deliver func(*UserMessage)
}

// UserRelay exchanges user and session messages with the other nodes. Its methods are safe for concurrent use.
type UserRelay struct {
	cfg    UserRelayConfig
	nodeID string
}

// NewUserRelay returns a UserRelay. Call Start to receive messages.
func NewUserRelay(cfg UserRelayConfig) *UserRelay { return &UserRelay{cfg, nats.NewInbox()} }

// Start subscribes to the subjects of all users and sessions. The subscriptions last until the NATS connection closes.
func (r *UserRelay) Start() error {
	for _, root := range []string{router.UserSubjectPrefix, sessionSubjectPrefix} {
		sub, err := r.cfg.Conn.Subscribe(root+">", r.receive)
		if err == nil {
			err = sub.SetPendingLimits(-1, broker.MaxPendingBytes)
		}
		if err != nil {
			return fmt.Errorf("subscribing to user destinations: %w", err)
		}
	}
	return nil
}

// UserMessage is a message for all sessions of a user, or for a single session. It is not safe for concurrent use.
type UserMessage struct {
	// Recipient is the recipient's user name or, if ToSession is set, the session ID.
	Recipient string
	// ToSession is true if the message is addressed to a single session.
	ToSession bool
	// Channel is the part of the destination after /user/, with dots as separators.
	Channel string
	// Topic is the subject of a topic, or empty. The recipient's subscriptions to that topic also receive the message.
	Topic string
	// Origin identifies the sending connection, so that its no-local subscriptions can skip the message. It is empty if
	// the sender has no such subscription.
	Origin string

	msg     nats.Msg
	meta    message.Metadata
	subject string // the message's subject under router.UserSubjectPrefix; for a session, the ID replaces the user name
	router  *router.Router

	cachedOpts      message.DeliveryOptions // the encoding options with which cachedFrameTail was built
	cachedFrameTail []byte
}

// NewMessage returns a message for the user named by recipient or, if toSession is set, for the session with that ID.
// route is a /user/ route, and topic becomes UserMessage.Topic. The body is not copied. An error means that the router
// rejected the recipient.
func (r *UserRelay) NewMessage(recipient string, toSession bool, route router.Route, topic string, headers []frame.Header, body []byte) (*UserMessage, error) {
	route, err := route.ForUser(recipient)
	if err != nil {
		return nil, err
	}
	m := &UserMessage{Recipient: recipient, ToSession: toSession, Channel: route.Channel, Topic: topic, subject: route.Subject, router: r.cfg.Router}
	m.msg, m.meta = nats.Msg{Subject: route.Subject, Header: message.ToNATSHeader(headers), Data: body}, message.ArrivedNow()
	if toSession {
		m.msg.Subject = sessionSubjectPrefix + strings.TrimPrefix(route.Subject, router.UserSubjectPrefix)
	}
	return m, nil
}

// Send publishes m to the other nodes and waits until the NATS server has received it. If ctx ends first, Send returns
// its error, and the message may or may not have been delivered.
func (r *UserRelay) Send(ctx context.Context, m *UserMessage) error {
	message.SetHeader(&m.msg, senderNodeHeader, r.nodeID)
	if m.Topic != "" {
		message.SetHeader(&m.msg, topicHeader, m.Topic)
	}
	generation := r.cfg.Conn.ReconnectGeneration()
	if err := r.cfg.Conn.PublishMsg(&m.msg); err != nil {
		return err
	}
	done := make(chan error, 1)
	r.cfg.Conn.ConfirmPublishAsync(generation, func(err error) { done <- err })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// receive handles a user or session message that arrives from NATS. It recovers from a panic, so that later messages
// are still delivered.
func (r *UserRelay) receive(natsMsg *nats.Msg) {
	defer func() {
		if p := recover(); p != nil {
			r.cfg.Logger.Error("panic while dispatching message", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
		}
	}()
	if natsMsg.Header.Get(senderNodeHeader) == r.nodeID {
		return
	}
	m := &UserMessage{router: r.cfg.Router, Topic: natsMsg.Header.Get(topicHeader), Origin: natsMsg.Header.Get(message.OriginHeader)}
	m.subject = natsMsg.Subject
	if suffix, ok := strings.CutPrefix(natsMsg.Subject, sessionSubjectPrefix); ok {
		m.ToSession, m.subject = true, router.UserSubjectPrefix+suffix
	}
	ok := false
	if m.Recipient, m.Channel, ok = router.ParseUserSubject(m.subject); !ok {
		return
	}
	r.cfg.AddReplyToHeader(natsMsg)
	m.msg, m.meta = *natsMsg, message.ArrivedNow()
	r.cfg.Deliver(m)
}

// MemorySize returns an estimate of the memory that m occupies, in bytes.
func (m *UserMessage) MemorySize() int { return message.MemorySize(&m.msg) }

// ExpiresAtMillis returns when m expires; see message.Metadata.LiveExpiresAtMillis.
func (m *UserMessage) ExpiresAtMillis() int64 { return m.meta.LiveExpiresAtMillis(m.msg.Header) }

// EncodeFrameTail encodes m for a subscription whose selector and encoding options are in opts. The result is the
// MESSAGE frame from the destination header onward, or nil if the subscription should not receive the message. The
// caller must not modify the result.
//
// Set isTopicSubscription for a subscription to m.Topic, and clear it for a subscription to a /user/ destination.
//
// isBufferShared is true if the body is large. The caller should then keep a reference to the result instead of copying
// it.
func (m *UserMessage) EncodeFrameTail(opts message.DeliveryOptions, isTopicSubscription bool) (frameTail []byte, isBufferShared bool) {
	if !message.MatchesSelector(opts.Selector, opts.Defaults, &m.msg, &m.meta) {
		return nil, false
	}
	opts.Selector, opts.Account = nil, nil
	if m.cachedFrameTail == nil || m.cachedOpts != opts {
		subject := m.Topic
		if !isTopicSubscription {
			subject = m.subject
		}
		destination, ok := opts.DestinationFor(m.router, subject)
		if !ok {
			return nil, false
		}
		m.cachedOpts, m.cachedFrameTail = opts, message.AppendFrameTail(nil, &opts, destination, &m.msg, &m.meta)
	}
	return m.cachedFrameTail, len(m.msg.Data) >= message.MinSharedBodySize
}
