package durable

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/backlog"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/dispatch"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
)

// ErrNotFound means that the subscription does not exist.
var ErrNotFound = errors.New("subscription not found")

// Config configures a Manager. All fields are required.
type Config struct {
	Broker   *broker.Broker
	Router   *router.Router
	Streams  *stream.Client
	Dispatch *dispatch.Node
	// TopicStreams names the streams in which natstomp stores /topic destinations, and StoreStream the stream behind
	// /topic-store. They need not exist. Router names the streams that topics are bound to.
	TopicStreams []string
	StoreStream  string
	// AfterDelete is called with the stream from which Delete has deleted a subscription. It must not block.
	AfterDelete func(streamName string)
}

// Manager provides access to the durable subscriptions of all nodes. Its methods are safe for concurrent use.
type Manager struct {
	cfg         Config
	streamNames []string // all streams that can have subscriptions
	lister      lister

	mu           sync.Mutex
	clientCounts map[Key]int // guarded by mu; the attached clients of this node
}

// New returns a Manager. It does not contact NATS.
func New(cfg Config) *Manager {
	names := slices.Concat(cfg.TopicStreams, []string{cfg.StoreStream}, cfg.Router.BoundTopicStreams())
	slices.Sort(names)
	return &Manager{
		cfg: cfg, streamNames: slices.Compact(names), clientCounts: map[Key]int{},
		lister: lister{semaphore: make(chan struct{}, 1), oldest: map[backlogStart]oldestMessage{}},
	}
}

// Attach notes that a client of this node is attached to a subscription, until the caller calls detach. Neither call
// blocks, and further calls of detach do nothing.
func (m *Manager) Attach(key Key) (detach func()) {
	m.addClients(key, 1)
	return sync.OnceFunc(func() { m.addClients(key, -1) })
}

func (m *Manager) addClients(key Key, delta int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.clientCounts[key] += delta; m.clientCounts[key] == 0 {
		delete(m.clientCounts, key)
	}
}

// AttachedKeys returns the subscriptions that clients of this node are attached to.
func (m *Manager) AttachedKeys() []Key {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Keys(m.clientCounts))
}

// Find returns the first subscription whose key matches, or ErrNotFound.
func (m *Manager) Find(ctx context.Context, matches func(Key) bool) (Subscription, error) {
	for _, streamName := range m.streamNames {
		names, err := m.cfg.Broker.ConsumerNames(ctx, streamName)
		if isNotFound(err) {
			continue
		} else if err != nil {
			return Subscription{}, err
		}
		for _, name := range names {
			if key := (Key{streamName, name}); matches(key) {
				return m.fetch(ctx, key)
			}
		}
	}
	return Subscription{}, ErrNotFound
}

func isNotFound(err error) bool {
	return errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrConsumerNotFound) || errors.Is(err, jetstream.ErrMsgNotFound)
}

// fetch returns the current state of one subscription.
func (m *Manager) fetch(ctx context.Context, key Key) (Subscription, error) {
	c, err := m.cfg.Broker.JS.Consumer(ctx, key.Stream, key.Consumer)
	if err != nil {
		return Subscription{}, consumerError("reading", key, err)
	}
	s, ok := m.newSubscription(c.CachedInfo())
	if !ok {
		return Subscription{}, ErrNotFound
	}
	s.OldestMessageAt, _, err = m.fetchOldestMessageTime(ctx, &s)
	return s, err
}

// consumerError returns ErrNotFound if err says that the consumer is gone, and otherwise adds context to err.
func consumerError(action string, key Key, err error) error {
	switch {
	case err == nil:
		return nil
	case isNotFound(err):
		return ErrNotFound
	}
	return fmt.Errorf("%s consumer %s of stream %s: %w", action, key.Consumer, key.Stream, err)
}

// Browse delivers the backlog of s to r without consuming it, and skips the messages that the subscription would skip.
// JetStream does not tell which messages were acked out of order. Those are delivered too.
// The caller must call Stop on the result.
func (m *Manager) Browse(s *Subscription, opts message.DeliveryOptions, r stream.BrowseReceiver) (_ *stream.Browser, err error) {
	if opts.Selector, err = selector.Parse(s.Selector); err != nil {
		return nil, fmt.Errorf("parsing the selector of consumer %s: %w", s.Consumer, err)
	}
	if opts.UseDotSeparator = true; !s.Topic.Wildcard {
		opts.Destination = s.Destination()
	}
	return stream.Browse(stream.BrowseConfig{
		Client: m.cfg.Streams, Broker: m.cfg.Broker, Router: m.cfg.Router, Stream: s.Stream, Filters: s.filters, FirstSequence: s.firstSeq,
		DeliveryOptions: opts.ForRoute(s.Topic), Receiver: r,
	})
}

// Destination returns the destination that clients subscribe to. If there is none (see Topic), it returns the NATS
// subject.
func (s *Subscription) Destination() string {
	switch {
	case s.IsVirtualQueue:
		return router.Route{Pattern: router.Queues, Channel: s.Name}.DottedDestination()
	case s.Topic == router.Route{}:
		return s.filters[0]
	}
	return s.Topic.DottedDestination()
}

// Purge discards the backlog of s, including the messages that clients have not acked yet. Other subscriptions keep
// their messages. See backlog.Purge for lastSeq and timeLimit. Purge returns ErrNotFound if s was deleted.
func (m *Manager) Purge(ctx context.Context, s *Subscription, lastSeq uint64, timeLimit time.Duration) (backlog.PurgeResult, error) {
	// A dispatcher holds messages in memory, and would deliver them although they were acked.
	flush := func(pause time.Duration) error {
		if !s.IsVirtualQueue {
			return nil
		}
		return m.cfg.Dispatch.Flush(context.WithoutCancel(ctx), s.Stream, s.Consumer, pause)
	}
	if err := flush(timeLimit); err != nil {
		return backlog.PurgeResult{}, err
	}
	result, err := backlog.Purge(m.cfg.Broker, m.cfg.Streams, s.Stream, s.Consumer, lastSeq, timeLimit)
	return result, errors.Join(consumerError("purging", s.Key, err), flush(0))
}

// Delete deletes s and its backlog, or returns ErrNotFound. Attached clients receive an ERROR.
func (m *Manager) Delete(ctx context.Context, s *Subscription) error {
	if s.IsVirtualQueue { // A dispatcher outlives its last consumer. Flush stops it.
		if err := m.cfg.Dispatch.Flush(ctx, s.Stream, s.Consumer, 0); err != nil {
			return err
		}
	}
	if err := m.cfg.Broker.JS.DeleteConsumer(ctx, s.Stream, s.Consumer); err != nil {
		return consumerError("deleting", s.Key, err)
	}
	m.cfg.AfterDelete(s.Stream)
	return nil
}
