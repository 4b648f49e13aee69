package queue

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// defaultExpiryInterval is the default of Config.ExpiryCheckInterval.
	defaultExpiryInterval = time.Second
	// usageNoticesPerExpiryPeriod is how often a node tells the other nodes that it still uses a queue. For a queue
	// that expires after 20 idle minutes, the node sends one notice a minute.
	usageNoticesPerExpiryPeriod = 20
	// queueDiscoveryInterval is how often a node lists the queues on NATS to find those whose notice it missed.
	// The node can then delete those queues when they expire, even if their creator has crashed.
	queueDiscoveryInterval = time.Minute
	// deletionTimeout is how long the deletion of a queue may take. deletionLockTTL is how long the server keeps the
	// deletion lock of a node that has crashed.
	deletionTimeout = 5 * time.Second
	deletionLockTTL = 2 * deletionTimeout
	// queueCreationGracePeriod is how long a queue's stream may exist without a consumer before it can be deleted.
	// During that time another node may still be creating the queue.
	queueCreationGracePeriod = 10 * time.Second
)

// idleExpiry returns the idle time after which the queue is deleted, or 0 for never.
func (q *queue) idleExpiry() time.Duration {
	return q.settings.expiry(time.Duration(q.requestedExpiryMillis.Load())*time.Millisecond, q.arguments.Load().Overrides)
}

// hasExpired reports whether the queue has been unused for its whole expiry period, as far as this node knows.
func (q *queue) hasExpired() bool {
	idleExpiry := q.idleExpiry()
	return idleExpiry > 0 && q.stream.PublishWindow.IsUnused() && q.activity.idleTime() >= idleExpiry
}

// runExpiryLoop periodically deletes expired queues with their messages, until the manager stops.
func (m *Manager) runExpiryLoop() {
	conn := m.cfg.Broker.ControlConn
	lastDiscovery, connGeneration := time.Now(), conn.ReconnectGeneration()
	for tickNumber := range stream.Ticks(m.ctx, m.cfg.ExpiryCheckInterval) {
		if m.isStarting() {
			continue
		}
		m.announceUsedQueues(tickNumber)
		// While this node was disconnected, it may have missed an operator's change to a queue.
		if time.Since(lastDiscovery) > queueDiscoveryInterval || connGeneration != conn.ReconnectGeneration() {
			lastDiscovery, connGeneration = time.Now(), conn.ReconnectGeneration()
			if err := m.Discover(m.ctx); err != nil {
				m.cfg.Logger.Debug("failed to discover queues created by other nodes", "err", err)
			}
		}
		expiredQueues := slices.DeleteFunc(m.table.all(), func(q *queue) bool { return !q.hasExpired() })
		stream.InParallel(expiredQueues, func(q *queue) {
			idleExpiry := q.idleExpiry()
			if idleExpiry == 0 {
				return // The queue no longer has an expiry, so it must not be deleted.
			}
			if m.isTarget(q) {
				q.activity.markUsed() // Check it again after another expiry period.
				return
			}
			switch err := m.deleteUnusedQueue(q, false, idleExpiry); {
			case err == nil:
				m.cfg.Logger.Info("deleted unused queue", "queue", q.channel, "stream", q.stream.Name, "expires", idleExpiry.String())
			case errors.Is(err, ErrInUse):
			case stream.IsUnavailable(err) || m.ctx.Err() != nil:
				m.cfg.Logger.Debug("failed to delete unused queue; will retry", "stream", q.stream.Name, "err", err)
			default:
				m.cfg.Logger.Warn("failed to delete queue", "stream", q.stream.Name, "err", err)
			}
		})
	}
}

// announceUsedQueues tells the other nodes which expiring queues this node is using. If this node crashes, the other
// nodes then know roughly when each queue was last used. tickNumber counts the rounds of runExpiryLoop; a queue with a
// long expiry is announced only in some rounds.
func (m *Manager) announceUsedQueues(tickNumber int) {
	if !m.cfg.Broker.IsShared() {
		return // A single node has nobody to notify.
	}
	for _, q := range m.table.all() {
		idleExpiry := q.idleExpiry()
		ticksPerUsageNotice := max(int(idleExpiry/usageNoticesPerExpiryPeriod/m.cfg.ExpiryCheckInterval), 1)
		if idleExpiry > 0 && tickNumber%ticksPerUsageNotice == 0 && !q.stream.PublishWindow.IsUnused() {
			// The error can be ignored. Publishing fails when NATS is unavailable, and without NATS no other node can
			// delete the queue.
			_ = m.usageTracker.announceUse(q.channel)
		}
	}
}

