package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/singleflight"

	"github.com/natstomp/natstomp/bridge/durable"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queueargs"
	"github.com/natstomp/natstomp/bridge/queuelength"
	"github.com/natstomp/natstomp/bridge/queuetable"
	"github.com/natstomp/natstomp/bridge/queueusage"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// maxWaitingPulls is the maximum number of open pull requests on a consumer. It is higher than any realistic number
	// of subscriptions.
	maxWaitingPulls = 65_536
	// DeadLetterPrefix is the prefix of the channels of dead-letter queues.
	DeadLetterPrefix = router.DeadLetterPrefix
)

// ErrQueueLimit means that creating another queue would exceed QueueConfig.MaxQueues.
var ErrQueueLimit = queuetable.ErrLimit

// ErrStreamNameTaken means that a queue cannot be created because a different stream already has its stream's name.
var ErrStreamNameTaken = errors.New("stream name is already in use")

// queueManager tracks the queues known to this node, creates them on first use and deletes them when they expire.
type queueManager struct {
	b                    *Bridge
	table                *queuetable.Table[*queue]
	usageTracker         *queueusage.Tracker
	creationSingleflight singleflight.Group // merges concurrent attempts to create the same queue
	expiryLoopWG         sync.WaitGroup
	ctx                  context.Context // cancelled when this node should stop deleting queues
	stopDeletions        context.CancelFunc
}

// queue is the work-queue stream of one channel, with the durable consumer that all its subscriptions share.
type queue struct {
	stream   *stream.Stream
	channel  string
	subject  string
	consumer *stream.Consumer
	settings QueueSettings
	isReady  atomic.Bool // true if the queue's stream and consumer existed when last checked
	// owner holds a string: the owner in the stream's metadata, or the owner for whom the stream is being created.
	owner atomic.Value
	// creationCount and deletionCount are the numbers of goroutines that are creating and deleting the queue.
	creationCount, deletionCount atomic.Int32
	// requestedExpiryMillis is how long the queue may be unused before it is deleted, in milliseconds. The value comes
	// from a frame or from the stream's metadata. 0 means that no expiry was requested.
	requestedExpiryMillis atomic.Int64
	// requestedArguments are used to create or recreate the stream. The arguments field holds the values in effect,
	// which come only from the settings and the stream's metadata. Neither field is nil.
	requestedArguments atomic.Pointer[queueargs.Arguments]
	arguments          atomic.Pointer[loadedArguments]
	argumentsMu        sync.Mutex // serializes loadArguments
	meter              *queuelength.Meter
	trimmedAtBytes     atomic.Int64 // the value of PublishWindow.PublishedBytes at the last trim; -1 if a trim is due

	activity queueusage.Activity
}

func newQueueManager(b *Bridge) *queueManager {
	ctx, cancel := context.WithCancel(b.Streams.Lifetime())
	qm := &queueManager{b: b, ctx: ctx, stopDeletions: cancel}
	qm.table = queuetable.New(queuetable.Config[*queue]{
		MaxQueues: b.cfg.Queues.MaxQueues, UserShare: b.cfg.UserShare, Evict: qm.evictQueue, EvictionTimeout: b.cfg.PublishTimeout,
	})
	qm.usageTracker = queueusage.New(queueusage.Config{
		Broker: b.cfg.Broker, Streams: b.Streams, Locker: b.locker, DeletionTimeout: deletionTimeout,
		OnUsed: qm.handleUseByOtherNode, OnDeleted: qm.handleDeletionByOtherNode,
	})
	return qm
}

func (qm *queueManager) newQueue(channel, subject, owner string) *queue {
	st := stream.NewStream(qm.b.Streams, QueueStream(channel))
	q := &queue{
		stream:   st,
		channel:  channel,
		subject:  subject,
		settings: qm.b.cfg.Queues.Settings(channel),
		consumer: st.NewConsumer(stream.DurableName, jetstream.ConsumerConfig{AckWait: qm.b.cfg.Broker.AckWait()}, stream.ErrNoStream),
	}
	st.EnsureExists = func(ctx context.Context) error { return qm.createQueue(ctx, q) }
	st.IdleExpiry, st.HasSingleSubject = q.idleExpiry, true
	q.consumer.IsRecreatedWithStream, q.consumer.IsDispatchable = true, true
	q.meter = queuelength.New(queuelength.Config{Broker: qm.b.cfg.Broker, Stream: st.Name, Subject: subject, Arguments: q.settings.Arguments})
	qm.loadArguments(q, &jetstream.StreamInfo{})
	q.owner.Store(owner)
	q.activity.MarkUsed()
	return q
}

// EnsureQueue creates the route's queue and its consumer if they do not exist, and blocks until they do. A new queue
// belongs to owner, which may be empty (see package share). If there is no room for it, the error wraps ErrQueueLimit
// or share.ErrQueues.
func (b *Bridge) EnsureQueue(route router.Route, owner string) error {
	_, err := b.queues.getOrCreateQueue(route, owner, nil, false)
	return err
}

