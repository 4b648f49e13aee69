// Package queuetotal limits the size of all queues together (queues.max_total_bytes).
//
// JetStream cannot limit a group of streams. Each node therefore measures the streams of the queues once a second, and
// rejects new messages while the total is at or above the limit. The total can exceed the limit by the messages that
// arrive between two measurements.
//
// This package is not a supported API and may change in any release.
package queuetotal

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/router"
)

const (
	measureInterval = time.Second
	// measureTimeout limits one measurement. JetStream does not respond while it elects a leader.
	measureTimeout = 10 * time.Second
	// warningPercent is the percentage of the limit at which the node raises a warning.
	warningPercent = 80
	// internalSubjects matches a subject of each queue's stream, but not the streams of other applications.
	internalSubjects = "_natstomp.>"
)

// ErrFull means that all queues together have reached the limit. It wraps stream.ErrQueueFull.
var ErrFull = fmt.Errorf("%w (queues.max_total_bytes)", stream.ErrQueueFull)

// Config configures a Limiter. All fields are required.
type Config struct {
	// MaxBytes is the limit on the stored size of all queues. It must be positive.
	MaxBytes int64
	// Broker lists the streams.
	Broker *broker.Broker
	// Warnings receives the warning that the queues are nearly full.
	Warnings *warning.Set
	// Logger receives the errors of measurements.
	Logger *slog.Logger
}

// Limiter enforces the limit on one node. Its methods are safe for concurrent use.
type Limiter struct {
	cfg           Config
	isFull        atomic.Bool
	bytesByStream map[string]int64 // the latest measurement; owned by Run
}

// New returns a Limiter. It accepts all messages until Run has measured the queues.
func New(cfg Config) *Limiter { return &Limiter{cfg: cfg} }

// Check returns ErrFull if the queues are full and one of the messages goes to a queue without a binding.
func (l *Limiter) Check(sends ...bridge.Send) error {
	isLimited := func(s bridge.Send) bool { return s.Route.Pattern == router.Queues && s.Route.Binding == nil }
	if l.isFull.Load() && slices.ContainsFunc(sends, isLimited) {
		return ErrFull
	}
	return nil
}

// Run measures the queues at once, and then periodically until ctx is done. Call it once.
func (l *Limiter) Run(ctx context.Context) {
	l.measure(ctx)
	for range stream.Ticks(ctx, measureInterval) {
		l.measure(ctx)
	}
}

// measure updates l.isFull and the warning. If it fails, the previous measurement stays in effect.
func (l *Limiter) measure(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, measureTimeout)
	defer cancel()
	list, err := l.cfg.Broker.ListStreams(ctx, internalSubjects)
	if err != nil {
		l.cfg.Logger.Debug("failed to measure the queues", "err", err)
		return
	}
	sizes, total := make(map[string]int64, len(list.Streams)), int64(0)
	for _, name := range list.Offline {
		sizes[name] = l.bytesByStream[name]
	}
	for _, info := range list.Streams {
		if isQueueStream(info.Config.Name) {
			sizes[info.Config.Name] = int64(info.State.Bytes)
		}
	}
	for _, size := range sizes {
		total += size
	}
	l.bytesByStream = sizes
	l.isFull.Store(total >= l.cfg.MaxBytes)

	const key = "queues.max_total_bytes"
	if percent := 100 * total / l.cfg.MaxBytes; percent >= warningPercent {
		l.cfg.Warnings.Raise(warning.QueuesNearlyFull, key, fmt.Sprintf(
			"the queues use %d%% of %s, and reject messages at 100%%; consume or purge messages, or raise the limit", percent, key))
	} else {
		l.cfg.Warnings.Clear(warning.QueuesNearlyFull, key)
	}
}

func isQueueStream(name string) bool {
	return name == sessionqueue.StreamName ||
		bridge.IsQueueOrStoreName(name) && name != bridge.StreamName(router.Route{Pattern: router.Store})
}
