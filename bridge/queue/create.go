package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// deletionPollInterval is how often a caller checks whether the deletion of a queue has finished.
	deletionPollInterval = 5 * time.Millisecond
	// maxConsumerStoreRetries is how often createQueue tries again before it takes a store error for a disk failure.
	maxConsumerStoreRetries = 3
)

// isConsumerStoreError reports whether NATS could not create the storage of a consumer. Either a concurrent deletion
// has removed it or the disk has failed; the response does not say which.
func isConsumerStoreError(err error) bool {
	return errors.Is(err, jetstream.ErrConsumerCreate) && strings.Contains(err.Error(), "error creating store")
}

// createQueue creates the queue's stream and consumer if they are missing. A stream or consumer created by another node
// or a native client is used even if its settings differ. If the queue is being deleted, createQueue waits for the
// deletion and recreates the queue.
func (m *Manager) createQueue(ctx context.Context, q *queue) error {
	if err := m.cfg.Broker.CheckDataFormat(q.channel); err != nil {
		return err
	}
	storeRetryCount := 0
	for {
		info, err := m.createStream(ctx, q)
		if err == nil {
			err = m.adoptExistingStream(ctx, q, info)
		}
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			err = stream.ErrStreamBeingDeleted
		}
		switch {
		case err == nil:
			q.stream.MarkExists(info)
			q.isReady.Store(true)
			if m.table.markExisting(q) && m.cfg.Broker.IsShared() {
				_ = m.usageTracker.announceCreated(info) // A node that misses the notice finds the queue in Discover.
			}
			return nil
		case isConsumerStoreError(err) && storeRetryCount < maxConsumerStoreRetries:
			storeRetryCount++
		case !errors.Is(err, stream.ErrStreamBeingDeleted) || ctx.Err() != nil:
			return fmt.Errorf("creating stream %s: %w", q.stream.Name, err)
		}
		m.cfg.Streams.Sleep(deletionPollInterval)
	}
}

// createStream returns the queue's stream, and creates it if it does not exist.
//
// If a stream is created while a single nats-server is still deleting one of the same name, the new stream's files are
// lost. createStream therefore checks that the stream is gone, and only then that no deletion is in progress. Without
// the first check, a deletion could start after the second.
func (m *Manager) createStream(ctx context.Context, q *queue) (*jetstream.StreamInfo, error) {
	info, err := q.stream.RefreshInfo(ctx)
	if info != nil || err != nil {
		return info, err
	}
	if !m.cfg.Broker.IsCluster() { // A cluster applies deletions and creations in order.
		if info, err := m.cfg.Streams.StreamInfo(ctx, q.stream.Name); !errors.Is(err, jetstream.ErrStreamNotFound) {
			return info, err
		}
	}
	if err := m.usageTracker.waitForNotices(); err != nil {
		return nil, err
	}
	if m.usageTracker.isDeleting(q.channel) {
		return nil, stream.ErrStreamBeingDeleted
	}
	if err := m.cfg.Broker.CheckRecreatable(q.stream.Name); err != nil {
		return nil, err
	}
	s, err := m.cfg.Broker.JS.CreateStream(ctx, m.streamConfig(q))
	if errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
		return m.cfg.Streams.StreamInfo(ctx, q.stream.Name)
	}
	if err != nil {
		return nil, stream.WrapStorageError(err)
	}
	return s.CachedInfo(), nil
}

// adoptExistingStream prepares a stream for use as the queue. It checks that the stream is suitable, ensures that the
// consumer exists, and enables the features that natstomp needs.
//
// The order matters. Creating the consumer fails while another node is deleting the queue, so adoptExistingStream then
// stops before it modifies the stream.
func (m *Manager) adoptExistingStream(ctx context.Context, q *queue, info *jetstream.StreamInfo) error {
	existingConfig := info.Config
	channel := existingConfig.Metadata[channelMetadataKey]
	if channel != q.channel && (channel != "" || !slices.Contains(existingConfig.Subjects, q.subject)) {
		return fmt.Errorf("%w: the stream belongs to queue %q", ErrStreamNameTaken, channel)
	}
	if existingConfig.Retention != jetstream.WorkQueuePolicy {
		return fmt.Errorf("%w: the stream does not use work queue retention", ErrStreamNameTaken)
	}
	if err := m.ensureConsumer(ctx, q, info); err != nil {
		return err
	}
	m.loadArguments(q, info)
	q.owner.Store(share.Owner(existingConfig.Metadata))
	q.adaptStreamConfig(&existingConfig)
	if !needsUpdate(info.Config, existingConfig) {
		return nil
	}
	_, err := m.cfg.Locker.UpdateStream(ctx, q.stream.Name, func(_ *jetstream.StreamInfo, cfg *jetstream.StreamConfig) error {
		q.adaptStreamConfig(cfg)
		return nil
	})
	return err
}

