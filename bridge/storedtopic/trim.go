package storedtopic

import (
	"context"
	"errors"
	"maps"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/warning"
)

// The trim files delete the messages that no durable subscription needs. DURABLE_TOPICS loses them at once, as well as
// those that exceed store.durable_max_age. A held log retains them up to its limits (trim_log.go).
//
// The streams have limits retention. With interest retention, each replica would decide for itself whether a consumer
// needs a message, and a replica that learns of a consumer late would lose that consumer's messages.
//
// A trimmer therefore works in rounds. A round lists the consumers (trim_consumer.go), and purges each subject up to
// the lowest ack floor of the consumers that read it (trim_sweep.go). Acked messages above an unacked one stay,
// until they fill the stream (trim_pinned.go).
//
// At store.max_bytes, a stream rejects new messages. A SEND that finds little room runs a round (room.go). A round that
// leaves the stream nearly full reports the subscriptions that hold the space (trim_usage.go).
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
	stream       *topicStream
	expiredCount atomic.Uint64 // the messages that were deleted because of store.durable_max_age
	review       atomic.Pointer[roomReview]
	isPaused     atomic.Bool
	// holderTexts are the warnings of the latest periodic round, by subscription. Only runTrimmers uses them.
	holderTexts map[string]string

	semaphore chan struct{} // capacity 1; held while deleting and during a pause; guards the following fields
	history   trimHistory
	// roomMade describes, for each activity, the latest successful round of makeRoom.
	roomMade [pinned + 1]struct {
		startedAt   time.Time
		wantedBytes int64
	}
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
	ageStepAt  time.Time // when deleteOld last succeeded
}

// pause waits for a running deletion, and prevents further ones until resume is called. The caller may then replace the
// stream.
func (t *trimmer) pause() {
	t.semaphore <- struct{}{}
	t.isPaused.Store(true)
	t.history = trimHistory{}
}

func (t *trimmer) resume() {
	t.isPaused.Store(false)
	t.unlock()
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

// runTrimmers runs a round on each held stream after each Config.CheckInterval, until the node stops.
func (m *Manager) runTrimmers() {
	var lastErrorLogAt time.Time
	streams, interval := m.cfg.Streams, m.cfg.CheckInterval
	for streams.Sleep(interval); streams.Lifetime().Err() == nil; streams.Sleep(interval) {
		// Until the broker is ready, the server may be too old for a safe purge. During a migration, a stream may lack
		// its consumers.
		interval = m.cfg.CheckInterval
		if m.cfg.Broker.CheckReady() != nil || m.cfg.Broker.CheckDataFormat("") != nil {
			continue
		}
		texts := make(map[string]string)
		for _, s := range m.ownStreams() {
			switch duration, err := s.trimmer.runRound(); {
			case err == nil:
				// A purge delays the publishers, so a slow round is followed by a longer pause.
				interval = max(interval, 10*min(duration, m.cfg.CheckInterval))
			case streams.Lifetime().Err() == nil && time.Since(lastErrorLogAt) > errorLogInterval:
				lastErrorLogAt = time.Now()
				m.cfg.Logger.Warn("failed to delete messages of durable subscriptions; retrying", "stream", s.name, "err", err)
			}
			maps.Copy(texts, s.trimmer.holderTexts)
		}
		m.cfg.Warnings.Replace(warning.DurableStoreFull, texts)
	}
}

// runRound runs a periodic round, updates holderTexts, and returns how long that took.
func (t *trimmer) runRound() (time.Duration, error) {
	info := t.stream.lastInfo.Load()
	if info == nil || t.stream.isLog() && !isHeld(&info.Config) {
		t.holderTexts = nil
		return 0, nil
	}
	if err := t.lock(t.cfg.Streams.Lifetime()); err != nil {
		return 0, err
	}
	t.history.roundCount++
	if t.stream.isLog() && t.holderTexts == nil && !t.isLogDue(info) {
		t.unlock()
		return 0, nil
	}
	start := time.Now()
	ctx, cancel := t.cfg.Streams.WithTimeout(broker.ListTimeout)
	defer cancel()
	r, err := t.startRound(ctx, false)
	if r != nil {
		err = r.trim()
	}
	t.unlock()
	if err != nil && !errors.Is(err, errUnfinished) && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return 0, err
	}
	var texts map[string]string
	if r != nil {
		if texts, err = r.describeHolders(); err != nil {
			return 0, err
		}
	}
	t.holderTexts = texts
	return time.Since(start), nil
}

// makeRoom deletes messages that were acked before ackedBefore, so that wantedBytes fit; see sweep for maxActivity. The
// calls that wait for a running round share the next one. ctx limits only that wait. If it also ended the round, the
// caller that has waited longest would get the turn, and no round would finish.
func (t *trimmer) makeRoom(ctx context.Context, ackedBefore time.Time, maxActivity consumerActivity, wantedBytes int64) error {
	if err := t.lock(ctx); err != nil {
		return err
	}
	defer t.unlock()
	made := &t.roomMade[maxActivity]
	if made.startedAt.After(ackedBefore) && (made.wantedBytes >= wantedBytes || !t.stream.isLog()) {
		return nil
	}
	start := time.Now()
	roundCtx, cancel := t.cfg.Streams.WithTimeout(broker.ListTimeout)
	defer cancel()
	var r *trimRound
	if err := t.cfg.Streams.Retry(func(ctx context.Context) (err error) {
		r, err = t.startRound(ctx, true)
		return err
	}); err != nil {
		return err
	}
	if r == nil {
		t.review.Store(nil)
		return nil
	}
	r.ctx = roundCtx
	r.wantedBytes = wantedBytes
	if err := r.free(maxActivity); err != nil {
		return err
	}
	if err := r.reviewRoom(); err != nil {
		return err
	}
	made.startedAt = start
	made.wantedBytes = wantedBytes
	return nil
}
