package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/bridge/dispatch"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// The values that apply if queues.dispatch_window and queues.dispatch_memory are 0.
const defaultDispatchWindow, defaultDispatchBytes = 10_000, 128 << 20

// Config configures a Bridge. All fields are required unless they name a default.
type Config struct {
	// Broker provides the connections to the embedded or external NATS server.
	Broker *broker.Broker
	// Router converts the subject of a message to a STOMP destination for wildcard subscriptions. It also knows which
	// subjects are reserved.
	Router *router.Router
	// HasPolicy refuses the bindings with which clients could bypass a policy. By default all bindings can be used.
	HasPolicy bool
	// Logger receives errors and warnings.
	Logger *slog.Logger
	// AuditLogger receives an event when stored messages are lost. By default the events are discarded.
	AuditLogger *slog.Logger
	// NodeName identifies this node in the status of the queues that it dispatches.
	NodeName string
	// Scheduler limits the time that each user's queue selectors take. By default there is no limit.
	Scheduler *share.Scheduler
	// MessageDefaults are the headers that queue selectors see if a message lacks them. By default there are none.
	MessageDefaults *message.DefaultHeaders
	// Watermarks is the result of Stop at the previous shutdown. By default all messages stored before this start are
	// flagged as redelivered.
	Watermarks broker.DeliveryWatermarks

	// Limits, Queues and Store are sections of the configuration. A limit of 0 means no limit.
	Limits config.Limits
	Queues config.Queues
	Store  config.Store
	// PublishTimeout is how long a SEND may wait for NATS to confirm the message.
	PublishTimeout time.Duration
	// RequestTimeout is how long a STOMP responder may take to reply to a request.
	RequestTimeout time.Duration
	// QueueSettings returns the settings of a channel's queue. By default all queues have the zero settings.
	QueueSettings func(channel string) queue.Settings
	// IsSessionQueue reports whether the configuration makes a channel a session queue. By default there are none.
	IsSessionQueue func(channel string) bool
	// IsReady is passed to sessionqueue.Config, and has its default.
	IsReady func() bool
	// StoredTopics, AllowDurable and DurableCheckInterval are passed to storedtopic.Config, and ExpiryCheckInterval to
	// queue.Config. They have the defaults that are described there.
	StoredTopics                              []string
	AllowDurable                              func(subject string) bool
	DurableCheckInterval, ExpiryCheckInterval time.Duration
	// DeadLetterPinned is passed to storedtopic.Config.DeadLetter, and has its default.
	DeadLetterPinned storedtopic.DeadLetterFunc
	// ResendSkipped is passed to storedtopic.Config.Resend. It is required on an external NATS cluster.
	ResendSkipped func(storedtopic.SkippedMessage) error
}

// Bridge connects one node to NATS. It starts and stops the parts below, and passes each stored SEND to the part that
// owns its destination. Its methods are safe for concurrent use.
type Bridge struct {
	// Each of these parts serves one kind of destination.
	Queues        *queue.Manager
	SessionQueues *sessionqueue.Node
	Topics        *topic.Hub
	StoredTopics  *storedtopic.Manager
	RPC           *rpc.Node

	// Streams publishes to JetStream streams, and acks, nacks and requeues deliveries.
	Streams *stream.Client
	// Dispatch runs the dispatchers of queues that use selectors, groups or priorities.
	Dispatch *dispatch.Node
	// Locker excludes other nodes.
	Locker *cluster.Locker
	// Warnings holds the problems of this node that need an operator's attention.
	Warnings *warning.Set

	cfg                Config
	hasRecoveredQueues bool                   // set by Start and read by Stop
	expiredOnSendCount atomic.Uint64          // messages that had already expired when they were sent
	missingStreamCount atomic.Uint64          // streams that were missing from the store at startup
	defaultHostName    atomic.Pointer[string] // nil until the stored name has been read
}