// QueueTotals returns this node's totals by channel. It omits bound queues, session queues and totals of zero.
func (b *Bridge) QueueTotals() map[string]stream.Totals {
	totals := make(map[string]stream.Totals)
	for _, q := range b.queues.table.All() {
		if t := q.stream.Totals(); t != (stream.Totals{}) {
			totals[q.channel] = t
		}
	}
	return totals
}

// CountRemoved adds the messages that an operator has removed from a queue to its totals.
func (b *Bridge) CountRemoved(channel string, count uint64) {
	if q := b.queues.table.Get(channel); q != nil {
		q.stream.CountRemoved(count)
	}
}

// getOrCreateQueue returns the route's queue. It blocks while the queue is created on NATS.
//
// If this call creates the queue, the queue gets the arguments of request, which may be nil. An existing queue keeps
// its arguments, because it may hold the messages of other clients.
func (qm *queueManager) getOrCreateQueue(route router.Route, owner string, request *queueargs.Request, isForConsumer bool) (*queue, error) {
	q, err := qm.lookupOrRegister(route, owner)
	if err != nil {
		return nil, err
	}
	if !q.isReady.Load() {
		err = qm.ensureExists(q, request, isForConsumer)
	}
	if err == nil && request != nil {
		qm.handleRepeatedArguments(q, request)
	}
	return q, err
}

// lookupOrRegister returns the queue object that this node keeps in memory for the route, and registers a new object if
// there is none. It does not create the queue on NATS. At a limit, it tries to make room by deleting an empty, unused
// queue.
func (qm *queueManager) lookupOrRegister(route router.Route, owner string) (*queue, error) {
	if q := qm.table.Get(route.Channel); q != nil {
		return q, nil
	}
	kind := queueKind(route.Channel, qm.b.cfg.Queues.Settings(route.Channel))
	if qm.b.cfg.Broker.IsShared() && qm.table.Share(kind, owner) > 0 {
		// Another node may have created the queue. Using it then needs no room in the owner's share.
		if s, err := qm.b.Streams.FindStream(QueueStream(route.Channel)); err == nil {
			qm.registerDiscovered(s.CachedInfo())
		} else if !errors.Is(err, jetstream.ErrStreamNotFound) {
			return nil, err
		}
	}
	return qm.table.GetOrAdd(qm.ctx, route.Channel, kind, owner, func() *queue { return qm.newQueue(route.Channel, route.Subject, owner) })
}

// ensureExists creates the queue's stream and consumer if they are missing. Concurrent callers share one attempt, and a
// new stream gets the arguments that the first of them passed.
func (qm *queueManager) ensureExists(q *queue, request *queueargs.Request, isForConsumer bool) error {
	q.creationCount.Add(1)
	defer q.creationCount.Add(-1)
	_, err, _ := qm.creationSingleflight.Do(q.stream.Name, func() (any, error) {
		if q.isReady.Load() {
			return nil, nil
		}
		q.requestArguments(cmp.Or(request, &queueargs.Request{}).Arguments, isForConsumer)
		return nil, qm.b.Streams.Retry(q.stream.EnsureExists)
	})
	if err != nil && !q.stream.IsKnownToExist() && q.stream.PublishWindow.MarkDeletedIfUnused() {
		qm.unregister(q) // The queue was never created, so it must not count towards QueueConfig.MaxQueues.
	}
	return err
}

// unregister removes q from this node's table of queues. The queue must no longer exist on NATS and must have no local
// subscriptions. Callers that still hold q will see that it is deleted and look the queue up again.
func (qm *queueManager) unregister(q *queue) {
	qm.table.Remove(q.channel, q)
	q.stream.SetDeleted()
}

// addSubscription returns the route's queue, creating it if necessary, and counts one more subscription on it. The
// caller must call removeSubscription afterwards. isForConsumer is false if the caller only keeps the queue in use.
func (qm *queueManager) addSubscription(route router.Route, opts QueueOptions, isForConsumer bool) (*queue, error) {
	for {
		q, err := qm.getOrCreateQueue(route, opts.Owner, opts.Arguments, isForConsumer)
		if err != nil {
			return nil, err
		}
		if !q.stream.PublishWindow.AddSubscription() {
			continue // The queue was deleted after the lookup, so look it up again.
		}
		if err = qm.announceQueueUse(q); err == nil && isForConsumer {
			err = qm.applyAutoDelete(q)
		}
		if err != nil {
			qm.removeSubscription(q)
			return nil, err
		}
		qm.trim(q)
		return q, nil
	}
}

// announceQueueUse shows the other nodes that this node uses the queue, by subscribing to a NATS subject that they
// check before they delete the queue. Another node may have begun the deletion just before. After subscribing,
// announceQueueUse therefore checks that the queue exists, and recreates it if necessary.
func (qm *queueManager) announceQueueUse(q *queue) error {
	isFirstUse, err := qm.usageTracker.Update(q.stream)
	if err != nil || !isFirstUse {
		return err
	}
	if err := qm.b.cfg.Broker.ControlConn.FlushTimeout(stream.APITimeout); err != nil {
		return err
	}
	return qm.b.Streams.Retry(q.stream.EnsureExists)
}

