package transaction

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// recordCleanupDelay is how long a redo record is kept after its transaction was applied, which gives JetStream
	// time to remove the acked messages. After the same delay again, the transaction's deduplication markers are
	// deleted. recordCleanupDelay must be less than half of minOrphanAge, and more than one second.
	recordCleanupDelay = 2 * time.Second
	// maxRecordLifetime is how long after the start of its group a record is normally gone.
	maxRecordLifetime = recordCleanupDelay + 2*time.Second
	// multiNodeDedupMarkerRetention is how long a transaction's deduplication markers are kept after its redo record is
	// deleted, if another node may still be applying that record. The markers keep that node from storing the messages
	// twice, so the value exceeds the time that applying a record can take.
	multiNodeDedupMarkerRetention = time.Minute
	// cleanupInterval is how often applied records and their markers are checked for deletion.
	cleanupInterval = 500 * time.Millisecond
	// maxConcurrentMarkerDeletions limits the streams from which markers are deleted at the same time.
	maxConcurrentMarkerDeletions = 8
)

// recordIDGenerator creates record IDs of the form <group>.<counter>, which sort in the order of their creation. A
// group is the records that one process creates in one second. One request can delete all records of a group, and one
// request per stream can delete all their markers. The counter runs through all groups of a process.
type recordIDGenerator struct {
	startedAt    time.Time
	processID    string
	currentGroup string
	counter      uint64
	// countByGroup is the number of IDs in each recent group. If a group has no entry, its size is unknown.
	countByGroup map[string]int
}

func newRecordIDGenerator() recordIDGenerator {
	return recordIDGenerator{startedAt: time.Now(), processID: rand.Text()[:12], countByGroup: make(map[string]int)}
}

func (g *recordIDGenerator) next() string {
	// Use the monotonic clock, so that a group never becomes current again.
	second := g.startedAt.Add(time.Since(g.startedAt)).Unix()
	if group := fmt.Sprintf("%010d-%s", second, g.processID); group != g.currentGroup {
		g.currentGroup = group
		oldestToKeep := fmt.Sprintf("%010d", second-60)
		maps.DeleteFunc(g.countByGroup, func(group string, _ int) bool { return group < oldestToKeep })
	}
	g.countByGroup[g.currentGroup]++
	g.counter++
	return fmt.Sprintf("%s.%012d", g.currentGroup, g.counter)
}

// groupOf returns the group of a record ID.
func groupOf(id string) string {
	group, _, _ := strings.Cut(id, ".")
	return group
}

// startOfGroup returns the second in which a record ID was created.
func startOfGroup(id string) time.Time {
	text, _, _ := strings.Cut(id, "-")
	second, _ := strconv.ParseInt(text, 10, 64) // An invalid ID counts as old.
	return time.Unix(second, 0)
}

// adoptRecordIDs counts the records that exist when the embedded server starts, so that they are deleted in groups too.
func (l *Log) adoptRecordIDs(records map[string]listedRecord) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for id, listed := range records {
		if listed.finishedPattern == "" && processOf(id) != l.recordIDs.processID {
			l.recordIDs.countByGroup[groupOf(id)]++
		}
	}
}

// pendingCleanup tracks the records and the deduplication markers of applied transactions until they are deleted.
type pendingCleanup struct {
	idPattern       string   // the ID of one record, or a wildcard that matches a whole group
	recordIDs       []string // the records to delete; empty once they are deleted
	markerStreams   []string
	acks            []stream.Delivery // those that a consumer in memory may still forget; see confirmAcks
	recordCreatedAt time.Time         // when the oldest of the records was created
	// cleanupDelayStart is when the last transaction was applied, or when the records were deleted. The delay before
	// the next cleanup step is measured from this time.
	cleanupDelayStart     time.Time
	appliedOnlyByThisNode bool // true if no other node can have started to recover a transaction
}

