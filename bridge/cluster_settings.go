package bridge

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"
)

// applySettingsToCluster updates the existing streams to this node's settings, as a single node does at startup. After
// a rolling restart, a changed configuration is therefore in effect everywhere.
func (b *Bridge) applySettingsToCluster() {
	streams, err := b.Streams.ListStreamsAfterElections()
	if err != nil && b.Streams.Lifetime().Err() == nil {
		b.log.Error("failed to apply the configuration to the streams; restart this node to try again", "err", err)
	}
	for _, info := range streams {
		b.queues.registerDiscovered(info) // The queue may have been electing a leader when this node started.
		if q, ok := b.queues.queueFromStream(info); ok {
			b.queues.warnIfMaxBytesIsKept(q, info)
		}
		name, desiredConfig := info.Config.Name, info.Config
		b.applySettings(info, &desiredConfig)
		if !streamNeedsUpdate(info.Config, desiredConfig) {
			continue
		}
		err := b.Streams.Retry(func(ctx context.Context) error {
			_, err := b.UpdateStream(ctx, name, func(info *jetstream.StreamInfo, cfg *jetstream.StreamConfig) error {
				b.applySettings(info, cfg)
				return nil
			})
			return err
		})
		if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) && b.Streams.Lifetime().Err() == nil {
			b.log.Error("failed to apply the configuration to a stream; restart this node to try again", "stream", name, "err", err)
		}
	}
}

// applySettings applies the settings of queues and stored topics to cfg, which is a copy of info.Config.
func (b *Bridge) applySettings(info *jetstream.StreamInfo, cfg *jetstream.StreamConfig) {
	if q, ok := b.queues.queueFromStream(info); ok {
		*cfg = b.queues.streamConfig(q, info)
		cfg.Replicas, cfg.Subjects = info.Config.Replicas, info.Config.Subjects // A deletion removes the subject first.
	}
	for _, s := range []*topicStream{b.storeStream, &b.storedTopics.configuredTopicsStream, &b.storedTopics.durableTopicsStream} {
		if s.name == cfg.Name && cfg.Metadata[createdByNatstompMetadataKey] != "" {
			desired := s.limits()
			cfg.MaxBytes, cfg.MaxAge, cfg.Duplicates = desired.MaxBytes, desired.MaxAge, desired.Duplicates
			cfg.MaxMsgsPerSubject, cfg.Retention = desired.MaxMsgsPerSubject, desired.Retention
		}
	}
}
