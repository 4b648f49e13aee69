package redo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/stream"
)

// minSafeIdleExpiry is the shortest idle expiry with which a queue is expected to outlast the redo records of its
// messages, even if their node crashes.
const minSafeIdleExpiry = time.Minute

// apply carries out a transaction that this node has just committed: it sends the acks and stores the parts, all
// concurrently. The acks are sent even if storing fails, so that the acked messages are not redelivered.
func (l *Log) apply(rec *redoRecord, rs reservations) error {
	ackResult := make(chan error, 1)
	l.cfg.Bridge.Streams.AckWithConfirmation(rec.Acks, func(err error) { ackResult <- err })
	var published sync.WaitGroup
	for i := range rs {
		p, batch := rs[i].part, rs[i].batch
		rs[i].isPublished = true
		published.Add(1)
		done := func(err error) {
			p.recordResult(err)
			published.Done()
		}
		if _, isFast := rec.fastBatchStarts[p.streamName]; !isFast {
			batch.Stream.PublishOnce([]string{rec.id}, dedupMarkerTTL, batch.Bytes, done, batch.Messages...)
			continue
		}
		// If the batch is incomplete, its messages may be delivered only after finishAttempt has noted their number.
		resumeDelivery := batch.Stream.PublishFastBatch(rec.id, dedupMarkerTTL, batch.Bytes, done, batch.Messages...)
		defer resumeDelivery()
	}
	published.Wait() // Each publish ends within the publish timeout.
	ctx, cancel := l.cfg.Bridge.Streams.WithTimeout(l.cfg.ApplyTimeout)
	defer cancel()
	return errors.Join(l.finishAttempt(ctx, rec), awaitResults(ctx, ackResult, 1))
}

// finishAttempt follows each attempt to store the parts in their streams. It sends the messages to topics, records the
// progress, and updates the list of waiting transactions. It returns nil if the record is no longer needed.
func (l *Log) finishAttempt(ctx context.Context, rec *redoRecord) error {
	isUnfinished := func(p *part) bool { return !p.isFinished() }
	// Messages to topics are sent last. Their subscribers receive them immediately, and by then the transaction's other
	// messages must be stored.
	if i := slices.IndexFunc(rec.parts, isUnfinished); i >= 0 && rec.parts[i].streamName == "" {
		l.sendTopicMessages(ctx, rec, rec.parts[i])
	}
	errs := []error{l.noteProgress(ctx, rec, slices.ContainsFunc(rec.parts, isUnfinished))}
	for _, p := range rec.parts {
		errs = append(errs, p.err)
	}
	l.updateWaitingRecord(rec)
	return errors.Join(errs...)
}

// sendTopicMessages publishes a transaction's messages to stored topics. If the process dies before a progress note is
// written, recovery publishes them again. The streams drop the second copies, but live subscribers receive them.
func (l *Log) sendTopicMessages(ctx context.Context, rec *redoRecord, p *part) {
	done := make(chan error, len(p.sends))
	for i := range p.sends {
		l.cfg.Bridge.SendQueue(rec.topicSend(p, i), func(err error) { done <- err })
	}
	if p.err = awaitResults(ctx, done, len(p.sends)); p.err == nil {
		p.markFinished()
	}
}

// topicSend returns message i of the part for topics, with a deduplication ID that is the same in each attempt.
func (rec *redoRecord) topicSend(p *part, i int) bridge.Send {
	s := p.sends[i]
	s.Options.DedupID, s.Options.Identity = fmt.Sprint(rec.id, ".", i), ""
	return s
}

// noteProgress writes a progress note for each part whose marker does not reliably show its progress. A marker is
// deleted with its queue. It is therefore enough only if the record will be deleted soon, and the queue will not.
func (l *Log) noteProgress(ctx context.Context, rec *redoRecord, recordStays bool) error {
	done, noteCount := make(chan error, len(rec.parts)), 0
	for i, p := range rec.parts {
		isNoted := p.progress == nil || p.notedProgress != nil && *p.notedProgress == *p.progress
		if isNoted || p.hasMarker && !recordStays && !mayExpireSoon(p.batch.Stream) {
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