// scheduleCleanup queues an applied record and its markers for deletion by runDueCleanups.
func (l *Log) scheduleCleanup(rec *redoRecord, appliedOnlyByThisNode bool) {
	c := pendingCleanup{
		idPattern: rec.id, recordIDs: []string{rec.id}, recordCreatedAt: rec.createdAt,
		cleanupDelayStart: time.Now(), appliedOnlyByThisNode: appliedOnlyByThisNode, acks: l.memoryAcks(rec.Acks),
	}
	for _, p := range rec.streamParts() {
		c.markerStreams = append(c.markerStreams, p.streamName)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recordsInProgress[rec.id] = true
	l.pendingCleanups[groupOf(rec.id)] = append(l.pendingCleanups[groupOf(rec.id)], c)
}

// runCleanup periodically deletes applied records and their markers, until Stop is called.
func (l *Log) runCleanup() {
	for range stream.Ticks(l.lifetimeCtx, cleanupInterval) {
		l.runDueCleanups(time.Now())
	}
}

// takeDueCleanups removes and returns the pending cleanups of each group that has no recently applied transaction. If
// all transactions of such a group are applied, their cleanups are merged into one.
func (l *Log) takeDueCleanups(now time.Time) (due []pendingCleanup) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for group, cleanups := range l.pendingCleanups {
		if now.Sub(cleanups[len(cleanups)-1].cleanupDelayStart) < recordCleanupDelay {
			continue
		}
		if len(cleanups) > 1 && len(cleanups) == l.recordIDs.countByGroup[group] {
			cleanups = []pendingCleanup{mergeCleanups(group, cleanups)}
		}
		due = append(due, cleanups...)
		delete(l.pendingCleanups, group)
		delete(l.recordIDs.countByGroup, group)
	}
	return due
}

// mergeCleanups returns one cleanup that replaces those of all records in a group.
func mergeCleanups(group string, cleanups []pendingCleanup) pendingCleanup {
	merged := pendingCleanup{idPattern: group + ".*", recordCreatedAt: cleanups[0].recordCreatedAt, appliedOnlyByThisNode: true}
	for _, c := range cleanups {
		merged.recordIDs, merged.markerStreams = append(merged.recordIDs, c.recordIDs...), append(merged.markerStreams, c.markerStreams...)
		merged.acks = append(merged.acks, c.acks...)
		merged.appliedOnlyByThisNode = merged.appliedOnlyByThisNode && c.appliedOnlyByThisNode
		if c.recordCreatedAt.Before(merged.recordCreatedAt) {
			merged.recordCreatedAt = c.recordCreatedAt
		}
	}
	slices.Sort(merged.markerStreams)
	merged.markerStreams = slices.Compact(merged.markerStreams)
	return merged
}

// runDueCleanups deletes the applied records whose cleanup delay has passed. A later call deletes their deduplication
// markers. It must not be called concurrently.
func (l *Log) runDueCleanups(now time.Time) {
	cleanups := append(l.startedCleanups, l.confirmAcks(l.takeDueCleanups(now))...)
	l.startedCleanups = nil
	roundStart := time.Now()
	// Flush JetStream's data to disk before a record counts as finished. Otherwise a crash could undo a transaction's
	// acks after its redo record is gone.
	syncToDiskOnce := sync.OnceValue(l.cfg.Broker.Sync)
	for _, c := range cleanups {
		if len(c.recordIDs) > 0 && now.Sub(c.cleanupDelayStart) >= recordCleanupDelay && syncToDiskOnce() == nil {
			l.markFinished(c.recordIDs...)
		}
	}
	// The markers stay until their records are in the finished list. The records are deleted even if the list cannot be
	// saved, because the redo stream may be full.
	saveErr := l.saveFinished()
	dueMarkers := make(map[string][]string)
	var purgeErr error
	for _, c := range cleanups {
		delay := recordCleanupDelay
		if len(c.recordIDs) == 0 && !c.appliedOnlyByThisNode {
			delay = multiNodeDedupMarkerRetention
		}
		switch {
		case now.Sub(c.cleanupDelayStart) < delay || len(c.recordIDs) == 0 && saveErr != nil || syncToDiskOnce() != nil:
		case len(c.recordIDs) == 0:
			for _, name := range c.markerStreams {
				dueMarkers[name] = append(dueMarkers[name], c.idPattern)
			}
			continue
		case purgeErr != nil: // Each further purge would wait for its timeout too. The next round tries again.
		default:
			purgeErr = l.purgeSubject(redoStreamName, recordSubjectPrefix+c.idPattern+".>")
			if purgeErr != nil {
				break // Another node may still be about to apply the records, so their markers are kept too.
			}
			l.unmarkRecordsInProgress(c.recordIDs...)
			// This round may have taken a long time so far, and other nodes could see the records until now.
			c.recordIDs, c.cleanupDelayStart = nil, now.Add(time.Since(roundStart))
			c.appliedOnlyByThisNode = c.appliedOnlyByThisNode && c.cleanupDelayStart.Sub(c.recordCreatedAt) < minOrphanAge
		}
		l.startedCleanups = append(l.startedCleanups, c)
	}
	if err := l.deleteMarkers(dueMarkers); err != nil {
		l.cfg.Logger.Debug("failed to delete transaction marker; it expires, or is deleted at the next start", "err", err)
	}
}

