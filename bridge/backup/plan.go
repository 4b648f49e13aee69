package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/archive"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/dataformat"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
)

const (
	// fileOverheadBytes is the space that a message needs on disk in addition to its subject, headers and body. A
	// message without headers needs fileHeaderLengthBytes less.
	fileOverheadBytes, fileHeaderLengthBytes = 34, 4
	// maxSequencesInMemory limits the range of sequences of a stream in memory, which records each deleted message.
	maxSequencesInMemory = 1 << 30
	// payloadAdvice is the way out if a stored message is larger than NATS now accepts.
	payloadAdvice = "raise limits.body, or max_payload of an external server"
)

// plannedStream is a stream of a backup that has passed all checks.
type plannedStream struct {
	saved  savedStream
	kind   streamKind
	config jetstream.StreamConfig
	// migration is nil if the backup has the current format.
	migration *dataformat.StreamMigration
	// hasNewSubject is true for a queue that had another subject prefix. Its messages get the first subject of config.
	hasNewSubject bool
	// state describes the messages and consumers that are restored.
	state server.StreamState
	// expiringConsumers are the consumers that JetStream deletes when they are unused, even during the restore.
	expiringConsumers []expiringConsumer
	// isStarted is true once JetStream may have created the stream for this restore.
	isStarted bool
}

type expiringConsumer struct {
	name              string
	inactiveThreshold time.Duration
}

// plan reads the whole backup and decides how to restore each stream. It changes nothing.
func (r *restoration) plan(ctx context.Context) error {
	slices.Sort(r.file.Transactions)
	r.summary = Summary{StartedAt: r.file.Summary.StartedAt, Transactions: len(r.file.Transactions)}
	r.savedQueueSettings, r.savedStore = r.cfg.DecodeLimits(r.file.Limits)
	migration, err := r.findMigration(ctx)
	if err != nil {
		return err
	}
	isPlanned := make(map[string]bool)
	for _, saved := range r.file.Streams {
		s := &plannedStream{saved: saved}
		if migration != nil {
			s.migration = migration.Stream(saved.Config.Name)
			saved.Config = s.migration.Config
		}
		s.kind = r.kindOf(&saved.Config)
		if s.kind == foreignStream || isPlanned[saved.Config.Name] {
			return fmt.Errorf("%w: unexpected stream %.100q", ErrInvalid, saved.Config.Name)
		}
		isPlanned[saved.Config.Name] = true
		if s.config, err = r.restoredConfig(&saved.Config, s.kind); err != nil {
			return err
		}
		s.hasNewSubject = s.kind == queueStream && !slices.Contains(saved.Config.Subjects, s.config.Subjects[0])
		err = r.file.readStream(&s.saved, s.migration, func(in *snapshotReader) error { return r.checkSnapshot(ctx, s, in) })
		if errors.Is(err, ErrRefused) || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
		if err != nil {
			return fmt.Errorf("%w: stream %s: %w", ErrInvalid, s.config.Name, err)
		}
		r.planned = append(r.planned, s)
	}
	slices.SortStableFunc(r.planned, func(a, b *plannedStream) int { return cmp.Compare(a.kind, b.kind) })
	r.replaced = slices.Clone(r.planned)
	if !isPlanned[transaction.StreamName] {
		r.replaced = append(r.replaced, &plannedStream{kind: redoStream, config: jetstream.StreamConfig{Name: transaction.StreamName}})
	}
	return nil
}

// findMigration returns the migration of the backup, or nil if it has the current format.
func (r *restoration) findMigration(ctx context.Context) (*dataformat.Migration, error) {
	format := dataformat.OfBackup(r.file.Format, r.file.DataFormat)
	if r.options.DataFormat != 0 && format == dataformat.Unknown {
		format = r.options.DataFormat
	}
	if dataformat.LatestLike(format) == dataformat.Current {
		return nil, nil
	}
	streams := make([]dataformat.Stream, len(r.file.Streams))
	for i, saved := range r.file.Streams {
		streams[i].Config = saved.Config
		err := r.file.readStream(&saved, nil, func(in *snapshotReader) error { return describeSnapshot(ctx, &streams[i], in) })
		if err != nil {
			return nil, cmp.Or(ctx.Err(), fmt.Errorf("%w: stream %.100q: %w", ErrInvalid, saved.Config.Name, err))
		}
	}
	if format == dataformat.Unknown {
		var err error
		if format, err = dataformat.Detect(r.cfg.Router, streams); err != nil {
			return nil, refusef("%v; repeat the restore with --data-format 1 or --data-format 2", err)
		}
	}
	migration, err := dataformat.NewMigration(format, r.cfg.Router, streams)
	if err != nil {
		return nil, refusal(err.Error())
	}
	return migration, nil
}

// describeSnapshot adds the consumers and subjects in a snapshot to s.
func describeSnapshot(ctx context.Context, s *dataformat.Stream, snapshot *snapshotReader) error {
	for c := range snapshot.consumers() {
		s.Consumers = append(s.Consumers, c.ConsumerConfig)
	}
	const maxSubjects = 10_000 // They only serve to detect the format.
	for m := range snapshot.messages() {
		if ctx.Err() != nil || len(s.Subjects) == maxSubjects {
			return ctx.Err()
		}
		if dataformat.MayChange(m.Name) {
			s.Subjects = append(s.Subjects, m.Name)
		}
	}
	return snapshot.err
}

