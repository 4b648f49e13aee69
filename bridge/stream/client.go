package stream

import (
	"context"
	"crypto/rand"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/dispatch"
	"github.com/natstomp/natstomp/bridge/internal/resend"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/router"
)

// Config configures a Client. All fields are required.
type Config struct {
	// Broker provides the NATS connections and knows whether the server is embedded or external.
	Broker *broker.Broker
	// Router derives the STOMP destination of a message from its subject.
	Router *router.Router
	// HasPolicy refuses the bindings with which clients could bypass a policy.
	HasPolicy bool
	// Logger receives errors and debug messages.
	Logger *slog.Logger
	// AuditLogger receives an event whenever stored messages are lost.
	AuditLogger *slog.Logger
	// PublishTimeout is how long a message may wait for NATS to confirm it, including retries.
	PublishTimeout time.Duration
	// DedupWindow is how long JetStream remembers the ID of a message.
	DedupWindow time.Duration
	// AfterOutage is called after the control connection has reconnected. Calls do not overlap, and may block.
	AfterOutage func()
	// OnDataLoss is called with the name of a stream that has lost stored messages. It must not block.
	OnDataLoss func(streamName string)
}

// Client holds the state that all streams of a node share: the NATS connections, the resend scheduler, buffered acks,
// node-wide limits and counters. It also owns the package's goroutines, which are started with StartGoroutine and
// awaited by Stop. Its methods are safe for concurrent use.
type Client struct {
	cfg       Config
	log       *slog.Logger
	APIPrefix string // subject prefix of the JetStream API
	// Dispatch runs the dispatchers of queues. It must be set before the first subscription.
	Dispatch *dispatch.Node
	// Gate holds back changes to the stored messages while a backup reads their state.
	Gate Gate
	// Acks holds the recent acks of durable subscriptions on external NATS.
	Acks AckLog

	// connGenerationAtStartup is the value of the control connection's reconnect counter when
	// TrustDeliveryCountsUntilReconnect was called at startup. JetStream's delivery counts are trusted until the next
	// reconnect, which may mean that the server has restarted and lost them.
	connGenerationAtStartup atomic.Uint64
	scheduler               *resend.Scheduler // drives the retries and timeouts of all senders
	streams                 sync.Map          // the streams known to exist, as *Stream by name
	recentDeletions         sync.Map          // see ExpectDeletion; Unix nanoseconds as int64, by stream name
	unhandledReconnectCount atomic.Int32      // number of reconnects for which AfterOutage has yet to run
	// savedMaxDeliveredSeqs maps a stream name to the highest sequence that may have been delivered before this process
	// started. RestoreWatermark adds an entry, and NewStream removes it.
	savedMaxDeliveredSeqs sync.Map

	boundStreams    Cache[*Stream] // the streams of destinations.bindings, by name
	boundSubjects   Cache[string]  // by destination, the subject that findSingleSubject chose for SENDs
	checkedBindings Cache[bool]    // the destinations whose bindings have passed CheckBoundSubjects
	safeBindings    Cache[bool]    // the destinations whose bindings have passed checkSafeToSend

	boundConfigs Cache[*jetstream.StreamConfig] // by bound destination; see CheckBoundConfig

	batchIDGenerator   idGenerator
	messageIDGenerator idGenerator

	bufferedAckSender  resend.Sender // acks and nacks that wait for NATS to reconnect
	recentAcks         recentAcks
	emptiedAt          atomic.Pointer[time.Time] // see takeEmptyingTurn
	dueTimers          dueTimers
	serverClosing      atomic.Bool // see SetServerClosing
	backlogReadLimiter readLimiter
	largePullSemaphore chan struct{} // semaphore for pulls without a byte limit
	rotations          rotationTable // the order in which the subscriptions of each consumer pull

	// wildcardSubscribeMu keeps this node from subscribing to all subjects while it cancels a pull; see
	// hasCatchAllSubscriber. ListenOn takes the write lock, and cancelPulls holds the read lock across calls to NATS.
	wildcardSubscribeMu         sync.RWMutex
	unconfirmedWildcardSubCount atomic.Int32 // wildcard subscriptions that the server has not confirmed yet

	pendingMoveCount atomic.Int32 // of all subscriptions; see Delivery.BeginMove

	// The following counters are reported by Stats.
	pullRequestCount    atomic.Uint64
	expiredMessageCount atomic.Uint64
	lostStreamCount     atomic.Uint64
	publishRetryCount   atomic.Uint64
	droppedMessageCount atomic.Uint64

	// Lifecycle.
	stop              chan struct{}
	lifetimeCtx       context.Context // canceled by AbortPendingOperations or Stop
	cancelLifetime    context.CancelFunc
	wg                sync.WaitGroup
	mu                sync.Mutex
	stopped           bool            // guarded by mu; StartGoroutine starts no more goroutines
	untilReconnectCtx context.Context // guarded by mu; canceled when the control connection reconnects
	cancelOnReconnect context.CancelFunc
}

