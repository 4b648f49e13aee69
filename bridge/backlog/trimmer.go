package backlog

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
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
	// retryDelay is the pause after an error, or after trimming has found no messages to drop.
	retryDelay = 250 * time.Millisecond
	// The ledger of a stream that is not full yet is updated every ledgerUpdateInterval, or sooner if the stream has
	// grown by ledgerUpdateBytes.
	ledgerUpdateInterval = 10 * time.Second
	ledgerUpdateBytes    = 64 << 20
	// warningDuration is how long the warning about an owner stays after the owner last lost messages.
	warningDuration = 15 * time.Minute
	// errorLogInterval limits how often failures are logged.
	errorLogInterval = time.Minute
)

// Config configures a Trimmer. All fields are required.
type Config struct {
	// Stream is the name of the stream. It must have interest retention and need not exist yet.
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
}

// Trimmer keeps a stream within its limit by dropping the oldest messages of the owners with the largest backlogs. Its
// methods are safe for concurrent use.
type Trimmer struct {
	cfg          Config
	pollRequests chan struct{} // capacity 1
	// measurements passes the latest state of the stream from pollLoop to trimLoop. Its capacity is 1.
	measurements   chan measurement
	bytesUntilPoll atomic.Int64 // bytes that this node may publish before the next poll is due
	droppedCount   atomic.Uint64
	isSweepDue     atomic.Bool
	throttle       throttle

	// The following fields are owned by trimLoop.
	ledger         *ledger // nil while the stream has plenty of room
	lastDropAt     map[string]time.Time
	lastErrorLogAt time.Time
}

// measurement is the state of the stream at one time. It is the zero value if the stream has no limit to enforce.
type measurement struct {
	sizeLimits
	bytes             int64
	firstSeq, lastSeq uint64
	streamCreatedAt   time.Time
}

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

// ScheduleSweep makes the Trimmer delete the messages that no subscription needs, even if the stream has room.
// JetStream leaves them in the stream when a subscription with a long backlog is deleted. It does not block.
func (t *Trimmer) ScheduleSweep() {
	t.isSweepDue.Store(true)
	t.Wake()
}

// DroppedCount returns the number of messages that this node has dropped. A message that several subscriptions lose may
// be counted for each of them.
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

func (t *Trimmer) measure() (m measurement, err error) {
	err = t.withStream(func(_ context.Context, s jetstream.Stream) error {
		info := s.CachedInfo()
		if limits, ok := limitsOf(&info.Config); ok && t.cfg.IsOwnStream(&info.Config) {
			m = measurement{limits, int64(info.State.Bytes), info.State.FirstSeq, info.State.LastSeq, info.Created}
		}
		return nil
	})
	return m, err
}

// withStream looks up the stream and calls f with it. Together they may take stream.APITimeout.
func (t *Trimmer) withStream(f func(context.Context, jetstream.Stream) error) error {
	ctx, cancel := t.cfg.Client.WithTimeout(stream.APITimeout)
	defer cancel()
	s, err := t.cfg.Broker.JS.Stream(ctx, t.cfg.Stream)
	if err != nil {
		return err
	}
	return f(ctx, s)
}

func (t *Trimmer) trimLoop() {
	for {
		select {
		case m := <-t.measurements:
			if err := t.handleMeasurement(m); err != nil && t.cfg.Client.Lifetime().Err() == nil {
				if time.Since(t.lastErrorLogAt) > errorLogInterval {
					t.lastErrorLogAt = time.Now()
					t.cfg.Logger.Warn("failed to make room for the messages of durable subscriptions; retrying", "stream", t.cfg.Stream, "err", err)
				}
				t.cfg.Client.Sleep(retryDelay)
			}
			t.clearOldWarnings(time.Now())
		case <-t.cfg.Client.Lifetime().Done():
			return
		}
	}
}

// handleMeasurement trims a full stream. For a stream that is filling up it keeps the ledger up to date, so that little
// is left to read when room is needed.
func (t *Trimmer) handleMeasurement(m measurement) error {
	if t.ledger != nil && (m.bytes <= m.limit/4 || !m.streamCreatedAt.Equal(t.ledger.updatedFor.streamCreatedAt)) {
		t.ledger = nil
	}
	switch l := t.ledger; {
	case m.bytes > m.limit:
		defer t.Wake()
		return t.trim()
	case t.isSweepDue.Swap(false):
		return t.sweep()
	case m.bytes <= m.limit/2:
		return nil
	case l == nil || m.lastSeq > l.updatedFor.lastSeq && (time.Since(l.updatedAt) > ledgerUpdateInterval || m.bytes > l.updatedFor.bytes+ledgerUpdateBytes):
		_, err := t.updateLedger(m)
		return err
	}
	return nil
}

// sweep reads the whole stream, which deletes the messages that no subscription needs (see readHeaders).
func (t *Trimmer) sweep() error {
	s, err := t.cfg.Client.FindStream(t.cfg.Stream)
	if err == nil && t.cfg.IsOwnStream(&s.CachedInfo().Config) {
		state := s.CachedInfo().State
		err = t.readHeaders(max(state.FirstSeq, 1)-1, state.LastSeq, maxReadMessages, func([]storedMessage) error { return nil })
	}
	if err == nil || errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	t.ScheduleSweep()
	return err
}

// trim drops messages until the stream is back at its target size.
func (t *Trimmer) trim() error {
	wasLedgerEmpty := t.ledger == nil
	p, err := t.makePlan()
	if err == nil && p != nil && p.needsNewLedger && !wasLedgerEmpty {
		t.ledger = nil
		p, err = t.makePlan()
	}
	if err != nil || p == nil {
		return err
	}
	if len(p.cuts) == 0 {
		// The backlogs are within the limit, so JetStream has yet to delete messages that no subscription needs.
		t.cfg.Client.Sleep(retryDelay)
		return nil
	}
	for owner, backlogBytes := range p.backlogBytesByOwner {
		t.lastDropAt[owner] = time.Now()
		t.cfg.Warnings.Raise(warning.DurableStoreFull, owner, fmt.Sprintf(
			"the messages of durable subscriptions reached store.max_bytes; the largest backlog (%d KiB) lost its oldest messages, and belongs to %s; "+
				"consume or delete that backlog, or raise the limit", backlogBytes>>10, owner))
	}
	return t.drop(p)
}

// makePlan updates the ledger and selects the messages to drop. It returns nil if the stream is within its limit.
func (t *Trimmer) makePlan() (*plan, error) {
	m, err := t.measure()
	if err != nil || m.bytes <= m.limit {
		return nil, err
	}
	subs, err := t.updateLedger(m)
	if err != nil {
		return nil, err
	}
	// Subscribers or another node may have made room in the meantime. If the stream has grown instead, the next plan
	// deals with the new messages.
	latest, err := t.measure()
	if m.bytes = min(m.bytes, latest.bytes); err != nil || m.bytes <= m.limit {
		return nil, err
	}
	return newPlan(t.ledger, subs, m), nil
}

func (t *Trimmer) clearOldWarnings(now time.Time) {
	for owner, droppedAt := range t.lastDropAt {
		if now.Sub(droppedAt) > warningDuration {
			delete(t.lastDropAt, owner)
			t.cfg.Warnings.Clear(warning.DurableStoreFull, owner)
		}
	}
}
