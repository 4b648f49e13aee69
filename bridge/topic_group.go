package bridge

import (
	"crypto/sha256"
	"encoding/base64"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/router"
)

// handOverTimeout bounds the wait for what the server had sent to a member that leaves.
const handOverTimeout = 3 * time.Second

const (
	// handoverRoot begins the subjects on which the members of a group take over from those that leave: then what stands for
	// the group and its subject.
	handoverRoot = "_natstomp.group."
	// Where a message is told that is handed over.
	handoverSubjectHeader = "Nats-Stomp-Subject"
	handoverReplyHeader   = "Nats-Stomp-Reply"
)

// member is a receiver's place in a NATS queue group. NATS gives each message to one member only, so what is on its way to
// one that leaves, or is gone, goes on to another, on whatever node. What no other takes is counted.
type member struct {
	b        *Bridge
	receiver TopicReceiver
	handover string // subject

	mu   sync.Mutex
	left bool                 // guarded by mu
	subs []*nats.Subscription // guarded by mu
}

// joinGroup makes r a member of the group of a subject. live is as with SubscribeTopic.
func (b *Bridge) joinGroup(route router.Route, group string, view message.View, r TopicReceiver, live func(error)) *member {
	id := sha256.Sum256([]byte(route.Subject + " " + group))
	m := &member{b: b, receiver: r, handover: handoverRoot + base64.RawURLEncoding.EncodeToString(id[:16])}
	var waiting atomic.Int32
	waiting.Store(2)
	both := func(err error) { // The first fault is told, or the end of the wait for both.
		if err != nil && waiting.Swap(0) > 0 || err == nil && waiting.Add(-1) == 0 {
			live(err)
		}
	}
	takeOver := m.inbox(route, view)
	m.subscribe(b.cfg.Broker.Control, m.handover, "members", func(msg *nats.Msg) { takeOver(m.takenOver(msg)) }, both)
	m.subscribe(b.topics.conn(route.Wide), route.Subject, group, m.inbox(route, view), both)
	return m
}

func (m *member) subscribe(nc *broker.Conn, subject, group string, receive nats.MsgHandler, live func(error)) {
	sub := m.b.Streams.ListenOn(nc, subject, group, receive, live)
	if sub == nil {
		return
	}
	m.mu.Lock()
	m.subs = append(m.subs, sub)
	left := m.left
	m.mu.Unlock()
	if left {
		m.drain(sub)
	}
}

// taker is the receiver as the fan-out sees it. Owned by the dispatcher of one NATS subscription.
type taker struct {
	to    TopicReceiver
	taken bool
}

// DeliverTopic implements TopicReceiver.
func (t *taker) DeliverTopic(tail []byte, shared bool, origin string) bool {
	t.taken = t.to.DeliverTopic(tail, shared, origin)
	return t.taken
}

// inbox returns what handles the messages of one NATS subscription of the member.
func (m *member) inbox(route router.Route, view message.View) nats.MsgHandler {
	to := &taker{to: m.receiver}
	t := &topic{f: m.b.topics, subject: route.Subject, wide: route.Wide}
	t.groups.Store(&[]receivers{{view: view, list: []TopicReceiver{to}}})
	return func(msg *nats.Msg) {
		to.taken = true // A message that is not for STOMP clients is not offered.
		t.dispatch(msg)
		if !to.taken {
			m.leave() // First, so that it does not come back.
			m.handOver(msg)
		}
	}
}

// handOver gives a message to another member.
func (m *member) handOver(msg *nats.Msg) {
	on := nats.Msg{Subject: m.handover, Header: maps.Clone(msg.Header), Data: msg.Data}
	message.Set(&on, handoverSubjectHeader, msg.Subject)
	message.Set(&on, handoverReplyHeader, msg.Reply)
	m.b.cfg.Broker.Control.RequestAsync(&on, func(answer *nats.Msg, err error) {
		if err != nil || message.NoResponders(answer) {
			m.b.groupDrops.Add(1)
		}
	})
}

// takenOver is the message that another member hands over. From here on it is this one's.
func (m *member) takenOver(on *nats.Msg) *nats.Msg {
	if err := m.b.cfg.Broker.Control.Publish(on.Reply, nil); err != nil {
		m.b.log.Debug("taking over a message was not confirmed", "err", err)
	}
	msg := &nats.Msg{Subject: on.Header.Get(handoverSubjectHeader), Reply: on.Header.Get(handoverReplyHeader), Header: on.Header, Data: on.Data}
	delete(msg.Header, handoverSubjectHeader)
	delete(msg.Header, handoverReplyHeader)
	return msg
}

// leave ends the membership. What is on its way still comes, and goes on.
func (m *member) leave() {
	m.mu.Lock()
	subs := m.subs
	if m.left {
		subs = nil
	}
	m.left = true
	m.mu.Unlock()
	for _, sub := range subs {
		m.drain(sub)
	}
}

func (m *member) drain(sub *nats.Subscription) {
	over := make(chan struct{})
	sub.SetClosedHandler(func(string) { close(over) })
	if sub.Drain() != nil {
		return // The connection is gone, and then it is done.
	}
	m.b.Streams.Launch(func() { // For a stop to wait for.
		select {
		case <-over:
		case <-time.After(handOverTimeout):
		}
	})
}
