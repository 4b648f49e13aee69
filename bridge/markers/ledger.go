// Package markers deletes the markers of transactions, and keeps them out of the counters that operators see.
//
// A transaction stores a marker in each stream that it writes to (see package redo). The marker has to be there,
// because only writes to one stream are atomic. Each marker uses up a sequence number, and the sequence is JetStream's
// only count of the messages that a stream has stored. A [Ledger] therefore records how many markers were deleted from
// each stream, in a small stream that all nodes share.
//
// Nothing but statistics depends on the ledger. If it cannot be written, or a node crashes between deleting markers and
// recording them, those markers count as messages that were stored and removed.
//
// This package is not a supported API and may change in any release.
package markers

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
)

// StreamName is the name of the stream that holds the ledger.
const StreamName = "natstomp_markers"

const (
	// subjectPrefix is followed by the name of the stream that an entry describes.
	subjectPrefix = "_natstomp.markers."
	// ledgerTimeout limits each read or update of the ledger, so that its failure delays nothing else for long.
	ledgerTimeout = 2 * time.Second
	// retryDelay is how long Delete skips the ledger after a request to the ledger got no response.
	retryDelay = 250 * time.Millisecond
	// deletionTimeout is how long a deletion counts as running if the deleting node never records that it has finished.
	deletionTimeout = 30 * time.Second
	// pruneInterval is the shortest time between two searches for the entries of deleted streams.
	pruneInterval = 10 * time.Minute
)

// ErrUnavailable means that no markers were deleted because the ledger did not respond.
var ErrUnavailable = errors.New("the ledger of markers is unavailable")

// Entry is the ledger's record of one stream. The zero value describes a stream from which no marker was deleted.
type Entry struct {
	// StreamCreatedAt is in Unix nanoseconds. It tells a recreated stream from the earlier one.
	StreamCreatedAt int64 `json:"created"`
	// DeletedCount is the number of deleted markers.
	DeletedCount uint64 `json:"deleted"`
	// DeleterCount is the number of nodes that are deleting markers. DeletedCount does not include those markers yet. A
	// node can crash meanwhile, so the number is valid only until DeletersExpireAt, which is in Unix seconds.
	DeleterCount     int   `json:"deleters,omitempty"`
	DeletersExpireAt int64 `json:"deleters_expire,omitempty"`
	// IsStale is true if DeletedCount may be too low, because the ledger did not respond or a deletion has not ended.
	// It is not stored.
	IsStale bool `json:"-"`
}

// IsDeleting reports whether a node is deleting markers that DeletedCount does not include yet.
func (e Entry) IsDeleting() bool { return e.DeleterCount > 0 && time.Now().Unix() < e.DeletersExpireAt }

// DeletedFrom returns the number of markers that were deleted from the stream that was created at the given time.
func (e Entry) DeletedFrom(streamCreatedAt time.Time) uint64 {
	if e.StreamCreatedAt != streamCreatedAt.UnixNano() {
		return 0
	}
	return e.DeletedCount
}

// Ledger reads and writes the counts of deleted markers. Its methods are safe for concurrent use.
type Ledger struct {
	broker   *broker.Broker
	copy     atomic.Pointer[ledgerCopy]
	prunedAt atomic.Int64              // Unix seconds
	failedAt atomic.Pointer[time.Time] // when the ledger last did not respond to Delete
}

// NewLedger returns a Ledger. Its stream is created when the first marker is deleted.
func NewLedger(b *broker.Broker) *Ledger {
	l := &Ledger{broker: b}
	l.copy.Store(&ledgerCopy{})
	return l
}

// Delete deletes the markers whose IDs match one of the patterns from a stream, and records their number. A missing
// stream is not an error. If canWait is true and the ledger does not respond, for example during an election, Delete
// returns ErrUnavailable. Otherwise it deletes the markers even if it cannot record their number.
func (l *Ledger) Delete(streamName string, idPatterns []string, canWait bool) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), ledgerTimeout)
	defer cancel()
	s, ledgerErr := l.broker.JS.Stream(ctx, streamName)
	if errors.Is(ledgerErr, jetstream.ErrStreamNotFound) {
		return nil
	}
	if failedAt := l.failedAt.Load(); failedAt != nil && time.Since(*failedAt) < retryDelay {
		ledgerErr = stream.ErrTimeout
	} else if ledgerErr == nil {
		if ledgerErr = l.add(streamName, s.CachedInfo().Created, 0, +1); stream.IsUnavailable(ledgerErr) {
			l.failedAt.Store(new(time.Now()))
		}
	}
	if canWait && stream.IsUnavailable(ledgerErr) {
		return ErrUnavailable
	}
	var deletedCount uint64
	for i := 0; i < len(idPatterns) && err == nil; i++ {
		ctx, cancel := context.WithTimeout(context.Background(), stream.APITimeout)
		var n uint64
		n, err = l.broker.PurgeSubject(ctx, streamName, stream.DedupMarkerSubject(streamName, idPatterns[i]))
		cancel()
		deletedCount += n
	}
	if ledgerErr == nil && l.add(streamName, s.CachedInfo().Created, deletedCount, -1) == nil {
		l.pruneIfDue()
	}
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	return err
}

