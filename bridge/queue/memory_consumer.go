package queue

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

// maxLeaderlessTime is how long a consumer in memory may lack a leader while its stream has one. NATS starts an
// election at least every 9 s.
const maxLeaderlessTime = 12 * time.Second

// needsMemoryConsumer is like stream.Client.HasMemoryConsumer, for a stream that this node may not have registered yet.
func (m *Manager) needsMemoryConsumer(info *jetstream.StreamInfo) bool {
	return m.cfg.Broker.IsExternal() && max(info.Config.Replicas, m.cfg.Broker.Replicas()) > 1
}

// mustReplaceConsumer reports whether the consumer of a queue on external NATS is unusable. info is current, and c and
// err are the result of looking the consumer up. There are two cases:
//   - The consumer is in a file, because the queue used to have only one replica.
//   - The consumer cannot elect a leader. Once a majority of its replicas have restarted and are empty, NATS needs the
//     votes of all servers, and one of them may never return.
func (m *Manager) mustReplaceConsumer(q *queue, info *jetstream.StreamInfo, c jetstream.Consumer, err error) bool {
	if !m.needsMemoryConsumer(info) {
		return false
	}
	if err == nil {
		q.leaderlessSince.Store(0)
		return !c.CachedInfo().Config.MemoryStorage
	}
	if !stream.HasErrorCode(err, stream.CodeNoLeader) {
		return false
	}
	since := q.leaderlessSince.Load()
	duration := time.Since(time.Unix(0, since))
	if duration > 5*maxLeaderlessTime { // That was an earlier outage, or none.
		q.leaderlessSince.Store(time.Now().UnixNano())
		return false
	}
	return duration > maxLeaderlessTime && q.leaderlessSince.CompareAndSwap(since, 0)
}

// deleteConsumer deletes the queue's consumer, which keeps its messages. It returns stream.ErrStreamBeingDeleted unless
// that has failed, so that createQueue starts again.
func (m *Manager) deleteConsumer(ctx context.Context, q *queue) error {
	m.cfg.Logger.Info("replacing the consumer of a queue; its unacked messages will be redelivered", "queue", q.channel)
	ctx, cancel := context.WithTimeout(ctx, time.Second) // A consumer without a leader does not confirm its deletion.
	defer cancel()
	err := m.cfg.Broker.JS.DeleteConsumer(ctx, q.stream.Name, stream.DurableName)
	if err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) && !errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("deleting consumer %s: %w", stream.DurableName, err)
	}
	return stream.ErrStreamBeingDeleted
}
