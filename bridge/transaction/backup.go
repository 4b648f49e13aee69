package transaction

import (
	"bytes"
	"context"
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/router"
)

const (
	// StreamName is the name of the stream that holds the redo records.
	StreamName = redoStreamName
	// RecordSubjects matches the subjects of all redo records and their progress notes.
	RecordSubjects = recordSubjectPrefix + ">"
	// maxCheckedRecordBytes limits the records that a RecordChecker accepts.
	maxCheckedRecordBytes = 1 << 30
)

// ListRecords returns the sorted IDs of the unfinished redo records. It also returns a sequence that the redo stream
// had reached before the listing.
func (l *Log) ListRecords() (ids []string, lastSequence uint64, err error) {
	err = l.cfg.Bridge.Streams.Retry(func(ctx context.Context) error {
		info, err := l.cfg.Bridge.Streams.StreamInfo(ctx, redoStreamName)
		if err != nil {
			return err
		}
		_, records, err := l.listRecords(ctx)
		maps.DeleteFunc(records, func(_ string, listed listedRecord) bool { return listed.finishedPattern != "" })
		ids, lastSequence = slices.Sorted(maps.Keys(records)), info.State.LastSeq
		return err
	})
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, 0, fmt.Errorf("listing the unfinished transactions: %w", err)
	}
	return ids, lastSequence, nil
}

// RecordSet is a set of record IDs. Nodes exchange its JSON form.
type RecordSet finishedList

// Contains reports whether the set has the ID.
func (s RecordSet) Contains(id string) bool { return finishedList(s).findPattern(id) != "" }

// AppliedRecords returns the records that this node has applied completely and has yet to delete. Call it only while
// the stream.Gate is closed, or the result includes the records that are being applied.
func (l *Log) AppliedRecords() RecordSet {
	l.mu.Lock()
	ranges := make(finishedList, 0, len(l.recordsInProgress))
	for id := range l.recordsInProgress {
		ranges = append(ranges, idRange{id, id})
	}
	l.mu.Unlock()
	return RecordSet(ranges.merge())
}

// RecordID returns the ID of the record to which a message of the redo stream belongs, or "" if it belongs to none.
func RecordID(subject string) string {
	rest, isRecord := strings.CutPrefix(subject, recordSubjectPrefix)
	if lastDot := strings.LastIndexByte(rest, '.'); isRecord && lastDot > 0 {
		return rest[:lastDot]
	}
	return ""
}

// RecordChecker checks redo records from an untrusted source, before recovery can apply them. It is not safe for
// concurrent use.
type RecordChecker struct {
	isDestination func(router.Route) bool
	seenIDs       map[string]bool
	// The following fields hold the record that is being collected.
	id         string
	chunkCount int
	data       bytes.Buffer
}

// NewRecordChecker returns a checker. A record passes only if isDestination accepts the routes of all its messages.
func NewRecordChecker(isDestination func(router.Route) bool) *RecordChecker {
	return &RecordChecker{isDestination: isDestination, seenIDs: make(map[string]bool)}
}

// Add checks the next message of the redo stream. It does not retain data. Call Finish after the last message.
func (c *RecordChecker) Add(subject string, data []byte) error {
	if !strings.HasPrefix(subject, recordSubjectPrefix) {
		return nil
	}
	id, lastToken := RecordID(subject), subject[strings.LastIndexByte(subject, '.')+1:]
	if id == "" || strings.ContainsAny(id, "*>") {
		return fmt.Errorf("invalid subject %.100q", subject)
	}
	if strings.HasPrefix(lastToken, progressTokenPrefix) {
		var note *progress
		if json.Unmarshal(data, &note) != nil || note == nil || note.StoredCount < 0 {
			return fmt.Errorf("transaction %.100q has an invalid progress note", id)
		}
		return nil
	}
	if !c.seenIDs[id] {
		if err := c.Finish(); err != nil {
			return err
		}
		c.id, c.seenIDs[id] = id, true
	}
	if id != c.id || lastToken != strconv.Itoa(c.chunkCount) || c.data.Len()+len(data) > maxCheckedRecordBytes {
		return fmt.Errorf("transaction %.100q is out of order or too large", id)
	}
	c.chunkCount++
	c.data.Write(data)
	return nil
}

// Finish checks the last record.
func (c *RecordChecker) Finish() error {
	if c.chunkCount == 0 {
		return nil
	}
	var stored storedRecord
	if err := gob.NewDecoder(&c.data).Decode(&stored); err != nil {
		return fmt.Errorf("decoding transaction %.100q: %w", c.id, err)
	}
	for _, s := range stored.Sends {
		if !c.isDestination(s.To) {
			return fmt.Errorf("transaction %.100q sends to the subject %.200q, which is not a destination", c.id, s.To.Subject)
		}
	}
	c.chunkCount = 0
	c.data.Reset()
	return nil
}
