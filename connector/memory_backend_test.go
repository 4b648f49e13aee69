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
	"github.com/natstomp/natstomp/bridge/backup"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/router"
)

// errUnsupportedInMemory is returned for features that MemoryBackend lacks. A test that uses such a feature needs NATS.
var errUnsupportedInMemory = errors.New("the backend in memory does not do this")

// MemoryBackend is a backend without NATS, for tests of session behavior. It implements topics and queues, and encodes
// messages as the real backend does. All operations except queue deliveries are synchronous.
//
// Features that depend on JetStream are missing. The methods for request-reply and stored topics are not implemented
// and panic when called.
type MemoryBackend struct {
	backend.Backend
	router *router.Router

	// OnQueueSend lets a test control when a SEND to a queue completes. If it is not nil, it is called for each such
	// SEND, and the SEND stays unconfirmed until the test calls done.
	OnQueueSend func(channel string, done func(error))

	mu                 sync.Mutex
	topicSubscriptions []*memoryTopicSubscription // Guarded by mu.
	queues             map[string]*memoryQueue    // Guarded by mu. The key is the channel.
}

// StartInMemory starts a server on a MemoryBackend, without NATS or listeners. Clients connect through Admit. The stop
// function closes all sessions and waits for their goroutines.
func StartInMemory(cfg Config) (s *Server, b *MemoryBackend, stop func() error, err error) {
	if s, err = New(cfg); err != nil {
		return nil, nil, nil, err
	}
	b = &MemoryBackend{router: s.env.Router, queues: make(map[string]*memoryQueue)}
	s.env.Backend, s.stopBackgroundTasks = b, func() {}
	s.natsInitialized.Store(true)
	s.backups = new(backup.Node)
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

func (*MemoryBackend) Ready() error { return nil }

func (*MemoryBackend) Durability() string { return "memory" }

func (*MemoryBackend) CheckSize(bridge.Send) error { return nil }

func (*MemoryBackend) DeadLetterTarget(source router.Route) (string, bool) {
	return "", !source.IsDeadLetterQueue()
}

// WasCommitted always fails as if NATS were unavailable.
func (*MemoryBackend) WasCommitted(string) (bool, error) { return false, nats.ErrDisconnected }

func (*MemoryBackend) WaitForStoredTopics() error { return nil }

func (*MemoryBackend) WaitForStoreRoom(router.Route, string, int) error { return nil }

func (*MemoryBackend) ResolveQueue(route router.Route) router.Route { return route }

func (*MemoryBackend) IsStored(route router.Route) bool { return route.Pattern == router.Queues }

func (b *MemoryBackend) SendQueue(s bridge.Send, done func(error)) {
	b.Commit(transaction.Transaction{Sends: []bridge.Send{s}}, done)
}

func (b *MemoryBackend) Commit(tx transaction.Transaction, done func(error)) {
	sends := tx.Sends
	for _, s := range sends {
		if o := s.Options; tx.HasAcks || s.Route.Pattern != router.Queues || o.Delay > 0 || o.TTL > 0 || o.Expires > 0 || o.DedupID != "" {
			done(errUnsupportedInMemory)
			return
		}
	}
	for _, s := range sends {
		b.queue(s.Route.Channel).enqueue(newNATSMessage(s.Route.Subject, s.Headers, s.Body))
	}
	if b.OnQueueSend != nil {
		b.OnQueueSend(sends[0].Route.Channel, done)
		return
	}
	done(nil)
}

// newNATSMessage builds a NATS message. It copies the headers and body, because the caller may reuse them.
func newNATSMessage(subject string, headers []frame.Header, body []byte) *nats.Msg {
	return &nats.Msg{Subject: subject, Header: message.ToNATSHeader(headers), Data: slices.Clone(body)}
}

// memoryTopicSubscription is a subscription to a topic of a MemoryBackend.
type memoryTopicSubscription struct {
	backend      *MemoryBackend
	subject      string
	deliveryOpts message.DeliveryOptions
	receiver     topic.Receiver
}

func (b *MemoryBackend) SubscribeTopic(req topic.SubscribeRequest) backend.TopicSubscription {
	t := &memoryTopicSubscription{b, req.Route.Subject, req.DeliveryOptions.ForRoute(req.Route), req.Receiver}
	if req.Group != "" {
		req.OnSubscribed(errUnsupportedInMemory)
		return t
	}
	b.mu.Lock()
	b.topicSubscriptions = append(b.topicSubscriptions, t)
	b.mu.Unlock()
	req.OnSubscribed(nil)
	return t
}

func (*memoryTopicSubscription) IsOrderedBeforeSends() bool { return true }

func (t *memoryTopicSubscription) Close() {
	t.backend.mu.Lock()
	defer t.backend.mu.Unlock()
	t.backend.topicSubscriptions = slices.DeleteFunc(t.backend.topicSubscriptions, func(other *memoryTopicSubscription) bool { return other == t })
}

// matchesSubject reports whether subject matches filter, which may contain the NATS wildcards * and >.
func matchesSubject(filter, subject string) bool {
	for {
		filterToken, filterRest, filterHasMore := strings.Cut(filter, ".")
		subjectToken, subjectRest, subjectHasMore := strings.Cut(subject, ".")
		switch {
		case filterToken == ">":
			return true
		case filterToken != "*" && filterToken != subjectToken || filterHasMore != subjectHasMore:
			return false
		case !filterHasMore:
			return true
		}
		filter, subject = filterRest, subjectRest
	}
}

// memorySender publishes to the topics of a MemoryBackend. It does not implement the Sender methods for requests and
// replies, which panic when called.
type memorySender struct {
	backend.Sender
	backend *MemoryBackend
}

func (b *MemoryBackend) NewSender() backend.Sender { return memorySender{backend: b} }

func (s memorySender) Flush(done func(error)) { done(nil) }

func (s memorySender) SendTopic(route router.Route, headers []frame.Header, body []byte, origin string, done func(error)) error {
	m := newNATSMessage(route.Subject, headers, body)
	s.backend.mu.Lock()
	topics := slices.Clone(s.backend.topicSubscriptions)
	s.backend.mu.Unlock()
	for _, t := range topics {
		if !matchesSubject(t.subject, m.Subject) || !message.MatchesSelector(t.deliveryOpts.Selector, t.deliveryOpts.Defaults, m, new(message.ArrivedNow())) {
			continue
		}
		if destination, ok := t.deliveryOpts.DestinationFor(s.backend.router, m.Subject); ok {
			t.receiver.DeliverTopic(message.AppendFrameTail(nil, &t.deliveryOpts, destination, m, new(message.ArrivedNow())), true, origin)
		}
	}
	if done != nil {
		done(nil)
	}
	return nil
}

// memoryQueue holds the messages of a queue with their delivery state, and the queue's subscriptions.
type memoryQueue struct {
	backend *MemoryBackend

	mu            sync.Mutex
	lastSequence  uint64                     // Guarded by mu. The sequence number of the newest message.
	messages      []*memoryMessage           // Guarded by mu. Ordered by sequence number.
	subscriptions []*memoryQueueSubscription // Guarded by mu.
}

type memoryMessage struct {
	*nats.Msg
	message.Metadata
	inFlight bool // The message is unacked, or is waiting for its redelivery delay.
}

func (b *MemoryBackend) queue(channel string) *memoryQueue {
	b.mu.Lock()
	defer b.mu.Unlock()
	q, ok := b.queues[channel]
	if !ok {
		q = &memoryQueue{backend: b}
		b.queues[channel] = q
	}
	return q
}

func (q *memoryQueue) enqueue(m *nats.Msg) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.lastSequence++
	q.messages = append(q.messages, &memoryMessage{Msg: m, Metadata: message.Metadata{Sequence: q.lastSequence, Timestamp: time.Now().UnixMilli()}})
	q.wakeSubscriptions()
}

