package storedtopic

import (
	"errors"
	"hash/maphash"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/warning"
)

// The trim files delete the messages of durable subscriptions: those that are acked, and those that exceed
// store.max_bytes.
//
// The stream has limits retention. With interest retention, each replica would decide for itself whether a consumer
// needs a message, and a replica that learns of a consumer late would lose that consumer's messages.
//
// A trimmer therefore works in rounds. A round lists the consumers (trim_consumer.go), and purges each subject up to
// the lowest ack floor of the consumers that read it (trim_sweep.go). Acked messages above an unacked one stay.
//
// JetStream can only make room by deleting the oldest messages of a stream, whoever needs them. The stream is therefore
// configured to reject messages instead, and is larger than store.max_bytes by a reserve (trim_limit.go). The trimmer
// makes room while the reserve takes the new messages:
//
//  1. It polls the size of the stream, more often as the stream fills up.
//  2. When the stream is over its limit, it deletes the acked messages.
//  3. If that is not enough, it estimates the backlog of each owner. It treats the oldest messages of the largest
//     backlog as acked by that owner, and deletes those that no other owner needs (trim_drop.go).
//
// If publishers are faster than these steps, the trimmer slows down those that send the most (trim_throttle.go).
//
// Each node runs its own trimmer without coordination, because deleting a message twice has no effect.

const (
	// maxFillBytesPerSecond is the highest rate at which publishers are assumed to fill the stream. The next poll is
	// due before the stream could overflow at that rate. The following constants bound the poll interval.
	maxFillBytesPerSecond            = 2 << 30
	minPollInterval, maxPollInterval = 10 * time.Millisecond, 10 * time.Second
	// trimRetryDelay is the pause after an error, or after a round that has made no room in a full stream.
	trimRetryDelay = 250 * time.Millisecond
	// emptySeqsTTL is how long the trimmer relies on trimHistory.emptySeqs. A crash of a NATS server can bring purged
	// messages back, and they are deleted again after this time.
	emptySeqsTTL = 10 * time.Minute
	// warningDuration is how long the warning about an owner stays after the owner last lost messages.
	warningDuration = 15 * time.Minute
	// errorLogInterval limits how often failures are logged.
	errorLogInterval = time.Minute
)

// trimmer deletes the acked messages of a stream. It keeps the stream within its limit by dropping the oldest messages
// of the owners with the largest backlogs. Its methods are safe for concurrent use.
type trimmer struct {
	cfg          *Config
	pollRequests chan struct{} // capacity 1
	// measurements passes the latest state of the stream from pollLoop to trimLoop. Its capacity is 1.
	measurements   chan measurement
	bytesUntilPoll atomic.Int64 // bytes that this node may publish before the next poll is due
	droppedCount   atomic.Uint64
	throttle       throttle

	mu      sync.Mutex // held during a round and during a pause; guards history
	history trimHistory

	// The following fields are owned by trimLoop.
	lastDropAt     map[string]time.Time
	lastErrorLogAt time.Time
}

// trimHistory is what the trimmer keeps from earlier rounds on the same stream.
type trimHistory struct {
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
	sizeLimits   // zero if the stream has no limit to enforce
	bytes        int64
	deletedCount uint64 // messages deleted since the stream was created
	exists       bool
}

func (m measurement) isFull() bool { return m.limit > 0 && m.bytes > m.limit }

// newTrimmer returns a trimmer. Call start and then wake to run it.
func newTrimmer(cfg *Config) *trimmer {
	return &trimmer{
		cfg: cfg, pollRequests: make(chan struct{}, 1), measurements: make(chan measurement, 1),
		throttle: throttle{seed: maphash.MakeSeed()}, lastDropAt: make(map[string]time.Time),
	}
}

// start starts the goroutines. There are two, so that senders can be throttled during a long trim.
func (t *trimmer) start() {
	t.cfg.Streams.StartGoroutine(t.pollLoop)
	t.cfg.Streams.StartGoroutine(t.trimLoop)
}

// wake makes the trimmer poll the stream. Call it whenever the stream may have been created, because a missing stream
// is not polled. It does not block.
func (t *trimmer) wake() {
	select {
	case t.pollRequests <- struct{}{}:
	default:
	}
}

