package transaction

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
)

// maxSearchTime limits the search of a stream for the messages of interrupted fast batches. A message that the search
// does not reach is stored again, flagged as redelivered.
const maxSearchTime = 3 * time.Second

// recoveryScan holds the state of one pass over the redo records. It caches what it reads about each stream, because a
// busy node leaves thousands of finished records behind when it is killed.
type recoveryScan struct {
	log          *Log
	startedAt    time.Time
	recordStream jetstream.Stream
	records      map[string]listedRecord
	inputStreams *streamCache
	targets      map[string]*targetStream // by name; nil if the stream does not exist
	gaps         map[string][]uint64      // Broker.StoreGaps during the scan at startup, and nil otherwise
	// lastPurgedPattern matches the finished records that this scan has deleted last.
	lastPurgedPattern string
}

// targetStream is a stream in which a part is stored.
type targetStream struct {
	jetstream.Stream
	info *jetstream.StreamInfo // State.Subjects lists the stream's markers
	// lastBatchPositions maps a record's ID to the highest position among its messages in the stream. It covers the
	// sequences after searchedAfter.
	lastBatchPositions map[string]int
	searchedAfter      uint64
}

// newRecoveryScan lists the redo records. The caller must hold l.recoveryMu.
func (l *Log) newRecoveryScan(ctx context.Context) (s *recoveryScan, err error) {
	ctx, cancel := context.WithTimeout(ctx, l.cfg.ApplyTimeout)
	defer cancel()
	s = &recoveryScan{log: l, startedAt: time.Now(), inputStreams: new(streamCache), targets: make(map[string]*targetStream)}
	s.recordStream, s.records, err = l.listRecords(ctx)
	return s, err
}

// resume applies a record that may have been partly applied before.
func (s *recoveryScan) resume(ctx context.Context, rec *redoRecord) error {
	l := s.log
	ackErr := l.removeAckedMessages(ctx, s.inputStreams, rec.Acks, rec.createdAt)
	if ackErr != nil {
		l.setRecoveryDelay(recoveryCatchUpDelay)
	}
	// The messages to topics are sent after all other parts are stored. They may have been sent before, unless one of
	// those parts was certainly unfinished.
	hasPublished, mayHaveSentTopics := false, true
	for _, p := range rec.streamParts() {
		if p.isFinished() {
			continue
		}
		mayBeConsumed, err := s.findProgress(ctx, rec, p)
		if p.err, p.lookupFailed = err, err != nil; err == nil && !p.isFinished() {
			err := l.storeRest(rec, p, mayBeConsumed)
			p.recordResult(err)
			hasPublished, mayHaveSentTopics = true, mayHaveSentTopics && (mayBeConsumed || err != nil)
		}
	}
	if err := errors.Join(ackErr, l.finishAttempt(ctx, rec, mayHaveSentTopics)); err != nil {
		return err
	}
	l.scheduleCleanup(rec, false)
	if hasPublished {
		l.cfg.Logger.Info("completed interrupted transaction", "id", rec.id)
	}
	return nil
}

// findProgress examines the stream of a part to see how much of the part is stored. mayBeConsumed is true if a consumer
// may already have received some of the messages that do not count as stored.
func (s *recoveryScan) findProgress(ctx context.Context, rec *redoRecord, p *part) (mayBeConsumed bool, err error) {
	if err := s.truncateAtGap(ctx, rec, p); err != nil {
		return false, err
	}
	if err := s.unmarkSplitBatch(ctx, rec, p); err != nil {
		return false, err
	}
	target, err := s.findTarget(ctx, p.streamName)
	if err != nil {
		return false, err
	}
	if target == nil {
		return true, nil
	}
	if target.info.State.Subjects[stream.DedupMarkerSubject(p.streamName, rec.id)] > 0 {
		p.recordResult(nil)
		return false, nil
	}
	if maxAge := target.info.Config.MaxAge; maxAge > 0 && time.Since(rec.createdAt) >= maxAge {
		// If the part was stored, its marker has expired along with its messages.
		s.log.cfg.Logger.Warn("skipping transaction messages older than max_age; they may already have been stored",
			"id", rec.id, "destination", destinationOf(p.sends[0]), "messages", len(p.unstoredSends()))
		p.markFinished()
		return false, nil
	}
	if target.info.Created.After(rec.storedAt) {
		return true, nil // The queue was deleted with any marker that it held, and created again.
	}
	if start, wasFastBatch := rec.fastBatchStarts[p.streamName]; wasFastBatch && p.progress == nil {
		if err := target.searchBatches(ctx, start, min(maxSearchTime, s.log.cfg.ApplyTimeout/2)); err != nil {
			return false, err
		}
		p.progress = &progress{StoredCount: target.lastBatchPositions[rec.id], IsLowerBound: true}
	}
	// A missing marker proves nothing by itself, because a purge or a size limit can remove it.
	return p.progress == nil || p.progress.IsLowerBound, nil
}

// storeRest stores the remaining messages of a part and its marker as an atomic batch. JetStream rejects the batch if
// another node or an earlier attempt has stored the marker meanwhile.
func (l *Log) storeRest(rec *redoRecord, p *part, mayBeConsumed bool) error {
	if err := l.buildBatch(rec, p); err != nil {
		return err
	}
	batch := p.batch
	l.cfg.Bridge.UpdateExpiry(&batch, time.Now())
	if mayBeConsumed {
		for _, m := range batch.Messages {
			message.SetHeader(m, message.PossibleDuplicateHeader, "true")
		}
	}
	if !batch.Stream.PublishWindow.Acquire(len(batch.Messages)+1, batch.Bytes) {
		return stream.ErrStreamDeleted
	}
	done := make(chan error, 1)
	batch.Stream.PublishOnce(time.Now(), []string{rec.id}, dedupMarkerTTL, batch.Bytes, func(err error) { done <- err }, batch.Messages...)
	return <-done
}

// findTarget returns the named stream as it was when this scan first asked for it, or nil if it did not exist.
func (s *recoveryScan) findTarget(ctx context.Context, name string) (*targetStream, error) {
	if target, isCached := s.targets[name]; isCached {
		return target, nil
	}
	st, err := s.log.cfg.Broker.JS.Stream(ctx, name)
	var info *jetstream.StreamInfo
	if err == nil {
		info, err = stream.FromLeader(st.Info(ctx, jetstream.WithSubjectFilter(stream.DedupMarkerWildcard)))
	}
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		s.targets[name] = nil
	case err != nil:
		return nil, err
	default:
		s.targets[name] = &targetStream{Stream: st, info: info, lastBatchPositions: make(map[string]int), searchedAfter: info.State.LastSeq}
	}
	return s.targets[name], nil
}

// searchBatches extends t.lastBatchPositions to the messages after the sequence start, as far as it gets within
// timeLimit. A batch begins soon after start, but any number of later messages can follow it.
func (t *targetStream) searchBatches(ctx context.Context, start uint64, timeLimit time.Duration) error {
	deadline := time.Now().Add(timeLimit)
	for sequence := start + 1; sequence <= t.searchedAfter && time.Now().Before(deadline); sequence++ {
		m, err := t.GetMsg(ctx, sequence, jetstream.WithGetMsgSubject(">")) // This returns the next message that exists.
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			break
		}
		if err != nil {
			return err
		}
		if id, position := message.BatchPosition(m.Header); position > t.lastBatchPositions[id] {
			t.lastBatchPositions[id] = position
		}
		sequence = m.Sequence
	}
	t.searchedAfter = min(t.searchedAfter, start)
	return nil
}
