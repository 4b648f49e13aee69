package redo

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// recoveryDelay is how long this node waits, after it first sees an unfinished record, before it applies the record
	// itself. It is also the interval between scans for records.
	recoveryDelay = 5 * time.Second
	// cleanupDelay is the time from applying a record to deleting it, and also the time from deleting the record to
	// deleting its deduplication markers. The delay gives JetStream time to remove the acked messages. It must be less
	// than half of recoveryDelay.
	cleanupDelay = 2 * time.Second
	// sharedMarkerDelay is how long the deduplication markers of a deleted record are kept if another node may still be
	// applying the record. It is longer than applying a record can take.
	sharedMarkerDelay = time.Minute
	// cleanupInterval is how often applied records and their markers are checked for deletion.
	cleanupInterval = time.Second
	// If two scans for records are more than maxScanGap apart, recovery has fallen behind. catchUpDelay is how long
	// recovery then needs to apply all the records that the later scan finds.
	maxScanGap, catchUpDelay = recoveryDelay * 3 / 2, 2*recoveryDelay + cleanupInterval
)

// pendingCleanup tracks the record and the deduplication markers of an applied transaction until they are deleted.
type pendingCleanup struct {
	id         string // the record's ID; empty once the record is deleted
	markers    []marker
	created    time.Time // when the record was created
	delayStart time.Time // start of the wait for the next deletion (first the record, then the markers)
	exclusive  bool      // no other node can have started to apply the record
}

// orphanRecord is a record in the stream that this node is not applying. Either another node wrote it, or this node
// failed to apply it.
type orphanRecord struct {
	firstSeen   time.Time
	errorLogged bool                              // owned by recoverAll
	acks        atomic.Pointer[[]stream.Delivery] // cached copy of the record's Acks; nil until loaded
}

// runRecovery periodically deletes applied records and recovers orphan records, until Stop is called.
func (l *Log) runRecovery() {
	for round := range stream.Ticks(l.lifetime, cleanupInterval) {
		l.cleanUp(time.Now())
		if round%int(recoveryDelay/cleanupInterval) != 0 {
			continue
		}
		ctx, cancel := l.cfg.Bridge.Streams.WithTimeout(l.cfg.Timeout)
		if err := l.recoverAll(ctx, recoveryDelay); err != nil {
			l.cfg.Logger.Debug("transactions of others could not be looked at", "err", err)
		} else {
			l.recordScan(catchUpDelay)
		}
		cancel()
	}
}

// recordScan notes a successful scan for records. If the previous scan was more than maxScanGap ago, recovery has
// fallen behind, and counts as caught up again only when delay has passed.
func (l *Log) recordScan(delay time.Duration) {
	now := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.lastScan) > maxScanGap && now.Add(delay).After(l.caughtUpAt) {
		l.caughtUpAt = now.Add(delay)
	}
	l.lastScan = now
}

// markRecoveryBehind notes that recovery has fallen behind, so the acks of a committed transaction may not have been
// sent yet.
func (l *Log) markRecoveryBehind() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.caughtUpAt = time.Now().Add(catchUpDelay)
}

// isCaughtUpSince reports whether recovery has kept up from the given time until now. Keeping up means that every
// unfinished record was applied before JetStream could redeliver the messages that it acks.
func (l *Log) isCaughtUpSince(since time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.lastScan) <= maxScanGap && !since.Before(l.caughtUpAt)
}

// recoverAll scans the record stream and applies the orphan records that were first seen at least minAge ago, oldest
// first.
func (l *Log) recoverAll(ctx context.Context, minAge time.Duration) error {
	records, chunks, err := l.listRecords(ctx)
	if err != nil {
		return err
	}
	orphans := l.updateOrphans(chunks)
	for _, id := range slices.SortedFunc(maps.Keys(orphans), func(a, b string) int { return orphans[a].firstSeen.Compare(orphans[b].firstSeen) }) {
		orphan := orphans[id]
		if time.Since(orphan.firstSeen) < minAge || l.isRecordInProgress(id) {
			continue
		}
		if err := l.recoverRecord(ctx, records, id, chunks[id]); err != nil && !orphan.errorLogged {
			orphan.errorLogged = true
			l.cfg.Logger.Warn("a transaction waits to be finished", "id", id, "err", err)
		}
	}
	return nil
}

// recoverRecord loads and applies one orphan record, which is stored in the given number of chunks.
func (l *Log) recoverRecord(ctx context.Context, records jetstream.Stream, id string, chunks int) error {
	rec, err := l.load(ctx, records, id, chunks)
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return nil // Another node has completed the record.
	}
	if err != nil {
		l.markRecoveryBehind()
		return err
	}
	markers, err := l.apply(ctx, rec, true)
	if err != nil {
		return err
	}
	l.markRecordInProgress(id)
	l.scheduleCleanup(rec, markers, false)
	l.cfg.Logger.Info("a transaction was finished that was cut off", "id", id)
	return nil
}

