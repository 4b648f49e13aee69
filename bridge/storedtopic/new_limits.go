package storedtopic

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/config"
)

// LookUpTopicStreams returns those of the streams TOPICS and DURABLE_TOPICS that exist.
func (m *Manager) LookUpTopicStreams(ctx context.Context) broker.StreamList {
	return m.cfg.Broker.LookUpStreams(ctx, []string{topicsStreamName, durableTopicsStreamName})
}

// FindLosses returns what Config.Store would delete if info describes a stream of stored topics. previous holds the
// limits that were in effect before. FindLosses changes nothing, and may be called before Start.
func (m *Manager) FindLosses(ctx context.Context, info *jetstream.StreamInfo, previous config.Store) (losses []stream.Loss, err error) {
	s := m.ownStream(info.Config.Name)
	switch {
	case s == nil || !IsOwnStream(&info.Config) || info.State.Msgs == 0:
		return nil, nil
	case s == m.durableTopicsStream:
		return m.findDurableLosses(ctx, info, previous)
	case m.cfg.Broker.IsExternal(): // An existing stream keeps its limits.
		return nil, nil
	}
	place, limits := "stored topics (stream "+s.name+")", s.limits()
	loss := stream.Loss{Place: place, Limit: "store.max_messages"}
	if loss.Count, err = stream.CountExcess(ctx, m.cfg.Broker, info, limits.MaxMsgsPerSubject); err != nil {
		return nil, err
	}
	isAutoAge, currentAge := m.cfg.Store.MaxAge == config.AutoAge, info.Config.MaxAge
	if isAutoAge {
		currentAge += heldAge(&info.Config)
	}
	if stream.IsLower(limits.MaxAge, currentAge) {
		firstSeqs := make(map[string]uint64)
		for _, subject := range info.Config.Subjects {
			firstSeqs[subject] = 1
		}
		delete(firstSeqs, stream.DedupMarkerSubject(s.name, ">"))
		count, err := m.countOlder(ctx, info, firstSeqs, limits.MaxAge)
		if err == nil && isAutoAge { // This limit spares the messages that a subscription needs.
			var neededCount uint64
			neededCount, err = m.countNeeded(ctx, info, limits.MaxAge)
			count -= min(count, neededCount)
		}
		if err != nil {
			return nil, err
		}
		loss = larger(loss, stream.Loss{Place: place, Limit: "store.max_age", Count: count})
	}
	excessBytes := int64(info.State.Bytes) - limits.MaxBytes
	if stream.IsLower(limits.MaxBytes, info.Config.MaxBytes) && excessBytes > 0 {
		neededCount, err := m.countNeeded(ctx, info, 0)
		if err != nil {
			return nil, err
		}
		count := min(1+uint64(excessBytes-1)/(info.State.Bytes/info.State.Msgs), info.State.Msgs-neededCount)
		loss = larger(loss, stream.Loss{Place: place, Limit: "store.max_bytes, estimated from their average size", Count: count})
	}
	return []stream.Loss{loss}, nil
}

// DeletingLimits returns the limits of Config.Store that will apply to a restored stream. previous holds the limits of
// the server that saved it. DeletingLimits returns no limits for a stream that does not store topics.
func (m *Manager) DeletingLimits(restored *jetstream.StreamConfig, previous config.Store) (limits stream.DeletingLimits) {
	s := m.ownStream(restored.Name)
	if s == m.durableTopicsStream && stream.IsLower(m.cfg.Store.DurableMaxAge, previous.DurableMaxAge) {
		limits.MaxAge = m.cfg.Store.DurableMaxAge
	}
	if s == nil || !s.isLog() || m.cfg.Broker.IsExternal() { // There, an existing stream keeps its limits.
		return limits
	}
	cfg := s.limits()
	s.hold(&cfg)
	return stream.DeletingLimits{MaxAge: cfg.MaxAge, MaxPerSubject: cfg.MaxMsgsPerSubject}
}

// larger returns the loss with more messages. All limits delete the oldest messages, so their counts do not add up.
func larger(a, b stream.Loss) stream.Loss {
	if b.Count > a.Count {
		return b
	}
	return a
}

// findDurableLosses returns the unacked messages that a lower store.durable_max_age would delete.
func (m *Manager) findDurableLosses(ctx context.Context, info *jetstream.StreamInfo, previous config.Store) ([]stream.Loss, error) {
	maxAge := m.cfg.Store.DurableMaxAge
	if !stream.IsLower(maxAge, previous.DurableMaxAge) {
		return nil, nil
	}
	count, err := m.countNeeded(ctx, info, maxAge)
	return []stream.Loss{{Place: "durable subscriptions", Limit: "store.durable_max_age", Count: count}}, err
}

// countNeeded returns the number of messages that are older than minAge, and that a durable subscription has yet to
// acknowledge. It includes the acked messages above an unacked one.
func (m *Manager) countNeeded(ctx context.Context, info *jetstream.StreamInfo, minAge time.Duration) (uint64, error) {
	firstSeqs := make(map[string]uint64)
	err := m.cfg.Broker.ForEachConsumer(ctx, info.Config.Name, func(c *jetstream.ConsumerInfo) {
		if !isDurableConsumer(c.Name) {
			return
		}
		firstSeq := DurableAckFloor(stream.AckFloor(c), c.Config.Metadata) + 1
		for _, filter := range stream.Filters(c.Config) {
			if known, ok := firstSeqs[filter]; !ok || firstSeq < known {
				firstSeqs[filter] = firstSeq
			}
		}
	})
	if err != nil {
		return 0, err
	}
	return m.countOlder(ctx, info, firstSeqs, minAge)
}

// countOlder returns the number of messages that are older than maxAge, and match a subject filter of firstSeqs from
// its sequence on.
func (m *Manager) countOlder(ctx context.Context, info *jetstream.StreamInfo, firstSeqs map[string]uint64, maxAge time.Duration) (count uint64, err error) {
	b, name := m.cfg.Broker, info.Config.Name
	lastOldSeq, err := m.cfg.lastSeqBefore(ctx, name, time.Now().Add(-maxAge), info.State.LastSeq)
	if err != nil {
		return 0, err
	}
	for filter, firstSeq := range firstSeqs {
		hasOlder, err := b.HasMessageInRange(ctx, name, []string{filter}, firstSeq, lastOldSeq)
		if err != nil {
			return 0, err
		}
		if !hasOlder {
			continue
		}
		total, totalErr := stream.CountFrom(ctx, b, name, filter, firstSeq)
		keptCount, err := stream.CountFrom(ctx, b, name, filter, lastOldSeq+1)
		if err := errors.Join(totalErr, err); err != nil {
			return 0, err
		}
		count += max(total, keptCount+1) - keptCount // Messages may have arrived between the two requests.
	}
	return min(count, info.State.Msgs), nil // Filters can overlap.
}
