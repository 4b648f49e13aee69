package queue

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/router"
)

// This file limits the size of all queues together (queues.max_total_bytes).
//
// JetStream cannot limit a group of streams. Each node therefore measures the streams of the queues once a second, and
// rejects new messages while the total is at or above the limit. The total can exceed the limit by the messages that
// arrive between two measurements.

const (
	measureInterval = time.Second
	// measureTimeout limits one measurement. JetStream does not respond while it elects a leader.
	measureTimeout = 10 * time.Second
	// warningPercent is the percentage of the limit at which the node raises a warning.
	warningPercent = 80
)

// MaxTotalBytes is the name of the limit on all queues together, for stream.FullError and Limit.
const MaxTotalBytes = "queues.max_total_bytes"

// CheckTotalSize returns a stream.FullError if route is a queue without a binding, and the queues have reached
// Config.MaxTotalBytes. Call it only for the new messages of clients, so that the limit never blocks a dead letter, a
// moved message or a recovered transaction.
func (m *Manager) CheckTotalSize(route *router.Route) error {
	if limit := m.cfg.MaxTotalBytes; limit > 0 && m.totalBytes.Load() >= limit && route.Pattern == router.Queues && route.Binding == nil {
		return &stream.FullError{Queue: route.Channel, Limit: MaxTotalBytes}
	}
	return nil
}

// runTotalLoop measures the queues at once, and then periodically until the Manager stops.
func (m *Manager) runTotalLoop() {
	sizes := m.measureTotal(nil)
	for range stream.Ticks(m.ctx, measureInterval) {
		sizes = m.measureTotal(sizes)
	}
}

// measureTotal updates m.totalBytes and the warning, and returns the size of each stream. If it fails, the previous
// measurement stays in effect.
func (m *Manager) measureTotal(previous map[string]int64) map[string]int64 {
	ctx, cancel := context.WithTimeout(m.ctx, measureTimeout)
	defer cancel()
	list, err := m.cfg.Broker.ListStreams(ctx, stream.InternalSubjects)
	if err != nil {
		m.cfg.Logger.Debug("failed to measure the queues", "err", err)
		return previous
	}
	sizes, total := make(map[string]int64, len(list.Streams)), int64(0)
	for _, name := range list.Offline {
		sizes[name] = previous[name]
	}
	for _, info := range list.Streams {
		if name := info.Config.Name; strings.HasPrefix(name, StreamPrefix) || name == sessionqueue.StreamName {
			sizes[name] = int64(info.State.Bytes)
		}
	}
	for _, size := range sizes {
		total += size
	}
	m.totalBytes.Store(total)

	if percent := 100 * total / m.cfg.MaxTotalBytes; percent >= warningPercent {
		m.cfg.Warnings.Raise(warning.QueuesNearlyFull, MaxTotalBytes, fmt.Sprintf(
			"the queues use %d%% of %s, and reject messages at 100%%; consume or purge messages, or raise the limit", percent, MaxTotalBytes))
	} else {
		m.cfg.Warnings.Clear(warning.QueuesNearlyFull, MaxTotalBytes)
	}
	return sizes
}
