package storedtopic

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/warning"
)

// The trim files delete the messages of durable subscriptions: those that are acked, and those that exceed
// store.durable_max_age.
//
// The stream has limits retention. With interest retention, each replica would decide for itself whether a consumer
// needs a message, and a replica that learns of a consumer late would lose that consumer's messages.
//
// A trimmer therefore works in rounds. A round lists the consumers (trim_consumer.go), and purges each subject up to
// the lowest ack floor of the consumers that read it (trim_sweep.go). Acked messages above an unacked one stay,
// until they fill the stream (trim_pinned.go).
//
// At store.max_bytes, the stream rejects new messages. A SEND that finds no room runs a round before it fails. A round
// that leaves the stream nearly full reports the subscriptions that hold the space (trim_usage.go).
//
// Each node runs its own trimmer without coordination, because deleting a message twice has no effect. If two nodes
// move the same pin, the second dead letter is flagged as a possible duplicate.

const (
	// emptySeqsTTL is how long the trimmer relies on trimHistory.emptySeqs. A crash of a NATS server can bring purged
	// messages back, and they are deleted again after this time.
	emptySeqsTTL = 10 * time.Minute
	// errorLogInterval limits how often failures are logged.
	errorLogInterval = time.Minute
)

// trimmer deletes the acked messages of a stream. Its methods are safe for concurrent use.
type trimmer struct {
	cfg          *Config
	expiredCount atomic.Uint64 // the messages that were deleted because of store.durable_max_age

	semaphore chan struct{} // capacity 1; held while deleting and during a pause; guards the following fields
	history   trimHistory
	// roomMadeAt holds, for each activity, when the latest successful round of makeRoom started.
	roomMadeAt [pinned + 1]time.Time
}

// trimHistory is what the trimmer keeps from earlier rounds on the same stream.
type trimHistory struct {
	streamCreatedAt time.Time
	// emptySeqs maps a subject filter to a sequence up to which no stored message matches it. It only saves requests.
	emptySeqs      map[string]uint64
	emptySeqsSince time.Time
	// lastSeq is the stream's last sequence at the start of the previous periodic round.
	lastSeq    uint64
	roundCount int
}

// pause waits for a running deletion, and prevents further ones until resume is called. The caller may then replace the
// stream.
func (t *trimmer) pause() (resume func()) {
	t.semaphore <- struct{}{}
	t.history = trimHistory{}
	return t.unlock
}

func (t *trimmer) lock(ctx context.Context) error {
	select {
	case t.semaphore <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (t *trimmer) unlock() { <-t.semaphore }

// run runs a round after each Config.CheckInterval in which hasStream is true, until the node stops.
func (t *trimmer) run(hasStream func() bool) {
	var lastErrorLogAt time.Time
	streams, interval := t.cfg.Streams, t.cfg.CheckInterval
	for streams.Sleep(interval); streams.Lifetime().Err() == nil; streams.Sleep(interval) {
		// Until the broker is ready, the server may be too old for a safe purge. During a migration, the stream may
		// lack its consumers.
		interval = t.cfg.CheckInterval
		if !hasStream() || t.cfg.Broker.CheckReady() != nil || t.cfg.Broker.CheckDataFormat("") != nil {
			continue
		}
		switch duration, err := t.runRound(); {
		case err == nil:
			// A purge delays the publishers, so a slow round is followed by a longer pause.
			interval = max(interval, 10*min(duration, interval))
		case streams.Lifetime().Err() == nil && time.Since(lastErrorLogAt) > errorLogInterval:
			lastErrorLogAt = time.Now()
			t.cfg.Logger.Warn("failed to delete messages of durable subscriptions; retrying", "stream", durableTopicsStreamName, "err", err)
		}
	}
}

// runRound runs a periodic round, updates the warnings about a nearly full stream, and returns how long that took.
func (t *trimmer) runRound() (time.Duration, error) {
	if err := t.lock(t.cfg.Streams.Lifetime()); err != nil {
		return 0, err
	}
	start := time.Now()
	ctx, cancel := t.cfg.Streams.WithTimeout(broker.ListTimeout)
	defer cancel()
	r, err := t.startRound(ctx, false)
	if r != nil {
		err = r.trim()
	}
	t.unlock()
	switch {
	case err != nil && !errors.Is(err, errUnfinished) && !errors.Is(err, jetstream.ErrStreamNotFound):
		return 0, err
	case r != nil && r.usedPercent >= warningPercent:
		err = r.reportHolders()
		return time.Since(start), err
	}
	t.cfg.Warnings.Replace(warning.DurableStoreFull, nil)
	return time.Since(start), nil
}

// makeRoom deletes the messages that were acked before the call; see sweep for maxActivity. The calls that wait for a
// running round share the next one.
func (t *trimmer) makeRoom(ctx context.Context, maxActivity consumerActivity) error {
	calledAt := time.Now()
	if err := t.lock(ctx); err != nil {
		return err
	}
	defer t.unlock()
	if t.roomMadeAt[maxActivity].After(calledAt) {
		return nil
	}
	start := time.Now()
	r, err := t.startRound(ctx, true)
	if r != nil {
		err = r.sweep(maxActivity)
	}
	if err == nil {
		t.roomMadeAt[maxActivity] = start
	}
	return err
}
