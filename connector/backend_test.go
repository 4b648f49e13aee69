package connector

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/router"
)

// errNotInMemory is for what InMemory does not do: a test that needs it needs NATS.
var errNotInMemory = errors.New("the backend in memory does not do this")

// InMemory is a backend without NATS, for tests of what sessions do: topics and queues, whose messages have the octets that
// they have with NATS, and nothing that JetStream decides. Everything is done when a call returns, but for deliveries of
// queues. Requests and stored topics are not there: the backend that it embeds is nil.
type InMemory struct {
	backend.Backend
	router *router.Router

	// Confirm, if not nil, gets what a SEND to a queue waits for. The test calls it.
	Confirm func(channel string, done func(error))

	mu     sync.Mutex
	topics []*memoryTopic          // guarded by mu
	queues map[string]*memoryQueue // guarded by mu; by channel
}

// StartInMemory runs the sessions of a server without NATS. Clients come by Admit. stop ends everything that it started.
func StartInMemory(cfg Config) (s *Server, b *InMemory, stop func() error, err error) {
	if s, err = New(cfg); err != nil {
		return nil, nil, nil, err
	}
	b = &InMemory{router: s.env.Router, queues: make(map[string]*memoryQueue)}
	s.env.Backend, s.stopBackground = b, func() {}
	s.natsInitialized.Store(true)
	s.natsStarted.Store(true)
	return s, b, func() error {
		s.env.Stopping.Store(true)
		s.sessions.HaltPulls()
		err := s.closeSessions(context.Background())
		s.waitForGoroutines()
		s.flushLogs()
		return err
	}, nil
}

func (*InMemory) Ready() error { return nil }

func (*InMemory) Durability() string { return "memory" }

func (*InMemory) CheckSize(bridge.Send) error { return nil }

// WasDone is as with a NATS that is away.
func (*InMemory) WasCommitted(string) (bool, error) { return false, nats.ErrDisconnected }

func (*InMemory) IsStored(route router.Route) bool { return route.Pattern == router.Queues }

func (b *InMemory) SendQueue(s bridge.Send, done func(error)) { b.SendBatch([]bridge.Send{s}, done) }

func (b *InMemory) SendBatch(sends []bridge.Send, done func(error)) {
	for _, s := range sends {
		if o := s.Options; s.Route.Pattern != router.Queues || o.Delay > 0 || o.TTL > 0 || o.Expires > 0 || o.DedupID != "" {
			done(errNotInMemory)
			return
		}
	}
	for _, s := range sends {
		b.queue(s.Route.Channel).put(natsMessage(s.Route.Subject, s.Headers, s.Body))
	}
	if b.Confirm != nil {
		b.Confirm(sends[0].Route.Channel, done)
		return
	}
	done(nil)
}

// natsMessage copies what the caller may change.
func natsMessage(subject string, headers []frame.Header, body []byte) *nats.Msg {
	return &nats.Msg{Subject: subject, Header: message.ToNATSHeader(headers), Data: slices.Clone(body)}
}

// memoryTopic is a subscription to a topic.
type memoryTopic struct {
	b        *InMemory
	subject  string
	view     message.View
	receiver bridge.TopicReceiver
}

func (b *InMemory) SubscribeTopic(route router.Route, group string, view message.View, r bridge.TopicReceiver, live func(error)) backend.TopicSubscription {
	t := &memoryTopic{b, route.Subject, view.ForRoute(route), r}
	if group != "" {
		live(errNotInMemory)
		return t
	}
	b.mu.Lock()
	b.topics = append(b.topics, t)
	b.mu.Unlock()
	live(nil)
	return t
}

func (*memoryTopic) IsOrdered() bool { return true }

func (t *memoryTopic) Close() {
	t.b.mu.Lock()
	defer t.b.mu.Unlock()
	t.b.topics = slices.DeleteFunc(t.b.topics, func(other *memoryTopic) bool { return other == t })
}

// matches says whether a subscription to a subject gets the messages of another (NATS, Wildcards).
func matches(filter, subject string) bool {
	for {
		f, filters, more := strings.Cut(filter, ".")
		s, rest, left := strings.Cut(subject, ".")
		switch {
		case f == ">":
			return true
		case f != "*" && f != s || more != left:
			return false
		case !more:
			return true
		}
		filter, subject = filters, rest
	}
}

// memorySender sends to topics. Answers need the backend that is nil.
type memorySender struct {
	backend.Sender
	b *InMemory
}

func (b *InMemory) NewSender() backend.Sender { return memorySender{b: b} }

func (s memorySender) Flush(done func(error)) { done(nil) }

func (s memorySender) SendTopic(route router.Route, headers []frame.Header, body []byte, origin string, done func(error)) error {
	m := natsMessage(route.Subject, headers, body)
	s.b.mu.Lock()
	topics := slices.Clone(s.b.topics)
	s.b.mu.Unlock()
	for _, t := range topics {
		if !matches(t.subject, m.Subject) || !t.view.Matches(m, nil) {
			continue
		}
		if destination, ok := t.view.DestinationFor(s.b.router, m.Subject); ok {
			t.receiver.DeliverTopic(message.AppendTail(nil, t.view.Version, destination, m, nil), true, origin)
		}
	}
	if done != nil {
		done(nil)
	}
	return nil
}

// memoryQueue is a queue and what has become of its messages.
type memoryQueue struct {
	b *InMemory

	mu       sync.Mutex
	last     uint64           // guarded by mu; sequence of the newest message
	messages []*memoryMessage // guarded by mu; in order
	pulls    []*memoryPull    // guarded by mu
}

