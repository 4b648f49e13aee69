package queue

import (
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// missingQueuesTTL is how long a node may remember that NATS lacks a queue.
const missingQueuesTTL = time.Second

// Exists reports whether the channel's queue exists. A declared queue and a dead-letter queue always do.
//
// A node can miss the notice that another node has created a queue. Exists therefore asks a shared NATS system about an
// unknown queue, and fails if JetStream is unavailable. With mayUseCache, it asks about once a second for each channel.
func (m *Manager) Exists(channel string, mayUseCache bool) (bool, error) {
	if m.Has(channel) || m.isDeadLetterQueue(channel) || m.cfg.Settings(channel).isPermanent() {
		return true, nil
	}
	if !m.cfg.Broker.IsShared() {
		return false, nil
	}
	missing := m.missing.current(m.cfg.Broker.ControlConn.ReconnectGeneration())
	if _, isMissing := missing.Load(channel); isMissing && mayUseCache {
		return false, nil
	}
	exists, err := m.discoverQueue(channel)
	if err == nil && !exists {
		missing.Store(channel, nil)
	}
	return exists, err
}

// discoverQueue asks NATS for the channel's queue, and registers the queue if it exists.
func (m *Manager) discoverQueue(channel string) (exists bool, err error) {
	s, err := m.cfg.Streams.FindStream(StreamName(channel))
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return false, nil
	}
	if err == nil {
		m.registerDiscovered(s.CachedInfo())
	}
	return err == nil, err
}

// missingQueues holds the channels for which NATS has recently had no queue. The zero value is ready to use.
type missingQueues struct {
	mu             sync.Mutex
	channels       *sync.Map
	createdAt      time.Time
	connGeneration uint64
}

// current returns the set of channels. It starts an empty set after missingQueuesTTL, and after a reconnect, because
// notices are lost while the connection is broken.
func (q *missingQueues) current(connGeneration uint64) *sync.Map {
	q.mu.Lock()
	defer q.mu.Unlock()
	if time.Since(q.createdAt) >= missingQueuesTTL || connGeneration != q.connGeneration {
		q.channels, q.createdAt, q.connGeneration = new(sync.Map), time.Now(), connGeneration
	}
	return q.channels
}
