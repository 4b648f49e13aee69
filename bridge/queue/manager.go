package queue

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/singleflight"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/bridge/dispatch"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/router"
)

// ErrStreamNameTaken means that a queue cannot be created because a different stream already has its stream's name.
var ErrStreamNameTaken = errors.New("stream name is already in use")

// Config configures a Manager. All fields are required unless they name a default.
type Config struct {
	Broker   *broker.Broker
	Router   *router.Router
	Streams  *stream.Client
	Dispatch *dispatch.Node
	Locker   *cluster.Locker
	Warnings *warning.Set
	Logger   *slog.Logger
	// Settings returns the settings of a channel's queue.
	Settings func(channel string) Settings
	// DeadLetterQueue is the channel of the queue that receives the dead letters of all destinations that have no
	// target of their own. By default each destination uses router.DeadLetterPrefix and its channel.
	DeadLetterQueue string
	// DeadLetterExpired makes queues without a target of their own dead-letter their expired persistent messages.
	DeadLetterExpired bool
	// MaxQueues is the maximum number of queues that clients may create by using them. The default is no limit.
	MaxQueues int
	// UserShare is the fraction of MaxQueues that one owner may use (see package share). The default is all.
	UserShare float64
	// MaxTotalBytes limits the stored size of all queues together. The default is no limit.
	MaxTotalBytes int64
	// ExpiryCheckInterval is how often the Manager checks for expired queues, and for queues that exceed their length
	// limit in bytes. The default is 1 s.
	ExpiryCheckInterval time.Duration
}

// Manager tracks the queues known to this node, creates them on first use and deletes them when they expire. Its
// methods are safe for concurrent use.
type Manager struct {
	// Watches receives the events of all queues on this node, including session queues and those of virtual topics.
	Watches Watches

	cfg                  Config
	table                *table
	usageTracker         *usageTracker
	missing              missingQueues
	isOnlyPublisher      bool               // only this node can store messages in the queues
	creationSingleflight singleflight.Group // merges concurrent attempts to create the same queue
	totalBytes           atomic.Int64       // the size of all queues; measured only if Config.MaxTotalBytes is set

	loops     sync.WaitGroup
	ctx       context.Context // canceled when this node should stop deleting queues and messages
	stopLoops context.CancelFunc

	deletedQueueCount, trimmedMessageCount atomic.Uint64

	startTotals sync.Map // of streamIdentity to stream.Totals; the messages that new limits have deleted at the start

	runningSweepCount    atomic.Int32
	sweepsSuspendedUntil atomic.Int64 // in Unix milliseconds
}

// queue is the work-queue stream of one channel, with the durable consumer that all its subscriptions share.
type queue struct {
	stream   *stream.Stream
	channel  string
	subject  string
	consumer *stream.Consumer
	settings Settings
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
	requestedArguments atomic.Pointer[Arguments]
	arguments          atomic.Pointer[loadedArguments]
	argumentsMu        sync.Mutex // serializes loadArguments
	meter              *lengthMeter
	trimmedAtBytes     atomic.Int64 // the value of PublishWindow.PublishedBytes at the last trim; -1 if a trim is due
	leaderlessSince    atomic.Int64 // in Unix nanoseconds; see mustReplaceConsumer

	activity activity
	sweeps   sweepSchedule
	position uint64 // numbers the queues that are known to exist, from 1; set once, by table.markExisting
}

// New returns a Manager. Call Start before using it.
func New(cfg Config) *Manager {
	cfg.ExpiryCheckInterval = cmp.Or(cfg.ExpiryCheckInterval, defaultExpiryInterval)
	m := &Manager{cfg: cfg, isOnlyPublisher: isOnlyPublisher(cfg.Broker)}
	m.ctx, m.stopLoops = context.WithCancel(cfg.Streams.Lifetime())
	m.table = newTable(&m.cfg, m.evictQueue)
	m.usageTracker = newUsageTracker(&m.cfg, m.registerDiscovered, m.handleUseByOtherNode, m.handleDeletionByOtherNode)
	return m
}

// Start begins to track which queues other nodes use, and starts the periodic tasks. On a single node, streams lists
// the stored streams, and Start recovers the queues among them. Otherwise it is nil; call Discover afterwards.
func (m *Manager) Start(ctx context.Context, streams []*jetstream.StreamInfo) error {
	if err := m.usageTracker.start(); err != nil {
		return err
	}
	if err := m.recoverQueues(ctx, streams); err != nil {
		return err
	}
	m.loops.Go(m.runExpiryLoop)
	m.loops.Go(m.runTrimLoop)
	if m.cfg.MaxTotalBytes > 0 {
		m.loops.Go(m.runTotalLoop)
	}
	return nil
}

// Stop ends the periodic tasks and waits for them. Queues can still be created until Config.Streams stops.
func (m *Manager) Stop() {
	m.stopLoops()
	m.loops.Wait()
}

// DeletedCount returns the number of unused queues that this node has deleted.
func (m *Manager) DeletedCount() uint64 { return m.deletedQueueCount.Load() }

// TrimmedCount returns the number of messages that this node has dropped from queues above their MaxLengthBytes.
func (m *Manager) TrimmedCount() uint64 { return m.trimmedMessageCount.Load() }

// Has reports whether this node knows a queue with the given channel.
func (m *Manager) Has(channel string) bool { return m.table.get(channel) != nil }

// Settings returns the configured settings of a channel's queue.
func (m *Manager) Settings(channel string) Settings {
	return m.cfg.Settings(channel)
}