type memoryMessage struct {
	*nats.Msg
	message.Metadata
	held bool // by a client, or back in the queue and not due yet
}

func (b *InMemory) queue(channel string) *memoryQueue {
	b.mu.Lock()
	defer b.mu.Unlock()
	q, ok := b.queues[channel]
	if !ok {
		q = &memoryQueue{b: b}
		b.queues[channel] = q
	}
	return q
}

func (q *memoryQueue) put(m *nats.Msg) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.last++
	q.messages = append(q.messages, &memoryMessage{Msg: m, Metadata: message.Metadata{Sequence: q.last, Timestamp: time.Now().UnixMilli()}})
	q.wake()
}

// wake has all subscriptions look for messages. q.mu is held.
func (q *memoryQueue) wake() {
	for _, p := range q.pulls {
		p.Wake()
	}
}

// take is the next message for somebody who has credit; ok is false if there is none.
func (q *memoryQueue) take() (m memoryMessage, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, m := range q.messages {
		if !m.held {
			m.held = true
			m.DeliveryCount++
			m.Redelivered = m.DeliveryCount > 1
			return *m, true
		}
	}
	return memoryMessage{}, false
}

// acked removes a message.
func (q *memoryQueue) acked(sequence uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.messages = slices.DeleteFunc(q.messages, func(m *memoryMessage) bool { return m.Sequence == sequence })
}

// returned offers a message again.
func (q *memoryQueue) returned(sequence uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, m := range q.messages {
		if m.Sequence == sequence {
			m.held = false
		}
	}
	q.wake()
}

// A delivery's Reply is the channel of its queue.

func (b *InMemory) Ack(d stream.Delivery) error {
	b.queue(d.Reply).acked(d.Sequence)
	return nil
}

func (b *InMemory) Nack(d stream.Delivery, delay time.Duration) error {
	if delay > 0 {
		time.AfterFunc(delay, func() { b.queue(d.Reply).returned(d.Sequence) })
		return nil
	}
	b.queue(d.Reply).returned(d.Sequence)
	return nil
}

func (b *InMemory) ConfirmAck(ds []stream.Delivery, done func(error)) {
	for _, d := range ds {
		_ = b.Ack(d) // Never fails.
	}
	done(nil)
}

func (b *InMemory) ConfirmNack(ds []stream.Delivery, delay func(stream.Delivery) time.Duration, done func(error)) {
	for _, d := range ds {
		_ = b.Nack(d, delay(d)) // Never fails.
	}
	done(nil)
}

func (b *InMemory) Requeue(ds []stream.Delivery) error {
	for _, d := range ds {
		_ = b.Nack(d, 0) // Never fails.
	}
	return nil
}

// memoryPull is a subscription on a queue.
type memoryPull struct {
	q        *memoryQueue
	channel  string
	view     message.View
	hold     stream.AckTimeoutPolicy
	receiver stream.Receiver
	awake    chan struct{}
	halt     func()
	halted   chan struct{}
}

func (b *InMemory) SubscribeQueue(route router.Route, view message.View, _ int, hold stream.AckTimeoutPolicy, o bridge.QueueOptions, r stream.Receiver) (backend.Pull, error) {
	if o != (bridge.QueueOptions{}) {
		return nil, errNotInMemory
	}
	ctx, halt := context.WithCancel(context.Background())
	p := &memoryPull{
		q: b.queue(route.Channel), channel: route.Channel, view: view.ForRoute(route), hold: hold, receiver: r,
		awake: make(chan struct{}, 1), halt: halt, halted: make(chan struct{}),
	}
	p.q.mu.Lock()
	p.q.pulls = append(p.q.pulls, p)
	p.q.mu.Unlock()
	go p.run(ctx)
	return p, nil
}

// run delivers while there is credit, and gives back what was held too long.
func (p *memoryPull) run(ctx context.Context) {
	defer close(p.halted)
	ticker := time.NewTicker(p.hold.CheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.awake:
		case now := <-ticker.C:
			_, expired := p.receiver.CheckUnacked(now)
			for _, d := range expired {
				_ = p.q.b.Nack(d, p.hold.RedeliveryDelay(d)) // Never fails.
			}
		}
		for ctx.Err() == nil && p.deliver() {
		}
	}
}

// deliver hands over one message. false: there is none, or no room for it.
func (p *memoryPull) deliver() bool {
	if messages, octets := p.receiver.Credit(0); messages <= 0 || octets <= 0 {
		return false
	}
	m, ok := p.q.take()
	if !ok {
		return false
	}
	destination, _ := p.view.DestinationFor(p.q.b.router, m.Subject) // A queue has one name.
	tail := message.AppendTail(nil, p.view.Version, destination, m.Msg, &m.Metadata)
	d := stream.Delivery{Reply: p.channel, Sequence: m.Sequence, Count: m.DeliveryCount, Size: len(m.Data)}
	if !p.receiver.DeliverQueue(tail, d) {
		p.q.returned(m.Sequence) // Flagged when it comes again, though nobody saw it.
		return false
	}
	return true
}

func (p *memoryPull) Halt() { p.halt() }

func (p *memoryPull) Halted() <-chan struct{} { return p.halted }

func (p *memoryPull) Wake() {
	select {
	case p.awake <- struct{}{}:
	default:
	}
}

func (p *memoryPull) Stop(held func() []stream.Delivery) {
	p.halt()
	<-p.halted
	p.q.mu.Lock()
	p.q.pulls = slices.DeleteFunc(p.q.pulls, func(other *memoryPull) bool { return other == p })
	p.q.mu.Unlock()
	_ = p.q.b.Requeue(held()) // Never fails.
}