// checkSnapshot checks the snapshot of s. It completes s and the summary.
func (r *restoration) checkSnapshot(ctx context.Context, s *plannedStream, snapshot *snapshotReader) error {
	s.state = server.StreamState{FirstSeq: snapshot.state.FirstSeq, LastSeq: snapshot.state.LastSeq}
	if s.config.Storage == jetstream.MemoryStorage && s.state.LastSeq > s.state.FirstSeq+maxSequencesInMemory {
		return refusef("%s cannot be restored into memory; see nats.embedded.durability", r.describe(&s.config))
	}
	for c := range snapshot.consumers() {
		if s.state.Consumers++; c.InactiveThreshold > 0 {
			s.expiringConsumers = append(s.expiringConsumers, expiringConsumer{c.Durable, c.InactiveThreshold})
		}
	}
	if s.kind != topicStream && s.state.Consumers > 0 {
		return errors.New("the stream must not have consumers")
	}
	records := transaction.NewRecordChecker(r.isDestination)
	excess := stream.Excess{Limits: r.deletingLimits(s)}
	maxPayload := int(r.cfg.Broker.ControlConn.MaxPayload())
	for m, data := range r.restoredMessages(s, snapshot) {
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case len(data) > maxPayload:
			return refusef("a message of %s has %d bytes, but NATS accepts only %d; %s", r.describe(&s.config), len(data), maxPayload, payloadAdvice)
		case s.kind == redoStream:
			if err := records.Add(m.Name, data[m.HeaderSize:]); err != nil {
				return err
			}
		case isMessageSubject(m.Name):
			r.summary.Messages++
			// A restore is expected to drop the messages that exceed the stream's own age limit.
			if storedAt := time.Unix(0, m.Timestamp); s.config.MaxAge <= 0 || time.Since(storedAt) <= s.config.MaxAge {
				excess.Add(m.Name, storedAt, m.PayloadSize)
			}
		}
		s.state.Msgs++
		s.state.Bytes += uint64(storedSize(m))
	}
	if count := excess.Count(); count > 0 {
		return refusef("the limits in this server's settings would delete %d of the messages of %s; "+
			"restore with limits that keep them, and lower the limits afterwards", count, r.describe(&s.config))
	}
	if s.kind == queueStream {
		r.summary.Queues++
	}
	r.summary.Subscriptions += s.state.Consumers
	s.config.Metadata[stream.RestoredMetadataKey] = strconv.FormatUint(s.state.LastSeq, 10)
	// Messages need more room on disk than in memory. JetStream would make room by dropping the oldest ones.
	if s.config.MaxBytes > 0 && s.config.Storage == jetstream.FileStorage {
		s.config.MaxBytes = max(s.config.MaxBytes, int64(s.state.Bytes))
	}
	return cmp.Or(snapshot.err, records.Finish())
}

// deletingLimits returns the limits of this server's settings that could delete restored messages of s.
func (r *restoration) deletingLimits(s *plannedStream) (limits stream.DeletingLimits) {
	switch b := r.cfg.Bridge; s.kind {
	case queueStream:
		channel := r.queueChannel(&s.config)
		limits = b.Queues.DeletingLimits(channel, &s.config, r.savedQueueSettings(channel))
	case sessionStream:
		limits = b.SessionQueues.DeletingLimits()
	default:
		limits = b.StoredTopics.DeletingLimits(&s.config, r.savedStore)
	}
	if !stream.IsLower(limits.MaxPerSubject, s.config.MaxMsgsPerSubject) {
		limits.MaxPerSubject = 0
	}
	return limits
}

func storedSize(m *archive.Header) int {
	size := len(m.Name) + int(m.HeaderSize+m.PayloadSize) + fileOverheadBytes
	if m.HeaderSize == 0 {
		size -= fileHeaderLengthBytes
	}
	return size
}

// restoredMessages yields the messages of a snapshot as they are restored.
func (r *restoration) restoredMessages(s *plannedStream, snapshot *snapshotReader) iter.Seq2[*archive.Header, []byte] {
	return func(yield func(*archive.Header, []byte) bool) {
		for m, data := range snapshot.messages() {
			if s.hasNewSubject && !strings.HasPrefix(m.Name, internalSubjectPrefix) {
				m.Name = s.config.Subjects[0]
			}
			if r.isRestored(s, m) && !yield(m, data) {
				return
			}
		}
	}
}

// isRestored reports whether a message of a snapshot is restored. Redo records and their markers are restored only for
// the transactions in the manifest. No node would delete the other markers.
func (r *restoration) isRestored(s *plannedStream, m *archive.Header) bool {
	if !strings.HasPrefix(m.Name, internalSubjectPrefix) {
		return s.kind != redoStream
	}
	id, isMarker := strings.CutPrefix(m.Name, stream.DedupMarkerSubject(s.config.Name, ""))
	switch {
	case s.kind == redoStream && isMarker:
		return m.Sequence <= r.file.LastRedoSequence
	case s.kind == redoStream:
		id = transaction.RecordID(m.Name)
	}
	_, isListed := slices.BinarySearch(r.file.Transactions, id)
	return isListed
}

// copySnapshot writes the snapshot of s as it is restored.
func (r *restoration) copySnapshot(w io.Writer, s *plannedStream, in *snapshotReader) error {
	out := newSnapshotWriter(w, s.state)
	for c := range in.consumers() {
		if s.config.Replicas > 1 {
			rewindToOldestUnacked(c.ConsumerState)
		}
		out.writeJSON(consumerEntryPrefix+c.Name, c)
	}
	for m, data := range r.restoredMessages(s, in) {
		if err := cmp.Or(out.err, r.cfg.Broker.ReserveDiskSpace(storedSize(m))); err != nil {
			return err
		}
		out.write(m, data)
	}
	if in.err != nil {
		return in.err
	}
	return out.finish()
}
