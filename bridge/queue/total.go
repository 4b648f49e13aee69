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

// ErrTotalFull means that all queues together have reached the limit. It wraps stream.ErrQueueFull.
var ErrTotalFull = fmt.Errorf("%w (queues.max_total_bytes)", stream.ErrQueueFull)

// CheckTotalSize returns ErrTotalFull if route is a queue without a binding, and the queues have reached
// Config.MaxTotalBytes. Call it only for the new messages of clients, so that the limit never blocks a dead letter, a
// moved message or a recovered transaction.
func (m *Manager) CheckTotalSize(route *router.Route) error {
	if m.isTotalFull.Load() && route.Pattern == router.Queues && route.Binding == nil {
		return ErrTotalFull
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

// measureTotal updates m.isTotalFull and the warning, and returns the size of each stream. If it fails, the previous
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
	m.isTotalFull.Store(total >= m.cfg.MaxTotalBytes)

	const key = "queues.max_total_bytes"
	if percent := 100 * total / m.cfg.MaxTotalBytes; percent >= warningPercent {
		m.cfg.Warnings.Raise(warning.QueuesNearlyFull, key, fmt.Sprintf(
			"the queues use %d%% of %s, and reject messages at 100%%; consume or purge messages, or raise the limit", percent, key))
	} else {
		m.cfg.Warnings.Clear(warning.QueuesNearlyFull, key)
	}
	return sizes
}
