package backlog

import (
	"errors"
	"hash/maphash"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
)

const (
	// maxFillBytesPerSecond is the highest rate at which publishers are assumed to fill the stream. The next poll is
	// due before the stream could overflow at that rate. The following constants bound the poll interval.
	maxFillBytesPerSecond            = 2 << 30
	minPollInterval, maxPollInterval = 10 * time.Millisecond, 10 * time.Second
	// retryDelay is the pause after an error, or after a round that has made no room in a full stream.
	retryDelay = 250 * time.Millisecond
	// cacheTTL is how long the Trimmer relies on Trimmer.emptySeqs. A crash of a NATS server can bring purged messages
	// back, and they are deleted again after this time.
	cacheTTL = 10 * time.Minute
	// warningDuration is how long the warning about an owner stays after the owner last lost messages.
	warningDuration = 15 * time.Minute
	// errorLogInterval limits how often failures are logged.
	errorLogInterval = time.Minute
)

// Config configures a Trimmer. All fields are required.
type Config struct {
	// Stream is the name of the stream. It need not exist yet. See Configure.
	Stream string
	// IsOwnStream reports whether natstomp created the stream. Any other stream is left alone.
	IsOwnStream func(*jetstream.StreamConfig) bool
	// Owner returns the owner of a consumer, as a phrase for the log, such as `user "eve"`. The backlogs of consumers
	// with the same owner are added up.
	Owner func(*jetstream.ConsumerInfo) string
	// Broker provides the connections to NATS.
	Broker *broker.Broker
	// Client runs the goroutines. The Trimmer stops when the Client stops.
	Client *stream.Client
	// Logger receives errors.
	Logger *slog.Logger
	// Warnings receives a warning for each owner that loses messages.
	Warnings *warning.Set
	// PublishTimeout is how long WaitForRoom may block.
	PublishTimeout time.Duration
	// SweepInterval is how often acked messages are deleted from a stream that is not full.
	SweepInterval time.Duration
}

// Trimmer deletes the acked messages of a stream. It keeps the stream within its limit by dropping the oldest messages
// of the owners with the largest backlogs. Its methods are safe for concurrent use.
type Trimmer struct {
	cfg          Config
	pollRequests chan struct{} // capacity 1
	// measurements passes the latest state of the stream from pollLoop to trimLoop. Its capacity is 1.
	measurements   chan measurement
	bytesUntilPoll atomic.Int64 // bytes that this node may publish before the next poll is due
	droppedCount   atomic.Uint64
	throttle       throttle

	mu      sync.Mutex // held during a round and during a pause; guards history
	history history

	// The following fields are owned by trimLoop.
	lastDropAt     map[string]time.Time
	lastErrorLogAt time.Time
}

// history is what the Trimmer keeps from earlier rounds on the same stream.
type history struct {
	streamCreatedAt time.Time
	// emptySeqs maps a subject filter to a sequence up to which no stored message matches it. It only saves requests.
	emptySeqs      map[string]uint64
	emptySeqsSince time.Time
	// cutSeqs maps the name of a consumer to the sequence up to which a full stream does not keep messages for it.
	cutSeqs map[string]uint64
	// lastSeq is the stream's last sequence at the start of the previous round.
	lastSeq    uint64
	roundCount int
}

// measurement is the state of the stream at one time. It is the zero value if natstomp has not created the stream.
type measurement struct {
	sizeLimits // zero if the stream has no limit to enforce
	bytes      int64
	exists     bool
}

func (m measurement) isFull() bool { return m.limit > 0 && m.bytes > m.limit }

// New returns a Trimmer. Call Start and then Wake to run it.
func New(cfg Config) *Trimmer {
	return &Trimmer{
		cfg: cfg, pollRequests: make(chan struct{}, 1), measurements: make(chan measurement, 1),
		throttle: throttle{seed: maphash.MakeSeed()}, lastDropAt: make(map[string]time.Time),
	}
}

// Start starts the goroutines. There are two, so that senders can be throttled during a long trim.
func (t *Trimmer) Start() {
	t.cfg.Client.StartGoroutine(t.pollLoop)
	t.cfg.Client.StartGoroutine(t.trimLoop)
}

// Wake makes the Trimmer poll the stream. Call it whenever the stream may have been created, because a missing stream
// is not polled. It does not block.
func (t *Trimmer) Wake() {
	select {
	case t.pollRequests <- struct{}{}:
	default:
	}
}

