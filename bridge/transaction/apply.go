package transaction

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// minSafeIdleExpiry is the shortest idle expiry with which a queue is expected to outlast the redo records of its
	// messages, even if their node crashes.
	minSafeIdleExpiry = time.Minute
	// exclusiveApplyTime is the period after a record is written during which no other node starts to recover it.
	exclusiveApplyTime = minOrphanAge - time.Second
	// maxApplyDelay is the period after a record is written during which its parts may be published without checking
	// the record again. Another node may complete the transaction in this period, but does not delete the markers yet.
	maxApplyDelay = multiNodeDedupMarkerRetention / 2
	// maxAtomicBatchesPerTransaction limits the atomic batches that one transaction has in flight. Each of them costs a
	// stream with one replica several milliseconds, so hundreds at once would stall the server for all clients.
	maxAtomicBatchesPerTransaction = 8
)

// apply carries out a transaction that this node has just committed: it sends the acks and stores the parts
// concurrently. The acks are sent even if storing fails, so that the acked messages are not redelivered. writtenAt is
// when this node began to write the record. deferral is for the fast batches, and onAcked gets the result of the acks.
func (l *Log) apply(rec *redoRecord, rs reservations, writtenAt time.Time, deferral broker.Deferral, onAcked func(error)) error {
	ackResult := make(chan error, 1)
	l.cfg.Bridge.Streams.ApplyAcks(rec.Acks, func(err error) {
		ackResult <- err
		onAcked(err)
	})
	var published sync.WaitGroup
	atomicBatches := make(chan struct{}, maxAtomicBatchesPerTransaction)
	for i := range rs {
		p, batch := rs[i].part, rs[i].batch
		// Only an atomic batch detects that another node has already stored the part.
		_, isFast := rec.fastBatchStarts[p.streamName]
		if isFast = isFast && time.Since(writtenAt) < exclusiveApplyTime; !isFast {
			atomicBatches <- struct{}{}
		}
		published.Add(1)
		done := func(err error) {
			if !isFast {
				if <-atomicBatches; errors.Is(err, stream.ErrQueueFull) {
					p.progress = &progress{} // None of the messages is stored, so recovery need not flag them.
				}
			}
			p.recordResult(err)
			published.Done()
		}
		if time.Since(writtenAt) > maxApplyDelay {
			done(stream.ErrTimeout)
			continue
		}
		if rs[i].isPublished = true; !isFast {
			batch.Stream.PublishOnce(time.Now(), []string{rec.id}, dedupMarkerTTL, batch.Bytes, done, batch.Messages...)
			continue
		}
		// If the batch is incomplete, its messages may be delivered only after finishAttempt has noted their number.
		resumeDelivery := batch.Stream.PublishFastBatch(rec.id, batch.Bytes, deferral, done, batch.Messages...)
		defer resumeDelivery()
	}
	published.Wait() // Each publish ends within the publish timeout.
	ctx, cancel := l.cfg.Bridge.Streams.WithTimeout(l.cfg.ApplyTimeout)
	defer cancel()
	return errors.Join(l.finishAttempt(ctx, rec, time.Since(writtenAt) >= exclusiveApplyTime), awaitResults(ctx, ackResult, 1))
}

// finishAttempt follows each attempt to store the parts in their streams. It sends the messages to topics, records the
// progress, and updates the list of waiting transactions. It returns nil if the record is no longer needed.
// mayHaveSentTopics is true if another attempt may already have sent the messages to topics.
func (l *Log) finishAttempt(ctx context.Context, rec *redoRecord, mayHaveSentTopics bool) error {
	isUnfinished := func(p *part) bool { return !p.isFinished() }
	// Messages to topics are sent last. Their subscribers receive them immediately, and by then the transaction's other
	// messages must be stored.
	if i := slices.IndexFunc(rec.parts, isUnfinished); i >= 0 && rec.parts[i].streamName == "" {
		l.sendTopicMessages(ctx, rec, rec.parts[i], mayHaveSentTopics)
	}
	errs := []error{l.noteProgress(ctx, rec, slices.ContainsFunc(rec.parts, isUnfinished))}
	for _, p := range rec.parts {
		errs = append(errs, p.err)
	}
	l.updateWaitingRecord(rec)
	return errors.Join(errs...)
}

