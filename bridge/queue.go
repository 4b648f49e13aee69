package bridge

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/singleflight"

	"github.com/natstomp/natstomp/bridge/browse"
	"github.com/natstomp/natstomp/bridge/message"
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
var ErrQueueLimit = errors.New("too many queues")

// ErrStreamNameTaken means that a queue cannot be created because a different stream already has its stream's name.
var ErrStreamNameTaken = errors.New("stream name is already in use")

// queueManager tracks the queues known to this node, creates them on first use and deletes them when they expire.
type queueManager struct {
	b                    *Bridge
	usageTracker         *queueUsageTracker
	creationSingleflight singleflight.Group // merges concurrent attempts to create the same queue
	expiryLoopWG         sync.WaitGroup
	ctx                  context.Context // cancelled when this node should stop deleting queues
	stopDeletions        context.CancelFunc
	activeDeletionCount  atomic.Int64 // number of queues that this node is deleting
	// evictionFailedAt is when this node last failed to make room under MaxQueues by deleting an empty ordinary queue,
	// in Unix nanoseconds. dlqEvictionFailedAt is the same for dead-letter queues.
	evictionFailedAt, dlqEvictionFailedAt atomic.Int64

	mu              sync.Mutex
	queuesByChannel map[string]*queue // guarded by mu
}

// queue is the work-queue stream of one channel, with the durable consumer that all its subscriptions share.
type queue struct {
	stream   *stream.Stream
	channel  string
	subject  string
	consumer *stream.Consumer
	settings QueueSettings
	isReady  atomic.Bool // true if the queue's stream and consumer existed when last checked
	// requestedExpiryMillis is how long the queue may be unused before it is deleted, in milliseconds. The value comes
	// from a SUBSCRIBE or from the stream's metadata. 0 means that no expiry was requested.
	requestedExpiryMillis atomic.Int64

	mu               sync.Mutex
	unusedSince      time.Time // guarded by mu; when the queue became idle; the expiry period starts at this time
	lastUsedAt       time.Time // guarded by mu; at the queue limit, the least recently used empty queue is deleted
	wasUsedElsewhere bool      // guarded by mu; true if other nodes or native clients used the queue when last checked
}

func newQueueManager(b *Bridge) *queueManager {
	ctx, cancel := context.WithCancel(b.Streams.Lifetime())
	return &queueManager{b: b, usageTracker: newQueueUsageTracker(b), ctx: ctx, stopDeletions: cancel, queuesByChannel: make(map[string]*queue)}
}

func (qm *queueManager) newQueue(channel, subject string) *queue {
	st := stream.NewStream(qm.b.Streams, QueueStream(channel))
	q := &queue{
		stream:   st,
		channel:  channel,
		subject:  subject,
		consumer: st.NewConsumer(stream.DurableName, jetstream.ConsumerConfig{AckWait: stream.AckWait}, stream.ErrNoStream),
	}
	st.EnsureExists = func(ctx context.Context) error { return qm.createQueue(ctx, q) }
	st.IdleExpiry, st.HasSingleSubject = q.idleExpiry, true
	if settings := qm.b.cfg.Queues.Settings; settings != nil {
		q.settings = settings(channel)
	}
	q.consumer.IsRecreatedWithStream, q.consumer.Policy = true, q.settings.Policy
	q.markUsed()
	return q
}

// markUsed records that the queue was in use until now.
func (q *queue) markUsed() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.unusedSince = time.Now()
	q.lastUsedAt = q.unusedSince
}

// EnsureQueue creates the route's queue and its consumer if they do not exist, and blocks until they do. If
// enforceQueueLimit is set, QueueConfig.MaxQueues applies.
func (b *Bridge) EnsureQueue(route router.Route, enforceQueueLimit bool) error {
	_, err := b.queues.getOrCreateQueue(route, enforceQueueLimit)
	return err
}

// getOrCreateQueue returns the route's queue. It blocks while the queue is created on NATS.
func (qm *queueManager) getOrCreateQueue(route router.Route, enforceQueueLimit bool) (*queue, error) {
	q, err := qm.lookupOrRegister(route, enforceQueueLimit)
	if err != nil {
		return nil, err
	}
	return q, qm.ensureExists(q)
}

// lookupOrRegister returns the queue object that this node keeps in memory for the route, and registers a new object if
// there is none. It does not create the queue on NATS. If the queue limit is reached, it tries to make room by deleting
// an empty, unused queue.
func (qm *queueManager) lookupOrRegister(route router.Route, enforceQueueLimit bool) (*queue, error) {
	for {
		qm.mu.Lock()
		q := qm.queuesByChannel[route.Channel]
		isAtLimit := enforceQueueLimit && q == nil && qm.isAtQueueLimit(route.Channel)
		if q == nil && !isAtLimit {
			q = qm.newQueue(route.Channel, route.Subject)
			qm.queuesByChannel[route.Channel] = q
		}
		qm.mu.Unlock()
		if !isAtLimit {
			return q, nil
		}
		if !qm.evictQueue(route.Channel) {
			return nil, fmt.Errorf("%w (the limit is %d)", ErrQueueLimit, qm.b.cfg.Queues.MaxQueues)
		}
	}
}