// wakeSubscriptions makes all subscriptions check for messages. The caller must hold q.mu.
func (q *memoryQueue) wakeSubscriptions() {
	for _, p := range q.subscriptions {
		p.Wake()
	}
}

// takeNext marks the first available message as in flight and returns a copy. If there is none, ok is false.
func (q *memoryQueue) takeNext() (m memoryMessage, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, m := range q.messages {
		if !m.inFlight {
			m.inFlight = true
			m.DeliveryCount++
			m.Redelivered = m.DeliveryCount > 1
			return *m, true
		}
	}
	return memoryMessage{}, false
}

// remove deletes an acked message.
func (q *memoryQueue) remove(sequence uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.messages = slices.DeleteFunc(q.messages, func(m *memoryMessage) bool { return m.Sequence == sequence })
}

// requeue makes a message available for delivery again.
func (q *memoryQueue) requeue(sequence uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, m := range q.messages {
		if m.Sequence == sequence {
			m.inFlight = false
		}
	}
	q.wakeSubscriptions()
}

// MemoryBackend stores the name of a delivery's queue in Delivery.Reply. Methods such as Ack use that field to find the
// queue.

func (b *MemoryBackend) Ack(d stream.Delivery) error {
	b.queue(d.Reply).remove(d.Sequence)
	return nil
}