// sendTopicMessages publishes a transaction's messages to stored topics. If the process dies before a progress note is
// written, recovery publishes them again. Live subscribers receive the second copies, and the streams drop them only
// within their duplicate window. They are therefore flagged as redelivered.
//
// If another node has taken the room, the part's progress ends before the first rejected message. Live subscribers have
// received all messages even so, and skip those of the next attempt.
func (l *Log) sendTopicMessages(ctx context.Context, rec *redoRecord, p *part, mayBeDuplicates bool) {
	unstored, endClaim := p.unstoredSends(), rec.endTopicClaim
	if endClaim == nil {
		if endClaim, p.err = l.cfg.Bridge.ClaimTopicRoom(unstored); p.err != nil {
			return // Otherwise each attempt would repeat the messages that fit.
		}
	}
	done, isStored := make(chan error, len(unstored)), make([]atomic.Bool, len(p.sends))
	storedCount := len(p.sends) - len(unstored)
	for i := storedCount; i < len(p.sends); i++ {
		s := rec.topicSend(p, i)
		if s.BeforePublish != nil {
			s.BeforePublish()
		}
		if s.HasRoom = true; mayBeDuplicates {
			header := nats.Header{message.PossibleDuplicateHeader: {"true"}}
			if p.progress != nil {
				header[message.RepublishedHeader] = []string{"1"}
			}
			maps.Copy(header, s.NATSHeaders())
			s.StoredHeaders = header
		}
		l.cfg.Bridge.SendQueue(s, func(err error) {
			isStored[i].Store(err == nil || errors.Is(err, stream.ErrDuplicate))
			done <- err
		})
	}
	endClaim() // The messages now count as in flight.
	if p.err = awaitResults(ctx, done, len(unstored)); p.err == nil || errors.Is(p.err, stream.ErrQueueFull) {
		for storedCount < len(p.sends) && isStored[storedCount].Load() {
			storedCount++
		}
		p.progress = &progress{StoredCount: storedCount}
	}
}

// topicSend returns message i of the part for topics, with a deduplication ID that is the same in each attempt.
func (rec *redoRecord) topicSend(p *part, i int) bridge.Send {
	s := p.sends[i]
	s.Options.DedupID, s.Options.Identity = fmt.Sprint(rec.id, ".", i), ""
	return s
}

// noteProgress writes a progress note for each part whose marker does not reliably show its progress. A marker is
// deleted with its queue. The marker alone is therefore enough only if the record will be deleted soon and the queue
// will not expire soon. An outdated note is always replaced, because recovery would trust it if the marker were lost.
func (l *Log) noteProgress(ctx context.Context, rec *redoRecord, recordStays bool) error {
	done, noteCount := make(chan error, len(rec.parts)), 0
	for i, p := range rec.parts {
		isNoted := p.progress == nil || p.notedProgress != nil && *p.notedProgress == *p.progress
		if isNoted || p.hasMarker && p.notedProgress == nil && !recordStays && !mayExpireSoon(p.batch.Stream) {
			continue
		}
		note, err := json.Marshal(p.progress)
		if err != nil {
			return err
		}
		noteCount++
		l.recordStream.PublishWindow.Acquire(1, len(note))
		l.recordStream.Publish(time.Now(), len(note), func(err error) { done <- err }, &nats.Msg{Subject: progressSubject(rec.id, i), Data: note})
	}
	return awaitResults(ctx, done, noteCount)
}

// mayExpireSoon reports whether st is a queue with a short idle expiry. st may be nil.
func mayExpireSoon(st *stream.Stream) bool {
	if st == nil || st.IdleExpiry == nil {
		return false
	}
	expiry := st.IdleExpiry()
	return expiry > 0 && expiry < minSafeIdleExpiry
}

// awaitResults receives count results and returns their joined errors. stream.ErrDuplicate counts as success.
func awaitResults(ctx context.Context, results <-chan error, count int) error {
	var errs []error
	for range count {
		select {
		case err := <-results:
			if !errors.Is(err, stream.ErrDuplicate) {
				errs = append(errs, err)
			}
		case <-ctx.Done():
			return errors.Join(append(errs, ctx.Err())...)
		}
	}
	return errors.Join(errs...)
}