// isAtQueueLimit reports whether adding a queue for the channel would exceed QueueConfig.MaxQueues. The caller holds
// qm.mu.
func (qm *queueManager) isAtQueueLimit(channel string) bool {
	limit := qm.b.cfg.Queues.MaxQueues
	if limit == 0 || len(qm.queuesByChannel) < limit {
		return false
	}
	queueCount := 0
	for _, q := range qm.queuesByChannel {
		if q.sharesLimitWith(channel) {
			queueCount++
		}
	}
	return queueCount >= limit
}

// sharesLimitWith reports whether q counts towards the same MaxQueues limit as the given channel's queue. Dead-letter
// queues and ordinary queues are counted separately, so that neither kind can use up the limit of the other. Declared
// queues are not counted.
func (q *queue) sharesLimitWith(channel string) bool {
	return !q.settings.IsDeclared && isDeadLetterChannel(q.channel) == isDeadLetterChannel(channel)
}

func isDeadLetterChannel(channel string) bool { return strings.HasPrefix(channel, DeadLetterPrefix) }

// ensureExists creates the queue's stream and consumer unless they are known to exist. Concurrent callers share one
// attempt.
func (qm *queueManager) ensureExists(q *queue) error {
	if q.isReady.Load() {
		return nil
	}
	_, err, _ := qm.creationSingleflight.Do(q.stream.Name, func() (any, error) { return nil, qm.b.Streams.Retry(q.stream.EnsureExists) })
	if err != nil && !q.stream.IsKnownToExist() && q.stream.PublishWindow.MarkDeletedIfUnused() {
		qm.unregister(q) // The queue was never created, so it must not count towards QueueConfig.MaxQueues.
	}
	return err
}

// unregister removes q from this node's map of queues. The queue must no longer exist on NATS and must have no local
// subscriptions. Callers that still hold q will see that it is deleted and look the queue up again.
func (qm *queueManager) unregister(q *queue) {
	qm.mu.Lock()
	if qm.queuesByChannel[q.channel] == q {
		delete(qm.queuesByChannel, q.channel)
	}
	qm.mu.Unlock()
	q.stream.SetDeleted()
}

func (qm *queueManager) knownQueues() []*queue {
	qm.mu.Lock()
	defer qm.mu.Unlock()
	return slices.Collect(maps.Values(qm.queuesByChannel))
}

// addSubscription returns the route's queue, creating it if necessary, and counts one more subscription on it. The
// caller must call removeSubscription afterwards.
//
// If idleExpiry is positive and this call creates the queue, the queue is deleted after being unused for that long. An
// existing queue gets no expiry, because it may hold the messages of other clients.
func (qm *queueManager) addSubscription(route router.Route, idleExpiry time.Duration) (*queue, error) {
	for {
		q, err := qm.lookupOrRegister(route, true)
		if err != nil {
			return nil, err
		}
		if !q.isReady.Load() && idleExpiry > 0 {
			q.requestedExpiryMillis.CompareAndSwap(0, max(idleExpiry.Milliseconds(), 1))
		}
		if err := qm.ensureExists(q); err != nil {
			return nil, err
		}
		if !q.stream.PublishWindow.AddSubscription() {
			continue // The queue was deleted after the lookup, so look it up again.
		}
		if err = qm.announceQueueUse(q); err == nil {
			err = qm.applyAutoDelete(q)
		}
		if err != nil {
			qm.removeSubscription(q)
			return nil, err
		}
		return q, nil
	}
}

// announceQueueUse shows the other nodes that this node uses the queue, by subscribing to a NATS subject that they
// check before they delete the queue. Another node may have begun the deletion just before. After subscribing,
// announceQueueUse therefore checks that the queue exists, and recreates it if necessary.
func (qm *queueManager) announceQueueUse(q *queue) error {
	isFirstUse, err := qm.usageTracker.updateUsageSubscription(q)
	if err != nil || !isFirstUse {
		return err
	}
	if err := qm.b.cfg.Broker.ControlConn.FlushTimeout(stream.APITimeout); err != nil {
		return err
	}
	return qm.b.Streams.Retry(q.stream.EnsureExists)
}

