package queue

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// sessionStreamTimeout is how long the stream of the session queues may take to respond before it counts as offline.
const sessionStreamTimeout = 4 * time.Second

// SessionTotals is the state of all session queues together.
type SessionTotals struct {
	// Queue describes the stream of the session queues as if it were one queue. It has no Channel, Consumer or
	// OldestMessageAt.
	State
	// QueueCount is the number of session queues that hold messages.
	QueueCount int
}

// fetchSessionTotals returns the totals over all session queues, without listing them. It returns nil if their stream
// is offline.
func (m *Monitor) fetchSessionTotals(ctx context.Context) *SessionTotals {
	ctx, cancel := context.WithTimeout(ctx, sessionStreamTimeout)
	defer cancel()
	var response struct {
		broker.APIResponse
		jetstream.StreamInfo
		MarkerCount uint64 `json:"total"`
	}
	// Each deduplication marker has a subject of its own. With this offset, JetStream returns only their number.
	request := map[string]any{"subjects_filter": stream.DedupMarkerWildcard, "offset": 1 << 30}
	err := m.cfg.Broker.CallAPI(ctx, "STREAM.INFO."+sessionqueue.StreamName, request, &response)
	if errors.Is(err, jetstream.ErrStreamNotFound) { // The stream is created on first use.
		return &SessionTotals{State: State{Stream: sessionqueue.StreamName, MaxBytes: m.cfg.SessionMaxBytes}}
	}
	if err != nil {
		return nil
	}
	s := &response.State
	q := State{Stream: sessionqueue.StreamName, cluster: response.Cluster, MaxBytes: uint64(max(response.Config.MaxBytes, 0))}
	q.Limits = limitsOfStream(&response.StreamInfo)
	q.setLength(s, response.MarkerCount)
	m.subtractMarkerBytes(ctx, &q, response.MarkerCount)
	q.OldestMessageAt = time.Time{}
	return &SessionTotals{State: q, QueueCount: int(s.NumSubjects - min(response.MarkerCount, s.NumSubjects))}
}

// SessionQueue returns the state of one session queue. Only Channel, Stream, MessageCount and OldestMessageAt are set.
func (m *Monitor) SessionQueue(ctx context.Context, route router.Route) (State, error) {
	q := State{Channel: route.Channel, Stream: sessionqueue.StreamName, subject: route.Subject}
	state, err := m.fetchState(ctx, &q)
	if q.MessageCount = state.Subjects[q.subject]; q.MessageCount > 0 {
		err = m.fetchOldestMessageTime(ctx, &q)
	}
	return q, err
}