// deleteMarkers deletes the markers that match the ID patterns from their streams, and returns the first error.
func (l *Log) deleteMarkers(idPatternsByStream map[string][]string) error {
	var deletions errgroup.Group
	deletions.SetLimit(maxConcurrentMarkerDeletions)
	for name, idPatterns := range idPatternsByStream {
		deletions.Go(func() error {
			for _, idPattern := range idPatterns {
				if err := l.purgeSubject(name, stream.DedupMarkerSubject(name, idPattern)); err != nil {
					return fmt.Errorf("deleting markers from stream %s: %w", name, err)
				}
			}
			return nil
		})
	}
	return deletions.Wait()
}

// purgeStaleDedupMarkers deletes leftover deduplication markers from the embedded server's streams. A marker is left
// over if an earlier process deleted only its record. It runs at startup, before any transaction.
func (l *Log) purgeStaleDedupMarkers(ctx context.Context) error {
	scan, err := l.newRecoveryScan(ctx)
	if err != nil {
		return err
	}
	list, err := l.cfg.Broker.ListStreams(ctx, stream.DedupMarkerWildcard)
	if err != nil {
		return err
	}
	staleMarkers := make(map[string][]string)
	for _, info := range list.Streams {
		name := info.Config.Name
		// Each marker has its own subject, so a stream with several messages on a single subject has no markers.
		if name == redoStreamName || info.State.NumSubjects <= 1 && info.State.Msgs != 1 {
			continue
		}
		target, err := scan.findTarget(ctx, name)
		if err != nil {
			return err
		}
		if idPatterns := staleMarkerPatterns(name, target, scan.records); len(idPatterns) > 0 {
			staleMarkers[name] = idPatterns
		}
	}
	return l.deleteMarkers(staleMarkers)
}

// staleMarkerPatterns returns ID patterns that match exactly those markers in a stream whose records are gone. target
// is nil if the stream does not exist.
func staleMarkerPatterns(streamName string, target *targetStream, records map[string]listedRecord) []string {
	if target == nil {
		return nil
	}
	var staleIDs []string
	groupHasRecord := make(map[string]bool)
	for subject := range target.info.State.Subjects {
		id := strings.TrimPrefix(subject, stream.DedupMarkerSubject(streamName, ""))
		if _, hasRecord := records[id]; hasRecord {
			groupHasRecord[groupOf(id)] = true
		} else if !strings.HasPrefix(id, stream.RetryMarkerPrefix) {
			staleIDs = append(staleIDs, id)
		}
	}
	for i, id := range staleIDs {
		if group := groupOf(id); group != id && !groupHasRecord[group] {
			staleIDs[i] = group + ".*"
		}
	}
	slices.Sort(staleIDs)
	return slices.Compact(staleIDs)
}

// AwaitCleanup waits a few seconds at most, until the transactions that have recently stored messages in a stream are
// listed as finished. Call it before deleting the stream, or a crash would make recovery store those messages again.
func (l *Log) AwaitCleanup(ctx context.Context, streamName string) error {
	scan := &recoveryScan{log: l, targets: make(map[string]*targetStream)}
	target, err := scan.findTarget(ctx, streamName)
	if err != nil || target == nil || len(target.info.State.Subjects) == 0 {
		return err
	}
	// A waiting transaction has progress notes, and does not need its markers.
	needsMarker := func(id string) bool {
		return target.info.State.Subjects[stream.DedupMarkerSubject(streamName, id)] > 0 && l.findWaitingRecord(id) == nil
	}
	for deadline := time.Now().Add(maxRecordLifetime); time.Now().Before(deadline); time.Sleep(cleanupInterval / 2) {
		if ids, _, err := l.ListRecords(); err != nil || !slices.ContainsFunc(ids, needsMarker) {
			return err
		}
	}
	return nil
}

// purgeSubject deletes all messages on subject from the named stream. A missing stream is not an error.
func (l *Log) purgeSubject(streamName, subject string) error {
	ctx, cancel := context.WithTimeout(context.Background(), stream.APITimeout)
	defer cancel()
	if _, err := l.cfg.Broker.PurgeSubject(ctx, streamName, subject); !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}
	return nil
}
