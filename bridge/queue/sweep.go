package queue

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// This file finds the messages that have passed their deadline (see message.Deadline) at the head of a queue. A
// subscription dead-letters those that it receives, and a sweep takes the others.
//
// Queues are not polled. A sweep is due at the deadline of a message that this node has stored or has seen at the head,
// when the node's last subscription ends, and when Discover finds the queue not empty. Every node may sweep at any
// time, because a sweep takes the messages from the queue's consumer, as a subscription does.

const (
	// sweepInterval is how often the Manager starts the sweeps that are due.
	sweepInterval = 250 * time.Millisecond
	// One sweep moves at most maxSweepMessages messages, and starts no further batch after maxSweepTime.
	maxSweepMessages, maxSweepTime = 20_000, 5 * time.Second
	// sweepRetryDelay is the pause after a sweep that has failed or could not get the messages.
	sweepRetryDelay = 5 * time.Second
	// dispatchedSweepDelay is the pause after a sweep of a dispatched queue, which makes the dispatcher start over.
	dispatchedSweepDelay = 30 * time.Second
	// consumerQuietTime is how long a queue with subscribers must have delivered nothing before it is swept. If a
	// subscriber takes the expired messages first, the sweep gets live ones instead and has to requeue them.
	consumerQuietTime = time.Second
)

// ExpiredRun describes the expired messages at the head of a queue.
type ExpiredRun struct {
	Route router.Route
	// Count is the number of messages, and LastSeq the stream sequence of the last of them.
	Count   int
	LastSeq uint64

	nextDeadline int64 // of the message that follows them, or 0
}

// MoveExpiredFunc dead-letters the messages of run, and returns how many it has moved. It returns early when ctx ends.
type MoveExpiredFunc func(ctx context.Context, run ExpiredRun) (movedCount int, err error)

// sweepSchedule says when a queue is swept next. The times are in Unix milliseconds. It is safe for concurrent use.
type sweepSchedule struct {
	dueAt       atomic.Int64 // 0 if no sweep is needed
	pausedUntil atomic.Int64 // math.MaxInt64 while a sweep runs
}

// request makes a sweep due no later than at. It ignores 0.
func (s *sweepSchedule) request(at int64) {
	for dueAt := s.dueAt.Load(); at > 0 && (dueAt == 0 || at < dueAt) && !s.dueAt.CompareAndSwap(dueAt, at); {
		dueAt = s.dueAt.Load()
	}
}

// requestFor implements stream.Stream.OnPublished.
func (s *sweepSchedule) requestFor(msgs []*nats.Msg) {
	for _, m := range msgs {
		s.request(message.Deadline(m.Header))
	}
}

// requestSweep makes a sweep of q due now, if the queue can have messages with a deadline.
func (m *Manager) requestSweep(q *queue) {
	if m.expiryOf(q).Moved != MoveNone {
		q.sweeps.request(time.Now().UnixMilli())
	}
}

// RunSweeps passes the expired messages at the heads of the queues to move, which is called concurrently for different
// queues. It returns when ctx has ended and all calls of move have returned.
func (m *Manager) RunSweeps(ctx context.Context, move MoveExpiredFunc) {
	var sweeps errgroup.Group
	sweeps.SetLimit(stream.MaxParallelRequests)
	for range stream.Ticks(ctx, sweepInterval) {
		now := time.Now().UnixMilli()
		for _, q := range m.table.all() {
			if dueAt := q.sweeps.dueAt.Load(); dueAt == 0 || now < max(dueAt, q.sweeps.pausedUntil.Load()) {
				continue
			}
			q.sweeps.pausedUntil.Store(math.MaxInt64)
			sweeps.Go(func() error {
				pausedUntil := int64(0) // The current time would become a pause if the clock were set back.
				if pause := m.sweepUnlessSuspended(ctx, q, move); pause > 0 {
					pausedUntil = time.Now().Add(pause).UnixMilli()
				}
				q.sweeps.pausedUntil.Store(pausedUntil)
				return nil
			})
		}
	}
	_ = sweeps.Wait() // The functions return nil.
}

