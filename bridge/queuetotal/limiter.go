// Package queuetotal limits the size of all queues together (queues.max_total_bytes).
//
// JetStream cannot limit a group of streams. Each node therefore measures the streams of the queues, and adds the
// messages that it has accepted since. If a message does not fit that estimate, its sender waits for a new
// measurement. A message is rejected only if it does not fit the measured size.
//
// A node learns of the other nodes' messages only by measuring. On shared NATS, it therefore also waits for a new
// measurement when it has accepted a sixteenth of the limit. That bounds the excess, however fast the publishers are.
// The nodes need no coordination and store no state.
//
// This package is not a supported API and may change in any release.
package queuetotal

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// A node on shared NATS waits for a new measurement after it has accepted MaxBytes/unmeasuredDivisor bytes.
const unmeasuredDivisor = 16

// ErrFull means that the messages would make all queues together exceed the limit. It wraps stream.ErrQueueFull.
var ErrFull = fmt.Errorf("%w (queues.max_total_bytes)", stream.ErrQueueFull)

// Config configures a Limiter. All fields are required.
type Config struct {
	// MaxBytes is the limit on the stored size of all queues. It must be positive.
	MaxBytes int64
	// Timeout is how long Reserve waits for measurements.
	Timeout time.Duration
	// Broker lists the streams.
	Broker *broker.Broker
	// Bridge computes the size of messages, and receives the warning that the queues are nearly full.
	Bridge *bridge.Bridge
	// Logger receives the errors of measurements.
	Logger *slog.Logger
}

// Limiter enforces the limit on one node. Its methods are safe for concurrent use.
type Limiter struct {
	// Immutable.
	cfg                Config
	maxUnmeasuredBytes int64
	requests           chan struct{} // holds a value if Run should measure soon
	stopped            chan struct{} // closed when Run returns

	// Owned by Run.
	bytesByStream map[string]int64

	// mu guards the fields in this group.
	mu            sync.Mutex
	startedCount  uint64        // the number of measurements that have started
	reservedBytes int64         // the sum of all reservations so far
	releasedBytes int64         // the sum of all released reservations so far
	latest        measurement   // the latest successful measurement
	latestChanged chan struct{} // closed and replaced when latest changes
}

// measurement is the size of all queues at one time.
type measurement struct {
	number        uint64 // counts from 1
	storedBytes   int64
	releasedBytes int64 // Limiter.releasedBytes when the measurement began; storedBytes accounts for these bytes
}

// New returns a Limiter. It accepts no messages until Run has measured the queues.
func New(cfg Config) *Limiter {
	l := &Limiter{
		cfg: cfg, maxUnmeasuredBytes: cfg.MaxBytes,
		requests: make(chan struct{}, 1), stopped: make(chan struct{}), latestChanged: make(chan struct{}),
	}
	if cfg.Broker.IsShared() {
		l.maxUnmeasuredBytes /= unmeasuredDivisor
	}
	return l
}

// Reserve reserves room for the messages that go to queues without a binding. The caller must call release once, after
// the messages have been stored or have failed. release does not block.
//
// Reserve may wait for measurements. It returns ErrFull if the messages do not fit, stream.ErrTimeout after
// Config.Timeout, stream.ErrStopped if Run has returned, or an error of bridge.Bridge.CheckSize.
func (l *Limiter) Reserve(sends ...bridge.Send) (release func(), err error) {
	var size int64
	for _, s := range sends {
		if s.Route.Pattern != router.Queues || s.Route.Binding != nil {
			continue
		}
		storedBytes, err := l.cfg.Bridge.StoredSize(s)
		if err != nil {
			return nil, err
		}
		size += int64(storedBytes)
	}
	if size == 0 {
		return func() {}, nil
	}
	if err := l.reserveBytes(size); err != nil {
		return nil, err
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.releasedBytes += size
	}, nil
}

func (l *Limiter) reserveBytes(size int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.tryReserve(size) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), l.cfg.Timeout)
	defer cancel()
	// Only a measurement that starts after this point may cause ErrFull. An earlier one may still count messages that
	// were consumed before this call.
	lastOutdated := l.startedCount
	for !l.tryReserve(size) {
		if l.latest.number > lastOutdated && l.latest.storedBytes+size > l.cfg.MaxBytes {
			return ErrFull
		}
		if err := l.waitForMeasurement(ctx); err != nil {
			return err
		}
	}
	return nil
}

// tryReserve reserves size bytes if that is possible without a new measurement. The caller holds l.mu.
func (l *Limiter) tryReserve(size int64) bool {
	freeBytes, unmeasuredBytes := l.cfg.MaxBytes-l.latest.storedBytes, l.reservedBytes-l.latest.releasedBytes
	if l.latest.number == 0 || unmeasuredBytes+size > freeBytes || unmeasuredBytes > l.maxUnmeasuredBytes {
		return false
	}
	l.reservedBytes += size
	if unmeasuredBytes+size > min(freeBytes, l.maxUnmeasuredBytes)/2 {
		l.requestMeasurement() // Measure early, so that the next senders do not have to wait.
	}
	return true
}

// waitForMeasurement waits for the next successful measurement. The caller holds l.mu, which is unlocked meanwhile.
func (l *Limiter) waitForMeasurement(ctx context.Context) error {
	changed := l.latestChanged
	l.mu.Unlock()
	defer l.mu.Lock()
	l.requestMeasurement()
	select {
	case <-changed:
		return nil
	case <-l.stopped:
		return stream.ErrStopped
	case <-ctx.Done():
		return fmt.Errorf("measuring the queues for queues.max_total_bytes: %w", stream.ErrTimeout)
	}
}

func (l *Limiter) requestMeasurement() {
	select {
	case l.requests <- struct{}{}:
	default:
	}
}
