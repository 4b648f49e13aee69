package bridge

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/bridge/queueargs"
	"github.com/natstomp/natstomp/bridge/queuetable"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// queueStreamPrefix is the prefix of the stream names of queues.
	queueStreamPrefix = "Q_"
	// channelMetadataKey is the stream metadata key that holds the queue's channel.
	channelMetadataKey = nodestore.QueueMetadataKey
	// maxReadableNameLength limits the part of a stream's name that is derived from the channel.
	maxReadableNameLength = 60
)

// QueueStream returns the stream name of a channel's queue: "Q_", a readable form of the channel, and a 32-bit hash of
// the channel.
func QueueStream(channel string) string {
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
	sum := sha256.Sum256([]byte(channel))
	return queueStreamPrefix + readableName + "_" + hex.EncodeToString(sum[:4])
}

// QueueSettings are the settings of one queue.
type QueueSettings = queueargs.Settings

const (
	// expiryMetadataKey is the stream metadata key that holds the queue's idle expiry in milliseconds.
	expiryMetadataKey = "natstomp_expires"
	// watermarkMetadataKey is a key in the metadata of a queue's consumer. Its value is the highest sequence that a
	// previous consumer of the queue may have delivered. Messages up to that sequence are flagged as redelivered.
	watermarkMetadataKey = "natstomp_delivered"
)

// baseStreamConfig returns the settings common to the streams of queues and topics. A limit of 0 means no limit.
func (b *Bridge) baseStreamConfig(name string, maxBytes int64, maxAge time.Duration) jetstream.StreamConfig {
	dedupWindow := b.cfg.Queues.DedupWindow
	if maxAge > 0 {
		dedupWindow = min(dedupWindow, maxAge) // JetStream rejects a duplicate window longer than the maximum age.
	}
	return jetstream.StreamConfig{
		Name:               name,
		Replicas:           b.cfg.Broker.Replicas(),
		Storage:            b.cfg.Broker.Storage(),
		MaxBytes:           cmp.Or(maxBytes, -1),
		MaxAge:             maxAge,
		Duplicates:         dedupWindow,
		AllowMsgTTL:        true,
		AllowAtomicPublish: true,
		AllowBatchPublish:  !b.cfg.Broker.IsShared(),
		AllowDirect:        true,
	}
}

// streamConfig returns the configuration of a queue's stream. existing is nil if the stream is to be created.
func (qm *queueManager) streamConfig(q *queue, existing *jetstream.StreamInfo) jetstream.StreamConfig {
	requested := *q.requestedArguments.Load()
	c := qm.b.baseStreamConfig(q.stream.Name, q.settings.StreamMaxBytes(requested.Overrides), q.settings.MaxAge)
	if existing != nil && !queueargs.CanSetMaxBytes(existing, c.MaxBytes, qm.b.cfg.Broker.IsShared()) {
		c.MaxBytes = existing.Config.MaxBytes
	}
	c.Description, c.Metadata = "natstomp queue "+q.channel, map[string]string{channelMetadataKey: q.channel}
	c.Subjects = []string{q.subject, q.stream.DedupMarkerSubject(">")}
	c.Retention, c.Discard = jetstream.WorkQueuePolicy, jetstream.DiscardNew
	q.settings.Arguments(requested).ApplyMaxLength(&c)
	if encoded := requested.Encode(); encoded != "" {
		c.Metadata[queueargs.MetadataKey] = encoded
	}
	if expiryMillis := q.requestedExpiryMillis.Load(); expiryMillis > 0 {
		c.Metadata[expiryMetadataKey] = strconv.FormatInt(expiryMillis, 10)
	}
	if owner := q.Owner(); owner != "" && q.Kind() != queuetable.Declared {
		c.Metadata[share.OwnerMetadataKey] = owner
	}
	return c
}

