package monitor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/markers"
	"github.com/natstomp/natstomp/bridge/stream"
)

// storageOverheadBytes is the disk space that a stored message needs besides its subject and body. A message with
// headers also needs headerOverheadBytes plus the size of the header lines.
const storageOverheadBytes, headerOverheadBytes = 30, 16

// setCounts sets the figures of a queue from the state of its stream. The stream holds markerCount markers of
// transactions, and entry says how many more were deleted from it. All figures exclude markers.
func (q *Queue) setCounts(s *jetstream.StreamState, markerCount uint64, entry markers.Entry) {
	q.MessageCount, q.lastSeq = s.Msgs-min(markerCount, s.Msgs), s.LastSeq
	removedCount := s.LastSeq - s.Msgs
	q.TotalRemovedCount = removedCount - min(entry.DeletedFrom(q.Created), removedCount)
	q.TotalStoredCount, q.HasInexactTotals = q.TotalRemovedCount+q.MessageCount, entry.IsStale
	if q.Bytes, q.OldestMessageAt = s.Bytes, s.FirstTime; q.MessageCount == 0 {
		q.Bytes, q.OldestMessageAt = 0, time.Time{}
	}
}

// reportedTotals are the highest totals that List has returned for a queue.
type reportedTotals struct {
	created, reportedAt                time.Time
	lastSeq, storedCount, removedCount uint64
}

// keepTotalsFromFalling raises the totals in list to the highest ones reported so far, because Prometheus takes any
// decrease for a reset. The totals are too low if messages or markers were removed between the reads from which they
// are computed. startedAt is when those reads began.
func (m *Monitor) keepTotalsFromFalling(list Listing, startedAt time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	totals, now := make(map[string]reportedTotals, len(list.Queues)), time.Now()
	for _, name := range list.OfflineStreams {
		totals[name] = m.totals[name]
	}
	for _, q := range list.entries() {
		if q.IsOperatorManaged {
			continue
		}
		t := m.totals[q.Stream]
		if isRestored := q.lastSeq < t.lastSeq && t.reportedAt.Before(startedAt); isRestored || !t.created.Equal(q.Created) {
			t = reportedTotals{}
		}
		q.TotalStoredCount, q.TotalRemovedCount = max(q.TotalStoredCount, t.storedCount), max(q.TotalRemovedCount, t.removedCount)
		if !q.HasInexactTotals {
			t = reportedTotals{q.Created, now, max(q.lastSeq, t.lastSeq), q.TotalStoredCount, q.TotalRemovedCount}
		}
		totals[q.Stream] = t
	}
	m.totals = totals
}

// countMessages sets the figures of the listed queues. The listing is enough for a stream that certainly holds no
// marker. Each marker has a unique subject, so a stream holds no marker if it is empty, or if it has several messages
// and only one subject.
func (m *Monitor) countMessages(ctx context.Context, queues []Queue) error {
	apiCallGroup, ctx := errgroup.WithContext(ctx)
	apiCallGroup.SetLimit(maxConcurrentAPICalls)
	for i := range queues {
		q, entry := &queues[i], m.markers.Entry(queues[i].Stream)
		if q.listedState.Msgs == 1 || q.listedState.NumSubjects > 1 || entry.IsDeleting() {
			apiCallGroup.Go(func() error { return m.countWithoutMarkers(ctx, q) })
		} else {
			q.setCounts(q.listedState, 0, entry)
		}
	}
	return apiCallGroup.Wait()
}

// countWithoutMarkers sets the figures of a queue whose stream may hold markers.
func (m *Monitor) countWithoutMarkers(ctx context.Context, q *Queue) error {
	var state jetstream.StreamState
	entry, err := m.markers.Measure(ctx, q.Stream, func() (err error) {
		state, err = m.fetchState(ctx, q)
		return err
	})
	if err != nil {
		return err
	}
	markerCount := state.NumSubjects - min(uint64(len(state.Subjects)), state.NumSubjects)
	q.setCounts(&state, markerCount, entry)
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
func (m *Monitor) subtractMarkerBytes(ctx context.Context, q *Queue, markerCount uint64) (firstMarkerSeq uint64) {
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
func (m *Monitor) fetchState(ctx context.Context, q *Queue) (jetstream.StreamState, error) {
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
func (m *Monitor) fetchOldestMessageTime(ctx context.Context, q *Queue) error {
	oldest, err := m.cfg.Broker.GetFromLeader(ctx, q.Stream, map[string]any{"seq": 1, "next_by_subj": q.subject})
	// The queue may have been emptied or deleted in the meantime.
	if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return fmt.Errorf("reading the oldest message of %s: %w", q.subject, err)
	}
	q.OldestMessageAt = oldest.Time
	return nil
}
