package storedtopic

import (
	"context"

	"github.com/natstomp/natstomp/bridge/stream"
)

// SetPaused stores whether the deliveries from a virtual-topic queue are paused. The caller passes the returned
// metadata to LoadPause on all nodes. A node that misses that call reads the metadata when it has reconnected.
func (m *Manager) SetPaused(ctx context.Context, key DurableKey, isPaused bool) (metadata map[string]string, _ error) {
	c, err := m.cfg.Broker.JS.Consumer(ctx, key.Stream, key.Consumer)
	if err != nil {
		return nil, consumerError("reading", key, err)
	}
	cfg := c.CachedInfo().Config
	if stream.IsPaused(cfg.Metadata) != isPaused {
		stream.TogglePause(cfg.Metadata)
		_, err = m.cfg.Broker.JS.UpdateConsumer(ctx, key.Stream, cfg)
	}
	return cfg.Metadata, consumerError("updating", key, err)
}

// LoadPause makes this node apply the result of SetPaused. It does not block.
func (m *Manager) LoadPause(key DurableKey, metadata map[string]string) {
	m.pauseNoticeCount.Add(1)
	m.cfg.Streams.LoadPause(key.Stream, key.Consumer, metadata)
}