// applyAutoDelete makes an auto-delete queue expire after it has been unused for its delay, by storing that
// duration in the stream's metadata. It is called on SUBSCRIBE, because the delay applies only to queues that
// have had a subscription.
func (qm *queueManager) applyAutoDelete(q *queue) error {
	expiryMillis := q.autoDeleteDelay(q.arguments.Load().Arguments).Milliseconds()
	if requestedMillis := q.requestedExpiryMillis.Load(); expiryMillis == 0 || requestedMillis > 0 && requestedMillis <= expiryMillis {
		return nil
	}
	return qm.b.Streams.Retry(func(ctx context.Context) error {
		info, err := qm.b.UpdateStream(ctx, q.stream.Name, func(_ *jetstream.StreamInfo, cfg *jetstream.StreamConfig) error {
			// Set no expiry on a stream that natstomp did not create, because natstomp never deletes such a stream.
			if QueueChannel(cfg) == q.channel {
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
func (qm *queueManager) removeSubscription(q *queue) {
	q.activity.MarkUsed()
	if q.stream.PublishWindow.RemoveSubscription(); !q.stream.PublishWindow.IsUnused() {
		return
	}
	_, err := qm.usageTracker.Update(q.stream)
	if err == nil && q.idleExpiry() > 0 {
		err = qm.usageTracker.AnnounceUse(q.channel)
	}
	if err != nil {
		qm.b.log.Debug("failed to notify other nodes that a queue is no longer in use", "stream", q.stream.Name, "err", err)
	}
}

// QueueOptions holds the options of a SUBSCRIBE to a queue.
type QueueOptions struct {
	// Arguments, if not nil, configure the queue if this subscription creates it.
	Arguments *queueargs.Request
	// Owner owns the queue if this subscription creates it (see package share). It may be empty.
	Owner string
}

// SubscribeQueue starts delivering messages from the route's queue to r. It blocks while the queue is created, if
// necessary. At most maxUnacked messages are outstanding at any time. The caller must call Stop on the subscription.
func (b *Bridge) SubscribeQueue(route router.Route, deliveryOpts message.DeliveryOptions, maxUnacked int, ackTimeoutPolicy stream.AckTimeoutPolicy, opts QueueOptions, r stream.Receiver) (*stream.Subscription, error) {
	options := stream.SubscribeOptions{DeliveryOptions: deliveryOpts.ForRoute(route), MaxOutstanding: maxUnacked, AckTimeout: ackTimeoutPolicy}
	if route.Binding != nil {
		consumer, info, err := b.bindings.findConsumer(route.Binding)
		if err != nil {
			return nil, err
		}
		if route.Pattern == router.Queues {
			b.applyDispatchSettings(route.Channel, &options)
			// A dispatcher requeues messages that no client has seen, which would use up a limit on deliveries.
			consumer.IsDispatchable = info.Config.MaxDeliver <= 0
		}
		if options.RequiresDispatcher() && !consumer.IsDispatchable {
			return nil, fmt.Errorf("binding for %s: %w", route.Binding.Destination, ErrNotDispatchable)
		}
		return consumer.Subscribe(options, r)
	}
	q, err := b.queues.addSubscription(route, opts, true)
	if err != nil {
		return nil, err
	}
	options.DeliveryOptions.MaxPriority = max(deliveryOpts.MaxPriority, q.arguments.Load().MaxPriority)
	b.applyDispatchSettings(route.Channel, &options)
	options.OnStopped = func() { b.queues.removeSubscription(q) }
	s, err := q.consumer.Subscribe(options, r)
	if err != nil {
		b.queues.removeSubscription(q)
	}
	return s, err
}

// BrowseQueue delivers copies of the messages now in the route's queue without consuming them. It starts at
// start.Sequence or with the newest start.Count messages, and delivers at most limit messages; 0 means all. A queue
// that does not exist appears empty and is not created. The caller must call Stop on the reader.
func (b *Bridge) BrowseQueue(route router.Route, start stream.StartPosition, limit int, deliveryOpts message.DeliveryOptions, r stream.BrowseReceiver) (*stream.Browser, error) {
	cfg := stream.BrowseConfig{
		Client: b.Streams, Broker: b.cfg.Broker, Stream: StreamName(route), Filters: []string{route.Subject}, FirstSequence: start.Sequence, Limit: limit,
		NewestCount: start.Count, DeliveryOptions: deliveryOpts.ForRoute(route), Receiver: r,
	}
	if route.Binding == nil {
		b.queues.trim(b.queues.table.Get(route.Channel))
		return stream.Browse(cfg)
	}
	consumer, info, err := b.bindings.findConsumer(route.Binding)
	if err != nil {
		return nil, err
	}
	cfg.Stream, cfg.FirstSequence, cfg.Filters = consumer.Source.Name, max(start.Sequence, info.AckFloor.Stream+1), durable.Filters(info.Config)
	if cfg.Filters[0] == "" {
		cfg.Filters = []string{">"}
	}
	return stream.Browse(cfg)
}
