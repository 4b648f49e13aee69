package sessionqueue

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// StreamName is the name of the stream that holds all session queues.
	StreamName = "SESSIONS"
	// MetadataKey is the stream metadata key that marks the stream as created by natstomp.
	MetadataKey = "natstomp_sessions"
	// copySubjectPrefix, followed by a queue's name, is the subject on which JetStream republishes the queue's
	// messages. Only the node of the queue's subscriber listens to it.
	copySubjectPrefix = "_natstomp.session_queue.copy."
	// maxWaitingCopies limits the copies that wait for the node. Further copies are dropped and read from the stream.
	maxWaitingCopies = 16 << 10
)

var (
	// ErrSecondSubscriber means that the queue has another subscriber.
	ErrSecondSubscriber = errors.New("the session queue has another subscriber")
	// ErrFull means that a queue has reached Config.MaxLength, or that all together have reached Config.MaxBytes. It
	// wraps stream.ErrQueueFull.
	ErrFull = fmt.Errorf("session %w", stream.ErrQueueFull)
	// ErrNameTooLong means that the name of a queue exceeds MaxNameBytes.
	ErrNameTooLong = errors.New("the name is too long for a session queue")
	// ErrForeignStream means that another application has created a stream named StreamName.
	ErrForeignStream = errors.New("another application's stream has the name that natstomp needs for session queues")
)

// Config configures a Node. All fields are required unless they name a default.
type Config struct {
	// MaxLength is the maximum number of messages in one queue, and MaxBytes the maximum size of all queues together.
	// Both must be positive.
	MaxLength, MaxBytes int
	// DropsOldest makes a queue at MaxLength drop its oldest message instead of rejecting the new one.
	DropsOldest bool
	// IsEnabled is false if no queue name is configured as a session queue. The Node then has no background tasks and
	// must not get subscriptions, but can still store the messages of a transaction from an earlier run.
	IsEnabled bool
	// IsReady reports whether this node accepts clients. By default it always does.
	IsReady func() bool
	Broker  *broker.Broker
	Streams *stream.Client
	Logger  *slog.Logger
	Locker  *cluster.Locker
}

// Node serves the session queues whose subscribers are connected to this process. Its methods are safe for concurrent
// use.
type Node struct {
	cfg    Config
	id     string
	stream *stream.Stream
	isOpen atomic.Bool // the stream has been created or updated
	// copies receives everything that is sent to the copy subjects of this node's queues.
	copies    chan *nats.Msg
	noticeSub *nats.Subscription
	lengths   lengthLedger

	abandonedCount, discardedCount atomic.Uint64

	// mu guards the following fields and the state of all queues. Sessions call the Node while they hold their own
	// lock, so mu must not be held while a stream.Receiver or a callback is called.
	mu              sync.Mutex
	queues          map[string]*queue // by name: the queues that have a subscriber on this node or hold messages
	subscriberCount int
	readyTasks      []*task
	workerCount     int
	// lastSeqAtStart is the stream's last sequence when this process first used it.
	lastSeqAtStart uint64
	// streamCreatedAt is the stream's creation time, or zero if that is unknown.
	streamCreatedAt time.Time
	// lastCopySeq and lastCopyStoredAt describe the copy with the highest sequence.
	lastCopySeq      uint64
	lastCopyStoredAt time.Time
	// epoch counts how often the stream has started its sequences again. Deliveries of an earlier epoch are ignored.
	epoch uint32
	// lastContactAt is when NATS last responded to a sweep, and inContactSince is when the last long gap ended. See
	// recordContact.
	lastContactAt, inContactSince time.Time
}

// New returns a Node. Call Start before using it.
func New(cfg Config) *Node {
	n := &Node{cfg: cfg, id: rand.Text(), stream: stream.NewStream(cfg.Streams, StreamName), queues: make(map[string]*queue)}
	n.stream.EnsureExists = n.ensureStream
	n.lengths.rooms = make(map[string]*room)
	return n
}

// IsEnabled returns Config.IsEnabled.
func (n *Node) IsEnabled() bool { return n.cfg.IsEnabled }

// Start starts the background tasks, which end when Config.Streams stops. It does not wait for NATS.
func (n *Node) Start() (err error) {
	if !n.cfg.IsEnabled {
		return nil
	}
	n.copies = make(chan *nats.Msg, maxWaitingCopies)
	n.cfg.Streams.StartGoroutine(n.receiveCopies)
	n.cfg.Streams.StartGoroutine(n.runSweeps)
	if n.cfg.Broker.IsShared() {
		n.cfg.Streams.StartGoroutine(n.runUsageNotices)
		n.noticeSub, err = n.cfg.Broker.ControlConn.Subscribe(usageSubject, n.handleUsageNotice)
	}
	return err
}

// Stop waits until the acked messages have been removed from the stream, or until ctx is done. All subscriptions must
// have been stopped. Call it before Config.Streams stops.
func (n *Node) Stop(ctx context.Context) {
	if n.noticeSub != nil {
		_ = n.noticeSub.Unsubscribe() // This fails only if the connection is closed.
	}
	n.mu.Lock()
	var unfinished []*queue
	for _, q := range n.queues {
		if q.removal.isActive {
			unfinished = append(unfinished, q)
		}
	}
	n.mu.Unlock()
	for _, q := range unfinished {
		n.awaitRemoval(ctx, q)
	}
}

