package topic

import (
	"sync"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/router"
)

// queueGroupMember is a topic subscription with an x-group header, which maps to a NATS queue group. NATS delivers each
// message to one member only, so the messages in flight to a member that leaves are lost. They are counted in
// Hub.DroppedGroupMessageCount.
type queueGroupMember struct {
	topic    *liveTopic
	receiver Receiver

	mu      sync.Mutex
	hasLeft bool               // guarded by mu
	sub     *nats.Subscription // guarded by mu; nil before subscribing and after leaving
}

// joinQueueGroup adds r to the queue group on the route's subject. See Subscribe for the callback.
func (h *Hub) joinQueueGroup(route router.Route, queueGroup string, deliveryOpts message.DeliveryOptions, r Receiver, onSubscribed func(error)) *queueGroupMember {
	t := h.newLiveTopic(route)
	m := &queueGroupMember{topic: t, receiver: r}
	t.receivers.add(deliveryOpts, m)
	// NATS treats all matching subscriptions with the same group name as one group, whatever their subjects are. A
	// member on /topic/> also matches requests, exchanges, other hosts and internal subjects, and drops their messages.
	// The prefixes keep it out of the groups that are meant to receive those messages.
	prefix := "natstomp.topic."
	if h.cfg.Router.IsReserved(route.Subject) {
		prefix = "natstomp.exchange."
	}
	sub := t.listen(route.Host().Channel(prefix+queueGroup), onSubscribed)
	m.mu.Lock()
	m.sub = sub
	hasLeft := m.hasLeft
	m.mu.Unlock()
	// If leave was called while listen was running, it found no NATS subscription to close. Call it again now.
	if hasLeft {
		m.leave()
	}
	return m
}

// DeliverTopic implements Receiver.
func (m *queueGroupMember) DeliverTopic(frameTail []byte, isBufferShared bool, senderConnID string) bool {
	return m.DeliverExpiring(frameTail, isBufferShared, senderConnID, 0)
}

// DeliverExpiring implements ExpiryReceiver. If the receiver is closed, the member leaves the group at once, so that
// NATS sends later messages to the other members.
func (m *queueGroupMember) DeliverExpiring(frameTail []byte, isBufferShared bool, senderConnID string, expiresAtMillis int64) bool {
	if deliverTo(m.receiver, frameTail, isBufferShared, senderConnID, expiresAtMillis) {
		return true
	}
	m.topic.hub.droppedGroupMessageCount.Add(1)
	m.leave()
	return false
}

// NotifyGap implements GapReceiver.
func (m *queueGroupMember) NotifyGap(count int, cause GapCause) { notifyGap(m.receiver, count, cause) }

// leave ends the member's NATS subscription. It uses Drain instead of Unsubscribe, so that the messages still in flight
// reach DeliverTopic, which counts the lost messages. It returns that subscription, or nil if the member has left.
func (m *queueGroupMember) leave() *nats.Subscription {
	m.mu.Lock()
	sub := m.sub
	m.sub, m.hasLeft = nil, true
	m.mu.Unlock()
	if sub != nil {
		_ = sub.Drain() // This fails only if the connection is closed, which has ended the subscription too.
	}
	return sub
}
