package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// ErrNotDispatchable means that a subscription needs a dispatcher, but its destination is bound to a consumer that
// limits the number of deliveries.
var ErrNotDispatchable = errors.New("selectors, priorities and exclusive consumers need a consumer without max_deliver")

// SubscribeRequest describes a subscription to a queue, or to another destination that is bound to a consumer.
type SubscribeRequest struct {
	Route           router.Route
	DeliveryOptions message.DeliveryOptions
	// MaxUnacked is the maximum number of messages that are outstanding at any time.
	MaxUnacked int
	AckTimeout stream.AckTimeoutPolicy
	// ConnID identifies the client's connection. Only session queues need it.
	ConnID string
	// Arguments, if not nil, configure the queue if this subscription creates it.
	Arguments *ArgumentsRequest
	// Owner owns the queue if this subscription creates it (see package share). It may be empty.
	Owner    string
	Receiver stream.Receiver
}

// Subscribe starts delivering the messages of a queue. It blocks while the queue is created, if necessary. The caller
// must call Stop on the subscription.
func (m *Manager) Subscribe(req SubscribeRequest) (*stream.Subscription, error) {
	route := req.Route
	options := stream.SubscribeOptions{DeliveryOptions: req.DeliveryOptions.ForRoute(route), MaxOutstanding: req.MaxUnacked, AckTimeout: req.AckTimeout}
	if route.Binding != nil {
		consumer, info, err := m.cfg.Streams.BoundConsumer(route.Binding)
		if err != nil {
			return nil, err
		}
		if route.Pattern == router.Queues {
			m.cfg.Settings(route.Channel).ApplyToSubscription(&options)
			// A dispatcher requeues messages that no client has seen, which would use up a limit on deliveries.
			consumer.IsDispatchable = info.Config.MaxDeliver <= 0
		}
		if options.RequiresDispatcher() && !consumer.IsDispatchable {
			return nil, fmt.Errorf("binding for %s: %w", route.Binding.Destination, ErrNotDispatchable)
		}
		return consumer.Subscribe(options, req.Receiver)
	}
	q, err := m.addSubscription(route, req.Owner, req.Arguments, true)
	if err != nil {
		return nil, err
	}
	options.DeliveryOptions.MaxPriority = max(req.DeliveryOptions.MaxPriority, q.arguments.Load().MaxPriority)
	q.settings.ApplyToSubscription(&options)
	options.OnStopped = func() { m.removeSubscription(q) }
	s, err := q.consumer.Subscribe(options, req.Receiver)
	if err != nil {
		m.removeSubscription(q)
	}
	return s, err
}

// ApplyToSubscription adds the settings that concern the dispatcher to the options of a subscription.
func (s Settings) ApplyToSubscription(options *stream.SubscribeOptions) {
	delivery := &options.DeliveryOptions
	options.IsDispatched = s.IsPrioritized
	delivery.IsExclusive = delivery.IsExclusive || s.IsExclusive
	delivery.MaxPriority = cmp.Or(s.MaxPriority, delivery.MaxPriority)
}

// addSubscription returns the route's queue, creating it if necessary, and counts one more subscription on it. The
// caller must call removeSubscription afterwards. isForConsumer is false if the caller only keeps the queue in use.
func (m *Manager) addSubscription(route router.Route, owner string, request *ArgumentsRequest, isForConsumer bool) (*queue, error) {
	for {
		q, err := m.getOrCreateQueue(route, owner, request, isForConsumer)
		if err != nil {
			return nil, err
		}
		if !q.stream.PublishWindow.AddSubscription() {
			continue // The queue was deleted after the lookup, so look it up again.
		}
		if err = m.announceQueueUse(q); err == nil && isForConsumer {
			err = m.applyAutoDelete(q)
		}
		if err != nil {
			m.removeSubscription(q)
			return nil, err
		}
		m.trim(q)
		return q, nil
	}
}