// applyAutoDelete makes the queue expire after it has been unused for QueueSettings.AutoDeleteDelay, by storing that
// duration in the stream's metadata. It is called on SUBSCRIBE, because AutoDeleteDelay applies only to queues that
// have had a subscription.
func (qm *queueManager) applyAutoDelete(q *queue) error {
	expiryMillis := q.settings.AutoDeleteDelay.Milliseconds()
	if requestedMillis := q.requestedExpiryMillis.Load(); expiryMillis == 0 || requestedMillis > 0 && requestedMillis <= expiryMillis {
		return nil
	}
	return qm.b.Streams.Retry(func(ctx context.Context) error {
		info, err := qm.b.Streams.StreamInfo(ctx, q.stream.Name)
		// Set no expiry on a stream that natstomp did not create, because natstomp never deletes such a stream.
		if err != nil || info.Config.Metadata[channelMetadataKey] != q.channel {
			return err
		}
		info.Config.Metadata[expiryMetadataKey] = strconv.FormatInt(expiryMillis, 10)
		if _, err = qm.b.cfg.Broker.JS.UpdateStream(ctx, info.Config); err == nil {
			q.requestedExpiryMillis.Store(expiryMillis)
		}
		return err
	})
}

// removeSubscription undoes one call of addSubscription. After the last local subscription, this node stops telling
// other nodes that it uses the queue.
func (qm *queueManager) removeSubscription(q *queue) {
	q.markUsed()
	if q.stream.PublishWindow.RemoveSubscription(); !q.stream.PublishWindow.IsUnused() {
		return
	}
	_, err := qm.usageTracker.updateUsageSubscription(q)
	if err == nil && q.idleExpiry() > 0 {
		err = qm.usageTracker.publishNotice(noticeQueueUsed, q.channel)
	}
	if err != nil {
		qm.b.log.Debug("failed to notify other nodes that a queue is no longer in use", "stream", q.stream.Name, "err", err)
	}
}

// QueueOptions holds the options of a SUBSCRIBE to a queue.
type QueueOptions struct {
	// IdleExpiry is the idle time after which the queue is deleted with its messages. It applies only if this
	// subscription creates the queue. 0 means no expiry is requested.
	IdleExpiry time.Duration
	// Priority ranges from 0 to 9. On a prioritized queue, subscriptions with a higher value are served first.
	Priority int
}

// SubscribeQueue starts delivering messages from the route's queue to r. It blocks while the queue is created, if
// necessary. At most maxUnacked messages are outstanding at any time. The caller must call Stop on the subscription.
func (b *Bridge) SubscribeQueue(route router.Route, deliveryOpts message.DeliveryOptions, maxUnacked int, ackTimeoutPolicy stream.AckTimeoutPolicy, opts QueueOptions, r stream.Receiver) (*stream.Subscription, error) {
	options := stream.SubscribeOptions{DeliveryOptions: deliveryOpts.ForRoute(route), MaxOutstanding: maxUnacked, AckTimeout: ackTimeoutPolicy, Priority: opts.Priority}
	if route.Binding != nil {
		consumer, _, err := b.bindings.findConsumer(route.Binding)
		if err != nil {
			return nil, err
		}
		return consumer.Subscribe(options, r)
	}
	q, err := b.queues.addSubscription(route, opts.IdleExpiry)
	if err != nil {
		return nil, err
	}
	options.OnStopped = func() { b.queues.removeSubscription(q) }
	s, err := q.consumer.Subscribe(options, r)
	if err != nil {
		b.queues.removeSubscription(q)
	}
	return s, err
}

// BrowseQueue delivers copies of the messages now in the route's queue without consuming them. It starts at
// firstSequence and delivers at most limit messages; 0 means all. A queue that does not exist appears empty and is not
// created. The caller must call Stop on the reader.
func (b *Bridge) BrowseQueue(route router.Route, firstSequence uint64, limit int, deliveryOpts message.DeliveryOptions, r browse.Receiver) (*browse.Reader, error) {
	cfg := browse.Config{
		Client: b.Streams, Broker: b.cfg.Broker, Stream: QueueStream(route.Channel), Filters: []string{route.Subject}, FirstSequence: firstSequence, Limit: limit,
		DeliveryOptions: deliveryOpts.ForRoute(route), Receiver: r,
	}
	if route.Binding == nil {
		return browse.Start(cfg)
	}
	consumer, info, err := b.bindings.findConsumer(route.Binding)
	if err != nil {
		return nil, err
	}
	cfg.Stream, cfg.FirstSequence, cfg.Filters = consumer.Source.Name, max(firstSequence, info.AckFloor.Stream+1), consumerFilters(info.Config)
	if cfg.Filters[0] == "" {
		cfg.Filters = []string{">"}
	}
	return browse.Start(cfg)
}
