package bridge

import (
	"cmp"
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/bridge/dispatch"
	"github.com/natstomp/natstomp/bridge/durable"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/router"
)

// Config configures a Bridge. All fields are required unless they name a default.
type Config struct {
	// Broker provides the connections to the embedded or external NATS server.
	Broker *broker.Broker
	// Router converts the subject of a message to a STOMP destination for wildcard subscriptions. It also knows which
	// subjects are reserved.
	Router *router.Router
	// Logger receives errors and warnings.
	Logger *slog.Logger
	// AuditLogger receives an event when stored messages are lost. By default the events are discarded.
	AuditLogger *slog.Logger
	// NodeName identifies this node in the status of the queues that it dispatches.
	NodeName string
	// PublishTimeout is how long a SEND may wait for NATS to confirm the message.
	PublishTimeout time.Duration
	// RequestTimeout is how long a STOMP responder may take to reply to a request.
	RequestTimeout time.Duration
	// ExpiryCheckInterval is how often the Bridge checks for expired queues, and for queues that exceed their length
	// limit in bytes. The default is 1 s.
	ExpiryCheckInterval time.Duration
	// DurableCheckInterval is how often the Bridge deletes the acked messages of durable subscriptions, and looks for
	// subscriptions that native clients have deleted. The default is 5 s.
	DurableCheckInterval time.Duration
	// UserShare is the fraction of QueueConfig.MaxQueues and StoreConfig.MaxDurables that one owner may use (see
	// package share). Both 0 (the default) and 1 disable this limit.
	UserShare float64
	// Scheduler limits the time that each user's queue selectors take. By default there is no limit.
	Scheduler *share.Scheduler
	// MessageDefaults are the headers that queue selectors see if a message lacks them. By default there are none.
	MessageDefaults *message.DefaultHeaders
	// Queues configures /queue.
	Queues QueueConfig
	// SessionQueues configures the queues that share one stream. By default there are none.
	SessionQueues SessionQueueConfig
	// Store configures /topic-store.
	Store StoreConfig
}

// QueueConfig configures /queue destinations.
type QueueConfig struct {
	// MaxQueues is the maximum number of queues that clients may create by using them. 0 means no limit.
	MaxQueues int
	// Settings returns the settings of a channel's queue. By default all queues have the zero settings.
	Settings func(channel string) QueueSettings
	// DeadLetterQueue is the channel of the queue that receives the dead letters of all destinations that have no
	// target of their own. If it is empty, each destination uses DeadLetterPrefix and its channel.
	DeadLetterQueue string
	// DispatchWindow limits the waiting messages of one dispatched queue, and DispatchBytes the memory of all
	// dispatchers. The defaults are 10,000 and 128 MiB.
	DispatchWindow, DispatchBytes int
	// DedupWindow is how long JetStream remembers a message id.
	DedupWindow time.Duration
	// Watermarks maps each stream's name to the highest sequence that may have been delivered before this start.
	// Messages up to that sequence are flagged as redelivered. If a queue has no entry, all messages that it holds at
	// startup are flagged.
	Watermarks map[string]uint64
	// CleanShutdown reports whether a clean shutdown saved the Watermarks. If CleanShutdown is false, all messages
	// stored before this start are flagged as redelivered.
	CleanShutdown bool
}

// Bridge connects one node to NATS: it publishes SENDs and delivers messages to subscriptions. Its methods are safe for
// concurrent use.
type Bridge struct {
	cfg Config
	log *slog.Logger

	// The following fields hold the state of each kind of destination, such as topics and queues.
	liveTopics  *topic.Hub
	queues      *queueManager
	storeStream *topicStream // the stream behind /topic-store
	bindings    *bindingResolver

	storedTopics       *storedTopics
	locker             *cluster.Locker
	pacer              *topic.Pacer // slows down the publishers of topic messages
	durableCreations   durableCreations
	hasRecoveredQueues bool // set by Start and read by Stop

	// Streams publishes to JetStream streams, and acks, nacks and requeues deliveries.
	Streams *stream.Client
	// Dispatch runs the dispatchers of queues that use selectors, groups or priorities.
	Dispatch *dispatch.Node
	// Durables lets operators manage the durable subscriptions.
	Durables *durable.Manager
	// Sessions serves the session queues.
	Sessions *sessionqueue.Node
	// RPC handles requests, replies and reply addresses.
	RPC *rpc.Node
	// Warnings holds the problems of this node that need an operator's attention.
	Warnings *warning.Set

	// Counters reported by Stats.
	expiredOnSendCount  atomic.Uint64 // messages that had already expired when they were sent
	missingStreamCount  atomic.Uint64 // streams that were missing from the store at startup
	deletedQueueCount   atomic.Uint64
	trimmedMessageCount atomic.Uint64
}