// announceQueueUse shows the other nodes that this node uses the queue, by subscribing to a NATS subject that they
// check before they delete the queue. Another node may have begun the deletion just before. After subscribing,
// announceQueueUse therefore checks that the queue exists, and recreates it if necessary.
func (m *Manager) announceQueueUse(q *queue) error {
	isFirstUse, err := m.usageTracker.update(q.stream)
	if err != nil || !isFirstUse {
		return err
	}
	if err := m.cfg.Broker.ControlConn.FlushTimeout(stream.APITimeout); err != nil {
		return err
	}
	return m.cfg.Streams.Retry(q.stream.EnsureExists)
}

// applyAutoDelete makes an auto-delete queue expire after it has been unused for its delay, by storing that
// duration in the stream's metadata. It is called on SUBSCRIBE, because the delay applies only to queues that
// have had a subscription.
func (m *Manager) applyAutoDelete(q *queue) error {
	expiryMillis := q.autoDeleteDelay(q.arguments.Load().Arguments).Milliseconds()
	if requestedMillis := q.requestedExpiryMillis.Load(); expiryMillis == 0 || requestedMillis > 0 && requestedMillis <= expiryMillis {
		return nil
	}
	return m.cfg.Streams.Retry(func(ctx context.Context) error {
		info, err := m.cfg.Locker.UpdateStream(ctx, q.stream.Name, func(_ *jetstream.StreamInfo, cfg *jetstream.StreamConfig) error {
			// Set no expiry on a stream that natstomp did not create, because natstomp never deletes such a stream.
			if ChannelOfStream(cfg) == q.channel {
				cfg.Metadata[expiryMetadataKey] = strconv.FormatInt(expiryMillis, 10)
			}
			return nil
		})
		if err == nil {
			q.loadExpiry(info.Config.Metadata)
		}
		return err
	})
}

// removeSubscription undoes one call of addSubscription. After the last local subscription, this node stops telling
// other nodes that it uses the queue.
func (m *Manager) removeSubscription(q *queue) {
	q.activity.markUsed()
	if q.stream.PublishWindow.RemoveSubscription(); !q.stream.PublishWindow.IsUnused() {
		return
	}
	_, err := m.usageTracker.update(q.stream)
	m.requestSweep(q) // The requeued messages may have expired.
	if err == nil && q.idleExpiry() > 0 {
		err = m.usageTracker.announceUse(q.channel)
	}
	if err != nil {
		m.cfg.Logger.Debug("failed to notify other nodes that a queue is no longer in use", "stream", q.stream.Name, "err", err)
	}
}

// BrowseRequest describes a subscription that reads a queue without consuming it.
type BrowseRequest struct {
	Route router.Route
	// Start selects the messages from Start.Sequence on, or the newest Start.Count messages.
	Start stream.StartPosition
	// Limit is the maximum number of messages to deliver. 0 means all.
	Limit           int
	DeliveryOptions message.DeliveryOptions
	Receiver        stream.BrowseReceiver
}

// Browse delivers copies of the messages that are now in a queue or a session queue. A queue that does not exist
// appears empty and is not created. The caller must call Stop on the result.
func (m *Manager) Browse(req BrowseRequest) (*stream.Browser, error) {
	route := req.Route
	cfg := stream.BrowseConfig{
		Client: m.cfg.Streams, Stream: StreamName(route.Channel), Filters: []string{route.Subject}, Limit: req.Limit,
		FirstSequence: req.Start.Sequence, NewestCount: req.Start.Count, DeliveryOptions: req.DeliveryOptions.ForRoute(route), Receiver: req.Receiver,
	}
	if route.IsSessionQueue {
		cfg.Stream = sessionqueue.StreamName
	}
	if route.Binding == nil {
		m.trim(m.table.get(route.Channel))
		return stream.Browse(cfg)
	}
	consumer, info, err := m.cfg.Streams.BoundConsumer(route.Binding)
	if err != nil {
		return nil, err
	}
	cfg.Stream, cfg.FirstSequence, cfg.Filters = consumer.Source.Name, max(req.Start.Sequence, info.AckFloor.Stream+1), stream.Filters(info.Config)
	if cfg.Filters[0] == "" {
		cfg.Filters = []string{">"}
	}
	return stream.Browse(cfg)
}
