package bridge

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
)

const originHeader = message.OriginHeader

const (
	// cpuCacheBytes is the approximate size in bytes of one core's cache.
	cpuCacheBytes = 1280 << 10
	// minSocketWriteBytes is the smallest worthwhile socket write, in bytes. topic.maybeYield does not yield the
	// processor to the connections' writer goroutines if each receiver would have less than this to write.
	minSocketWriteBytes = 8 << 10
)

// TopicReceiver receives the messages of one topic subscription.
type TopicReceiver interface {
	// DeliverTopic delivers a message. It must not block, and returns false if the receiver is closed.
	//
	// frameTail is the encoded MESSAGE frame from the destination header onwards. DeliverTopic must not modify
	// frameTail, and may retain it only if isBufferShared is true. senderConnID identifies the sending connection and
	// may be empty.
	DeliverTopic(frameTail []byte, isBufferShared bool, senderConnID string) (accepted bool)
}

// TopicSubscription is one receiver's subscription to a topic.
type TopicSubscription struct {
	fanout               *topicFanout
	topic                *topic // nil for a subscription with an x-group, which has its own NATS subscription
	deliveryOpts         message.DeliveryOptions
	selector             *cachedSelector
	receiver             TopicReceiver
	groupMembership      *queueGroupMember // nil unless the subscription has an x-group
	isOrderedBeforeSends bool
}

// IsOrderedBeforeSends reports whether the subscription is certain to reach the NATS server before any later SEND. That
// is the case once the SUB command has been written to the NATS connection that carries SENDs. The caller then need not
// wait for the server to confirm the subscription.
func (s *TopicSubscription) IsOrderedBeforeSends() bool { return s.isOrderedBeforeSends }

// topicFanout holds one NATS subscription per distinct subject and distributes its messages to the local receivers.
type topicFanout struct {
	b *Bridge

	mu              sync.Mutex
	topicsBySubject map[string]*topic // guarded by mu; by subject
}

// topic is one NATS subscription and its receivers.
type topic struct {
	fanout             *topicFanout
	subject            string
	hasLeadingWildcard bool
	receiverGroups     atomic.Pointer[[]receiverGroup]

	// The following fields are guarded by topicFanout.mu.
	sub              *nats.Subscription
	isConfirmed      bool          // the server has confirmed the subscription
	confirmCallbacks []func(error) // called when the server confirms or rejects the subscription
	isClosed         bool

	// Only the goroutine that runs dispatch uses the following fields, so they need no lock.
	encodeBuffer    []byte
	messageNumber   uint64 // number of messages dispatched so far
	bytesSinceYield int    // bytes delivered to each receiver since maybeYield last called runtime.Gosched
}

// receiverGroup holds the receivers of a topic that have the same selector and need identical MESSAGE frames. A group
// must not be modified once it is in topic.receiverGroups. In that list, groups that differ only in their selector are
// adjacent, so that dispatch encodes each message only once for all of them.
type receiverGroup struct {
	deliveryOpts message.DeliveryOptions
	selector     *cachedSelector
	receivers    []TopicReceiver
}

func newTopicFanout(b *Bridge) *topicFanout {
	return &topicFanout{b: b, topicsBySubject: make(map[string]*topic)}
}

