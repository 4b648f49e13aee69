package bridge

import (
	"fmt"
	"runtime/debug"
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/fanout"
	"github.com/natstomp/natstomp/bridge/internal/resend"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/pacer"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

const originHeader = message.OriginHeader

// TopicReceiver receives the messages of one topic subscription.
type TopicReceiver = fanout.Receiver

// TopicSubscription is one receiver's subscription to a topic.
type TopicSubscription struct {
	fanout               *topicFanout
	topic                *topic // nil for a subscription with an x-group, which has its own NATS subscription
	member               fanout.Member
	groupMembership      *queueGroupMember // nil unless the subscription has an x-group
	isOrderedBeforeSends bool
}

// IsOrderedBeforeSends reports whether the subscription is certain to reach the NATS server before any later SEND. That
// is the case once the SUB command has been written to the NATS connection that carries SENDs. The caller then need not
// wait for the server to confirm the subscription.
func (s *TopicSubscription) IsOrderedBeforeSends() bool { return s.isOrderedBeforeSends }

// topicFanout holds one NATS subscription per distinct subject and distributes its messages to the local receivers.
type topicFanout struct {
	b     *Bridge
	pacer *pacer.Pacer

	mu              sync.Mutex
	topicsBySubject map[string]*topic // guarded by mu; by subject
}

// topic is one NATS subscription and its receivers.
type topic struct {
	fanout             *topicFanout
	subject            string
	hasLeadingWildcard bool
	receivers          *fanout.Set // Add and Remove are called with topicFanout.mu held

	// The following fields are guarded by topicFanout.mu.
	sub              *nats.Subscription
	isConfirmed      bool          // the server has confirmed the subscription
	confirmCallbacks []func(error) // called when the server confirms or rejects the subscription
	isClosed         bool
}

func newTopicFanout(b *Bridge) *topicFanout {
	return &topicFanout{b: b, pacer: pacer.New(b.cfg.Broker.DataConn, b.cfg.Broker.WildcardConn), topicsBySubject: make(map[string]*topic)}
}

// SubscribeTopic subscribes r to the route. If queueGroup is not empty, r joins a NATS queue group, in which each
// message goes to one member on one node.
//
// The onSubscribed callback is called once, when the server has confirmed or rejected the subscription, and must not
// block. Messages may arrive before the callback. SubscribeTopic normally does not block, but may wait briefly if the
// route starts with a wildcard (see stream.Client.ListenOn).
func (b *Bridge) SubscribeTopic(route router.Route, queueGroup string, deliveryOpts message.DeliveryOptions, r TopicReceiver, onSubscribed func(error)) *TopicSubscription {
	s := &TopicSubscription{fanout: b.topicFanout, isOrderedBeforeSends: !route.LeadingWildcard}
	if queueGroup != "" {
		s.groupMembership = b.joinQueueGroup(route, queueGroup, deliveryOpts.ForRoute(route), r, onSubscribed)
		return s
	}
	s.fanout.mu.Lock()
	t, exists := s.fanout.topicsBySubject[route.Subject]
	if !exists {
		t = &topic{fanout: s.fanout, subject: route.Subject, hasLeadingWildcard: route.LeadingWildcard, receivers: fanout.New(b.cfg.Router)}
		s.fanout.topicsBySubject[route.Subject] = t
	}
	s.topic, s.member = t, t.receivers.Add(deliveryOpts.ForRoute(route), r)
	if t.isConfirmed {
		s.fanout.mu.Unlock()
		onSubscribed(nil)
		return s
	}
	t.confirmCallbacks = append(t.confirmCallbacks, onSubscribed)
	if exists {
		// Another goroutine is creating the topic's NATS subscription and may not have sent the SUB command yet. A SEND
		// could overtake that command, so the caller must wait for the server's confirmation.
		s.isOrderedBeforeSends = false
	}
	s.fanout.mu.Unlock()
	if !exists {
		t.subscribe()
	}
	return s
}

// Close ends the subscription. A delivery that is already in progress may still reach the receiver. For a subscription
// with an x-group, all messages that NATS has already sent may still arrive.
func (s *TopicSubscription) Close() {
	if s.groupMembership != nil {
		s.groupMembership.leave()
		return
	}
	s.topic.unsubscribe(s)
}

// unsubscribe removes s from the topic, and closes the topic if s was its last subscription. If s is nil, it closes the
// topic unconditionally.
func (t *topic) unsubscribe(s *TopicSubscription) {
	t.fanout.mu.Lock()
	if s != nil && !t.receivers.Remove(s.member) {
		t.fanout.mu.Unlock()
		return
	}
	t.isClosed = true
	if t.fanout.topicsBySubject[t.subject] == t {
		delete(t.fanout.topicsBySubject, t.subject)
	}
	sub := t.sub
	t.fanout.mu.Unlock()
	if sub != nil {
		_ = sub.Unsubscribe() // This fails only if the connection is closed, which has ended the subscription too.
	}
}

// listen creates a NATS subscription that calls t.dispatch. Subjects that start with a wildcard use a separate
// connection.
func (t *topic) listen(queueGroup string, onSubscribed func(error)) *nats.Subscription {
	b := t.fanout.b
	conn := b.cfg.Broker.DataConn
	if t.hasLeadingWildcard {
		conn = b.cfg.Broker.WildcardConn
		b.RPC.AnnounceWildcardSubscription()
	}
	return b.Streams.ListenOn(conn, t.subject, queueGroup, t.dispatch, onSubscribed)
}

// subscribe creates the NATS subscription of a new topic. It holds no lock while it calls NATS, so all receivers may
// unsubscribe in the meantime. In that case it closes the new NATS subscription again.
func (t *topic) subscribe() {
	sub := t.listen("", t.handleSubscribeResult)
	t.fanout.mu.Lock()
	t.sub = sub
	isClosed := t.isClosed
	t.fanout.mu.Unlock()
	if isClosed {
		t.unsubscribe(nil)
	}
}

func (t *topic) handleSubscribeResult(err error) {
	if err != nil {
		t.unsubscribe(nil)
	}
	t.fanout.mu.Lock()
	callbacks := t.confirmCallbacks
	t.confirmCallbacks = nil
	t.isConfirmed = err == nil
	t.fanout.mu.Unlock()
	for _, callback := range callbacks {
		callback(err)
	}
}

// dispatch delivers a message to the topic's receivers. It runs on the NATS subscription's goroutine, one message at a
// time. It recovers from a panic, so that later messages are still delivered.
func (t *topic) dispatch(m *nats.Msg) {
	defer func() {
		if p := recover(); p != nil {
			t.fanout.b.log.Error("panic while dispatching message", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
		}
	}()
	if t.hasLeadingWildcard && t.fanout.b.cfg.Router.IsReserved(m.Subject) || len(m.Header[republishedHeader]) > 0 {
		return
	}
	t.fanout.b.RPC.SetReplyToHeader(m)
	t.receivers.Dispatch(m)
}

// Sender publishes one STOMP connection's messages over core NATS, without storing them in a stream. It copies headers
// and bodies. resend.CorePublisher documents the message order, the behavior during an outage and the done callbacks.
type Sender struct {
	*resend.CorePublisher
	b *Bridge
}

// NewSender returns a Sender. It does not need to be closed.
func (b *Bridge) NewSender() *Sender { return &Sender{b.Streams.NewCorePublisher(), b} }

// SendTopic publishes a message to a topic. If senderConnID is not empty, it identifies the sending connection, so that
// its no-local subscriptions can skip the message. SendTopic blocks while the node has too many topic messages in
// flight (see package pacer).
func (s *Sender) SendTopic(route router.Route, headers []frame.Header, body []byte, senderConnID string, done func(error)) (err error) {
	m := topicMessage(route, headers, body, senderConnID)
	s.b.topicFanout.pacer.Do(len(m.Subject)+Size(headers, body), func() { err = s.Send(m, done) })
	return err
}

// SendToReplyAddress publishes a message to a reply address, which any node may have issued. It returns
// rpc.ErrInvalidReplyAddress if the address is forged. If the address has been closed, the issuing node drops the
// message and counts it in Stats.UndeliverableReplies.
func (s *Sender) SendToReplyAddress(replyAddress string, headers []frame.Header, body []byte, done func(error)) error {
	m, err := s.b.RPC.NewAddressMessage(replyAddress, headers, body)
	switch {
	case err != nil:
		return err
	case m.Subject != "":
		return s.Send(m, done)
	case done != nil:
		s.Flush(done)
	}
	return nil
}

// SendReply publishes a responder's reply to a request.
func (s *Sender) SendReply(replySubject string, headers []frame.Header, body []byte, done func(error)) error {
	return s.Send(rpc.NewMessage(replySubject, headers, body), done)
}

func topicMessage(route router.Route, headers []frame.Header, body []byte, senderConnID string) nats.Msg {
	m := rpc.NewMessage(route.Subject, headers, body)
	if senderConnID != "" {
		message.SetHeader(&m, originHeader, senderConnID)
	}
	return m
}
