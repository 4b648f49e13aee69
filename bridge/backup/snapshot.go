package backup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/archive"

	"github.com/natstomp/natstomp/bridge/dataformat"
)

// A snapshot is an S2-compressed archive in the format of nats-server 2.15. It has an entry with the stream's state,
// one for each consumer, one for each message, and an empty entry at the end.
const (
	stateEntryName      = "state.json"
	consumerEntryPrefix = "consumers/"
	// maxEntryBytes limits the entries of a snapshot. No NATS server accepts a larger message.
	maxEntryBytes = 128 << 20
	// maxSequence keeps the sequences of a stream far from an overflow.
	maxSequence = 1 << 60
)

// errSnapshotFormat means that a snapshot does not start in the format of nats-server 2.15.
var errSnapshotFormat = errors.New("the snapshot has an unknown format")

// snapshotReader reads a snapshot. Call consumers first, and then messages.
type snapshotReader struct {
	archive *archive.Reader
	// migration converts the consumers and messages. It is nil if they have the current format.
	migration *dataformat.StreamMigration
	// source yields the unchecked messages. By default they come from the archive.
	source iter.Seq2[*archive.Header, []byte]
	state  server.StreamState
	data   []byte // the content of the current entry
	err    error  // why consumers or messages ended early
}

func newSnapshotReader(r io.Reader, migration *dataformat.StreamMigration) (*snapshotReader, error) {
	s := &snapshotReader{archive: archive.NewReader(s2.NewReader(r)), migration: migration}
	s.source = s.archivedMessages
	header := s.next()
	if errors.Is(s.err, archive.ErrInvalidArchive) || header != nil && header.Name != stateEntryName {
		return nil, errSnapshotFormat
	}
	if header == nil {
		return nil, s.err
	}
	if err := json.Unmarshal(s.data, &s.state); err != nil {
		return nil, err
	}
	if s.state.LastSeq > maxSequence || s.state.FirstSeq > s.state.LastSeq+1 || s.state.FirstSeq == 0 && s.state.LastSeq > 0 {
		return nil, errors.New("the sequences of the stream are invalid")
	}
	return s, nil
}

// next reads an entry into s.data. After an error it returns nil.
func (s *snapshotReader) next() *archive.Header {
	if s.err != nil {
		return nil
	}
	header, err := s.archive.Next()
	if err == nil && header.HeaderSize+header.PayloadSize > maxEntryBytes {
		err = errors.New("an entry of the snapshot is too large")
	}
	if err == nil {
		size := int(header.HeaderSize + header.PayloadSize)
		if cap(s.data) < size {
			s.data = make([]byte, size)
		}
		s.data = s.data[:size]
		_, err = io.ReadFull(s.archive, s.data)
	}
	if errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF
	}
	if s.err = err; err != nil {
		return nil
	}
	return header
}

// consumers yields the consumers that belong in a restore, with the settings that they need there.
func (s *snapshotReader) consumers() iter.Seq[server.SnapshotConsumerState] {
	return func(yield func(server.SnapshotConsumerState) bool) {
		for c := range s.durableConsumers() {
			c.Replicas, c.MemoryStorage = 0, false // Use the replicas and storage of the stream.
			if isDurablePullConsumer(c.ConsumerConfig) && !yield(c) {
				return
			}
		}
	}
}

// durableConsumers is like consumers, but includes push consumers, and leaves the replicas and the storage as they are.
func (s *snapshotReader) durableConsumers() iter.Seq[server.SnapshotConsumerState] {
	return func(yield func(server.SnapshotConsumerState) bool) {
		for range s.state.Consumers {
			var c server.SnapshotConsumerState
			if s.next() == nil {
				return
			}
			if s.err = json.Unmarshal(s.data, &c); s.err == nil {
				s.err = checkConsumer(c)
			}
			if s.err != nil {
				return
			}
			if isDurableConsumer(c.ConsumerConfig) && s.adaptConsumer(c) && !yield(c) {
				return
			}
		}
	}
}

// adaptConsumer migrates a consumer, and fits its position to the snapshot. It returns false if the migration leaves
// the consumer out.
func (s *snapshotReader) adaptConsumer(c server.SnapshotConsumerState) (isKept bool) {
	if s.migration != nil {
		cfg, isKept := s.migration.Consumer(c.ConsumerConfig)
		if !isKept {
			return false
		}
		*c.ConsumerConfig = *cfg
	}
	c.Name = c.Durable
	// A subscription can start at a sequence that the stream has yet to reach.
	c.Delivered.Stream, c.AckFloor.Stream = min(c.Delivered.Stream, s.state.LastSeq), min(c.AckFloor.Stream, s.state.LastSeq)
	skipRemovedMessages(c.ConsumerState, max(s.state.FirstSeq, 1)-1)
	return true
}

