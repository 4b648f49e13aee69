package bridge

import (
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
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
	if channel := queue.ChannelOfStream(cfg); channel != "" && queue.StreamName(channel) == cfg.Name {
		return StreamRole{router.Queues, channel}, true
	}
	if cfg.Name == storedtopic.StoreStreamName {
		return StreamRole{Pattern: router.Store}, storedtopic.IsOwnStream(cfg)
	}
	return StreamRole{Pattern: router.Events}, storedtopic.IsOwnStream(cfg)
}

// IsQueueOrStoreName reports whether a stream's name is that of a queue or of the stream behind /topic-store.
func IsQueueOrStoreName(name string) bool {
	return strings.HasPrefix(name, queue.StreamPrefix) || name == storedtopic.StoreStreamName
}
