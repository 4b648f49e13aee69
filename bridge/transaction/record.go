package transaction

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// recordSubjectPrefix is the subject prefix of redo records. It is followed by the record's ID and one more token. That
// token is a chunk number, or progressTokenPrefix and the index of a part.
const (
	recordSubjectPrefix = "_natstomp.redo."
	progressTokenPrefix = "part"
)

// reservedHeaderBytes is the number of bytes of max_payload reserved for the headers of a record chunk.
const reservedHeaderBytes = 1 << 10

// A record that exceeds max_payload is split into chunks of smallChunkBytes, or into about maxSmallChunks larger ones.
const smallChunkBytes, maxSmallChunks = 128 << 10, 256

// redoRecord is a transaction together with the state of its redo record.
type redoRecord struct {
	id        string
	createdAt time.Time // when Commit was called
	storedAt  time.Time // when JetStream stored the record; set only if the record was loaded
	Transaction
	// parts holds the Sends, grouped by splitIntoParts.
	parts []*part
	// fastBatchStarts has an entry for each stream whose part is first sent as a fast batch. The value is a sequence
	// that the stream had reached before.
	fastBatchStarts map[string]uint64
	// claims are further deduplication IDs, which stand for acked messages; see claim.
	claims claimSet
	// endTopicClaim ends the claim on the room for the messages to topics. It is nil if the record was loaded.
	endTopicClaim func()
}

// storedRecord is the gob-encoded form of a record. Its field names, and those of the types it contains, are part of
// the storage format.
type storedRecord struct {
	At              time.Time
	Sends           []storedSend
	Acks            []stream.Delivery
	FastBatchStarts map[string]uint64
}

type storedSend struct {
	To      router.Route
	Header  nats.Header
	Body    []byte
	Options bridge.SendOptions
	// QueueArguments are the encoded arguments with which recovery recreates the queue if it has been deleted.
	QueueArguments string
	// HasPreviousBody is true if Body is omitted because it equals that of the previous message.
	HasPreviousBody bool
}

// writeRecord stores the redo record. The transaction is committed once the PubAck has arrived.
//
// With shared NATS, a record is sent again until it is confirmed. Another node can consume the acked messages while
// this node is cut off, so checkAcks is repeated before the record is sent after acksValidUntil.
func (l *Log) writeRecord(rec *redoRecord, acksValidUntil time.Time) error {
	chunks, size, err := l.encodeRecord(rec)
	if err != nil {
		return err
	}
	deadline := time.Now().Add(l.cfg.Bridge.Streams.PublishTimeout())
	for l.cfg.Broker.IsShared() && len(rec.Acks) > 0 && acksValidUntil.Before(deadline) {
		if err := l.publishRecord(rec, chunks, size, acksValidUntil); !errors.Is(err, stream.ErrTimeout) {
			return err
		}
		if err = l.claim(rec, rec.Acks); err == nil { // JetStream will soon redeliver the messages.
			acksValidUntil, err = l.checkAcks(rec)
		}
		if err != nil {
			// The outcome is unknown. If the record was stored, ErrAlreadyAcked can be the result of its own recovery.
			return stream.ErrTimeout
		}
	}
	return l.publishRecord(rec, chunks, size, deadline)
}

// publishRecord sends the chunks of a record until JetStream confirms them or the deadline passes. It may be called
// again with the same chunks.
func (l *Log) publishRecord(rec *redoRecord, chunks []*nats.Msg, size int, deadline time.Time) error {
	timeoutStart, done := deadline.Add(-l.cfg.Bridge.Streams.PublishTimeout()), make(chan error, 1)
	ids, retention := rec.DedupIDs, rec.DedupIDRetention
	for _, claim := range rec.claims.ids {
		chunks = append(chunks, l.recordStream.NewDedupMarker(claim, claimRetention))
	}
	if len(ids) == 0 && len(rec.claims.ids) > 0 {
		ids, retention = []string{rec.id}, claimRetention
	}
	l.recordStream.PublishWindow.Acquire(len(chunks)+len(ids), size)
	if time.Now().After(deadline) { // Publish would still send the record once, although its acks may be outdated.
		l.recordStream.PublishWindow.Release(len(chunks)+len(ids), size)
		return stream.ErrTimeout
	}
	if len(ids) == 0 {
		l.recordStream.Publish(timeoutStart, size, func(err error) { done <- err }, chunks...)
	} else {
		l.recordStream.PublishOnce(timeoutStart, ids, retention, size, func(err error) { done <- err }, chunks...)
	}
	err := <-done
	switch {
	case !errors.Is(err, stream.ErrDuplicate):
		return err
	case len(ids) == 0:
		return nil // An earlier call has stored the record.
	}
	isStored, readErr := l.hasMessageOnSubject(recordSubjectPrefix + rec.id + ".0")
	if readErr == nil && isStored {
		// The duplicate is this very record: an earlier attempt stored it, but the PubAck was lost. The transaction is
		// therefore committed.
		return nil
	}
	if len(rec.claims.ids) > 0 {
		return cmp.Or(readErr, l.explainDuplicate(rec, ids))
	}
	// An unused ID would split this process's range in the finished list. With replicas, the response may have come
	// from a former leader, and does not prove that the ID is unused.
	if readErr == nil && l.cfg.Broker.Replicas() <= 1 {
		l.markFinished(rec.id)
	}
	return err
}