// New returns a Client. Call Start before using it.
func New(cfg Config) *Client {
	c := &Client{
		cfg:                cfg,
		log:                cfg.Logger,
		stop:               make(chan struct{}),
		backlogReadLimiter: newReadLimiter(cfg.Broker.IsShared()),
		largePullSemaphore: make(chan struct{}, maxConcurrentLargePulls),
	}
	c.lifetimeCtx, c.cancelLifetime = context.WithCancel(context.Background())
	c.untilReconnectCtx, c.cancelOnReconnect = context.WithCancel(context.Background())
	cfg.Broker.DataConn.IsResponse = isPubAck
	cfg.Broker.BeforeAPIRequests(c.settleHeldAcks)
	if !cfg.Broker.IsExternal() {
		cfg.Broker.AfterListStreams(c.hideHeldAcks)
	}
	c.batchIDGenerator.prefix, c.messageIDGenerator.prefix = rand.Text()+"-", rand.Text()+"-"
	c.APIPrefix = cfg.Broker.APIPrefix()
	c.scheduler = resend.NewScheduler(c.lifetimeCtx)
	c.bufferedAckSender = resend.Sender{Scheduler: c.scheduler, Conn: cfg.Broker.ControlConn}
	c.dueTimers.stop, c.dueTimers.byConsumer = make(chan struct{}), map[ConsumerKey]*dueTimer{}
	return c
}

// Start starts the goroutine that resends unconfirmed messages and enforces their timeouts. From then on, the
// Client also accepts the postponed messages of nodes that stop.
func (c *Client) Start() {
	c.StartGoroutine(func() { c.scheduler.Run(c.stop, c.handleReconnect) })
	// Subscribing fails only if the connection is closed.
	c.dueTimers.handoverSub, _ = c.cfg.Broker.ControlConn.QueueSubscribe(handoverSubject, "nodes", c.acceptHandover)
	c.cfg.Broker.RespondToNodes(heldAcksSubject, c.respondWithHeldAcks)
}

// Stop fails all operations that still wait for NATS and waits for the Client's goroutines. All subscriptions must have
// been stopped first.
func (c *Client) Stop() {
	c.settle(c.KnownStreams()...)
	c.stopDueTimers()
	c.cancelLifetime()
	close(c.stop)
	c.mu.Lock()
	c.stopped = true
	c.mu.Unlock()
	c.abortPendingRequests()
	c.wg.Wait()
}

// AbortPendingOperations makes all operations that wait for NATS fail with ErrStopped. It lets a shutdown proceed while
// NATS is unavailable.
func (c *Client) AbortPendingOperations() {
	c.cancelLifetime()
	c.abortPendingRequests()
	c.scheduler.Wake()
}

func (c *Client) abortPendingRequests() {
	for _, conn := range []*broker.Conn{c.cfg.Broker.DataConn, c.cfg.Broker.ControlConn, c.cfg.Broker.WildcardConn} {
		conn.AbortPending()
	}
}

// SetServerClosing tells the Client that a single node's NATS server is about to shut down. From then on, messages are
// requeued with nacks that JetStream saves to disk, so that they are redelivered right after the restart.
func (c *Client) SetServerClosing() { c.serverClosing.Store(true) }

// TrustDeliveryCountsUntilReconnect is called at startup, after the node has discovered the existing streams. From then
// until the control connection breaks, the Client trusts JetStream's delivery counts. For a stream that is first used
// during that time, a message is flagged as redelivered only if its delivery count is above 1.
func (c *Client) TrustDeliveryCountsUntilReconnect() {
	c.connGenerationAtStartup.Store(c.cfg.Broker.ControlConn.ReconnectGeneration())
}

// NotifyReconnect tells the Client that a NATS connection has reconnected. isControlConn is true for the control
// connection. It does not block.
func (c *Client) NotifyReconnect(isControlConn bool) {
	if isControlConn {
		c.mu.Lock()
		c.cancelOnReconnect()
		c.untilReconnectCtx, c.cancelOnReconnect = context.WithCancel(context.Background())
		c.mu.Unlock()
		c.scheduler.NotifyReconnect()
	}
	c.scheduler.Wake()
}

// StartGoroutine runs f in a goroutine that Stop waits for. It returns false, and does not run f, if the Client has
// stopped.
func (c *Client) StartGoroutine(f func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped {
		return false
	}
	c.wg.Go(f)
	return true
}

// PublishTimeout returns Config.PublishTimeout.
func (c *Client) PublishTimeout() time.Duration { return c.cfg.PublishTimeout }

// Lifetime returns a context that is canceled by AbortPendingOperations or Stop.
func (c *Client) Lifetime() context.Context { return c.lifetimeCtx }

// WithTimeout returns a context that is canceled after d, or earlier by AbortPendingOperations or Stop.
func (c *Client) WithTimeout(d time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.lifetimeCtx, d)
}

