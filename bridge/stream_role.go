package bridge

import (
	"context"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/router"
)

// StreamRole describes what a stream stores for natstomp.
type StreamRole struct {
	// Pattern is router.Queues, router.Store or router.Events.
	Pattern router.Pattern
	// Channel is the name of the queue, if Pattern is router.Queues.
	Channel string
}

// RoleOfStream returns the role of a stream that natstomp created for a queue or for stored topics. It returns false
// for any other stream.
func RoleOfStream(cfg *jetstream.StreamConfig) (StreamRole, bool) {
	if channel := cfg.Metadata[channelMetadataKey]; channel != "" && QueueStream(channel) == cfg.Name {
		return StreamRole{router.Queues, channel}, true
	}
	if cfg.Name == storeStreamName {
		return StreamRole{Pattern: router.Store}, cfg.Metadata[createdByNatstompMetadataKey] != ""
	}
	return StreamRole{Pattern: router.Events}, cfg.Metadata[createdByNatstompMetadataKey] != ""
}

// IsQueueOrStoreName reports whether a stream's name is that of a queue or of the stream behind /topic-store.
func IsQueueOrStoreName(name string) bool {
	return strings.HasPrefix(name, queueStreamPrefix) || name == storeStreamName
}

// WithTopicStreamsLocked calls f while no node changes the subjects of the streams that store /topic destinations.
func (b *Bridge) WithTopicStreamsLocked(ctx context.Context, f func() error) error {
	return b.locker.Do(ctx, topicsLockName, f)
}
