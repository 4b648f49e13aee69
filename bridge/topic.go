package bridge

import (
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
)

const originHeader = message.OriginHeader

const (
	// cacheSize is about how many octets a core keeps at hand.
	cacheSize = 1280 << 10
	// leastWrite is how many octets are worth a write to a socket.
	leastWrite = 8 << 10
)

// TopicReceiver takes the messages of one topic subscription.
type TopicReceiver interface {
	// DeliverTopic hands over the part of a MESSAGE that begins with the destination header. It must not block, and
	// must not change tail; it may keep tail only if shared. origin is the sending connection's name, or empty. False: the
	// receiver has ended. In a group the message goes to another member then.
	DeliverTopic(tail []byte, shared bool, origin string) (taken bool)
}

// TopicSubscription is a receiver's place in the fan-out.
type TopicSubscription struct {
	f        *fanout
	t        *topic // nil for a group, whose members have NATS subscriptions of their own
	view     message.View
	choice   *choice
	receiver TopicReceiver
	group    *groupMember // nil unless of a group
	ordered  bool
}

// Ordered says whether a SEND that follows SubscribeTopic comes behind the subscription at the server even
// before it is live.
func (s *TopicSubscription) Ordered() bool { return s.ordered }

// fanout has one NATS subscription per distinct subject and hands its messages to the local receivers.
type fanout struct {
	b *Bridge

	mu     sync.Mutex
	topics map[string]*topic // guarded by mu; by subject
}

// topic is one NATS subscription and its receivers.
type topic struct {
	f       *fanout
	subject string
	wide    bool
	groups  atomic.Pointer[[]receivers]

	// Guarded by fanout.mu.
	sub     *nats.Subscription
	live    bool          // flushed: the server knows the subscription
	waiting []func(error) // asked before it was live
	ended   bool

	// Owned by the NATS dispatcher.
	scratch []byte
	number  uint64 // of the message
	given   int    // octets that a receiver has got since it could write last
}

// receivers are those that want the same messages, written alike. Those of one view stand together. Never changed once
// published.
type receivers struct {
	view   message.View
	choice *choice
	list   []TopicReceiver
}

func newFanout(b *Bridge) *fanout {
	return &fanout{b: b, topics: make(map[string]*topic)}
}

// SubscribeTopic adds r to the receivers of the route. live is called once, when the server knows the subscription, or
// with the error that prevented it; messages may come before. Neither blocks, but see ListenOn. A group is a NATS queue group, each
// message of which goes to one member on one node.
func (b *Bridge) SubscribeTopic(route router.Route, group string, view message.View, r TopicReceiver, live func(error)) *TopicSubscription {
	s := &TopicSubscription{f: b.topics, view: view.Of(route), receiver: r, ordered: !route.Wide}
	if group != "" {
		s.group = b.joinGroup(route, group, s.view, r, live)
		return s
	}
	s.f.mu.Lock()
	t, ok := s.f.topics[route.Subject]
	if !ok {
		t = &topic{f: s.f, subject: route.Subject, wide: route.Wide}
		t.groups.Store(&[]receivers{})
		s.f.topics[route.Subject] = t
	}
	s.t = t
	t.add(s)
	if t.live {
		s.f.mu.Unlock()
		live(nil)
		return s
	}
	t.waiting = append(t.waiting, live)
	if ok {
		s.ordered = false // Somebody else is about to send the SUB.
	}
	s.f.mu.Unlock()
	if !ok {
		t.open()
	}
	return s
}

// Close ends the subscription; when it returns, r gets no new message, but a delivery may be under way.
func (s *TopicSubscription) Close() {
	if s.group != nil {
		s.group.leave()
		return
	}
	s.t.end(s)
}

// end takes a receiver out, and with the last one the topic; without a receiver the topic in any case.
func (t *topic) end(of *TopicSubscription) {
	t.f.mu.Lock()
	if of != nil && !t.remove(of) {
		t.f.mu.Unlock()
		return
	}
	t.ended = true
	if t.f.topics[t.subject] == t {
		delete(t.f.topics, t.subject)
	}
	sub := t.sub
	t.f.mu.Unlock()
	if sub != nil {
		_ = sub.Unsubscribe() // Fails only when the connection is gone, and then it is done.
	}
}

// conn is the connection for subscriptions, wide: for those that begin with a wildcard.
func (f *fanout) conn(wide bool) *broker.Conn {
	if wide {
		return f.b.cfg.Broker.Wide
	}
	return f.b.cfg.Broker.Data
}

// open makes the NATS subscription of a new topic. No lock is held across NATS, so the last receiver may have left
// meanwhile.
func (t *topic) open() {
	sub := t.f.b.Streams.ListenOn(t.f.conn(t.wide), t.subject, "", t.dispatch, t.opened)
	t.f.mu.Lock()
	t.sub = sub
	ended := t.ended
	t.f.mu.Unlock()
	if ended {
		t.end(nil)
	}
}

func (t *topic) opened(err error) {
	if err != nil {
		t.end(nil)
	}
	t.f.mu.Lock()
	waiting := t.waiting
	t.waiting = nil
	t.live = err == nil
	t.f.mu.Unlock()
	for _, live := range waiting {
		live(err)
	}
}