// Sleep waits for d. It returns early if AbortPendingOperations or Stop is called.
func (c *Client) Sleep(d time.Duration) {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-c.lifetimeCtx.Done():
	}
}

// Ticks yields 1, 2, 3 and so on, one number after each interval, until ctx is done.
func Ticks(ctx context.Context, interval time.Duration) iter.Seq[int] {
	return func(yield func(int) bool) {
		ticker := time.NewTicker(interval)
		defer ticker.Stop()
		for n := 1; ; n++ {
			select {
			case <-ticker.C:
			case <-ctx.Done():
			}
			if ctx.Err() != nil || !yield(n) {
				return
			}
		}
	}
}

// isStopping reports whether AbortPendingOperations or Stop has been called.
func (c *Client) isStopping() bool { return c.lifetimeCtx.Err() != nil }

// FlushControlConn waits until the server has processed everything that was sent on the control connection.
func (c *Client) FlushControlConn() error { return c.cfg.Broker.ControlConn.FlushTimeout(flushTimeout) }

// HasSubscribers reports whether any NATS client is subscribed to subject. It sends an empty request and checks for a
// No Responders status; it does not wait for a subscriber to reply.
func (c *Client) HasSubscribers(subject string) (bool, error) {
	// SubscribeSync would allocate 512 KiB, and thousands of subscriptions can stop at the same time.
	const maxResponses = 64
	responses := make(chan *nats.Msg, maxResponses)
	sub, err := c.cfg.Broker.ControlConn.ChanSubscribe(c.cfg.Broker.ControlConn.NewInbox(), responses)
	if err != nil {
		return false, err
	}
	defer sub.Unsubscribe() //nolint:errcheck // fails only if the connection is closed
	if err = c.cfg.Broker.ControlConn.PublishRequest(subject, sub.Subject, nil); err == nil {
		// If the subject has no subscriber, the server's No Responders status arrives before this flush completes.
		err = c.FlushControlConn()
	}
	if err != nil {
		return false, err
	}
	return len(responses) == 0 || !message.IsNoResponders(<-responses), nil
}

// KnownStreams returns the streams that this node has found on NATS.
func (c *Client) KnownStreams() (streams []*Stream) {
	c.streams.Range(func(_, st any) bool {
		streams = append(streams, st.(*Stream))
		return true
	})
	return streams
}

// handleReconnect restarts the pulls of all subscriptions and runs Config.AfterOutage in the background. It is called
// after the control connection has reconnected.
func (c *Client) handleReconnect() {
	for _, st := range c.KnownStreams() {
		st.Resubscribe()
	}
	if c.unhandledReconnectCount.Add(1) > 1 {
		return // The goroutine that is still running AfterOutage will run it again for this reconnect.
	}
	c.StartGoroutine(func() {
		for numReconnects := c.unhandledReconnectCount.Load(); numReconnects > 0; numReconnects = c.unhandledReconnectCount.Add(-numReconnects) {
			c.cfg.AfterOutage()
		}
	})
}

// Stats holds the counters of a Client since its creation.
type Stats struct {
	// PullRequests counts the pull requests sent to JetStream.
	PullRequests uint64
	// ExpiredMessages counts the messages that JetStream delivered after their TTL had run out, and that were
	// discarded.
	ExpiredMessages uint64
	// PublishRetries counts the retransmissions of messages and batches to be stored.
	PublishRetries uint64
	// LostStreams counts the streams that were deleted from outside natstomp or that lost messages in a server restart.
	LostStreams uint64
	// DroppedMessages counts the messages that a CorePublisher dropped because NATS was unavailable.
	DroppedMessages uint64
}

// Stats returns the current values of the counters.
func (c *Client) Stats() Stats {
	return Stats{PullRequests: c.pullRequestCount.Load(), ExpiredMessages: c.expiredMessageCount.Load(), PublishRetries: c.publishRetryCount.Load(), LostStreams: c.lostStreamCount.Load(), DroppedMessages: c.droppedMessageCount.Load()}
}

// Accounts returns how much of each limited resource is in use. Call it after Stop, when anything but 0 is a leak.
func (c *Client) Accounts() map[string]int {
	accounts := map[string]int{"large_pulls": len(c.largePullSemaphore), "rotations": len(c.rotations.lines), "moves": int(c.pendingMoveCount.Load())}
	accounts["gate"] = c.Gate.enteredCount
	for _, st := range c.KnownStreams() {
		accounts["abandoned_pulls"] += len(st.abandonedPulls.counts)
		accounts["batches"] += len(st.batchSemaphore) + len(st.fastBatchSemaphore)
		st.PublishWindow.mu.Lock()
		accounts["window_messages"] += st.PublishWindow.messagesInFlight
		accounts["window_bytes"] += st.PublishWindow.bytesInFlight
		accounts["window_subscriptions"] += st.PublishWindow.numSubscriptions
		st.PublishWindow.mu.Unlock()
	}
	return accounts
}
