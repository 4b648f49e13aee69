package topic

import (
	"fmt"
	"log/slog"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// Config configures a Hub. All fields are required.
type Config struct {
	// Broker provides the NATS connections.
	Broker *broker.Broker
	// Router converts subjects to destinations, and knows which subjects are reserved.
	Router *router.Router
	// Streams creates the NATS subscriptions, so that they do not interfere with pulls that are being canceled.
	Streams *stream.Client
	// RPC sets the reply-to header of messages.
	RPC *rpc.Node
	// Logger receives the panics of receivers.
	Logger *slog.Logger
}

// Hub holds one NATS subscription per distinct subject and distributes its messages to the receivers on this node. Its
// methods are safe for concurrent use.
type Hub struct {
	// Pacer slows down the publishers of topic messages, including those of stored topics.
	Pacer *Pacer

	cfg                      Config
	droppedGroupMessageCount atomic.Uint64
	lagging                  sync.Map // maps each *liveTopic that lags to its lagEnded
	laggingCount             atomic.Int32

	mu              sync.Mutex
	topicsBySubject map[string]*liveTopic // guarded by mu
}

// NewHub returns a Hub. It does not need to be closed.
func NewHub(cfg Config) *Hub {
	return &Hub{cfg: cfg, Pacer: newPacer(cfg.Broker.DataConn, cfg.Broker.WildcardConn), topicsBySubject: make(map[string]*liveTopic)}
}

// DroppedGroupMessageCount returns the number of messages that were lost because a member of a queue group left while
// NATS was delivering them to that member.
func (h *Hub) DroppedGroupMessageCount() uint64 { return h.droppedGroupMessageCount.Load() }

// ArrivalCounts returns, for each subject that has a subscriber outside a queue group, the number of messages that have
// arrived since the first such subscriber subscribed. The caller owns the map.
func (h *Hub) ArrivalCounts() map[string]uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	counts := make(map[string]uint64, len(h.topicsBySubject))
	for subject, t := range h.topicsBySubject {
		counts[subject] = t.arrivalCount.Load()
	}
	return counts
}

// Subscription is one receiver's subscription to a topic.
type Subscription struct {
	topic                *liveTopic // nil for a subscription with an x-group, which has its own NATS subscription
	member               fanoutMember
	groupMembership      *queueGroupMember // nil unless the subscription has an x-group
	isOrderedBeforeSends bool
}

// IsOrderedBeforeSends reports whether the subscription is certain to reach the NATS server before any later SEND. That
// is the case once the SUB command has been written to the NATS connection that carries SENDs. The caller then need not
// wait for the server to confirm the subscription.
func (s *Subscription) IsOrderedBeforeSends() bool { return s.isOrderedBeforeSends }

// liveTopic is one NATS subscription and its receivers.
type liveTopic struct {
	hub          *Hub
	route        router.Route // of the first receiver
	receivers    *fanout      // Add and Remove are called with Hub.mu held
	arrivalCount atomic.Uint64

	// Only the goroutine that calls dispatch uses the following fields.
	droppedCount int           // the messages that nats.go has dropped so far
	lagEnded     chan struct{} // nil unless the topic lags; see lag.go

	// The following fields are guarded by Hub.mu.
	sub              *nats.Subscription
	isConfirmed      bool          // the server has confirmed the subscription
	confirmCallbacks []func(error) // called when the server confirms or rejects the subscription
	isClosed         bool
}

// SubscribeRequest describes a subscription to the live messages of a topic.
type SubscribeRequest struct {
	Route router.Route
	// Group, if not empty, names a NATS queue group, in which each message goes to one member on one node.
	Group           string
	DeliveryOptions message.DeliveryOptions
	Receiver        Receiver
	// OnSubscribed is called once, when the server has confirmed or rejected the subscription, and must not block.
	// Messages may arrive before the call.
	OnSubscribed func(error)
}

// Subscribe starts a subscription. It normally does not block, but may wait briefly if the route starts with a wildcard
// (see stream.Client.ListenOn).
func (h *Hub) Subscribe(req SubscribeRequest) *Subscription {
	route, deliveryOpts := req.Route, req.DeliveryOptions.ForRoute(req.Route)
	s := &Subscription{isOrderedBeforeSends: !route.LeadingWildcard}
	if req.Group != "" {
		s.groupMembership = h.joinQueueGroup(route, req.Group, deliveryOpts, req.Receiver, req.OnSubscribed)
		return s
	}
	h.mu.Lock()
	t, exists := h.topicsBySubject[route.Subject]
	if !exists {
		t = h.newLiveTopic(route)
		h.topicsBySubject[route.Subject] = t
	}
	s.topic, s.member = t, t.receivers.add(deliveryOpts, req.Receiver)
	if t.isConfirmed {
		h.mu.Unlock()
		req.OnSubscribed(nil)
		return s
	}
	t.confirmCallbacks = append(t.confirmCallbacks, req.OnSubscribed)
	if exists {
		// Another goroutine is creating the topic's NATS subscription and may not have sent the SUB command yet. A SEND
		// could overtake that command, so the caller must wait for the server's confirmation.
		s.isOrderedBeforeSends = false
	}
	h.mu.Unlock()
	if !exists {
		t.subscribe()
	}
	return s
}