func (b *MemoryBackend) Nack(d stream.Delivery, delay time.Duration) error {
	if delay > 0 {
		time.AfterFunc(delay, func() { b.queue(d.Reply).requeue(d.Sequence) })
		return nil
	}
	b.queue(d.Reply).requeue(d.Sequence)
	return nil
}

func (b *MemoryBackend) ConfirmAck(deliveries []stream.Delivery, done func(error)) {
	for _, d := range deliveries {
		_ = b.Ack(d) // Never fails.
	}
	done(nil)
}

func (b *MemoryBackend) ConfirmNack(deliveries []stream.Delivery, delay func(stream.Delivery) time.Duration, done func(error)) {
	for _, d := range deliveries {
		_ = b.Nack(d, delay(d)) // Never fails.
	}
	done(nil)
}

func (b *MemoryBackend) Requeue(deliveries []stream.Delivery) error {
	for _, d := range deliveries {
		_ = b.Nack(d, 0) // Never fails.
	}
	return nil
}

// memoryQueueSubscription is a subscription to a memoryQueue.
type memoryQueueSubscription struct {
	queue            *memoryQueue
	channel          string
	deliveryOpts     message.DeliveryOptions
	ackTimeoutPolicy stream.AckTimeoutPolicy
	receiver         stream.Receiver
	wakeup           chan struct{}
	cancel           func()
	done             chan struct{}
}

func (b *MemoryBackend) SubscribeQueue(req queue.SubscribeRequest) (backend.Pull, error) {
	if req.Arguments != nil {
		return nil, errUnsupportedInMemory
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &memoryQueueSubscription{
		queue: b.queue(req.Route.Channel), channel: req.Route.Channel, deliveryOpts: req.DeliveryOptions.ForRoute(req.Route),
		ackTimeoutPolicy: req.AckTimeout, receiver: req.Receiver, wakeup: make(chan struct{}, 1), cancel: cancel, done: make(chan struct{}),
	}
	p.queue.mu.Lock()
	p.queue.subscriptions = append(p.queue.subscriptions, p)
	p.queue.mu.Unlock()
	go p.run(ctx)
	return p, nil
}

// run delivers messages while the receiver has credit, and requeues messages whose ack timeout has expired.
func (p *memoryQueueSubscription) run(ctx context.Context) {
	defer close(p.done)
	ticker := time.NewTicker(p.ackTimeoutPolicy.CheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.wakeup:
		case now := <-ticker.C:
			_, expired := p.receiver.CheckAckTimeouts(now)
			for _, d := range expired {
				_ = p.queue.backend.Nack(d, p.ackTimeoutPolicy.RedeliveryDelay(d)) // Never fails.
			}
		}
		for ctx.Err() == nil && p.deliverNext() {
		}
	}
}

// deliverNext delivers one message. It returns false if the queue is empty or the receiver cannot accept a message.
func (p *memoryQueueSubscription) deliverNext() bool {
	if messageCredit, byteCredit := p.receiver.Credit(0); messageCredit <= 0 || byteCredit <= 0 {
		return false
	}
	m, ok := p.queue.takeNext()
	if !ok {
		return false
	}
	destination, _ := p.deliveryOpts.DestinationFor(p.queue.backend.router, m.Subject) // This cannot fail, as queues have no wildcards.
	encodedMessage := message.AppendFrameTail(nil, &p.deliveryOpts, destination, m.Msg, &m.Metadata)
	d := stream.Delivery{Reply: p.channel, Sequence: m.Sequence, Count: m.DeliveryCount, Size: len(m.Data)}
	if !p.receiver.DeliverQueue(encodedMessage, d) {
		// The subscription refused the message, so requeue it. The next delivery is marked as redelivered, although no
		// client has seen the message.
		p.queue.requeue(m.Sequence)
		return false
	}
	return true
}

func (p *memoryQueueSubscription) Halt() { p.cancel() }

func (p *memoryQueueSubscription) Halted() <-chan struct{} { return p.done }

func (p *memoryQueueSubscription) Wake() {
	select {
	case p.wakeup <- struct{}{}:
	default:
	}
}

func (p *memoryQueueSubscription) Stop(listUnacked func() []stream.Delivery) {
	p.cancel()
	<-p.done
	p.queue.mu.Lock()
	p.queue.subscriptions = slices.DeleteFunc(p.queue.subscriptions, func(other *memoryQueueSubscription) bool { return other == p })
	p.queue.mu.Unlock()
	_ = p.queue.backend.Requeue(listUnacked()) // Never fails.
}
