package transaction

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// recoveryDelay is the interval between scans for unfinished redo records.
	recoveryDelay = 5 * time.Second
	// minOrphanAge is how long this node waits before it applies a record that it has found. The wait lets the record's
	// writer finish first. The value is a little less than recoveryDelay, so that the next scan applies the record.
	minOrphanAge = recoveryDelay * 9 / 10
	// retryInterval is how often recovery checks whether a waiting transaction can continue.
	retryInterval = time.Second
	// recoveryCatchUpDelay is the time that recovery is assumed to need after it has failed to send a record's acks.
	recoveryCatchUpDelay = 2*recoveryDelay + retryInterval
)

// scanKind is the occasion of a scan for unfinished redo records.
type scanKind int

const (
	startupScan scanKind = iota // The embedded server has just started, so no other process is applying its records.
	regularScan                 // recoveryDelay has passed since the last regular scan.
	retryScan                   // retryInterval has passed, and some transactions are waiting.
)

// orphanRecord is a stored redo record that this node is not currently applying. Either another node wrote the record,
// or this node tried to apply it and failed.
type orphanRecord struct {
	firstSeenAt time.Time
	errorLogged bool                              // recoverOrphanRecords has logged a failure for this record
	acks        atomic.Pointer[[]stream.Delivery] // cached copy of the record's Acks; nil until loaded
}

// runRecovery periodically recovers orphan records, until Stop is called.
func (l *Log) runRecovery() {
	for tickCount := range stream.Ticks(l.lifetimeCtx, retryInterval) {
		kind := regularScan
		if tickCount%int(recoveryDelay/retryInterval) != 0 {
			if kind = retryScan; len(l.WaitingTransactions()) == 0 {
				continue
			}
		}
		if err := l.recoverOrphanRecords(l.cfg.Bridge.Streams.Lifetime(), kind); err != nil {
			l.cfg.Logger.Debug("failed to check for unfinished transactions", "err", err)
		}
	}
}

// setRecoveryDelay records that committed transactions may have unsent acks for the given time. Meanwhile, Commit
// checks that redelivered messages were not already acked by such a transaction.
func (l *Log) setRecoveryDelay(delay time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recoveryCaughtUpAt = time.Now().Add(delay)
}

// isRecoveryCaughtUpSince reports whether recovery has been running without a failure since startTime.
func (l *Log) isRecoveryCaughtUpSince(startTime time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.recoveryCaughtUpAt.IsZero() && !startTime.Before(l.recoveryCaughtUpAt)
}

// recoverOrphanRecords scans for redo records that this node is not already applying, and applies those that are due,
// oldest first.
func (l *Log) recoverOrphanRecords(ctx context.Context, kind scanKind) error {
	l.recoveryMu.Lock()
	defer l.recoveryMu.Unlock()
	if err := l.cfg.Broker.CheckDataFormat(""); err != nil {
		return err // A stream that is being rewritten would look deleted.
	}
	scan, err := l.newRecoveryScan(ctx)
	if err != nil {
		return err
	}
	orphans := l.updateOrphanRecords(scan.records)
	l.forgetDeletedWaitingRecords(scan)
	if kind == startupScan {
		l.adoptRecordIDs(scan.records)
		scan.gaps = l.cfg.Broker.StoreGaps
	}
	for _, id := range slices.Sorted(maps.Keys(orphans)) {
		if l.lifetimeCtx.Err() != nil || ctx.Err() != nil {
			return errors.Join(l.lifetimeCtx.Err(), ctx.Err())
		}
		orphan := orphans[id]
		recordCtx, cancel := context.WithTimeout(ctx, l.cfg.ApplyTimeout)
		isDue := kind == startupScan || time.Since(orphan.firstSeenAt) >= minOrphanAge && kind == regularScan
		if waiting := l.findWaitingRecord(id); waiting != nil {
			isDue = waiting.canContinue(recordCtx, scan, kind)
		}
		if isDue && !l.isRecordInProgress(id) {
			if err := scan.recoverRecord(recordCtx, id); err != nil && !orphan.errorLogged {
				orphan.errorLogged = true
				l.cfg.Logger.Warn("failed to complete interrupted transaction; will retry", "id", id, "err", err)
			}
		}
		cancel()
	}
	return nil
}

// AwaitRecovery waits until a running scan for unfinished redo records has ended.
func (l *Log) AwaitRecovery() {
	l.recoveryMu.Lock()
	defer l.recoveryMu.Unlock()
}

// recoverRecord loads and applies one orphan record, or deletes it if it is in the finished list.
func (s *recoveryScan) recoverRecord(ctx context.Context, id string) error {
	s.log.cfg.Bridge.Streams.Gate.Enter()
	defer s.log.cfg.Bridge.Streams.Gate.Leave()
	if pattern := s.records[id].finishedPattern; pattern != "" {
		if pattern == s.lastPurgedPattern {
			return nil
		}
		s.lastPurgedPattern = pattern
		return s.log.purgeSubject(redoStreamName, recordSubjectPrefix+pattern+".>")
	}
	rec, err := s.log.loadRecord(ctx, s.recordStream, id, s.records[id])
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		if s.records[id].chunkCount > 0 {
			return nil // JetStream also reports a failed read in this way, so wait for the next scan.
		}
		// Another node has completed and deleted the record, and a progress note was written just after that.
		return s.log.purgeSubject(redoStreamName, recordSubjectPrefix+id+".>")
	}
	if err != nil {
		s.log.setRecoveryDelay(recoveryCatchUpDelay)
		return err
	}
	return s.resume(ctx, rec)
}

// updateOrphanRecords updates l.orphanRecords, the set of stored redo records that this node is not applying, and
// returns a copy of it. records is the result of listRecords.
func (l *Log) updateOrphanRecords(records map[string]listedRecord) map[string]*orphanRecord {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.orphanRecords, func(id string, _ *orphanRecord) bool {
		_, exists := records[id]
		return !exists
	})
	for id := range records {
		if l.orphanRecords[id] == nil && !l.recordsInProgress[id] {
			l.orphanRecords[id] = &orphanRecord{firstSeenAt: time.Now()}
		}
	}
	return maps.Clone(l.orphanRecords)
}