func (h *Hub) newLiveTopic(route router.Route) *liveTopic {
	return &liveTopic{hub: h, route: route, receivers: newFanout(h.cfg.Router)}
}

// Close ends the subscription. A delivery that is already in progress may still reach the receiver. For a subscription
// with an x-group, all messages that NATS has already sent may still arrive.
func (s *Subscription) Close() {
	if s.groupMembership != nil {
		s.groupMembership.leave()
		return
	}
	s.topic.unsubscribe(s)
}

// Drain leaves the subscription's group, if it has one, and waits until the messages in flight have reached the
// receiver. The caller must still call Close.
func (s *Subscription) Drain() {
	t := s.topic
	if s.groupMembership != nil {
		t = s.groupMembership.topic
	}
	if dataConn := t.hub.cfg.Broker.DataConn; t.conn() != dataConn {
		dataConn.AwaitDeliveries(nil) // The client's own messages are published there.
	}
	t.hub.mu.Lock()
	sub := t.sub
	t.hub.mu.Unlock()
	if s.groupMembership != nil {
		sub = s.groupMembership.leave()
	}
	t.conn().AwaitDeliveries(sub)
}

// LeaveGroupAfter tells NATS that a member of a group takes only count messages in all, so that further ones go to the
// other members. It has no effect on other subscriptions, or if NATS also counts messages that the hub drops.
func (s *Subscription) LeaveGroupAfter(count int) {
	if m := s.groupMembership; m != nil && !m.topic.route.LeadingWildcard && !m.topic.route.ReachesOtherHosts() {
		m.mu.Lock()
		sub := m.sub
		m.mu.Unlock()
		_ = sub.AutoUnsubscribe(count) // This fails only if the subscription has ended.
	}
}

// unsubscribe removes s from the topic, and closes the topic if s was its last subscription. If s is nil, it closes the
// topic unconditionally.
func (t *liveTopic) unsubscribe(s *Subscription) {
	t.hub.mu.Lock()
	if s != nil && !t.receivers.remove(s.member) {
		t.hub.mu.Unlock()
		return
	}
	t.isClosed = true
	if t.hub.topicsBySubject[t.route.Subject] == t {
		delete(t.hub.topicsBySubject, t.route.Subject)
	}
	sub := t.sub
	t.hub.mu.Unlock()
	if sub != nil {
		_ = sub.Unsubscribe() // This fails only if the connection is closed, which has ended the subscription too.
	}
}

// conn returns the connection of the topic's NATS subscription. Subjects that start with a wildcard have their own.
func (t *liveTopic) conn() *broker.Conn {
	if t.route.LeadingWildcard {
		return t.hub.cfg.Broker.WildcardConn
	}
	return t.hub.cfg.Broker.DataConn
}

// listen creates a NATS subscription that calls t.dispatch.
func (t *liveTopic) listen(queueGroup string, onSubscribed func(error)) *nats.Subscription {
	return t.hub.cfg.Streams.ListenOn(t.conn(), t.route.Subject, queueGroup, t.dispatch, onSubscribed)
}

// subscribe creates the NATS subscription of a new topic. It holds no lock while it calls NATS, so all receivers may
// unsubscribe in the meantime. In that case it closes the new NATS subscription again.
func (t *liveTopic) subscribe() {
	sub := t.listen("", t.handleSubscribeResult)
	t.hub.mu.Lock()
	t.sub = sub
	isClosed := t.isClosed
	t.hub.mu.Unlock()
	if isClosed {
		t.unsubscribe(nil)
	}
}

func (t *liveTopic) handleSubscribeResult(err error) {
	if err != nil {
		t.unsubscribe(nil)
	}
	t.hub.mu.Lock()
	callbacks := t.confirmCallbacks
	t.confirmCallbacks = nil
	t.isConfirmed = err == nil
	t.hub.mu.Unlock()
	for _, callback := range callbacks {
		callback(err)
	}
}

// dispatch delivers a message to the topic's receivers. It runs on the NATS subscription's goroutine, one message at a
// time. It recovers from a panic, so that later messages are still delivered.
func (t *liveTopic) dispatch(m *nats.Msg) {
	defer func() {
		if p := recover(); p != nil {
			t.hub.cfg.Logger.Error("panic while dispatching message", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
		}
	}()
	t.checkBacklog(m)
	if t.isMatchedByAccident(m) || len(m.Header[message.RepublishedHeader]) > 0 {
		return
	}
	t.arrivalCount.Add(1)
	t.hub.cfg.RPC.SetReplyToHeader(m)
	t.receivers.dispatch(m)
}

// isMatchedByAccident reports whether m has reached a subscription with a leading wildcard, but is not a live message
// of one of its topics. The wildcard also matches other hosts, reserved subjects, and the inboxes of JetStream
// consumers. JetStream delivers to an inbox with the message's original subject, so only the reply subject reveals that
// case.
func (t *liveTopic) isMatchedByAccident(m *nats.Msg) bool {
	r := t.hub.cfg.Router
	if t.route.ReachesOtherHosts() {
		if channel, _ := r.Channel(router.Events, m.Subject); router.HostOf(channel) != "" {
			return true
		}
	}
	return t.route.LeadingWildcard && (r.IsReserved(m.Subject) || strings.HasPrefix(m.Reply, message.AckSubjectPrefix))
}
