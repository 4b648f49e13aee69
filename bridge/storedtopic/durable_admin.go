package storedtopic

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
)

// attach notes that a client of this node is attached to a subscription, until the caller calls detach. Neither call
// blocks, and further calls of detach do nothing.
func (m *Manager) attach(key DurableKey) (detach func()) {
	m.addClients(key, 1)
	return sync.OnceFunc(func() { m.addClients(key, -1) })
}

func (m *Manager) addClients(key DurableKey, delta int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.clientCounts[key] += delta; m.clientCounts[key] == 0 {
		delete(m.clientCounts, key)
	}
}

// AttachedDurables returns the subscriptions that clients of this node are attached to.
func (m *Manager) AttachedDurables() []DurableKey {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Collect(maps.Keys(m.clientCounts))
}

// LookUpDurable returns the first subscription whose key matches, or ErrNoDurable.
func (m *Manager) LookUpDurable(ctx context.Context, matches func(DurableKey) bool) (Durable, error) {
	for _, streamName := range m.streamNames {
		names, err := m.cfg.Broker.ConsumerNames(ctx, streamName)
		if isNotFound(err) {
			continue
		} else if err != nil {
			return Durable{}, err
		}
		for _, name := range names {
			if key := (DurableKey{streamName, name}); matches(key) {
				return m.fetchDurableState(ctx, key)
			}
		}
	}
	return Durable{}, ErrNoDurable
}

func isNotFound(err error) bool {
	return errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrConsumerNotFound) || errors.Is(err, jetstream.ErrMsgNotFound)
}

// fetchDurableState returns the current state of one subscription.
func (m *Manager) fetchDurableState(ctx context.Context, key DurableKey) (Durable, error) {
	c, err := m.cfg.Broker.JS.Consumer(ctx, key.Stream, key.Consumer)
	if err != nil {
		return Durable{}, consumerError("reading", key, err)
	}
	s, ok := m.cfg.durableOf(c.CachedInfo())
	if !ok {
		return Durable{}, ErrNoDurable
	}
	s.OldestMessageAt, _, err = m.fetchOldestMessageTime(ctx, &s)
	return s, err
}

// consumerError returns ErrNoDurable if err says that the consumer is gone, and otherwise adds context to err.
func consumerError(action string, key DurableKey, err error) error {
	switch {
	case err == nil:
		return nil
	case isNotFound(err):
		return ErrNoDurable
	}
	return fmt.Errorf("%s consumer %s of stream %s: %w", action, key.Consumer, key.Stream, err)
}

// BrowseDurable delivers the backlog of s to r without consuming it, and skips the messages that the subscription would
// skip. JetStream does not tell which messages were acked out of order. Those are delivered too.
// Messages before firstSeq are skipped. The caller must call Stop on the result.
func (m *Manager) BrowseDurable(s *Durable, firstSeq uint64, opts message.DeliveryOptions, r stream.BrowseReceiver) (_ *stream.Browser, err error) {
	if opts.Selector, err = selector.Parse(s.Selector); err != nil {
		return nil, fmt.Errorf("parsing the selector of consumer %s: %w", s.Consumer, err)
	}
	if opts.UseDotSeparator = true; !s.Topic.Wildcard {
		opts.Destination = s.Destination()
	}
	return stream.Browse(stream.BrowseConfig{
		Client: m.cfg.Streams, Router: m.cfg.Router, Stream: s.Stream, Consumer: s.Consumer, Filters: s.filters, FirstSequence: max(s.firstSeq, firstSeq),
		DeliveryOptions: opts.ForRoute(s.Topic), Receiver: r,
	})
}

// Destination returns the destination that clients subscribe to. If there is none (see Topic), it returns the NATS
// subject.
func (s *Durable) Destination() string {
	switch {
	case s.IsVirtualQueue:
		return router.Route{Pattern: router.Queues, Channel: s.Name}.DottedDestination()
	case s.Topic == router.Route{}:
		return s.filters[0]
	}
	return s.Topic.DottedDestination()
}

// describe names s in a warning.
func (s *Durable) describe() string {
	if s.IsVirtualQueue {
		return fmt.Sprintf("the virtual-topic queue %.100q", s.Name)
	}
	return fmt.Sprintf("the subscription %.60q to %.100q", s.Name, s.Destination())
}

// IncludesParent reports whether a subscription to "a.>" also receives the messages of "a".
func (s *Durable) IncludesParent() bool { return len(s.filters) > 1 }

// PurgeDurable discards the backlog of s, including the messages that clients have not acked yet. Other subscriptions
// keep their messages. See purgeConsumer for lastSeq and timeLimit. PurgeDurable returns ErrNoDurable if s was deleted.
func (m *Manager) PurgeDurable(ctx context.Context, s *Durable, lastSeq uint64, timeLimit time.Duration) (PurgeResult, error) {
	// A dispatcher holds messages in memory, and would deliver them although they were acked.
	flush := func(pause time.Duration) error {
		if !s.IsVirtualQueue {
			return nil
		}
		return m.cfg.Dispatch.Flush(context.WithoutCancel(ctx), s.Stream, s.Consumer, pause)
	}
	if err := flush(timeLimit); err != nil {
		return PurgeResult{}, err
	}
	result, err := purgeConsumer(m.cfg.Broker, m.cfg.Streams, s.Stream, s.Consumer, lastSeq, timeLimit)
	if result.Count > 0 {
		err = errors.Join(err, m.cfg.Broker.SaveAcks(context.WithoutCancel(ctx), s.Stream, s.Consumer))
	}
	return result, errors.Join(consumerError("purging", s.DurableKey, err), flush(0))
}

// RemoveDurable deletes s and its backlog, or returns ErrNoDurable. Attached clients receive an ERROR.
func (m *Manager) RemoveDurable(ctx context.Context, s *Durable) error {
	if s.IsVirtualQueue { // A dispatcher outlives its last consumer. Flush stops it.
		if err := m.cfg.Dispatch.Flush(ctx, s.Stream, s.Consumer, 0); err != nil {
			return err
		}
	}
	if err := m.cfg.Broker.JS.DeleteConsumer(ctx, s.Stream, s.Consumer); err != nil {
		return consumerError("deleting", s.DurableKey, err)
	}
	if s.Stream == durableTopicsStreamName {
		m.schedulePruneSubjects()
	}
	return nil
}