// Pause waits for a running deletion, and prevents further ones until resume is called. The caller may then replace the
// stream.
func (t *Trimmer) Pause() (resume func()) {
	t.mu.Lock()
	t.history = history{}
	return t.mu.Unlock
}

// DroppedCount returns the number of messages that this node has deleted although a subscription still needed them.
func (t *Trimmer) DroppedCount() uint64 { return t.droppedCount.Load() }

func (t *Trimmer) pollLoop() {
	var nextPoll <-chan time.Time
	for {
		select {
		case <-t.pollRequests:
		case <-nextPoll:
		case <-t.cfg.Client.Lifetime().Done():
			return
		}
		m, err := t.measure()
		switch {
		case errors.Is(err, jetstream.ErrStreamNotFound):
			nextPoll = nil
			t.apply(m)
		case err != nil: // The SENDs and subscriptions that use the stream report such errors.
			nextPoll = time.After(retryDelay)
		default:
			nextPoll = time.After(t.apply(m))
		}
		t.cfg.Client.Sleep(minPollInterval)
	}
}

// apply passes a measurement on to the throttle and to trimLoop. It returns the time until the next poll.
func (t *Trimmer) apply(m measurement) time.Duration {
	t.throttle.adjust(m)
	select {
	case <-t.measurements: // Replace a measurement that trimLoop has not taken yet.
	default:
	}
	t.measurements <- m
	if m.limit == 0 {
		t.bytesUntilPoll.Store(ReserveBytes)
		return maxPollInterval
	}
	t.bytesUntilPoll.Store(max(m.limit-m.bytes, m.slack()/8))
	secondsUntilOverflow := min(float64(m.capacity-m.bytes)/maxFillBytesPerSecond, maxPollInterval.Seconds())
	return max(time.Duration(secondsUntilOverflow*float64(time.Second)), minPollInterval)
}

func (t *Trimmer) measure() (measurement, error) {
	s, err := t.cfg.Client.FindStream(t.cfg.Stream)
	if err != nil || !t.cfg.IsOwnStream(&s.CachedInfo().Config) {
		return measurement{}, err
	}
	return measurement{limitsOf(&s.CachedInfo().Config), int64(s.CachedInfo().State.Bytes), true}, nil
}

// trimLoop runs a round after each Config.SweepInterval, and immediately if the stream is full.
func (t *Trimmer) trimLoop() {
	var m measurement
	sweepTimer := time.NewTimer(t.cfg.SweepInterval)
	defer sweepTimer.Stop()
	for {
		select {
		case m = <-t.measurements:
			if !m.isFull() {
				continue
			}
		case <-sweepTimer.C:
		case <-t.cfg.Client.Lifetime().Done():
			return
		}
		var duration time.Duration
		if m.exists {
			duration = t.runRound(m)
		}
		// A purge delays the publishers, so a slow round is followed by a longer pause.
		sweepTimer.Reset(max(t.cfg.SweepInterval, 10*min(duration, t.cfg.SweepInterval)))
		t.clearOldWarnings(time.Now())
	}
}

// runRound deletes messages, logs a failure, and returns how long a successful round took.
func (t *Trimmer) runRound(m measurement) time.Duration {
	t.mu.Lock()
	start := time.Now()
	err := t.trim(m.isFull())
	t.mu.Unlock()
	if m.isFull() {
		defer t.Wake()
	}
	switch {
	case err == nil || errors.Is(err, errUnfinished):
		return time.Since(start)
	case errors.Is(err, errNoRoomMade) || errors.Is(err, jetstream.ErrStreamNotFound) || t.cfg.Client.Lifetime().Err() != nil:
	case time.Since(t.lastErrorLogAt) > errorLogInterval:
		t.lastErrorLogAt = time.Now()
		t.cfg.Logger.Warn("failed to delete messages of durable subscriptions; retrying", "stream", t.cfg.Stream, "err", err)
	}
	t.cfg.Client.Sleep(retryDelay)
	return 0
}

func (t *Trimmer) clearOldWarnings(now time.Time) {
	for owner, droppedAt := range t.lastDropAt {
		if now.Sub(droppedAt) > warningDuration {
			delete(t.lastDropAt, owner)
			t.cfg.Warnings.Clear(warning.DurableStoreFull, owner)
		}
	}
}