// WasCommitted reports whether a transaction with the given deduplication ID has been committed. It returns false once
// the ID has expired (see Transaction.DedupIDRetention).
func (l *Log) WasCommitted(id string) (bool, error) {
	return l.hasMessageOnSubject(l.recordStream.DedupMarkerSubject(id))
}

// hasMessageOnSubject reports whether the record stream has a message on subject.
func (l *Log) hasMessageOnSubject(subject string) (found bool, err error) {
	err = l.cfg.Bridge.Streams.Retry(func(ctx context.Context) error {
		s, err := l.cfg.Broker.JS.Stream(ctx, redoStreamName)
		if err == nil {
			_, err = s.GetLastMsgForSubject(ctx, subject)
		}
		if found = err == nil; found {
			// The message exists, but may not be on disk yet. Wait until it is, because the caller may go on to tell a
			// client that its transaction is committed.
			return l.cfg.Broker.AwaitDurable(ctx, redoStreamName)
		}
		if errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrMsgNotFound) {
			err = nil
		}
		return err
	})
	return found, err
}

// hasPreviousBody reports whether message i shares its body with the message before it, as in a composite SEND.
func (rec *redoRecord) hasPreviousBody(i int) bool {
	body := rec.Sends[i].Body
	return i > 0 && len(body) > 0 && len(body) == len(rec.Sends[i-1].Body) && &body[0] == &rec.Sends[i-1].Body[0]
}

// estimateSizes returns about how many bytes the record and all of its parts need in their streams.
func (rec *redoRecord) estimateSizes() (recordBytes, partBytes int) {
	const overheadBytes = 256 // for each message and each ack
	recordBytes = overheadBytes * len(rec.Acks)
	for i := range rec.Sends {
		s := &rec.Sends[i]
		size := overheadBytes + message.Size(s.Headers, s.Body)
		for name, values := range s.StoredHeaders {
			for _, value := range values {
				size += len(name) + len(value)
			}
		}
		if recordBytes, partBytes = recordBytes+size, partBytes+size; rec.hasPreviousBody(i) {
			recordBytes -= len(s.Body)
		}
	}
	return recordBytes, partBytes
}

// encodeRecord encodes a record and splits it into chunks that fit into a NATS message. size is their total in bytes.
func (l *Log) encodeRecord(rec *redoRecord) (msgs []*nats.Msg, size int, err error) {
	stored := storedRecord{At: rec.createdAt, Acks: rec.Acks, FastBatchStarts: rec.fastBatchStarts}
	stored.Sends = make([]storedSend, 0, len(rec.Sends))
	for i := range rec.Sends {
		s := &rec.Sends[i]
		stored.Sends = append(stored.Sends, storedSend{To: s.Route, Header: s.NATSHeaders(), Body: s.Body, Options: s.Options})
		if s.QueueArguments != nil {
			stored.Sends[i].QueueArguments = s.QueueArguments.Encode()
		}
		if rec.hasPreviousBody(i) {
			stored.Sends[i].Body, stored.Sends[i].HasPreviousBody = nil, true
		}
	}
	sizeHint, _ := rec.estimateSizes()
	data, err := encodeStoredRecord(&stored, sizeHint)
	if err != nil {
		return nil, 0, fmt.Errorf("encoding transaction: %w", err)
	}
	b := bytes.NewBuffer(data)
	size, maxChunkBytes := b.Len(), int(l.cfg.Broker.DataConn.MaxPayload())-reservedHeaderBytes
	if size > maxChunkBytes {
		// The record needs an atomic batch anyway. Small chunks let the messages of other clients pass in between.
		maxChunkBytes = min(maxChunkBytes, max(smallChunkBytes, size/maxSmallChunks))
	}
	for b.Len() > 0 {
		msgs = append(msgs, &nats.Msg{Subject: recordSubjectPrefix + rec.id + "." + strconv.Itoa(len(msgs)), Data: b.Next(maxChunkBytes)})
	}
	return msgs, size, nil
}

