package queue

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
)

// storageOverheadBytes is the disk space that a stored message needs besides its subject and body. A message with
// headers also needs headerOverheadBytes plus the size of the header lines.
const storageOverheadBytes, headerOverheadBytes = 30, 16

// setLength sets the figures of a queue from the state of its stream, which holds markerCount markers of transactions.
func (q *State) setLength(s *jetstream.StreamState, markerCount uint64) {
	q.MessageCount = s.Msgs - min(markerCount, s.Msgs)
	if q.Bytes, q.OldestMessageAt = s.Bytes, s.FirstTime; q.MessageCount == 0 {
		q.Bytes, q.OldestMessageAt = 0, time.Time{}
	}
}

// countMessages sets the figures of the listed queues. The listing is enough for a stream that certainly holds no
// marker. Each marker has a unique subject, so a stream holds no marker if it is empty, or if it has several messages
// and only one subject.
func (m *Monitor) countMessages(ctx context.Context, queues []State) error {
	apiCallGroup, ctx := errgroup.WithContext(ctx)
	apiCallGroup.SetLimit(maxConcurrentAPICalls)
	for i := range queues {
		q := &queues[i]
		if q.listedState.Msgs == 1 || q.listedState.NumSubjects > 1 {
			apiCallGroup.Go(func() error { return m.countWithoutMarkers(ctx, q) })
		} else {
			q.setLength(q.listedState, 0)
		}
	}
	return apiCallGroup.Wait()
}

// countWithoutMarkers sets the figures of a queue whose stream may hold markers.
func (m *Monitor) countWithoutMarkers(ctx context.Context, q *State) error {
	state, err := m.fetchState(ctx, q)
	if err != nil {
		return err
	}
	markerCount := state.NumSubjects - min(uint64(len(state.Subjects)), state.NumSubjects)
	q.setLength(&state, markerCount)
	// The stream can also hold unreachable messages, whose subject has an old prefix.
	if q.MessageCount = state.Subjects[q.subject]; q.MessageCount == 0 {
		q.Bytes, q.OldestMessageAt = 0, time.Time{}
	}
	if firstMarkerSeq := m.subtractMarkerBytes(ctx, q, markerCount); firstMarkerSeq > 0 && firstMarkerSeq == state.FirstSeq {
		return m.fetchOldestMessageTime(ctx, q)
	}
	return nil
}

// subtractMarkerBytes subtracts the size of the markers from q.Bytes, assuming that all are as large as the first. It
// returns the sequence of that marker, or 0 if it does not matter or cannot be read.
func (m *Monitor) subtractMarkerBytes(ctx context.Context, q *State, markerCount uint64) (firstMarkerSeq uint64) {
	if markerCount == 0 || q.MessageCount == 0 {
		return 0
	}
	marker, err := m.cfg.Broker.GetFromLeader(ctx, q.Stream, map[string]any{"seq": 1, "next_by_subj": stream.DedupMarkerWildcard})
	if err != nil {
		return 0 // Usually the markers have just been deleted.
	}
	size := storageOverheadBytes + len(marker.Subject) + len(marker.Data)
	if len(marker.Header) > 0 {
		size += headerOverheadBytes
	}
	for name, values := range marker.Header {
		size += len(name + ": " + values[0] + "\r\n")
	}
	q.Bytes -= min(markerCount*uint64(size), q.Bytes)
	return marker.Sequence
}

// fetchState returns the state of a queue's stream. Its Subjects list only the queue's subject, if that has messages. A
// deleted stream counts as empty.
func (m *Monitor) fetchState(ctx context.Context, q *State) (jetstream.StreamState, error) {
	var info struct {
		broker.APIResponse
		State jetstream.StreamState `json:"state"`
	}
	err := m.cfg.Broker.CallAPI(ctx, "STREAM.INFO."+q.Stream, map[string]any{"subjects_filter": q.subject}, &info)
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return info.State, fmt.Errorf("counting messages in stream %s: %w", q.Stream, err)
	}
	return info.State, nil
}

// fetchOldestMessageTime sets q.OldestMessageAt from the first message on the queue's subject.
func (m *Monitor) fetchOldestMessageTime(ctx context.Context, q *State) error {
	oldest, err := m.cfg.Broker.GetFromLeader(ctx, q.Stream, map[string]any{"seq": 1, "next_by_subj": q.subject})
	// The queue may have been emptied or deleted in the meantime.
	if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return fmt.Errorf("reading the oldest message of %s: %w", q.subject, err)
	}
	q.OldestMessageAt = oldest.Time
	return nil
}