func (m *Manager) newQueue(channel, subject, owner string) *queue {
	st := stream.NewStream(m.cfg.Streams, StreamName(channel))
	q := &queue{
		stream:   st,
		channel:  channel,
		subject:  subject,
		settings: m.cfg.Settings(channel),
		consumer: st.NewConsumer(stream.DurableName, jetstream.ConsumerConfig{AckWait: m.cfg.Broker.AckWait()}, stream.ErrNoStream),
	}
	st.EnsureExists = func(ctx context.Context) error { return m.createQueue(ctx, q) }
	st.IdleExpiry, st.OnPublished, st.HasSingleSubject = q.idleExpiry, q.sweeps.requestFor, true
	st.PublishWindow.Queue = channel
	if !m.cfg.Broker.IsExternal() {
		st.MayHoldAcks = q.mayHoldAcks
	}
	q.consumer.IsRecreatedWithStream, q.consumer.IsDispatchable = true, true
	q.meter = &lengthMeter{broker: m.cfg.Broker, stream: st.Name, subject: subject, settings: &q.settings, turn: make(chan struct{}, 1)}
	m.loadArguments(q, &jetstream.StreamInfo{})
	q.owner.Store(owner)
	q.activity.markUsed()
	return q
}

// Ensure creates the route's queue and its consumer if they do not exist, and blocks until they do. A new queue
// belongs to owner, which may be empty (see package share). If there is no room for it, the error wraps ErrLimit
// or share.ErrQueues.
func (m *Manager) Ensure(route router.Route, owner string) error {
	_, err := m.getOrCreateQueue(route, owner, nil, false)
	return err
}

// Totals returns this node's totals by channel. It omits bound queues, session queues and totals of zero.
func (m *Manager) Totals() map[string]stream.Totals {
	totals := make(map[string]stream.Totals)
	for _, q := range m.table.all() {
		if t := m.totals(q); t != (stream.Totals{}) {
			totals[q.channel] = t
		}
	}
	return totals
}

// BeginRemoval marks the queue's totals as incomplete until end is called. Call it before removing messages, and call
// end after CountRemoved.
func (m *Manager) BeginRemoval(channel string) (end func()) {
	if q := m.table.get(channel); q != nil {
		return q.stream.BeginRemoval()
	}
	return func() {}
}

// CountRemoved adds the messages that an operator has removed from a queue to its totals.
func (m *Manager) CountRemoved(channel string, count uint64) {
	if q := m.table.get(channel); q != nil {
		q.stream.CountRemoved(count)
	}
}

// StreamForSend returns the stream of the route's queue and the way in which its messages expire. It creates the queue
// as Ensure does. request may be nil.
func (m *Manager) StreamForSend(route router.Route, owner string, request *ArgumentsRequest) (*stream.Stream, Expiry, error) {
	q, err := m.getOrCreateQueue(route, owner, request, false)
	if err != nil {
		return nil, Expiry{}, err
	}
	return q.stream, m.expiryOf(q), nil
}

// getOrCreateQueue returns the route's queue. It blocks while the queue is created on NATS.
//
// If this call creates the queue, the queue gets the arguments of request, which may be nil. An existing queue keeps
// its arguments, because it may hold the messages of other clients.
func (m *Manager) getOrCreateQueue(route router.Route, owner string, request *ArgumentsRequest, isForConsumer bool) (*queue, error) {
	if err := m.checkBeforeCreation(route.Channel, request); err != nil {
		return nil, err
	}
	q, err := m.lookupOrRegister(route, owner)
	if err != nil {
		return nil, err
	}
	if !q.isReady.Load() {
		err = m.ensureExists(q, request, isForConsumer)
	}
	if err == nil && request != nil {
		err = m.handleRepeatedArguments(q, request)
	}
	return q, err
}

// lookupOrRegister returns the queue object that this node keeps in memory for the route, and registers a new object if
// there is none. It does not create the queue on NATS. At a limit, it tries to make room by deleting an empty, unused
// queue.
func (m *Manager) lookupOrRegister(route router.Route, owner string) (*queue, error) {
	if q := m.table.get(route.Channel); q != nil {
		return q, nil
	}
	kind := queueKind(route.Channel, m.cfg.Settings(route.Channel))
	if m.cfg.Broker.IsShared() && m.table.share(kind, owner) > 0 {
		// Another node may have created the queue. Using it then needs no room in the owner's share.
		if _, err := m.discoverQueue(route.Channel); err != nil {
			return nil, err
		}
	}
	return m.table.getOrAdd(m.ctx, route.Channel, kind, owner, func() *queue { return m.newQueue(route.Channel, route.Subject, owner) })
}

// ensureExists creates the queue's stream and consumer if they are missing. Concurrent callers share one attempt, and a
// new stream gets the arguments that the first of them passed.
func (m *Manager) ensureExists(q *queue, request *ArgumentsRequest, isForConsumer bool) error {
	q.creationCount.Add(1)
	defer q.creationCount.Add(-1)
	_, err, _ := m.creationSingleflight.Do(q.channel, func() (any, error) {
		if q.isReady.Load() {
			return nil, nil
		}
		q.requestArguments(cmp.Or(request, &ArgumentsRequest{}).Arguments, isForConsumer)
		return nil, m.cfg.Streams.Retry(q.stream.EnsureExists)
	})
	if err != nil && !q.stream.IsKnownToExist() && q.stream.PublishWindow.MarkDeletedIfUnused() {
		m.unregister(q) // The queue was never created, so it must not count towards Config.MaxQueues.
	}
	return err
}

// unregister removes q from this node's table of queues. The queue must no longer exist on NATS and must have no local
// subscriptions. Callers that still hold q will see that it is deleted and look the queue up again.
func (m *Manager) unregister(q *queue) {
	m.table.remove(q.channel, q)
	q.stream.SetDeleted()
}