// listedRecord describes the messages in the redo stream that belong to one record.
type listedRecord struct {
	chunkCount        int
	partsWithProgress []int // indexes of the parts that have a progress note
	// finishedPattern is not empty if the record is in the finished list, and only has to be deleted; see
	// finishedList.findPattern. The other fields are then zero.
	finishedPattern string
}

// loadRecord reads and decodes the record with the given ID, and its progress notes. It returns
// jetstream.ErrMsgNotFound if the record has been deleted.
func (l *Log) loadRecord(ctx context.Context, recordStream jetstream.Stream, id string, listed listedRecord) (*redoRecord, error) {
	var b bytes.Buffer
	rec := &redoRecord{id: id}
	for i := range max(listed.chunkCount, 1) {
		m, err := recordStream.GetLastMsgForSubject(ctx, recordSubjectPrefix+id+"."+strconv.Itoa(i))
		if err != nil {
			return nil, err
		}
		b.Write(m.Data)
		rec.storedAt = m.Time
	}
	var stored storedRecord
	if err := gob.NewDecoder(&b).Decode(&stored); err != nil {
		return nil, fmt.Errorf("decoding transaction %s: %w", id, err)
	}
	rec.createdAt, rec.Acks, rec.fastBatchStarts = stored.At, stored.Acks, stored.FastBatchStarts
	for i, s := range stored.Sends {
		if s.HasPreviousBody && i > 0 {
			s.Body = rec.Sends[i-1].Body
		}
		rec.Sends = append(rec.Sends, bridge.Send{Route: s.To, StoredHeaders: s.Header, Body: s.Body, Options: s.Options})
		if s.QueueArguments != "" {
			rec.Sends[i].QueueArguments = &queue.ArgumentsRequest{Arguments: queue.DecodeArguments(s.QueueArguments)}
		}
	}
	rec.parts = splitIntoParts(rec.Sends)
	for i, p := range rec.parts {
		if !slices.Contains(listed.partsWithProgress, i) {
			continue
		}
		m, err := recordStream.GetLastMsgForSubject(ctx, progressSubject(id, i))
		if err != nil {
			return nil, err
		}
		if err := json.Unmarshal(m.Data, &p.progress); err != nil {
			return nil, fmt.Errorf("decoding the progress of transaction %s: %w", id, err)
		}
		p.notedProgress = new(*p.progress)
	}
	return rec, nil
}

// progressSubject returns the subject of the progress notes for one part of a record.
func progressSubject(id string, partIndex int) string {
	return recordSubjectPrefix + id + "." + progressTokenPrefix + strconv.Itoa(partIndex)
}

// listRecords returns the stream of redo records, and its records by ID. It waits until the stream is synced to disk.
// The server also lists records whose sync has failed, and those must not be applied.
func (l *Log) listRecords(ctx context.Context) (recordStream jetstream.Stream, records map[string]listedRecord, err error) {
	recordStream, err = l.cfg.Broker.JS.Stream(ctx, redoStreamName)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		l.isFullOfIDs.Store(false)
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	info, err := stream.FromLeader(recordStream.Info(ctx, jetstream.WithSubjectFilter(recordSubjectPrefix+">")))
	if err != nil {
		return nil, nil, err
	}
	l.isFullOfIDs.Store(hasMaxDedupIDs(info))
	if len(info.State.Subjects) == 0 {
		return recordStream, nil, nil
	}
	finished, _, err := l.readFinished(ctx)
	if err != nil {
		return nil, nil, err
	}
	records = make(map[string]listedRecord)
	for subject := range info.State.Subjects {
		lastDot := strings.LastIndexByte(subject, '.')
		id := strings.TrimPrefix(subject[:lastDot], recordSubjectPrefix)
		listed := records[id]
		if pattern := finished.findPattern(id); pattern != "" {
			listed.finishedPattern = pattern
		} else if indexText, isNote := strings.CutPrefix(subject[lastDot+1:], progressTokenPrefix); !isNote {
			listed.chunkCount++
		} else if partIndex, err := strconv.Atoi(indexText); err == nil {
			listed.partsWithProgress = append(listed.partsWithProgress, partIndex)
		}
		records[id] = listed
	}
	return recordStream, records, l.cfg.Broker.AwaitDurable(ctx, redoStreamName)
}