// pause waits for a running deletion, and prevents further ones until resume is called. The caller may then replace the
// stream.
func (t *trimmer) pause() (resume func()) {
	t.mu.Lock()
	t.history = trimHistory{}
	return t.mu.Unlock
}

func (t *trimmer) pollLoop() {
	var nextPoll <-chan time.Time
	for {
		select {
		case <-t.pollRequests:
		case <-nextPoll:
		case <-t.cfg.Streams.Lifetime().Done():
			return
		}
		m, err := t.measure()
		switch {
		case errors.Is(err, jetstream.ErrStreamNotFound):
			nextPoll = nil
			t.apply(m)
		case err != nil: // The SENDs and subscriptions that use the stream report such errors.
			nextPoll = time.After(trimRetryDelay)
		default:
			nextPoll = time.After(t.apply(m))
		}
		t.cfg.Streams.Sleep(minPollInterval)
	}
}

// apply passes a measurement on to the throttle and to trimLoop. It returns the time until the next poll.
func (t *trimmer) apply(m measurement) time.Duration {
	t.throttle.adjust(m)
	select {
	case <-t.measurements: // Replace a measurement that trimLoop has not taken yet.
	default:
	}
	t.measurements <- m
	if m.limit == 0 {
		t.bytesUntilPoll.Store(reserveBytes)
		return maxPollInterval
	}
	t.bytesUntilPoll.Store(max(m.limit-m.bytes, m.slack()/8))
	secondsUntilOverflow := min(float64(m.capacity-m.bytes)/maxFillBytesPerSecond, maxPollInterval.Seconds())
	return max(time.Duration(secondsUntilOverflow*float64(time.Second)), minPollInterval)
}

func (t *trimmer) measure() (measurement, error) {
	s, err := t.cfg.Streams.FindStream(durableTopicsStreamName)
	if err != nil || !IsOwnStream(&s.CachedInfo().Config) {
		return measurement{}, err
	}
	state := &s.CachedInfo().State
	return measurement{limitsOf(&s.CachedInfo().Config), int64(state.Bytes), state.LastSeq - state.Msgs, true}, nil
}

// trimLoop runs a round after each Config.CheckInterval, and immediately if the stream is full.
func (t *trimmer) trimLoop() {
	var m measurement
	sweepTimer := time.NewTimer(t.cfg.CheckInterval)
	defer sweepTimer.Stop()
	for {
		select {
		case m = <-t.measurements:
			if !m.isFull() {
				continue
			}
		case <-sweepTimer.C:
		case <-t.cfg.Streams.Lifetime().Done():
			return
		}
		var duration time.Duration
		if m.exists {
			duration = t.runRound(m)
		}
		// A purge delays the publishers, so a slow round is followed by a longer pause.
		sweepTimer.Reset(max(t.cfg.CheckInterval, 10*min(duration, t.cfg.CheckInterval)))
		t.clearOldWarnings(time.Now())
	}
}

// runRound deletes messages, logs a failure, and returns how long a successful round took.
func (t *trimmer) runRound(m measurement) time.Duration {
	t.mu.Lock()
	start := time.Now()
	err := t.trim(m.isFull())
	t.mu.Unlock()
	if m.isFull() {
		defer t.wake()
	}
	switch {
	case err == nil || errors.Is(err, errUnfinished):
		return time.Since(start)
	case errors.Is(err, errNoRoomMade) || errors.Is(err, jetstream.ErrStreamNotFound) || t.cfg.Streams.Lifetime().Err() != nil:
	case time.Since(t.lastErrorLogAt) > errorLogInterval:
		t.lastErrorLogAt = time.Now()
		t.cfg.Logger.Warn("failed to delete messages of durable subscriptions; retrying", "stream", durableTopicsStreamName, "err", err)
	}
	t.cfg.Streams.Sleep(trimRetryDelay)
	return 0
}

func (t *trimmer) clearOldWarnings(now time.Time) {
	for owner, droppedAt := range t.lastDropAt {
		if now.Sub(droppedAt) > warningDuration {
			delete(t.lastDropAt, owner)
			t.cfg.Warnings.Clear(warning.DurableStoreFull, owner)
		}
	}
}