// SuspendSweeps keeps this node from starting a sweep for the given time from now. It reports whether an earlier sweep
// is still running, and does not block.
func (m *Manager) SuspendSweeps(duration time.Duration) (isSweeping bool) {
	m.sweepsSuspendedUntil.Store(time.Now().Add(duration).UnixMilli())
	return m.runningSweepCount.Load() > 0
}

// sweepUnlessSuspended sweeps q, and returns how long the next sweep must wait.
func (m *Manager) sweepUnlessSuspended(ctx context.Context, q *queue, move MoveExpiredFunc) (pause time.Duration) {
	m.runningSweepCount.Add(1)
	defer m.runningSweepCount.Add(-1)
	now := time.Now().UnixMilli()
	if now < m.sweepsSuspendedUntil.Load() || ctx.Err() != nil {
		return 0
	}
	q.sweeps.dueAt.Store(0) // A message that is stored from now on requests its own sweep.
	nextAt, pause, err := m.sweep(ctx, q, move)
	switch {
	case err == nil:
		q.sweeps.request(nextAt)
		return pause
	case errors.Is(err, jetstream.ErrStreamNotFound) || ctx.Err() != nil:
		return 0
	case stream.IsUnavailable(err) || errors.Is(err, jetstream.ErrConsumerNotFound):
		m.cfg.Logger.Debug("failed to sweep a queue; will retry", "queue", q.channel, "err", err)
	default:
		m.cfg.Logger.Warn("failed to dead-letter expired messages; they stay in their queue", "queue", q.channel, "err", err)
	}
	q.sweeps.request(now)
	return max(pause, sweepRetryDelay)
}

// sweep moves the expired messages at the head of q. It returns when the next sweep is due, or 0, and how long that
// sweep must wait in any case.
func (m *Manager) sweep(ctx context.Context, q *queue, move MoveExpiredFunc) (nextAt int64, pause time.Duration, err error) {
	consumer, err := m.cfg.Streams.ConsumerInfo(q.stream.Name, stream.DurableName)
	if err != nil {
		return 0, 0, err
	}
	// The messages that were delivered before are available only if they wait in a dispatcher or were requeued.
	firstSeq, isDispatched := consumer.Delivered.Stream+1, m.cfg.Dispatch.IsDispatched(q.stream.Name, stream.DurableName)
	if consumer.NumAckPending > 0 && (isDispatched || !m.hasSubscribers(q)) {
		firstSeq = 1
	}
	run, err := m.findExpired(ctx, q, firstSeq)
	if err != nil || run.Count == 0 {
		return run.nextDeadline, 0, err
	}
	now, deliveredAt := time.Now().UnixMilli(), consumer.Delivered.Last
	if isDispatched {
		pause = dispatchedSweepDelay
	} else if deliveredAt != nil && time.Since(*deliveredAt) < consumerQuietTime && m.hasSubscribers(q) {
		return now, consumerQuietTime, nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxSweepTime)
	defer cancel()
	movedCount, err := move(ctx, run)
	if movedCount == 0 {
		pause = max(pause, sweepRetryDelay)
	}
	return now, pause, err
}

// hasSubscribers reports whether a subscription on any node reads q.
func (m *Manager) hasSubscribers(q *queue) bool {
	return !q.stream.PublishWindow.IsUnused() || m.cfg.Broker.IsShared() && m.usageTracker.isInUse(q.stream, false, shortUsageResponseTimeout)
}

// findExpired reads the queue from firstSeq up to the first message that has not passed a deadline.
func (m *Manager) findExpired(ctx context.Context, q *queue, firstSeq uint64) (run ExpiredRun, err error) {
	run.Route, err = m.cfg.Router.ParseQueueName(q.channel)
	if err != nil {
		return run, err
	}
	err = m.cfg.Streams.ScanWhile(ctx, q.stream.Name, q.subject, firstSeq, func(msg *nats.Msg, seq uint64) bool {
		if !message.IsPastDeadline(msg.Header) || run.Count == maxSweepMessages {
			run.nextDeadline = message.Deadline(msg.Header)
			return false
		}
		q.stream.AwaitBatchConfirmation(msg)
		run.Count, run.LastSeq = run.Count+1, seq
		return true
	})
	return run, err
}
