package transaction

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// redoStreamName is the name of the stream that holds the redo records.
	redoStreamName = "natstomp_redo"
	// dedupMarkerTTL is the lifetime of the marker of an atomic batch, in case its node fails to delete it. Normally a
	// marker is deleted soon after its redo record.
	dedupMarkerTTL = 7 * 24 * time.Hour
)

var (
	// ErrCommitInDoubt means that NATS or the disk did not confirm the write of a redo record. The transaction will
	// either be applied completely later or not at all.
	ErrCommitInDoubt = errors.New("transaction outcome is unknown")
	// ErrAlreadyAcked means that a message that the transaction acks has already been consumed elsewhere.
	ErrAlreadyAcked = errors.New("a message was already acknowledged")
	// ErrTooManyQueues means that the queues of a transaction cannot all exist at the same time, because of the limit
	// on queues or the owner's share of it.
	ErrTooManyQueues = errors.New("the transaction needs more queues than may be created")
)

// Config configures a Log. All fields are required.
type Config struct {
	// Broker provides the NATS connections.
	Broker *broker.Broker
	// Bridge stores the messages and sends the acks.
	Bridge *bridge.Bridge
	// Router parses the destinations of dead letters.
	Router *router.Router
	// HasPolicy keeps the dead letters of a topic in the queues that are named after it.
	HasPolicy bool
	// Logger receives errors and reports of recovered transactions.
	Logger *slog.Logger
	// ApplyTimeout is how long each step of applying a committed transaction may wait for NATS. After that, the
	// background recovery takes over.
	ApplyTimeout time.Duration
}

// Log commits transactions through redo records. A background goroutine recovers the records that this or another node
// left unfinished, and deletes completed ones. Its methods are safe for concurrent use.
type Log struct {
	cfg          Config
	recordStream *stream.Stream
	isFullOfIDs  atomic.Bool // the result of hasMaxDedupIDs at the last scan of the redo stream
	recoveryMu   sync.Mutex  // serializes recovery and DropTransaction; locked before mu
	// startedCleanups are the cleanups that have been due once and are not finished. Only runDueCleanups uses them.
	startedCleanups []pendingCleanup
	deadLetters     deadLetterBacklog
	// lastFallbackWarningMinute limits the warnings about full dead-letter queues to one a minute.
	lastFallbackWarningMinute atomic.Int64
	sweptCount, pinnedCount   atomic.Uint64
	hasStarted                atomic.Bool

	mu                sync.Mutex
	recordIDs         recordIDGenerator           // guarded by mu
	waitingRecords    map[string]*waitingRecord   // guarded by mu; by ID
	recordsInProgress map[string]bool             // guarded by mu; records that this node applies or has yet to delete
	orphanRecords     map[string]*orphanRecord    // guarded by mu; stored records not in recordsInProgress, by ID
	claimSets         map[string]*claimSet        // guarded by mu; by the ID of each claim
	pendingCleanups   map[string][]pendingCleanup // guarded by mu; applied transactions, by ID group
	openCommits       map[string]*mergedCommit    // guarded by mu; by Transaction.mergeKey
	unsavedFinished   finishedList                // guarded by mu; see markFinished
	// recoveryCaughtUpAt is the time from which recovery is assumed to have sent the acks of all records that it has
	// found. It is zero before Start, and may be in the future. It is guarded by mu.
	recoveryCaughtUpAt time.Time

	lifetimeCtx    context.Context // canceled by Stop while it holds mu; no goroutine starts afterwards
	cancelLifetime context.CancelFunc
	wg             sync.WaitGroup
}

// New returns a Log. Call Start before using it.
func New(cfg Config) *Log {
	l := &Log{
		cfg: cfg, recordIDs: newRecordIDGenerator(), recordsInProgress: make(map[string]bool),
		orphanRecords: make(map[string]*orphanRecord), waitingRecords: make(map[string]*waitingRecord),
		pendingCleanups: make(map[string][]pendingCleanup), deadLetters: newDeadLetterBacklog(), claimSets: make(map[string]*claimSet),
		openCommits: make(map[string]*mergedCommit),
	}
	l.recordStream = stream.NewStream(cfg.Bridge.Streams, redoStreamName)
	l.recordStream.EnsureExists = l.ensureStream
	l.lifetimeCtx, l.cancelLifetime = context.WithCancel(context.Background())
	return l
}

