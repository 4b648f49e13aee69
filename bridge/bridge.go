package bridge

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// Config is what a Bridge works with. All fields are required unless a default is named.
type Config struct {
	// Broker has the connections to NATS, and knows what that is.
	Broker *broker.Broker
	// Router gives the destinations of wildcard deliveries and knows the reserved subjects.
	Router *router.Router
	// Logger receives faults.
	Logger *slog.Logger
	// Audit receives what was lost. Default: nobody does.
	Audit *slog.Logger
	// PublishTimeout is how long a message may wait for NATS to have it.
	PublishTimeout time.Duration
	// RequestTimeout bounds how long a STOMP responder may take for a request.
	RequestTimeout time.Duration
	// Queues configures /queue.
	Queues QueueConfig
	// Store configures /topic-store.
	Store StoreConfig
}

// QueueConfig configures /queue (DESIGN section 4.3).
type QueueConfig struct {
	// Limit is how many queues may exist through creation by use; 0 is no limit.
	Limit int
	// Settings returns the settings of the queue of a channel. Default: those of the zero value.
	Settings func(channel string) QueueSettings
	// DedupWindow is how long JetStream remembers a message id.
	DedupWindow time.Duration
	// Marks maps streams to the highest sequence that may have been delivered before this start; a stream that is
	// missing counts with its last sequence (DESIGN section 4.3, redelivered).
	Marks map[string]uint64
	// CleanMarks says that Marks comes from a clean stop.
	CleanMarks bool
}

// Bridge is natstomp's use of one NATS. Its methods are safe for concurrent use.
type Bridge struct {
	cfg Config
	log *slog.Logger

	// Destinations.
	topics   *fanout
	queues   *queues
	store    *store // of /topic-store
	bindings *bindings

	storedTopics *storedTopics
	locking      chan struct{} // one token, for who wants the lock of all nodes

	// Client has the streams and what becomes of deliveries, Node the requests and their answers.
	Streams *stream.Client
	RPC     *rpc.Node

	// Counters; see Stats.
	expired      atomic.Uint64 // when they were sent
	missing      atomic.Uint64 // streams at the start
	deleted      atomic.Uint64 // queues
	groupDrops   atomic.Uint64
	durableDrops atomic.Uint64
}

// New returns a Bridge that is not started.
func New(cfg Config) *Bridge {
	if cfg.Audit == nil {
		cfg.Audit = slog.New(slog.DiscardHandler)
	}
	b := &Bridge{cfg: cfg, log: cfg.Logger}
	b.Streams = stream.New(stream.Config{
		Broker: cfg.Broker, Router: cfg.Router, Logger: cfg.Logger, Audit: cfg.Audit, PublishTimeout: cfg.PublishTimeout,
		AfterOutage: func() { b.storedTopics.refresh() },
	})
	b.topics = newFanout(b)
	b.queues = newQueues(b)
	b.RPC = rpc.New(rpc.Config{Broker: cfg.Broker, Router: cfg.Router, Logger: cfg.Logger, Timeout: cfg.RequestTimeout})
	b.store = &store{b: b, name: storeStream, about: "natstomp /topic-store", subjects: cfg.Store.Subjects}
	b.storedTopics, b.locking = newStoredTopics(b), make(chan struct{}, 1)
	b.bindings = &bindings{b: b}
	return b
}

// Start begins to listen for replies and, with an embedded NATS, makes the queues that the store holds ready. It returns
// when they are. For an external NATS see Join.
func (b *Bridge) Start(ctx context.Context) error {
	if err := b.RPC.Start(); err != nil {
		return err
	}
	b.Streams.Start()
	var stored []*jetstream.StreamInfo
	if !b.cfg.Broker.External() {
		var err error
		if stored, err = b.stored(ctx); err != nil {
			return err
		}
		b.remind(stored)
		if err := b.store.recover(ctx); err != nil {
			return err
		}
	}
	if err := b.storedTopics.start(ctx); err != nil {
		return err
	}
	return b.queues.start(ctx, stored)
}

// Stop ends the Bridge after all subscriptions have ended and returns the marks of its streams for the next start, where
// NATS is embedded.
func (b *Bridge) Stop(ctx context.Context) map[string]uint64 {
	b.queues.stop()
	var marks map[string]uint64
	if !b.cfg.Broker.External() {
		marks = b.marks(ctx)
	}
	b.Streams.Stop()
	b.queues.presence.stop()
	b.RPC.Stop()
	b.storedTopics.stop()
	return marks
}

// Stats is what a Bridge has counted since it was made.
type Stats struct {
	stream.Stats
	// DeletedQueues are the queues that this node has deleted since nobody used them.
	DeletedQueues uint64
	// LateReplies are the replies that came after their request was answered, given up or timed out.
	LateReplies uint64
	// Undeliverable are the messages that came for reply addresses of this node that nobody has any more.
	Undeliverable uint64
	// GroupDrops are messages of topics that came to a member of a group who had left, and that no other took.
	GroupDrops uint64
	// DurableDrops are messages of topics that were dropped for the size of their stream before every durable subscription had them.
	// Each node counts them.
	DurableDrops uint64
}

// Stats returns the counters.
func (b *Bridge) Stats() Stats {
	s := Stats{
		Stats: b.Streams.Counts(), DeletedQueues: b.deleted.Load(), LateReplies: b.RPC.LateReplies(), Undeliverable: b.RPC.Undeliverable(),
		GroupDrops: b.groupDrops.Load(), DurableDrops: b.durableDrops.Load(),
	}
	s.Expired += b.expired.Load()
	s.LostStreams += b.missing.Load()
	return s
}
