package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

const (
	// maxAttempts is how often the transfer of one stream is tried. It fails if the stream elects a new leader.
	maxAttempts = 3
	// retryDelay is the time between two attempts.
	retryDelay = time.Second
	// pollInterval is how often a backup or restore checks a condition that it waits for.
	pollInterval = 20 * time.Millisecond
	// maxParallelRequests limits the streams or consumers that a backup or restore works on at once.
	maxParallelRequests = 8
)

var (
	// ErrInvalid means that a file is not a complete and undamaged backup.
	ErrInvalid = errors.New("the backup is damaged or incomplete")
	// ErrRefused means that the state or the settings of the server do not allow the operation.
	ErrRefused = errors.New("refused")
	// ErrRestoring means that the node accepts no clients because a restore is running.
	ErrRestoring = errors.New("a backup is being restored")

	errOldServer = refusef(`backups need nats-server 2.15 or later on all servers; use "nats account backup" with older ones`)
)

// refusal is an error that matches ErrRefused and has its own text.
type refusal string

func (r refusal) Error() string      { return string(r) }
func (refusal) Is(target error) bool { return target == ErrRefused }

func refusef(format string, args ...any) error { return refusal(fmt.Sprintf(format, args...)) }

// Config configures a Node. All fields are required.
type Config struct {
	Broker *broker.Broker
	Bridge *bridge.Bridge
	Redo   *transaction.Log
	Router *router.Router
	Logger *slog.Logger
	// Nodes must pass the requests named PauseRequestName to Node.HandlePauseRequest, and those named
	// HoldRequestName to Node.HandleHoldRequest.
	Nodes *cluster.Group
	// StoredTopics and AllowDurable say which subjects the streams of stored topics may have; see storedtopic.Config.
	StoredTopics []string
	AllowDurable func(subject string) bool
	// DurableTopics lists the subjects of destinations.durable_topics. It may be empty.
	DurableTopics []string
	// DecodeLimits returns the settings in a result of Bridge.LoadLimits. An empty or invalid record has no limits.
	DecodeLimits func(record []byte) (func(channel string) queue.Settings, config.Store)
	// CloseClients closes the connections of this node's clients, and waits until they have ended.
	CloseClients func(context.Context) (int, error)
}

// Summary describes the content of a backup.
type Summary struct {
	// StartedAt is when the backup began.
	StartedAt time.Time `json:"started_at"`
	// Queues counts the queues, including dead-letter queues but not session queues.
	Queues int `json:"queues"`
	// Messages counts the messages of all queues and topics.
	Messages uint64 `json:"messages"`
	// Subscriptions counts the durable subscriptions, including the queues of virtual topics.
	Subscriptions int `json:"subscriptions"`
	// Transactions counts the committed transactions that may have yet to store some of their messages.
	Transactions int `json:"transactions"`
}

// Node makes and restores backups, one at a time, and takes part in those of other nodes. Its methods are safe
// for concurrent use.
type Node struct {
	cfg       Config
	streams   *stream.Client
	semaphore chan struct{}   // capacity 1; held by the running backup or restore, and after Stop
	lifetime  context.Context // canceled by Stop
	stop      context.CancelFunc

	mu          sync.Mutex
	pause       *pause // guarded by mu; nil unless a restore is running on any node
	reloadError error  // guarded by mu; the result of reloading the streams after the last pause
	// holds has the function that ends each running hold of a backup, by ID. It is guarded by mu.
	holds map[string]func()
}

// New returns a Node. It does not contact NATS.
func New(cfg Config) *Node {
	n := &Node{cfg: cfg, streams: cfg.Bridge.Streams, semaphore: make(chan struct{}, 1), holds: make(map[string]func())}
	n.lifetime, n.stop = context.WithCancel(n.streams.Lifetime())
	return n
}

// Stop aborts a running backup or restore and waits for it. Call it once, before the Bridge stops.
func (n *Node) Stop() {
	n.stop()
	n.semaphore <- struct{}{}
}

// begin admits a backup or restore. The returned context also ends when Stop is called. The caller must call end.
func (n *Node) begin(ctx context.Context) (_ context.Context, end func(), err error) {
	if err := n.CheckNotRestoring(); err != nil {
		return nil, nil, refusal(err.Error())
	}
	if err := n.cfg.Broker.CheckDataFormat(""); err != nil {
		return nil, nil, refusal(err.Error())
	}
	if isOldServer(n.cfg.Broker.ServerVersion()) {
		return nil, nil, errOldServer
	}
	select {
	case n.semaphore <- struct{}{}:
	default:
		return nil, nil, refusal("another backup or restore is running on this node")
	}
	ctx, cancel := context.WithCancel(ctx)
	detach := context.AfterFunc(n.lifetime, cancel)
	return ctx, func() {
		detach()
		cancel()
		<-n.semaphore
	}, nil
}

// isOldServer reports whether a version of nats-server, such as "2.14.7", has the earlier format of snapshots.
func isOldServer(version string) bool {
	var major, minor int
	_, err := fmt.Sscanf(version, "%d.%d", &major, &minor)
	return err == nil && major == 2 && minor < 15
}

// sleep waits for d, and returns an error if ctx ends first.
func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
