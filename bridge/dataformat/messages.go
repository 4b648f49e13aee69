package dataformat

import (
	"bytes"
	"encoding/gob"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server/archive"
)

// recordSubjectPrefix starts the subjects of redo records. It is followed by the record's ID and the number of a chunk.
const recordSubjectPrefix = "_natstomp.redo."

// storedRecord is a redo record in the formats 0 to 2. It must have every field, because gob drops the others.
type storedRecord struct {
	At              time.Time
	Sends           []storedSend
	Acks            []storedAck
	FastBatchStarts map[string]uint64
}

type storedSend struct {
	To      storedRoute
	Header  map[string][]string
	Body    []byte
	Options struct {
		Expires                        int64
		TTL, Delay                     time.Duration
		HasZeroTTL, RequiresDeadLetter bool
		Repetition                     int
		DedupID, Identity, Owner       string
	}
	QueueArguments  string
	HasPreviousBody bool
}

type storedRoute struct {
	Pattern                                   uint8
	Channel, Subject, Filter                  string
	Wildcard, LeadingWildcard, IsSessionQueue bool
	Binding                                   *struct{ Destination, Subject, Stream, Consumer string }
}

type storedAck struct {
	Reply, Origin         string
	Sequence, Count       uint64
	Redelivered, IsReplay bool
	Epoch                 uint32
	Size                  int
	ExpiresAtMillis       int64
}

// Messages converts the messages of the stream, each of which has its headers and its body in one slice. It keeps their
// sequences, timestamps and headers. A slice is valid until the next message.
func (sm *StreamMigration) Messages(messages iter.Seq2[*archive.Header, []byte]) iter.Seq2[*archive.Header, []byte] {
	return sm.convertMessages(messages, new(bool))
}

// ChangesRecords reports whether Messages would change one of the redo records among messages.
func (sm *StreamMigration) ChangesRecords(messages iter.Seq2[*archive.Header, []byte]) (isChanged bool) {
	for range sm.convertMessages(messages, &isChanged) {
		if isChanged {
			break
		}
	}
	return isChanged
}

func (sm *StreamMigration) convertMessages(messages iter.Seq2[*archive.Header, []byte], hasChangedRecord *bool) iter.Seq2[*archive.Header, []byte] {
	return func(yield func(*archive.Header, []byte) bool) {
		var record []chunk // A record is an atomic batch, so its chunks follow each other.
		flush := func() bool {
			chunks := record
			record = nil
			if len(chunks) > 0 && sm.convertChunks(chunks) {
				*hasChangedRecord = true
			}
			return !slices.ContainsFunc(chunks, func(c chunk) bool { return !yield(&c.header, c.data) })
		}
		for m, data := range messages {
			number, isChunk := chunkNumber(m.Name)
			if (!isChunk || number == "0") && !flush() {
				return
			}
			if isChunk {
				record = append(record, chunk{*m, bytes.Clone(data)})
				continue
			}
			m.Name = sm.subject(m.Name)
			if !yield(m, data) {
				return
			}
		}
		flush()
	}
}

// chunk is a message that holds a part of a redo record.
type chunk struct {
	header archive.Header
	data   []byte
}

// chunkNumber returns the last token of a subject, and whether the subject is that of a chunk.
func chunkNumber(subject string) (number string, isChunk bool) {
	number = subject[strings.LastIndexByte(subject, '.')+1:]
	return number, strings.HasPrefix(subject, recordSubjectPrefix) && !strings.HasPrefix(number, "part")
}

// convertChunks converts a redo record, and spreads it evenly over the same messages. A damaged record stays as it is,
// so that recovery reports it.
func (sm *StreamMigration) convertChunks(chunks []chunk) (isChanged bool) {
	var encoded bytes.Buffer
	for _, c := range chunks {
		encoded.Write(c.data[c.header.HeaderSize:])
	}
	var record storedRecord
	if gob.NewDecoder(&encoded).Decode(&record) != nil || !sm.convertRecord(&record) {
		return false
	}
	encoded.Reset()
	_ = gob.NewEncoder(&encoded).Encode(record) // The type can be encoded, and a buffer accepts all writes.
	size := (encoded.Len() + len(chunks) - 1) / len(chunks)
	for i := range chunks {
		c, body := &chunks[i], encoded.Next(size)
		c.data = append(c.data[:c.header.HeaderSize], body...)
		c.header.PayloadSize = int64(len(body))
	}
	return true
}

// convertRecord gives a redo record the new subjects and names, and reports whether it has changed.
func (sm *StreamMigration) convertRecord(record *storedRecord) (isChanged bool) {
	for i := range record.Sends {
		route := &record.Sends[i].To
		old := *route
		for _, c := range sm.changes {
			if c.route != nil {
				c.route(route)
			}
		}
		isChanged = isChanged || *route != old
	}
	for i := range record.Acks {
		ack := &record.Acks[i]
		subject := sm.migration.ackSubject(ack.Reply)
		isChanged = isChanged || subject != ack.Reply
		ack.Reply = subject
	}
	for name, start := range record.FastBatchStarts {
		if target := sm.migration.Stream(name); target != nil && target.Config.Name != name {
			delete(record.FastBatchStarts, name)
			record.FastBatchStarts[target.Config.Name] = start
			isChanged = true
		}
	}
	return isChanged
}

// ackSubject returns an ack subject with the new names of its stream and consumer, which precede five numbers.
func (m *Migration) ackSubject(subject string) string {
	tokens := strings.Split(subject, ".")
	i := len(tokens) - 7
	if i < 0 || m.Stream(tokens[i]) == nil {
		return subject
	}
	source := m.Stream(tokens[i])
	tokens[i] = source.Config.Name
	if name := source.consumerNames[tokens[i+1]]; name != "" {
		tokens[i+1] = name
	}
	return strings.Join(tokens, ".")
}
