package transaction

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
)

// hasDedupID reports whether send rules out truncateAtGap. JetStream remembers the deduplication ID of a deleted
// message, and would drop the new copy.
func hasDedupID(send bridge.Send) bool { return send.Options.DedupID != "" }

// truncateAtGap handles a fast batch from which a power cut may have lost the beginning or the middle. It deletes the
// part's marker and its messages after the gap. The part then looks like any interrupted batch, and recovery stores the
// rest again, in order.
func (s *recoveryScan) truncateAtGap(ctx context.Context, rec *redoRecord, p *part) error {
	start, wasFastBatch := rec.fastBatchStarts[p.streamName]
	gaps := s.gaps[p.streamName]
	i := slices.IndexFunc(gaps, func(seqAfterGap uint64) bool { return seqAfterGap > start+1 })
	if i < 0 || !wasFastBatch || p.progress != nil || slices.ContainsFunc(p.sends, hasDedupID) {
		return nil
	}
	target, err := s.findTarget(ctx, p.streamName)
	if err != nil || target == nil {
		return err
	}
	endSeq := target.info.State.LastSeq
	if marker, err := target.GetLastMsgForSubject(ctx, stream.DedupMarkerSubject(p.streamName, rec.id)); err == nil {
		endSeq = marker.Sequence
	} else if !errors.Is(err, jetstream.ErrMsgNotFound) {
		return err
	}
	var seqs []uint64
	err = stream.Scan(ctx, s.log.cfg.Broker, p.streamName, nil, gaps[i], endSeq, math.MaxInt, func(m *nats.Msg, seq uint64) {
		if id, _ := message.BatchPosition(m.Header); id == rec.id {
			seqs = append(seqs, seq)
		}
	})
	if err != nil || endSeq < gaps[i] || len(seqs) == len(p.sends) {
		return err // Without an error, the whole part is on one side of the gap.
	}
	delete(s.targets, p.streamName)
	// The gap is still there after another crash. Force a progress note, so that the part is not stored a third time.
	p.notedProgress = &progress{}
	if err := s.log.purgeSubject(p.streamName, stream.DedupMarkerSubject(p.streamName, rec.id)); err != nil {
		return err
	}
	for _, seq := range slices.Backward(seqs) {
		if err := target.DeleteMsg(ctx, seq); err != nil {
			return err
		}
	}
	return nil
}

// unmarkSplitBatch handles an atomic batch, such as that of storeRest, from which a power cut may have lost messages
// although its marker has survived. It deletes the marker, so that recovery stores the batch again.
func (s *recoveryScan) unmarkSplitBatch(ctx context.Context, rec *redoRecord, p *part) error {
	gaps, subject := s.gaps[p.streamName], stream.DedupMarkerSubject(p.streamName, rec.id)
	if len(gaps) == 0 {
		return nil
	}
	target, err := s.findTarget(ctx, p.streamName)
	if err != nil || target == nil || target.info.State.Subjects[subject] == 0 {
		return err
	}
	marker, err := target.GetLastMsgForSubject(ctx, subject)
	if err != nil {
		return err
	}
	batchSize, _ := strconv.ParseUint(marker.Header.Get(broker.BatchSequenceHeader), 10, 64) // It is 0 for a fast batch.
	if !slices.ContainsFunc(gaps, func(seqAfterGap uint64) bool {
		return marker.Sequence-batchSize+1 < seqAfterGap && seqAfterGap <= marker.Sequence
	}) {
		return nil
	}
	if delete(s.targets, p.streamName); p.progress != nil {
		p.progress = &progress{StoredCount: p.progress.StoredCount, IsLowerBound: true}
	}
	return s.log.purgeSubject(p.streamName, subject)
}
