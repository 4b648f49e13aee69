package transaction

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

// maxFinishedRanges limits the size of the finished list. The oldest ranges are forgotten first. A process needs one
// range, and one more after each record that still waits or whose write has failed.
const maxFinishedRanges = 500

// finishedSubject is the subject of the finished list in the redo stream. Only its last message counts.
var finishedSubject = stream.DedupMarkerSubject(redoStreamName, "finished")

// finishedList names the records that must never be applied again. A crash of nats-server can bring back deleted
// messages (see TestDeletedMessageReturns in test/natsserver), and a record without its markers looks unfinished. All
// nodes share one list. Its JSON form is part of the storage format.
type finishedList []idRange

// idRange is a series of consecutive record IDs of one process.
type idRange struct {
	First string `json:"first"`
	Last  string `json:"last"`
}

// processOf returns the part of a record ID that identifies the process.
func processOf(id string) string {
	_, process, _ := strings.Cut(groupOf(id), "-")
	return process
}

// counterOf returns the counter of a record ID, or 0 if the ID does not have the form of recordIDGenerator.
func counterOf(id string) uint64 {
	const digits = 12
	_, text, _ := strings.Cut(id, ".")
	counter, err := strconv.ParseUint(text, 10, 64)
	if err != nil || len(text) != digits {
		return 0
	}
	return counter
}

// merge joins the ranges that overlap or touch. An ID without a counter touches no other. merge reorders f.
func (f finishedList) merge() (merged finishedList) {
	slices.SortFunc(f, func(a, b idRange) int {
		return cmp.Or(cmp.Compare(processOf(a.First), processOf(b.First)), cmp.Compare(a.First, b.First))
	})
	for _, r := range f {
		i := len(merged) - 1
		isSameProcess := i >= 0 && processOf(r.First) == processOf(merged[i].Last)
		if counter := counterOf(r.First); isSameProcess && counter > 0 && counter <= counterOf(merged[i].Last)+1 {
			merged[i].Last = max(merged[i].Last, r.Last)
		} else {
			merged = append(merged, r)
		}
	}
	slices.SortFunc(merged, func(a, b idRange) int { return cmp.Compare(b.Last, a.Last) })
	return merged[:min(len(merged), maxFinishedRanges)]
}

// findPattern returns "" if the list does not contain id. Otherwise it returns an ID pattern that matches id and only
// finished records.
func (f finishedList) findPattern(id string) string {
	for _, r := range f {
		if id < r.First || id > r.Last || processOf(id) != processOf(r.First) {
			continue
		}
		if group := groupOf(id); group != groupOf(r.First) && group != groupOf(r.Last) {
			return group + ".*"
		}
		return id
	}
	return ""
}

// readFinished returns the finished list and its sequence in the redo stream, or zero values if there is none yet.
func (l *Log) readFinished(ctx context.Context) (list finishedList, sequence uint64, err error) {
	m, err := l.cfg.Broker.GetFromLeader(ctx, redoStreamName, map[string]any{"last_by_subj": finishedSubject})
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		err = nil
	}
	if json.Unmarshal(m.Data, &list) != nil {
		list = nil // An invalid list counts as none, and is overwritten.
	}
	return list, m.Sequence, err
}

// markFinished queues IDs for saveFinished.
func (l *Log) markFinished(ids ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range ids {
		l.unsavedFinished = append(l.unsavedFinished, idRange{id, id})
	}
}

// saveFinished adds the IDs that markFinished has queued to the finished list. After an error they stay queued.
func (l *Log) saveFinished() error {
	l.mu.Lock()
	unsaved := l.unsavedFinished
	l.unsavedFinished = nil
	l.mu.Unlock()
	if len(unsaved) == 0 {
		return nil
	}
	err := l.addToFinished(unsaved)
	if err == nil || errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unsavedFinished = append(l.unsavedFinished, unsaved...).merge()
	return err
}

// addToFinished replaces the stored list, and starts again if another node has replaced it meanwhile.
func (l *Log) addToFinished(added finishedList) error {
	ctx, cancel := context.WithTimeout(context.Background(), stream.APITimeout)
	defer cancel()
	for {
		list, sequence, err := l.readFinished(ctx)
		if err != nil {
			return err
		}
		data, _ := json.Marshal(append(list, added...).merge()) // A list can always be encoded.
		ack, err := l.cfg.Broker.JS.Publish(ctx, finishedSubject, data, jetstream.WithExpectLastSequencePerSubject(sequence))
		if stream.HasErrorCode(err, stream.CodeWrongLastSequence, stream.CodeConflictingWriteInProgress) {
			continue
		}
		if err == nil {
			// The new list must be on disk before the previous one or any marker is deleted.
			err = l.cfg.Broker.AwaitDurable(ctx, redoStreamName)
		}
		if err == nil {
			_, err = l.cfg.Broker.PurgeSubjectBefore(ctx, redoStreamName, finishedSubject, ack.Sequence)
		}
		return err
	}
}