// skipRemovedMessages advances a consumer's state past lastRemoved, the sequence just before the stream's first
// message. Otherwise JetStream would ignore the consumer's position, and redeliver messages that were already acked.
func skipRemovedMessages(state *server.ConsumerState, lastRemoved uint64) {
	state.AckFloor.Stream, state.Delivered.Stream = max(state.AckFloor.Stream, lastRemoved), max(state.Delivered.Stream, lastRemoved)
	maps.DeleteFunc(state.Pending, func(sequence uint64, _ *server.Pending) bool { return sequence <= lastRemoved })
	maps.DeleteFunc(state.Redelivered, func(sequence, _ uint64) bool { return sequence <= lastRemoved })
}

// rewindToOldestUnacked makes a consumer deliver everything from its oldest unacked message again. A replicated
// consumer forgets which messages were requeued when its leader changes. Without the rewind, it would deliver them only
// after the ack wait.
func rewindToOldestUnacked(state *server.ConsumerState) {
	if len(state.Pending) > 0 {
		state.AckFloor.Stream = slices.Min(slices.Collect(maps.Keys(state.Pending))) - 1
		*state = server.ConsumerState{Delivered: state.AckFloor, AckFloor: state.AckFloor}
	}
}

func checkConsumer(c server.SnapshotConsumerState) error {
	if c.ConsumerConfig == nil || c.ConsumerState == nil || strings.ContainsAny(c.Durable, " \t\r\n.*>/\\") {
		return errors.New("a consumer is invalid")
	}
	for sequence, pending := range c.Pending {
		if pending == nil || sequence <= c.AckFloor.Stream || sequence > c.Delivered.Stream {
			return fmt.Errorf("the position of consumer %q is invalid", c.Durable)
		}
	}
	return nil
}

// messages yields each message with its headers and body. The data is valid until the next message.
func (s *snapshotReader) messages() iter.Seq2[*archive.Header, []byte] {
	if s.migration != nil {
		return s.migration.Messages(s.storedMessages())
	}
	return s.storedMessages()
}

func (s *snapshotReader) archivedMessages(yield func(*archive.Header, []byte) bool) {
	for m := s.next(); m != nil && *m != (archive.Header{}); m = s.next() {
		if !yield(m, s.data) {
			return
		}
	}
}

func (s *snapshotReader) storedMessages() iter.Seq2[*archive.Header, []byte] {
	return func(yield func(*archive.Header, []byte) bool) {
		minSequence := max(s.state.FirstSeq, 1)
		for m, data := range s.source {
			if m.Sequence < minSequence || m.Sequence > s.state.LastSeq || !isValidSubject(m.Name) {
				s.err = fmt.Errorf("message %d has an invalid sequence or subject", m.Sequence)
				return
			}
			if minSequence = m.Sequence + 1; !yield(m, data) {
				return
			}
		}
	}
}

func isValidSubject(subject string) bool {
	const maxSubjectBytes = 32 << 10
	return subject != "" && len(subject) <= maxSubjectBytes && !strings.ContainsAny(subject, " \t\r\n")
}

// snapshotWriter writes a snapshot. After an error it writes nothing more.
type snapshotWriter struct {
	compressor *s2.Writer
	archive    *archive.Writer
	err        error
}

func newSnapshotWriter(w io.Writer, state server.StreamState) *snapshotWriter {
	compressor := s2.NewWriter(w, s2.WriterConcurrency(1), s2.WriterBlockSize(chunkBytes))
	s := &snapshotWriter{compressor: compressor, archive: archive.NewWriter(compressor)}
	s.writeJSON(stateEntryName, state)
	return s
}

func (s *snapshotWriter) writeJSON(name string, value any) {
	data, err := json.Marshal(value)
	s.err = errors.Join(s.err, err)
	s.write(&archive.Header{Name: name, PayloadSize: int64(len(data))}, data)
}

func (s *snapshotWriter) write(header *archive.Header, data []byte) {
	if s.err == nil {
		s.err = s.archive.WriteHeader(header)
	}
	if s.err == nil {
		_, s.err = s.archive.Write(data)
	}
}

// finish writes the end of the snapshot and returns the first error.
func (s *snapshotWriter) finish() error {
	if s.write(&archive.Header{}, nil); s.err != nil {
		return s.err
	}
	return s.compressor.Close()
}