// New returns a Bridge. Call Start before using it.
func New(cfg Config) *Bridge {
	if cfg.AuditLogger == nil {
		cfg.AuditLogger = slog.New(slog.DiscardHandler)
	}
	if cfg.QueueSettings == nil {
		cfg.QueueSettings = func(string) queue.Settings { return queue.Settings{} }
	}
	b := &Bridge{cfg: cfg, Warnings: warning.NewSet(cfg.Logger)}
	b.Streams = stream.New(stream.Config{
		Broker: cfg.Broker, Router: cfg.Router, Logger: cfg.Logger, AuditLogger: cfg.AuditLogger, PublishTimeout: cfg.PublishTimeout,
		DedupWindow: cfg.Queues.DedupWindow, AfterOutage: func() { b.StoredTopics.RefreshIndex() }, OnDataLoss: b.Warnings.RaiseLostStream,
		HasPolicy: cfg.HasPolicy,
	})
	b.Streams.RestoreRetries(cfg.Watermarks.Retries)
	b.Locker = cluster.NewLocker(cfg.Broker, b.Streams, cfg.Logger)
	b.Dispatch = newDispatchNode(cfg, b.Streams, b.Locker)
	b.Streams.Dispatch = b.Dispatch
	b.Queues = queue.New(queue.Config{
		Broker: cfg.Broker, Router: cfg.Router, Streams: b.Streams, Dispatch: b.Dispatch, Locker: b.Locker, Warnings: b.Warnings, Logger: cfg.Logger,
		Settings: cfg.QueueSettings, DeadLetterQueue: cfg.Queues.DeadLetterQueue, MaxQueues: cfg.Limits.Queues, UserShare: cfg.Limits.UserShare,
		DeadLetterExpired: cfg.Queues.DeadLetterExpired, MaxTotalBytes: int64(cfg.Queues.MaxTotalBytes), ExpiryCheckInterval: cfg.ExpiryCheckInterval,
	})
	b.SessionQueues = sessionqueue.New(sessionqueue.Config{
		Broker: cfg.Broker, Streams: b.Streams, Locker: b.Locker, Logger: cfg.Logger, IsEnabled: cfg.IsSessionQueue != nil, IsReady: cfg.IsReady,
		MaxLength: cfg.Queues.SessionMaxLength, DropsOldest: cfg.Queues.SessionOverflow == queue.DropHead, MaxBytes: int(cfg.Queues.SessionMaxBytes),
	})
	b.RPC = rpc.New(rpc.Config{Broker: cfg.Broker, Router: cfg.Router, Logger: cfg.Logger, MaxReplyTimeout: cfg.RequestTimeout})
	b.Topics = topic.NewHub(topic.Config{Broker: cfg.Broker, Router: cfg.Router, Streams: b.Streams, RPC: b.RPC, Logger: cfg.Logger})
	b.StoredTopics = storedtopic.New(storedtopic.Config{
		Broker: cfg.Broker, Router: cfg.Router, Streams: b.Streams, Dispatch: b.Dispatch, Locker: b.Locker, Warnings: b.Warnings, Logger: cfg.Logger,
		Store: cfg.Store, Topics: cfg.StoredTopics, AllowDurable: cfg.AllowDurable, MaxDurables: cfg.Limits.Durables, UserShare: cfg.Limits.UserShare,
		QueueSettings: cfg.QueueSettings, CheckInterval: cfg.DurableCheckInterval, MessageDefaults: cfg.MessageDefaults, DeadLetter: cfg.DeadLetterPinned,
		Resend: cfg.ResendSkipped,
	})
	return b
}

func newDispatchNode(cfg Config, streams *stream.Client, locker *cluster.Locker) *dispatch.Node {
	return dispatch.New(dispatch.Config{
		Name: cfg.NodeName, Broker: cfg.Broker, Logger: cfg.Logger, Scheduler: cfg.Scheduler, Defaults: cfg.MessageDefaults,
		Nack: streams.NackForDispatcher, Postpone: streams.Postpone, PendingRetries: streams.PendingRetries,
		Window: cmp.Or(cfg.Queues.DispatchWindow, defaultDispatchWindow), MaxBytes: cmp.Or(int(cfg.Queues.DispatchMemory), defaultDispatchBytes),
		AcquireLease: func(ctx context.Context, name string) (dispatch.Lease, error) { return locker.TryLease(ctx, name) },
		Scan: func(ctx context.Context, streamName string, filters []string, firstSeq, lastSeq uint64, limit int, handle func(*nats.Msg, uint64)) error {
			return stream.Scan(ctx, cfg.Broker, streamName, filters, firstSeq, lastSeq, limit, handle)
		},
	})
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
	if err := b.SessionQueues.Start(); err != nil {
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
	}
	if err := b.StoredTopics.Start(ctx); err != nil {
		return err
	}
	if err := b.Queues.Start(ctx, streams); err != nil || b.cfg.Broker.IsShared() {
		return err
	}
	b.hasRecoveredQueues = true
	b.reportMissingStreams(streams)
	return nil
}