// add publishes a new list of receivers; the dispatcher reads the old one to the end.
func (t *topic) add(s *TopicSubscription) {
	groups := slices.Clone(*t.groups.Load())
	s.choice = choose(groups, s.view.Selector)
	s.view.Selector = nil
	at, found := len(groups), false
	for i, g := range groups {
		if g.view != s.view {
			continue
		}
		at = i + 1
		if found = g.choice == s.choice; found {
			groups[i].list = append(slices.Clip(g.list), s.receiver)
			break
		}
	}
	if !found {
		groups = slices.Insert(groups, at, receivers{view: s.view, choice: s.choice, list: []TopicReceiver{s.receiver}})
	}
	t.groups.Store(&groups)
}

// remove publishes the list without s and says whether it is empty.
func (t *topic) remove(s *TopicSubscription) (empty bool) {
	old := *t.groups.Load()
	groups := make([]receivers, 0, len(old))
	for _, g := range old {
		if g.view == s.view && g.choice == s.choice {
			g.list = slices.DeleteFunc(slices.Clone(g.list), func(r TopicReceiver) bool { return r == s.receiver })
		}
		if len(g.list) > 0 {
			groups = append(groups, g)
		}
	}
	t.groups.Store(&groups)
	return len(groups) == 0
}

// dispatch runs on the NATS subscription's own goroutine, one message at a time. A message that makes it panic is lost
// and nothing else.
func (t *topic) dispatch(m *nats.Msg) {
	defer func() {
		if p := recover(); p != nil {
			t.f.b.log.Error("panic in a dispatcher", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
		}
	}()
	if t.wide && t.f.b.cfg.Router.Reserved(m.Subject) || len(m.Header[repeatHeader]) > 0 {
		return
	}
	t.f.b.RPC.ShowReply(m)
	origin := ""
	if o := m.Header[originHeader]; len(o) > 0 {
		origin = o[0]
	}
	t.number++
	shared := len(m.Data) >= message.SharedTail
	var tail []byte // as view has it
	var view *message.View
	groups, served := *t.groups.Load(), 0
	for i := range groups {
		g := &groups[i]
		if !g.choice.wants(m, t.number) {
			continue
		}
		if view == nil || *view != g.view {
			view, tail = &g.view, t.encode(&g.view, m, shared)
		}
		if tail == nil {
			continue
		}
		for _, r := range g.list {
			r.DeliverTopic(tail, shared, origin)
		}
		served += len(g.list)
	}
	if !shared {
		t.yield(len(tail), served)
	}
}

// yield lets the receivers write what they were given, so many octets more each, while the processor's cache still has it. On a single core
// they would not come to that before the dispatcher has nothing left.
func (t *topic) yield(octets, receivers int) {
	share := cacheSize / max(receivers, 1)
	if share < leastWrite {
		return // Too many: they gain more by long writes.
	}
	if t.given += octets; t.given >= share {
		t.given = 0
		runtime.Gosched()
	}
}

// encode writes a message as a view has it; nil: no STOMP client could name its subject. What is not shared is valid until
// the next call.
func (t *topic) encode(v *message.View, m *nats.Msg, shared bool) []byte {
	destination, ok := v.Shown(t.f.b.cfg.Router, m.Subject)
	if !ok {
		return nil
	}
	if shared {
		return message.AppendTail(make([]byte, 0, len(m.Data)+1024), v.Version, destination, m, nil)
	}
	t.scratch = message.AppendTail(t.scratch[:0], v.Version, destination, m, nil)
	return t.scratch
}

// choice is the selector of some receivers of a topic. It is asked once about each message.
type choice struct {
	*selector.Selector

	// Owned by the topic's dispatcher.
	number uint64 // of the message that wanted is about
	wanted bool
}

// choose returns the choice of those that have the same selector already, or a new one; nil without selector.
func choose(groups []receivers, s *selector.Selector) *choice {
	if s == nil {
		return nil
	}
	for _, g := range groups {
		if g.choice != nil && g.choice.String() == s.String() {
			return g.choice
		}
	}
	return &choice{Selector: s}
}

// wants says whether the message of that number is wanted.
func (c *choice) wants(m *nats.Msg, number uint64) bool {
	if c == nil {
		return true
	}
	if c.number != number {
		c.number, c.wanted = number, message.Selected(c.Selector, m, nil)
	}
	return c.wanted
}

// Sender sends what is not stored for one connection. What Unstored says of order, outages and done holds. Headers and bodies are
// copied.
type Sender struct {
	*stream.Unstored
	b *Bridge
}

// NewSender returns a Sender. It needs no end.
func (b *Bridge) NewSender() *Sender { return &Sender{b.Streams.NewUnstored(), b} }

// Topic sends to a topic. origin, if not empty, names the sending connection for no-local.
func (p *Sender) Topic(route router.Route, headers []frame.Header, body []byte, origin string, done func(error)) error {
	return p.Send(topicMessage(route, headers, body, origin), done)
}

// Address sends to a reply address of any node. ErrAddress says that it was forged. Nobody may be there any more: then
// the message is dropped, and counted by the node that gave the address out.
func (p *Sender) Address(channel string, headers []frame.Header, body []byte, done func(error)) error {
	m, err := p.b.RPC.ToAddress(channel, headers, body)
	switch {
	case err != nil:
		return err
	case m.Subject != "":
		return p.Send(m, done)
	case done != nil:
		p.Flush(done)
	}
	return nil
}

// Answer sends a responder's answer.
func (p *Sender) Answer(reply string, headers []frame.Header, body []byte, done func(error)) error {
	return p.Send(rpc.Message(reply, headers, body), done)
}

func topicMessage(route router.Route, headers []frame.Header, body []byte, origin string) nats.Msg {
	m := rpc.Message(route.Subject, headers, body)
	if origin != "" {
		message.Set(&m, originHeader, origin)
	}
	return m
}