// warnIfMaxBytesIsKept logs a warning if streamConfig cannot apply the configured size limit to an existing queue.
func (qm *queueManager) warnIfMaxBytesIsKept(q *queue, existing *jetstream.StreamInfo) {
	if maxBytes := qm.streamConfig(q, nil).MaxBytes; maxBytes != qm.streamConfig(q, existing).MaxBytes {
		qm.b.log.Warn("the queue keeps its previous max_bytes, because the new limit could delete messages; empty the queue and restart",
			"queue", q.channel, "bytes", existing.State.Bytes, "max_bytes", maxBytes)
	}
}

// loadExpiry reads from the stream's metadata how long the queue may be unused before it is deleted.
func (q *queue) loadExpiry(metadata map[string]string) {
	ms, err := strconv.ParseInt(metadata[expiryMetadataKey], 10, 64)
	if err != nil || ms < 0 || ms > math.MaxInt64/int64(time.Millisecond) {
		ms = 0
	}
	q.requestedExpiryMillis.Store(ms)
}

// streamNeedsUpdate reports whether two stream configurations differ in a setting that natstomp manages.
func streamNeedsUpdate(current, desired jetstream.StreamConfig) bool {
	return !slices.Equal(current.Subjects, desired.Subjects) || current.MaxBytes != desired.MaxBytes || current.MaxAge != desired.MaxAge ||
		current.Duplicates != desired.Duplicates || current.Discard != desired.Discard || current.AllowMsgTTL != desired.AllowMsgTTL ||
		current.AllowAtomicPublish != desired.AllowAtomicPublish || current.AllowDirect != desired.AllowDirect ||
		current.AllowBatchPublish != desired.AllowBatchPublish || current.Retention != desired.Retention || maxLengthDiffers(current, desired) ||
		current.Metadata[channelMetadataKey] != desired.Metadata[channelMetadataKey] || current.Metadata[expiryMetadataKey] != desired.Metadata[expiryMetadataKey]
}

func maxLengthDiffers(a, b jetstream.StreamConfig) bool {
	return max(a.MaxMsgsPerSubject, 0) != max(b.MaxMsgsPerSubject, 0) || a.DiscardNewPerSubject != b.DiscardNewPerSubject
}

// baseConsumerConfig returns the settings common to the consumers of queues and durable subscriptions.
func (b *Bridge) baseConsumerConfig(name string) jetstream.ConsumerConfig {
	return jetstream.ConsumerConfig{
		Durable:       name,
		AckPolicy:     jetstream.AckExplicitPolicy,
		AckWait:       b.cfg.Broker.AckWait(),
		MaxDeliver:    -1,
		MaxAckPending: -1,
		MaxWaiting:    maxWaitingPulls,
	}
}

// updateAckWait sets the ack wait in the configuration of an existing consumer, and reports whether it has changed. It
// differs if the consumer was created by another kind of node, for example before a restore. A value that natstomp did
// not choose is kept.
func (b *Bridge) updateAckWait(cfg *jetstream.ConsumerConfig) (isChanged bool) {
	previous := cfg.AckWait
	if len(cfg.BackOff) == 0 && (previous == broker.DefaultAckWait || previous == broker.FastAckWait) {
		cfg.AckWait = b.cfg.Broker.AckWait()
	}
	return cfg.AckWait != previous
}

// consumerConfig returns the configuration of a queue's durable consumer. maxDeliveredSeq is the highest sequence that
// an earlier consumer may have delivered.
//
// On a single node the consumer's state is in memory. Disk storage would not help, because JetStream writes
// delivery counts with a delay and a crash could lose them. On shared NATS the consumer uses the stream's
// storage.
func (qm *queueManager) consumerConfig(q *queue, maxDeliveredSeq uint64) jetstream.ConsumerConfig {
	c := qm.b.baseConsumerConfig(stream.DurableName)
	c.FilterSubject, c.MemoryStorage = q.subject, !qm.b.cfg.Broker.IsShared()
	if maxDeliveredSeq > 0 {
		c.Metadata = map[string]string{watermarkMetadataKey: strconv.FormatUint(maxDeliveredSeq, 10)}
	}
	return c
}