// evictQueue deletes an empty, unused queue to make room for another. If owner is not empty, the queue must belong to
// that owner. A queue that an operator has created or changed is never evicted. Neither is a target, or a queue whose
// creator has named one: if either came back without its arguments, expired messages would stay or be deleted.
func (m *Manager) evictQueue(q *queue, owner string) error {
	ctx, cancel := context.WithTimeout(m.ctx, deletionTimeout)
	defer cancel()
	// The owner and the overrides in memory may belong to a deleted queue of the same name.
	if info, err := m.cfg.Streams.StreamInfo(ctx, q.stream.Name); err == nil {
		q.loadOwner(info.Config.Metadata)
		m.loadOverrides(q, info)
		if owner != "" && share.Owner(info.Config.Metadata) != owner || info.State.Msgs > 0 || q.arguments.Load().HasOverrides() ||
			ArgumentsOfStream(&info.Config).DeadLetterQueue != "" || m.isTarget(q) {
			return ErrInUse
		}
	} else if !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}
	err := m.deleteUnusedQueue(q, true, 0)
	if err == nil {
		m.cfg.Logger.Info("deleted an empty queue to stay within limits.queues", "stream", q.stream.Name, "owner", q.ownerName())
	}
	return err
}

// lastUse returns when the queue was last used, and whether it is idle. A queue that has yet to be created is not idle:
// after an eviction, its creator would create a stream that the table does not count.
func (q *queue) lastUse() (at time.Time, isIdle bool) {
	isCreated := q.isReady.Load() || q.stream.IsKnownToExist()
	return q.activity.lastUse(), isCreated && q.creationCount.Load() == 0 && q.stream.PublishWindow.IsUnused()
}

func (q *queue) isBeingDeleted() bool { return q.deletionCount.Load() > 0 }

// deleteUnusedQueue deletes a queue that has no users. If onlyIfEmpty is set, the queue must be empty. Otherwise the
// queue is deleted with its messages, provided that its idle expiry still equals expectedExpiry. A dead-letter
// queue must always be empty.
//
// SENDs and SUBSCRIBEs that arrive on any node during the deletion wait for it to finish, and then recreate the queue.
// On this node, q.stream.PublishWindow blocks them. On other nodes, the lock taken by lockForDeletion blocks them.
func (m *Manager) deleteUnusedQueue(q *queue, onlyIfEmpty bool, expectedExpiry time.Duration) error {
	err := m.checkDeletable(q, onlyIfEmpty, expectedExpiry)
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		if !q.stream.PublishWindow.MarkDeletedIfUnused() {
			return ErrInUse // The stream is missing, but a local user of the queue will recreate it.
		}
		m.unregister(q)
		return nil
	case err != nil:
		return err
	case !q.stream.PublishWindow.CloseIfUnused():
		return ErrInUse
	}
	ctx, cancel := context.WithTimeout(m.ctx, deletionTimeout)
	defer cancel()
	q.deletionCount.Add(1)
	defer q.deletionCount.Add(-1)
	unlock, err := m.lockAndDelete(ctx, q, onlyIfEmpty)
	q.stream.PublishWindow.Open()
	// Releasing the deletion lock is slow. It is done last, so that it does not delay this node's blocked SENDs.
	if unlock != nil {
		unlock()
	}
	return err
}

