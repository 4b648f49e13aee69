package cluster

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"

	"github.com/nats-io/nats.go/jetstream"
)

// StreamChange modifies cfg, which is a copy of current.Config. If it returns an error, the stream is not updated.
type StreamChange func(current *jetstream.StreamInfo, cfg *jetstream.StreamConfig) error

// UpdateStream changes the configuration of a stream and returns the stream's new state. An update replaces the whole
// configuration, so UpdateStream reads and writes it under a lock. Concurrent calls on any nodes therefore cannot undo
// each other's changes. It does not retry. An unchanged configuration is written only if HasFailedUpdate is true.
func (l *Locker) UpdateStream(ctx context.Context, name string, change StreamChange) (*jetstream.StreamInfo, error) {
	if err := l.broker.CheckDataFormat(""); err != nil {
		return nil, err
	}
	unlock, err := l.lock(ctx, "stream."+name)
	if err != nil {
		return nil, err
	}
	defer unlock()
	info, err := l.streams.StreamInfo(ctx, name)
	if err != nil {
		return nil, err
	}
	cfg := info.Config
	cfg.Metadata, cfg.Subjects = maps.Clone(cfg.Metadata), slices.Clone(cfg.Subjects)
	if err := change(info, &cfg); err != nil {
		return nil, err
	}
	if reflect.DeepEqual(cfg, info.Config) && !l.HasFailedUpdate(name) {
		return info, nil
	}
	s, err := l.broker.JS.UpdateStream(ctx, cfg)
	if err != nil {
		l.failedUpdates.Store(name, nil)
		return nil, fmt.Errorf("updating stream %s: %w", name, err)
	}
	l.failedUpdates.Delete(name)
	return s.CachedInfo(), nil
}

// HasFailedUpdate reports whether this node's last update of a stream has failed. The configuration that NATS reports
// may then be lost in a restart, because the server applies it anyway (TestFailedUpdateIsApplied in test/natsserver).
func (l *Locker) HasFailedUpdate(name string) bool {
	_, ok := l.failedUpdates.Load(name)
	return ok
}
