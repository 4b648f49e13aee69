package queue

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// StreamPrefix is the prefix of the stream names of queues.
	StreamPrefix = fsync.QueueStreamPrefix
	// channelMetadataKey is the stream metadata key that holds the queue's channel.
	channelMetadataKey = nodestore.QueueMetadataKey
	// maxReadableNameLength limits the part of a stream's name that is derived from the channel.
	maxReadableNameLength = 60
)

// StreamName returns the stream name of a channel's queue: "Q_", a readable form of the channel, and a hash of the
// channel.
func StreamName(channel string) string {
	readableName := strings.Map(func(r rune) rune {
		switch {
		case r == '.':
			return '_'
		case r >= 'A' && r <= 'Z', r >= 'a' && r <= 'z', r >= '0' && r <= '9', r == '_', r == '-':
			return r
		default:
			return '-'
		}
	}, channel)
	if len(readableName) > maxReadableNameLength {
		readableName = readableName[:maxReadableNameLength]
	}
	return StreamPrefix + readableName + "_" + stream.NameHash(channel)
}

const (
	// expiryMetadataKey is the stream metadata key that holds the queue's idle expiry in milliseconds.
	expiryMetadataKey = "natstomp_expires"
	// watermarkMetadataKey is a key in the metadata of a queue's consumer. Its value is the highest sequence that a
	// previous consumer of the queue may have delivered. Messages up to that sequence are flagged as redelivered.
	watermarkMetadataKey = "natstomp_delivered"
)

// streamConfig returns the configuration of a queue's stream.
func (m *Manager) streamConfig(q *queue) jetstream.StreamConfig {
	requested := *q.requestedArguments.Load()
	c := m.cfg.Streams.BaseStreamConfig(q.stream.Name, q.settings.StreamMaxBytes(requested.Overrides), q.settings.StreamMaxAge(requested))
	c.Description, c.Metadata = "natstomp queue "+q.channel, map[string]string{channelMetadataKey: q.channel}
	c.Subjects = []string{q.subject, q.stream.DedupMarkerSubject(">")}
	c.Retention, c.Discard = jetstream.WorkQueuePolicy, jetstream.DiscardNew
	q.settings.Arguments(requested).applyMaxLength(&c)
	if encoded := requested.Encode(); encoded != "" {
		c.Metadata[argumentsMetadataKey] = encoded
	}
	if expiryMillis := q.requestedExpiryMillis.Load(); expiryMillis > 0 {
		c.Metadata[expiryMetadataKey] = strconv.FormatInt(expiryMillis, 10)
	}
	if owner := q.ownerName(); owner != "" && q.kind() != declaredKind {
		c.Metadata[share.OwnerMetadataKey] = owner
	}
	return c
}

// warnAboutSettings logs a warning if the settings take away the target of an existing queue.
func (m *Manager) warnAboutSettings(q *queue, existing *jetstream.StreamInfo) {
	if stored := ArgumentsOfStream(&existing.Config); stored.DeadLetterQueue != "" && q.settings.ownTarget(stored) == "" {
		m.cfg.Logger.Warn("the queue is declared or shared, so it ignores the dead-letter target of its creator; set it in queues.settings",
			"queue", q.channel, "target", stored.DeadLetterQueue)
	}
}

// loadExpiry reads from the stream's metadata how long the queue may be unused before it is deleted.
func (q *queue) loadExpiry(metadata map[string]string) {
	ms, err := strconv.ParseInt(metadata[expiryMetadataKey], 10, 64)
	if err != nil || ms < 0 || ms > math.MaxInt64/int64(time.Millisecond) {
		ms = 0
	}
	if stored := DecodeArguments(metadata[argumentsMetadataKey]); ms > 0 && q.autoDeleteDelay(stored) == 0 {
		ms = stored.Expires.Milliseconds() // The queue may have been removed from queues.auto_delete.
	}
	q.requestedExpiryMillis.Store(ms)
}

// consumerConfig returns the configuration of a queue's durable consumer. maxDeliveredSeq is the highest sequence that
// an earlier consumer may have delivered.
//
// On a single node the consumer's state is in memory. Disk storage would not help, because JetStream writes
// delivery counts with a delay and a crash could lose them. On shared NATS the consumer uses the stream's storage,
// unless needsMemoryConsumer is true.
func (m *Manager) consumerConfig(q *queue, info *jetstream.StreamInfo, maxDeliveredSeq uint64) jetstream.ConsumerConfig {
	c := m.cfg.Streams.BaseConsumerConfig(stream.DurableName)
	c.FilterSubject, c.MemoryStorage = q.subject, !m.cfg.Broker.IsShared() || m.needsMemoryConsumer(info)
	if maxDeliveredSeq > 0 {
		c.Metadata = map[string]string{watermarkMetadataKey: strconv.FormatUint(maxDeliveredSeq, 10)}
	}
	return c
}

// ChannelOfStream returns the channel of the queue that a stream holds, or "" if natstomp did not create it for a
// queue.
func ChannelOfStream(cfg *jetstream.StreamConfig) string { return cfg.Metadata[channelMetadataKey] }

// needsUpdate reports whether two configurations of a queue's stream differ in a setting that natstomp manages.
func needsUpdate(current, desired jetstream.StreamConfig) bool {
	return stream.NeedsUpdate(current, desired) || current.Metadata[channelMetadataKey] != desired.Metadata[channelMetadataKey] ||
		current.Metadata[expiryMetadataKey] != desired.Metadata[expiryMetadataKey]
}