// lockAndDelete takes the queue's deletion lock and deletes the queue if it is still unused. The caller must first
// block this node's SENDs to the queue by calling PublishWindow.CloseIfUnused. If the returned unlock function is not
// nil, the caller must call it.
func (m *Manager) lockAndDelete(ctx context.Context, q *queue, onlyIfEmpty bool) (unlock func(), err error) {
	if !q.stream.PublishWindow.Drain(deletionTimeout) {
		return nil, ErrInUse
	}
	unlock, err = m.lockForDeletion(ctx, q)
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		m.unregister(q)
		return nil, nil
	case err != nil:
		return nil, err
	case m.usageTracker.isInUse(q.stream, onlyIfEmpty, shortUsageResponseTimeout):
		err = ErrInUse
	case onlyIfEmpty || m.holdsDeadLetters(ctx, q):
		err = m.ensureStaysEmpty(ctx, q)
	}
	if err != nil {
		return unlock, err
	}
	var messageCount int64
	if !onlyIfEmpty {
		messageCount, _ = m.countMessages(ctx, router.Route{Channel: q.channel, Subject: q.subject}) // It is only logged.
	}
	if err = m.deleteStream(ctx, q); err == nil && messageCount > 0 {
		m.cfg.Logger.Info("deleted the messages of an expired queue", "queue", q.channel, "messages", messageCount)
	}
	return nil, err
}

// checkDeletable returns nil if the queue appears to be unused. A client can start to use the queue at any time, so the
// caller must check again after locking the queue for deletion.
func (m *Manager) checkDeletable(q *queue, onlyIfEmpty bool, expectedExpiry time.Duration) error {
	ctx, cancel := context.WithTimeout(m.ctx, deletionTimeout)
	defer cancel()
	timeout := usageResponseTimeout
	if onlyIfEmpty {
		timeout = shortUsageResponseTimeout
	}
	info, err := stream.FromLeader(m.cfg.Streams.StreamInfo(ctx, q.stream.Name))
	if err != nil {
		return err
	}
	if info.Config.Metadata[channelMetadataKey] != q.channel || onlyIfEmpty && info.State.Msgs > 0 {
		return ErrInUse // The queue has messages, or natstomp did not create its stream.
	}
	if info.State.Msgs > 0 && m.holdsDeadLetters(ctx, q) {
		q.activity.markUsed() // A dead-letter queue expires only when it is empty. Check it again after another expiry period.
		return ErrInUse
	}
	// Take the queue's expiry from the stream's metadata. The value in memory may be wrong: it can be left over from a
	// failed SUBSCRIBE, or from a deleted queue of the same name.
	q.loadExpiry(info.Config.Metadata)
	m.loadOverrides(q, info)
	if !onlyIfEmpty && (q.idleExpiry() != expectedExpiry || time.Since(info.Created) < expectedExpiry) {
		return ErrInUse // The expiry has changed, or the queue was recreated less than one expiry period ago.
	}
	c, err := m.cfg.Broker.JS.Consumer(ctx, q.stream.Name, stream.DurableName)
	switch {
	case errors.Is(err, jetstream.ErrConsumerNotFound):
		if time.Since(info.Created) < queueCreationGracePeriod {
			return ErrInUse
		}
	case err != nil:
		return err
	case c.CachedInfo().NumWaiting > q.stream.AbandonedPullCount(stream.DurableName) || m.usageTracker.isInUse(q.stream, onlyIfEmpty, timeout):
		q.activity.recordUseElsewhere(true)
		return ErrInUse
	case !onlyIfEmpty && q.activity.recordUseElsewhere(false):
		return ErrInUse // The queue had users at the previous check. They may be reconnecting, so do not delete it yet.
	case q.activity.recordLastDelivery(c.CachedInfo().Delivered.Last) && !onlyIfEmpty && !q.hasExpired():
		return ErrInUse
	}
	return nil
}