// SubscribeTopic subscribes r to the route. If queueGroup is not empty, r joins a NATS queue group, in which each
// message goes to one member on one node.
//
// The onSubscribed callback is called once, when the server has confirmed or rejected the subscription, and must not
// block. Messages may arrive before the callback. SubscribeTopic normally does not block, but may wait briefly if the
// route starts with a wildcard (see stream.Client.ListenOn).
func (b *Bridge) SubscribeTopic(route router.Route, queueGroup string, deliveryOpts message.DeliveryOptions, r TopicReceiver, onSubscribed func(error)) *TopicSubscription {
	s := &TopicSubscription{fanout: b.topicFanout, deliveryOpts: deliveryOpts.ForRoute(route), receiver: r, isOrderedBeforeSends: !route.LeadingWildcard}
	if queueGroup != "" {
		s.groupMembership = b.joinQueueGroup(route, queueGroup, s.deliveryOpts, r, onSubscribed)
		return s
	}
	s.fanout.mu.Lock()
	t, exists := s.fanout.topicsBySubject[route.Subject]
	if !exists {
		t = &topic{fanout: s.fanout, subject: route.Subject, hasLeadingWildcard: route.LeadingWildcard}
		t.receiverGroups.Store(&[]receiverGroup{})
		s.fanout.topicsBySubject[route.Subject] = t
	}
	s.topic = t
	t.addReceiver(s)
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
	if s != nil && !t.removeReceiver(s) {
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

// addReceiver adds the subscription's receiver to the topic. It replaces t.receiverGroups with a modified copy, so that
// dispatch needs no lock.
func (t *topic) addReceiver(s *TopicSubscription) {
	groups := slices.Clone(*t.receiverGroups.Load())
	s.selector = findOrCreateSelector(groups, s.deliveryOpts.Selector)
	s.deliveryOpts.Selector = nil
	insertIndex, hasMatchingGroup := len(groups), false
	for i, g := range groups {
		if g.deliveryOpts != s.deliveryOpts {
			continue
		}
		insertIndex = i + 1
		if hasMatchingGroup = g.selector == s.selector; hasMatchingGroup {
			groups[i].receivers = append(slices.Clip(g.receivers), s.receiver)
			break
		}
	}
	if !hasMatchingGroup {
		groups = slices.Insert(groups, insertIndex, receiverGroup{deliveryOpts: s.deliveryOpts, selector: s.selector, receivers: []TopicReceiver{s.receiver}})
	}
	t.receiverGroups.Store(&groups)
}

// removeReceiver replaces t.receiverGroups with a copy that lacks the receiver of s. It reports whether the topic is
// now empty.
func (t *topic) removeReceiver(s *TopicSubscription) (wasLastReceiver bool) {
	oldGroups := *t.receiverGroups.Load()
	groups := make([]receiverGroup, 0, len(oldGroups))
	for _, g := range oldGroups {
		if g.deliveryOpts == s.deliveryOpts && g.selector == s.selector {
			g.receivers = slices.DeleteFunc(slices.Clone(g.receivers), func(r TopicReceiver) bool { return r == s.receiver })
		}
		if len(g.receivers) > 0 {
			groups = append(groups, g)
		}
	}
	t.receiverGroups.Store(&groups)
	return len(groups) == 0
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
	senderConnID := ""
	if o := m.Header[originHeader]; len(o) > 0 {
		senderConnID = o[0]
	}
	t.messageNumber++
	isBufferShared := len(m.Data) >= message.MinSharedBodySize
	var frameTail []byte // the MESSAGE frame from the destination header onwards
	// encodedWithOpts is the protocol version and destination name for which frameTail was encoded.
	var encodedWithOpts *message.DeliveryOptions
	groups, receiverCount := *t.receiverGroups.Load(), 0
	for i := range groups {
		g := &groups[i]
		if !g.selector.matches(m, t.messageNumber) {
			continue
		}
		if encodedWithOpts == nil || *encodedWithOpts != g.deliveryOpts {
			encodedWithOpts, frameTail = &g.deliveryOpts, t.encodeFrameTail(&g.deliveryOpts, m, isBufferShared)
		}
		if frameTail == nil {
			continue
		}
		for _, r := range g.receivers {
			r.DeliverTopic(frameTail, isBufferShared, senderConnID)
		}
		receiverCount += len(g.receivers)
	}
	if !isBufferShared {
		t.maybeYield(len(frameTail), receiverCount)
	}
}

// maybeYield calls runtime.Gosched once the data queued for all receivers is as large as the CPU cache. The
// connections' writer goroutines can then send the data while it is still cached. Without this call, the writers on a
// single core would run only when dispatch has no more messages to deliver.
func (t *topic) maybeYield(size, receiverCount int) {
	bytesPerReceiver := cpuCacheBytes / max(receiverCount, 1)
	if bytesPerReceiver < minSocketWriteBytes {
		return // There are so many receivers that each would get only a tiny socket write per yield.
	}
	if t.bytesSinceYield += size; t.bytesSinceYield >= bytesPerReceiver {
		t.bytesSinceYield = 0
		runtime.Gosched()
	}
}

// encodeFrameTail returns the MESSAGE frame from the destination header onwards, for the protocol version and
// destination name in opts. It returns nil if the message's subject has no STOMP destination. Unless isBufferShared is
// set, the result is valid only until the next call.
func (t *topic) encodeFrameTail(opts *message.DeliveryOptions, m *nats.Msg, isBufferShared bool) []byte {
	destination, ok := opts.DestinationFor(t.fanout.b.cfg.Router, m.Subject)
	if !ok {
		return nil
	}
	if isBufferShared {
		return message.AppendFrameTail(make([]byte, 0, len(m.Data)+1024), opts.Version, destination, m, nil)
	}
	t.encodeBuffer = message.AppendFrameTail(t.encodeBuffer[:0], opts.Version, destination, m, nil)
	return t.encodeBuffer
}

// cachedSelector is a selector shared by receivers of a topic. It caches its result, so that each message is evaluated
// once.
type cachedSelector struct {
	*selector.Selector

	// Only the goroutine that runs topic.dispatch uses the following fields, so they need no lock.
	lastMessageNumber uint64 // number of the message for which lastResult was computed
	lastResult        bool
}

// findOrCreateSelector returns a cachedSelector for s. If one of the groups already uses a selector with the same text,
// its cachedSelector is reused. The result is nil if s is nil.
func findOrCreateSelector(groups []receiverGroup, s *selector.Selector) *cachedSelector {
	if s == nil {
		return nil
	}
	for _, g := range groups {
		if g.selector != nil && g.selector.String() == s.String() {
			return g.selector
		}
	}
	return &cachedSelector{Selector: s}
}

// matches reports whether the selector accepts the message. A nil selector accepts all messages.
func (c *cachedSelector) matches(m *nats.Msg, messageNumber uint64) bool {
	if c == nil {
		return true
	}
	if c.lastMessageNumber != messageNumber {
		c.lastMessageNumber, c.lastResult = messageNumber, message.MatchesSelector(c.Selector, m, nil)
	}
	return c.lastResult
}

// Sender publishes one STOMP connection's messages over core NATS, without storing them in a stream. It copies headers
// and bodies. stream.CorePublisher documents the message order, the behavior during an outage and the done callbacks.
type Sender struct {
	*stream.CorePublisher
	b *Bridge
}

// NewSender returns a Sender. It does not need to be closed.
func (b *Bridge) NewSender() *Sender { return &Sender{b.Streams.NewCorePublisher(), b} }

// SendTopic publishes a message to a topic. If senderConnID is not empty, it identifies the sending connection, so that
// its no-local subscriptions can skip the message.
func (s *Sender) SendTopic(route router.Route, headers []frame.Header, body []byte, senderConnID string, done func(error)) error {
	return s.Send(topicMessage(route, headers, body, senderConnID), done)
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