// InitShared discovers the queues of a cluster or an external NATS server, and creates the stream for stored topics. It
// may be called again after an error. On a single node it has no effect.
func (b *Bridge) InitShared(ctx context.Context) error {
	if !b.cfg.Broker.IsShared() {
		return nil
	}
	if err := b.Queues.Discover(ctx); err != nil {
		return err
	}
	b.Streams.TrustDeliveryCountsUntilReconnect()
	if err := b.StoredTopics.ApplyConfiguredTopics(ctx, b.cfg.Broker.IsCluster()); err != nil || !b.cfg.Broker.IsCluster() {
		return err
	}
	b.Streams.StartGoroutine(b.applySettingsToCluster)
	return nil
}

// applySettingsToCluster updates the existing streams to this node's settings, as a single node does at startup. After
// a rolling restart, a changed configuration is therefore in effect everywhere. It keeps trying while a stream is
// unavailable.
func (b *Bridge) applySettingsToCluster() {
	startTime, isDone := time.Now(), make(map[string]bool)
	for delay := time.Second; ; delay = min(2*delay, 5*time.Minute) {
		list, temporaryErr := b.cfg.Broker.ListStreams(b.Streams.Lifetime(), "")
		if temporaryErr == nil && len(list.Offline) > 0 {
			temporaryErr = fmt.Errorf("%d streams are offline, such as %s", len(list.Offline), list.Offline[0])
		}
		for _, info := range list.Streams {
			if isDone[info.Config.Name] {
				continue
			}
			switch err := errors.Join(b.Queues.ApplySettings(info), b.StoredTopics.ApplySettings(info)); {
			case b.Streams.Lifetime().Err() != nil:
				return
			case stream.IsUnavailable(err):
				temporaryErr = err
				continue
			case err != nil && !errors.Is(err, jetstream.ErrStreamNotFound):
				b.cfg.Logger.Error("failed to apply the configuration to a stream; restart this node to try again", "stream", info.Config.Name, "err", err)
			}
			isDone[info.Config.Name] = true
		}
		if temporaryErr == nil || b.Streams.Lifetime().Err() != nil {
			return
		}
		if time.Since(startTime) > broker.MaxElectionDuration { // Elections are normal after a start.
			b.cfg.Logger.Warn("failed to apply the configuration to all streams; will retry", "err", temporaryErr)
		}
		b.Streams.Sleep(delay)
	}
}

// DiscoverStreams registers the queues and stored topics that a restore has created.
func (b *Bridge) DiscoverStreams(ctx context.Context) error {
	return errors.Join(b.Queues.Discover(ctx), b.StoredTopics.ReloadLogs(ctx), b.StoredTopics.ApplyConfiguredTopics(ctx, false))
}

// Stop shuts the Bridge down. All subscriptions must be closed first. On a single node, Stop returns the highest
// sequence that may have been delivered from each stream. Pass the result as Config.Watermarks at the next start.
func (b *Bridge) Stop(ctx context.Context) broker.DeliveryWatermarks {
	b.Queues.Stop()
	b.Dispatch.Stop()
	b.SessionQueues.Stop(ctx)
	watermarks := broker.DeliveryWatermarks{WasCleanShutdown: true}
	if !b.cfg.Broker.IsShared() {
		watermarks.MaxDeliveredSeqByStream = b.collectWatermarks(ctx)
	}
	b.StoredTopics.SaveCheckpoints(ctx)
	b.Streams.Stop()
	watermarks.Retries = b.Streams.Retries()
	b.RPC.Stop()
	b.StoredTopics.Stop()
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
	// TrimmedMessages counts the messages that this node has dropped from queues that exceeded their MaxLengthBytes.
	TrimmedMessages uint64
}

// Stats returns the counters.
func (b *Bridge) Stats() Stats {
	s := Stats{
		Stats: b.Streams.Stats(), DeletedQueues: b.Queues.DeletedCount(), LateReplies: b.RPC.LateReplyCount(), UndeliverableReplies: b.RPC.UndeliverableCount(),
		DroppedGroupMessages: b.Topics.DroppedGroupMessageCount(), TrimmedMessages: b.Queues.TrimmedCount(),
	}
	s.ExpiredMessages += b.expiredOnSendCount.Load() + b.StoredTopics.ExpiredCount()
	s.LostStreams += b.missingStreamCount.Load()
	return s
}