// adaptStreamConfig makes the changes to cfg that the queue's existing stream needs.
func (q *queue) adaptStreamConfig(cfg *jetstream.StreamConfig) {
	// The operator may have configured a length limit or a target, or declared the queue, after it was created.
	stored := ArgumentsOfStream(cfg)
	inEffect := q.settings.Arguments(stored)
	if inEffect.hasLengthLimit() || q.settings.Overflow != "" || q.settings.HasNoMaxLength || stored.MaxLength > 0 {
		inEffect.applyMaxLength(cfg)
	}
	if (inEffect.DeadLetterQueue != "" || q.settings.HasNoMaxAge) && ChannelOfStream(cfg) != "" {
		cfg.MaxAge = 0
	}
	stream.AddFeatures(cfg, q.subject, q.stream.DedupMarkerSubject(">"))
}

// ensureConsumer finds or creates the queue's durable consumer. If the consumer is missing but the stream has messages,
// a previous consumer may already have delivered them. The new consumer therefore records the stream's last sequence in
// its metadata, and all nodes flag the messages up to that sequence as redelivered.
func (m *Manager) ensureConsumer(ctx context.Context, q *queue, info *jetstream.StreamInfo) error {
	c, err := m.cfg.Broker.JS.Consumer(ctx, q.stream.Name, stream.DurableName)
	if m.mustReplaceConsumer(q, info, c, err) {
		return m.deleteConsumer(ctx, q)
	}
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		if info.State.Consumers > 0 { // The consumer may have delivered more messages after info was fetched.
			if info, err = m.cfg.Streams.StreamInfo(ctx, q.stream.Name); err != nil {
				return err
			}
		}
		maxDeliveredSeq := uint64(0)
		if info.State.Msgs > 0 {
			maxDeliveredSeq = info.State.LastSeq
		}
		c, err = m.cfg.Broker.JS.CreateConsumer(ctx, q.stream.Name, m.consumerConfig(q, info, maxDeliveredSeq))
		if errors.Is(err, jetstream.ErrConsumerExists) ||
			stream.HasErrorCode(err, stream.CodeUnfilteredConsumerExists, stream.CodeFilterNotUnique, stream.CodeConsumerDeleted, stream.CodeStreamClosed) {
			// Another node is deleting the queue, or has created the consumer first. In both cases,
			// ErrStreamBeingDeleted makes the caller try again.
			return fmt.Errorf("%w: %w", stream.ErrStreamBeingDeleted, err)
		}
	}
	if err != nil {
		return fmt.Errorf("opening the consumer of stream %s: %w", q.stream.Name, err)
	}
	currentConfig := c.CachedInfo().Config
	if maxDeliveredSeq, err := strconv.ParseUint(currentConfig.Metadata[watermarkMetadataKey], 10, 64); err == nil {
		q.stream.Watermark.Raise(maxDeliveredSeq)
	}
	if currentConfig.AckPolicy != jetstream.AckExplicitPolicy || currentConfig.FilterSubject != "" && currentConfig.FilterSubject != q.subject {
		return fmt.Errorf("existing consumer %s is incompatible: natstomp requires explicit acks and the filter %s", stream.DurableName, q.subject)
	}
	if !m.cfg.Streams.UpdateAckWait(&currentConfig) && len(currentConfig.PriorityGroups) == 0 {
		return nil
	}
	// JetStream would reject all pulls that name no priority group.
	currentConfig.PriorityPolicy, currentConfig.PriorityGroups, currentConfig.PinnedTTL = jetstream.PriorityPolicyNone, nil, 0
	if _, err := m.cfg.Broker.JS.UpdateConsumer(ctx, q.stream.Name, currentConfig); err != nil {
		return fmt.Errorf("updating consumer %s: %w", stream.DurableName, err)
	}
	return nil
}