// New returns a Bridge. Call Start before using it.
func New(cfg Config) *Bridge {
	if cfg.AuditLogger == nil {
		cfg.AuditLogger = slog.New(slog.DiscardHandler)
	}
	if cfg.Queues.Settings == nil {
		cfg.Queues.Settings = func(string) QueueSettings { return QueueSettings{} }
	}
	cfg.ExpiryCheckInterval = cmp.Or(cfg.ExpiryCheckInterval, defaultExpiryInterval)
	cfg.DurableCheckInterval = cmp.Or(cfg.DurableCheckInterval, defaultDurableCheckInterval)
	b := &Bridge{cfg: cfg, log: cfg.Logger, Warnings: warning.NewSet(cfg.Logger)}
	b.Streams = stream.New(stream.Config{
		Broker: cfg.Broker, Router: cfg.Router, Logger: cfg.Logger, AuditLogger: cfg.AuditLogger, PublishTimeout: cfg.PublishTimeout,
		AfterOutage: func() { b.storedTopics.refreshSubjectIndex() }, OnDataLoss: b.Warnings.RaiseLostStream,
	})
	b.pacer = topic.NewPacer(cfg.Broker.DataConn, cfg.Broker.WildcardConn)
	b.Dispatch, b.locker = b.newDispatchNode(), cluster.NewLocker(cfg.Broker, b.Streams, cfg.Logger)
	b.Streams.Dispatch, b.queues = b.Dispatch, newQueueManager(b)
	b.Sessions, b.Durables = b.newSessionQueueNode(), b.newDurableManager()
	b.RPC = rpc.New(rpc.Config{Broker: cfg.Broker, Router: cfg.Router, Logger: cfg.Logger, MaxReplyTimeout: cfg.RequestTimeout})
	b.liveTopics = topic.NewHub(topic.Config{Broker: cfg.Broker, Router: cfg.Router, Streams: b.Streams, RPC: b.RPC, Logger: cfg.Logger})
	b.storeStream = &topicStream{b: b, name: storeStreamName, description: "natstomp /topic-store", permanentSubject: cfg.Store.SubjectFilter}
	b.storedTopics = newStoredTopics(b)
	b.bindings = &bindingResolver{b: b}
	return b
}

// Start subscribes to replies and starts the background tasks. On a single node it also recovers the stored
// queues and topics before it returns. Otherwise, call InitShared afterwards.
func (b *Bridge) Start(ctx context.Context) error {
	if err := b.RPC.Start(); err != nil {
		return err
	}
	if err := b.Dispatch.Start(); err != nil {
		return err
	}
	b.Streams.Start()
	if err := b.Sessions.Start(); err != nil {
		return err
	}
	var streams []*jetstream.StreamInfo
	if !b.cfg.Broker.IsShared() {
		list, err := b.cfg.Broker.ListStreams(ctx, "")
		if err != nil {
			return err
		}
		streams = list.Streams
		b.restoreWatermarks(streams)
		if err := b.storeStream.recoverStream(ctx); err != nil {
			return err
		}
	}
	if err := b.storedTopics.start(ctx); err != nil {
		return err
	}
	return b.queues.startUsageTrackingAndExpiry(ctx, streams)
}

// Stop shuts the Bridge down. All subscriptions must be closed first. On a single node, Stop returns the
// highest sequence that may have been delivered from each stream. Pass that map as QueueConfig.Watermarks at the next
// start.
func (b *Bridge) Stop(ctx context.Context) map[string]uint64 {
	b.queues.stop()
	b.Dispatch.Stop()
	b.Sessions.Stop(ctx)
	var watermarks map[string]uint64
	if !b.cfg.Broker.IsShared() {
		watermarks = b.collectWatermarks(ctx)
	}
	b.Streams.Stop()
	b.queues.usageTracker.Stop()
	b.RPC.Stop()
	b.storedTopics.stop()
	return watermarks
}

// Stats holds the counters of a Bridge since it was created.
type Stats struct {
	stream.Stats
	// DeletedQueues counts the unused queues that this node has deleted.
	DeletedQueues uint64
	// LateReplies counts replies that arrived after their request was completed, cancelled or timed out.
	LateReplies uint64
	// UndeliverableReplies counts messages sent to reply addresses of this node that were already closed.
	UndeliverableReplies uint64
	// DroppedGroupMessages counts topic messages that were lost because a member of a subscriber group (the x-group
	// header) unsubscribed while NATS was delivering them to that member.
	DroppedGroupMessages uint64
	// DroppedDurableMessages counts topic messages that this node has dropped from the backlogs of durable
	// subscriptions, because their stream was full.
	DroppedDurableMessages uint64
	// TrimmedMessages counts the messages that this node has dropped from queues that exceeded their MaxLengthBytes.
	TrimmedMessages uint64
}

// Stats returns the counters.
func (b *Bridge) Stats() Stats {
	s := Stats{
		Stats: b.Streams.Stats(), DeletedQueues: b.deletedQueueCount.Load(), LateReplies: b.RPC.LateReplyCount(), UndeliverableReplies: b.RPC.UndeliverableCount(),
		DroppedGroupMessages: b.liveTopics.DroppedGroupMessageCount(), DroppedDurableMessages: b.storedTopics.trimmer.DroppedCount(),
		TrimmedMessages: b.trimmedMessageCount.Load(),
	}
	s.ExpiredMessages += b.expiredOnSendCount.Load()
	s.LostStreams += b.missingStreamCount.Load()
	return s
}