// Start starts the background recovery, and the sweeps for expired messages. On a single node it first completes the
// transactions that the previous process left unfinished.
func (l *Log) Start(ctx context.Context) error {
	l.setRecoveryDelay(0)
	if !l.cfg.Broker.IsShared() {
		if err := l.recoverOrphanRecords(ctx, startupScan); err != nil {
			return err
		}
		if err := l.purgeStaleDedupMarkers(ctx); err != nil {
			return err
		}
	}
	l.hasStarted.Store(true)
	l.wg.Go(l.runRecovery)
	l.wg.Go(l.runCleanup)
	l.wg.Go(func() { l.cfg.Bridge.Queues.RunSweeps(l.lifetimeCtx, l.moveExpired) })
	return nil
}

// Stop waits for the background goroutines. It then deletes the redo records of applied transactions, and the
// deduplication markers that are no longer needed. Stop must be called before the Bridge stops.
func (l *Log) Stop() {
	l.mu.Lock()
	l.cancelLifetime()
	l.mu.Unlock()
	l.wg.Wait()
	// runDueCleanups is called with future times, so that it does not wait for its usual delays. On a single
	// node, all deduplication markers are deleted. Otherwise, the markers that another node may still
	// need are kept.
	markerDeletionDelay := multiNodeDedupMarkerRetention
	if l.cfg.Broker.IsShared() {
		markerDeletionDelay = recordCleanupDelay
	}
	l.runDueCleanups(time.Now().Add(recordCleanupDelay)) // This deletes the redo records, and the next call their markers.
	l.runDueCleanups(time.Now().Add(recordCleanupDelay + markerDeletionDelay))
}

// ensureStream creates the record stream if it does not exist. The stream has no size limit, so that no client can keep
// others from writing a redo record.
func (l *Log) ensureStream(ctx context.Context) error {
	cfg := jetstream.StreamConfig{
		Name: redoStreamName, Description: "natstomp transactions that span several queues", Subjects: []string{recordSubjectPrefix + ">", l.recordStream.DedupMarkerSubject(">")},
		Storage: l.cfg.Broker.Storage(), Replicas: l.cfg.Broker.Replicas(), Discard: jetstream.DiscardNew, MaxBytes: -1,
		// AllowDirect stays off, because a direct read could go to a replica that lacks the latest records.
		AllowMsgTTL: true, AllowAtomicPublish: true,
	}
	return l.recordStream.CreateIfMissing(ctx, cfg, nil)
}

// decide commits a transaction by writing its record, and returns when that write began. The record is then marked as
// in progress.
func (l *Log) decide(rec *redoRecord) (writtenAt time.Time, err error) {
	if !l.recordStream.IsKnownToExist() { // This can take so long that an earlier check of the acks would expire.
		if err := l.cfg.Bridge.Streams.Retry(l.recordStream.EnsureExists); err != nil {
			return writtenAt, err
		}
	}
	if err := l.claim(rec, l.exposedAcks(rec.Acks)); err != nil {
		return writtenAt, err
	}
	acksValidUntil, err := l.checkAcks(rec)
	if err != nil {
		return writtenAt, err
	}
	if err := l.assignRecordID(rec); err != nil {
		return writtenAt, err
	}
	writtenAt = time.Now()
	if err = l.writeRecord(rec, acksValidUntil); err != nil {
		l.unmarkRecordsInProgress(rec.id)
		if stream.IsUnavailable(err) || errors.Is(err, stream.ErrStopped) || errors.Is(err, broker.ErrStoreUnavailable) {
			err = fmt.Errorf("%w: %w", ErrCommitInDoubt, err)
		}
	}
	return writtenAt, err
}

// assignRecordID gives a new record its ID, and marks the record as in progress. It fails once Stop has been called,
// because Stop deletes the current group of records.
func (l *Log) assignRecordID(rec *redoRecord) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lifetimeCtx.Err() != nil {
		return stream.ErrStopped
	}
	rec.id = l.recordIDs.next()
	l.recordsInProgress[rec.id] = true
	return nil
}

func (l *Log) isRecordInProgress(id string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.recordsInProgress[id]
}

func (l *Log) unmarkRecordsInProgress(ids ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ids {
		delete(l.recordsInProgress, id)
	}
}