// add adds deletedCount and deleterCount to the entry of a stream.
func (l *Ledger) add(streamName string, streamCreatedAt time.Time, deletedCount uint64, deleterCount int) error {
	ctx, cancel := context.WithTimeout(context.Background(), ledgerTimeout)
	defer cancel()
	for {
		old, revision, err := l.read(ctx, streamName)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			_, err = l.broker.JS.CreateStream(ctx, jetstream.StreamConfig{
				Name: StreamName, Description: "natstomp counts of deleted transaction markers", Subjects: []string{subjectPrefix + "*"},
				Storage: l.broker.Storage(), Replicas: l.broker.Replicas(), MaxMsgsPerSubject: 1, AllowDirect: true,
			})
		}
		if err != nil {
			return err
		}
		if !old.IsDeleting() {
			old.DeleterCount, old.DeletersExpireAt = 0, time.Now().Add(deletionTimeout).Unix()
		}
		data, _ := json.Marshal(Entry{ // An Entry can always be encoded.
			StreamCreatedAt: streamCreatedAt.UnixNano(), DeletedCount: old.DeletedFrom(streamCreatedAt) + deletedCount,
			DeleterCount: max(old.DeleterCount+deleterCount, 0), DeletersExpireAt: old.DeletersExpireAt,
		})
		_, err = l.broker.JS.Publish(ctx, subjectPrefix+streamName, data, jetstream.WithExpectLastSequencePerSubject(revision))
		if !stream.HasErrorCode(err, stream.CodeWrongLastSequence, stream.CodeConflictingWriteInProgress) {
			return err
		}
	}
}

// read returns the current entry of a stream and its sequence in the ledger, or zero values if there is none.
func (l *Ledger) read(ctx context.Context, streamName string) (e Entry, revision uint64, err error) {
	m, err := l.broker.GetFromLeader(ctx, StreamName, map[string]any{"last_by_subj": subjectPrefix + streamName})
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		err = nil
	}
	return decodeEntry(m.Data), m.Sequence, err
}

func decodeEntry(data []byte) (e Entry) {
	_ = json.Unmarshal(data, &e) // An invalid entry counts as none, and is overwritten.
	return e
}

// pruneIfDue removes the entries of deleted streams, unless it has done so recently. After an error, the remaining
// entries wait for the next time.
func (l *Ledger) pruneIfDue() {
	prunedAt := l.prunedAt.Load()
	if time.Since(time.Unix(prunedAt, 0)) < pruneInterval || !l.prunedAt.CompareAndSwap(prunedAt, time.Now().Unix()) {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), ledgerTimeout)
	defer cancel()
	s, err := l.broker.JS.Stream(ctx, StreamName)
	if err != nil {
		return
	}
	info, err := s.Info(ctx, jetstream.WithSubjectFilter(">"))
	if err != nil {
		return
	}
	names, exists := l.broker.JS.StreamNames(ctx), make(map[string]bool)
	for name := range names.Name() {
		exists[name] = true
	}
	err = names.Err()
	for subject := range info.State.Subjects {
		if name := strings.TrimPrefix(subject, subjectPrefix); err == nil && !exists[name] {
			// A list of several pages can miss a stream if others are deleted meanwhile.
			if _, infoErr := l.broker.JS.Stream(ctx, name); errors.Is(infoErr, jetstream.ErrStreamNotFound) {
				_, err = l.broker.PurgeSubject(ctx, StreamName, subject)
			}
		}
	}
	if ctx.Err() != nil && info.State.NumSubjects > uint64(len(exists)) && names.Err() == nil {
		l.prunedAt.Store(0) // Too many streams were deleted for one attempt.
	}
}