// lockForDeletion keeps all other nodes from using or deleting the queue. It replaces the queue's durable consumer with
// a temporary consumer of all subjects. JetStream allows no overlapping consumers on a work queue, so no node can
// create a consumer while the temporary consumer exists. The unlock function restores the durable consumer.
func (m *Manager) lockForDeletion(ctx context.Context, q *queue) (unlock func(), err error) {
	err = m.cfg.Broker.JS.DeleteConsumer(ctx, q.stream.Name, stream.DurableName)
	if err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
		return nil, err
	}
	name := "deleting-" + rand.Text()
	_, err = m.cfg.Broker.JS.CreateConsumer(ctx, q.stream.Name, jetstream.ConsumerConfig{
		Name: name, AckPolicy: jetstream.AckExplicitPolicy, InactiveThreshold: deletionLockTTL, MemoryStorage: true,
	})
	if stream.HasErrorCode(err, stream.CodeUnfilteredConsumerExists, stream.CodeFilterNotUnique, stream.CodeStreamClosed) || isConsumerStoreError(err) {
		return nil, ErrInUse // Another node has started to use or delete the queue.
	}
	unlock = func() {
		err := m.cfg.Streams.Retry(func(ctx context.Context) error { return m.cfg.Broker.JS.DeleteConsumer(ctx, q.stream.Name, name) })
		if err == nil {
			err = m.cfg.Streams.Retry(q.stream.EnsureExists)
		}
		if err != nil {
			m.cfg.Logger.Debug("failed to unlock queue after a canceled deletion; it will become available later", "stream", q.stream.Name, "err", err)
		}
	}
	return unlock, err
}

// deleteStream deletes the stream of a queue that is locked for deletion. It does not retry after an error, because the
// failed attempt may have deleted the stream and thereby released the lock. Another node could then recreate the queue,
// and a retry would delete the new queue.
func (m *Manager) deleteStream(ctx context.Context, q *queue) error {
	m.usageTracker.setDeleting(q.channel, true)
	defer m.usageTracker.setDeleting(q.channel, false)
	if err := m.usageTracker.announceDeleting(q.channel); err != nil {
		return err
	}
	if err := m.cfg.Broker.DeleteWatermark(q.stream.Name); err != nil {
		return fmt.Errorf("deleting the delivery state of stream %s: %w", q.stream.Name, err)
	}
	q.stream.ExpectDeletion()
	err := m.cfg.Broker.JS.DeleteStream(ctx, q.stream.Name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		err = nil
	}
	if err == nil {
		m.deletedQueueCount.Add(1)
		m.unregister(q)
	}
	return errors.Join(err, m.usageTracker.announceDeleted(q.channel))
}

// Delete deletes the route's queue if it is empty and unused. Otherwise it returns ErrInUse.
func (m *Manager) Delete(route router.Route) error {
	q := m.table.get(route.Channel)
	// The markers of recent transactions would make the queue's stream look non-empty. Recovery may still need them, so
	// they stay if the queue cannot be deleted anyway.
	err := m.cfg.Streams.Retry(func(ctx context.Context) error {
		s, err := m.cfg.Broker.JS.Stream(ctx, StreamName(route.Channel))
		if err != nil {
			return err
		}
		if q == nil {
			q = m.newQueue(route.Channel, route.Subject, share.Owner(s.CachedInfo().Config.Metadata))
			q.stream.SetCreationTime(s.CachedInfo())
			q = m.table.add(route.Channel, q)
		}
		info, err := stream.FromLeader(s.Info(ctx, jetstream.WithSubjectFilter(q.subject)))
		if err == nil && len(info.State.Subjects) == 0 && q.stream.PublishWindow.IsUnused() {
			_, err = m.cfg.Broker.PurgeSubject(ctx, q.stream.Name, q.stream.DedupMarkerSubject(">"))
		}
		return err
	})
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}
	if q == nil {
		return nil // The queue does not exist.
	}
	return m.deleteUnusedQueue(q, true, 0)
}

// handleUseByOtherNode records that another node used the channel's queue until now.
func (m *Manager) handleUseByOtherNode(channel string) {
	if q := m.table.get(channel); q != nil {
		q.activity.markUsed()
	}
}

// handleDeletionByOtherNode reacts to another node's deletion of a queue. Local subscriptions, if any, recreate the
// queue.
func (m *Manager) handleDeletionByOtherNode(channel string) {
	q := m.table.get(channel)
	if q == nil {
		m.cfg.Streams.ExpectDeletion(StreamName(channel))
		return
	}
	q.stream.ExpectDeletion()
	if q.stream.PublishWindow.MarkDeletedIfUnused() {
		m.unregister(q)
		return
	}
	q.stream.Resubscribe()
}