// listRecords returns the record stream and the number of chunks of each record, by ID. It waits until the records are
// on disk, because the server also lists records whose fsync failed, and such records must not be applied.
func (l *Log) listRecords(ctx context.Context) (records jetstream.Stream, chunks map[string]int, err error) {
	records, err = l.cfg.Broker.JS.Stream(ctx, streamName)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		l.overHalfFull.Store(false)
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	info, err := records.Info(ctx, jetstream.WithSubjectFilter(recordPrefix+">"))
	if err != nil {
		return nil, nil, err
	}
	l.overHalfFull.Store(int64(info.State.Bytes) > streamCapacity(info.Config)/2)
	if len(info.State.Subjects) == 0 {
		return records, nil, nil
	}
	chunks = make(map[string]int)
	for subject := range info.State.Subjects {
		chunks[recordID(subject)]++
	}
	return records, chunks, l.cfg.Broker.AwaitDurable(ctx, streamName)
}

// streamCapacity returns the size limit of the record stream in bytes, or maxStreamBytes if it has none.
func streamCapacity(cfg jetstream.StreamConfig) int64 {
	if cfg.MaxBytes > 0 {
		return cfg.MaxBytes
	}
	return maxStreamBytes
}

// updateOrphans updates the set of orphan records from the result of listRecords, and returns a copy of the set.
func (l *Log) updateOrphans(chunks map[string]int) map[string]*orphanRecord {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.orphans, func(id string, _ *orphanRecord) bool { return chunks[id] == 0 })
	for id := range chunks {
		if l.orphans[id] == nil && !l.inProgress[id] {
			l.orphans[id] = &orphanRecord{firstSeen: time.Now()}
		}
	}
	return maps.Clone(l.orphans)
}

// scheduleCleanup queues an applied record and its markers for deletion by cleanUp.
func (l *Log) scheduleCleanup(rec *record, markers []marker, exclusive bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cleanups = append(l.cleanups, pendingCleanup{id: rec.id, markers: markers, created: rec.created, delayStart: time.Now(), exclusive: exclusive})
}

// cleanUp deletes the applied records whose cleanup delay has passed. A later call deletes their deduplication markers.
func (l *Log) cleanUp(now time.Time) {
	l.mu.Lock()
	pending := l.cleanups
	l.cleanups = nil
	l.mu.Unlock()
	// Sync before deleting, so that a crash cannot undo the acks of a deleted record, or restore a record whose markers
	// are gone.
	syncOnce := sync.OnceValue(l.cfg.Broker.Sync)
	var remaining []pendingCleanup
	for _, c := range pending {
		delay := cleanupDelay
		if c.id == "" && !c.exclusive {
			delay = sharedMarkerDelay
		}
		switch {
		case now.Sub(c.delayStart) < delay || syncOnce() != nil:
			remaining = append(remaining, c)
		case c.id == "":
			for _, m := range c.markers {
				if err := l.purge(m.stream, m.subject); err != nil {
					l.cfg.Logger.Debug("the marker of a transaction stays until it expires", "stream", m.stream, "err", err)
				}
			}
		default:
			if err := l.purge(streamName, recordPrefix+c.id+".>"); err != nil {
				remaining = append(remaining, c) // Keep the markers, or the record would be applied twice.
				continue
			}
			l.unmarkRecordInProgress(c.id)
			remaining = append(remaining, pendingCleanup{markers: c.markers, delayStart: now, exclusive: c.exclusive && now.Sub(c.created) < recoveryDelay})
		}
	}
	l.mu.Lock()
	l.cleanups = append(remaining, l.cleanups...)
	l.mu.Unlock()
}

// purgeStaleMarkers deletes the deduplication markers that a killed process left in the streams of the embedded server.
// It runs at startup, before any transaction.
func (l *Log) purgeStaleMarkers(ctx context.Context) error {
	l.mu.Lock()
	numRecords := len(l.cleanups) + len(l.orphans)
	l.mu.Unlock()
	if numRecords > 0 {
		return nil // Those records still need their markers. Stale ones expire, or are purged after the next crash.
	}
	var streamNames []string
	list := l.cfg.Broker.JS.ListStreams(ctx, jetstream.WithStreamListSubject(stream.MarkerWildcard))
	for info := range list.Info() {
		if info.Config.Name != streamName && info.State.NumSubjects > 0 && info.State.Msgs > 0 {
			streamNames = append(streamNames, info.Config.Name)
		}
	}
	for _, name := range streamNames {
		if err := l.purge(name, stream.MarkerWildcard); err != nil {
			return err
		}
	}
	return errors.Join(list.Err(), l.purge(streamName, l.records.MarkerSubject(topicMarkerPrefix+">")))
}