// Stream returns the stream of the session queues. The first call creates it or updates its limits, and blocks
// meanwhile.
func (n *Node) Stream() (*stream.Stream, error) {
	if n.isOpen.Load() {
		return n.stream, nil
	}
	return n.stream, n.cfg.Streams.Retry(n.ensureStream)
}

func (n *Node) ensureStream(ctx context.Context) error {
	if err := n.stream.CreateIfMissing(ctx, n.streamConfig(), n.updateStream); err != nil {
		return err
	}
	info, err := n.cfg.Streams.StreamInfo(ctx, StreamName)
	if err != nil {
		return err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.recordCreationTime(info.Created)
	if !n.isOpen.Swap(true) {
		n.lastSeqAtStart = info.State.LastSeq
	}
	return nil
}

func (n *Node) streamConfig() jetstream.StreamConfig {
	c := n.cfg.Streams.BaseStreamConfig(StreamName, 0, 0)
	c.Description, c.Metadata = "natstomp session queues", map[string]string{MetadataKey: "1"}
	c.Subjects = []string{router.SessionSubjectPrefix + ">", n.stream.DedupMarkerSubject(">")}
	c.RePublish = CopyRule()
	c.MaxBytes, c.Discard = int64(n.cfg.MaxBytes), jetstream.DiscardNew
	if c.MaxMsgsPerSubject = -1; n.cfg.DropsOldest { // Otherwise Reserve enforces the limit.
		c.MaxMsgsPerSubject = int64(n.cfg.MaxLength)
	}
	// JetStream would republish the messages of a fast batch before the batch is complete.
	c.AllowBatchPublish = false
	return c
}

// CopyRule returns the stream setting that makes JetStream send each message to the node of its subscriber.
func CopyRule() *jetstream.RePublish {
	return &jetstream.RePublish{Source: router.SessionSubjectPrefix + ">", Destination: copySubjectPrefix + ">"}
}

// updateStream applies the limits of desired to the existing stream.
func (n *Node) updateStream(ctx context.Context, desired jetstream.StreamConfig) error {
	info, err := n.cfg.Streams.StreamInfo(ctx, StreamName)
	if err != nil {
		return err
	}
	c := info.Config
	if c.Metadata[MetadataKey] == "" {
		return ErrForeignStream
	}
	if c.MaxBytes == desired.MaxBytes && c.MaxMsgsPerSubject == desired.MaxMsgsPerSubject &&
		c.DiscardNewPerSubject == desired.DiscardNewPerSubject && c.Duplicates == desired.Duplicates {
		return nil
	}
	_, err = n.cfg.Locker.UpdateStream(ctx, StreamName, func(_ *jetstream.StreamInfo, c *jetstream.StreamConfig) error {
		c.MaxBytes, c.MaxMsgsPerSubject = desired.MaxBytes, desired.MaxMsgsPerSubject
		c.DiscardNewPerSubject, c.Duplicates = desired.DiscardNewPerSubject, desired.Duplicates
		return nil
	})
	return err
}

// recordCreationTime starts a new epoch if the stream has been recreated. The caller holds n.mu.
func (n *Node) recordCreationTime(createdAt time.Time) {
	if !createdAt.After(n.streamCreatedAt) {
		return
	}
	if !n.streamCreatedAt.IsZero() {
		n.startEpoch()
	}
	n.streamCreatedAt = createdAt
}

// recordCopy starts a new epoch if a newer message reuses a sequence. That happens when the stream has been recreated
// or has lost its last messages. The caller holds n.mu.
func (n *Node) recordCopy(seq uint64, storedAt time.Time) {
	if seq <= n.lastCopySeq && storedAt.After(n.lastCopyStoredAt) {
		n.startEpoch()
	}
	if seq > n.lastCopySeq {
		n.lastCopySeq, n.lastCopyStoredAt = seq, storedAt
	}
}

// startEpoch forgets all sequences, because the stream uses them again. Otherwise the node would skip new messages, and
// an old ack would remove the message of another queue. The caller holds n.mu.
func (n *Node) startEpoch() {
	n.epoch++
	n.streamCreatedAt, n.lastCopySeq, n.lastSeqAtStart = time.Time{}, 0, 0
	for _, q := range n.queues {
		q.position = position{}
	}
}

// length returns the number of messages in a session queue, including unacked ones. It asks NATS once.
func (n *Node) length(ctx context.Context, route router.Route) (int, error) {
	page, err := n.listPage(ctx, route.Subject, 0)
	return page.State.Subjects[route.Subject], err
}

// Stats describes the session queues on one node.
type Stats struct {
	// Subscribers is the number of session queues that have their subscriber on this node.
	Subscribers int
	// Abandoned counts the messages that this node has removed because their queue had no subscriber.
	Abandoned uint64
	// Discarded counts the messages that an ordinary queue would have moved to a dead-letter queue.
	Discarded uint64
}

// Stats returns the current figures. It does not wait for NATS.
func (n *Node) Stats() Stats {
	n.mu.Lock()
	defer n.mu.Unlock()
	return Stats{Subscribers: n.subscriberCount, Abandoned: n.abandonedCount.Load(), Discarded: n.discardedCount.Load()}
}
