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

	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// queueStreamPrefix begins the name of every queue's stream.
	queueStreamPrefix = "Q_"
	// channelKey is where a stream's metadata keeps the channel of its queue.
	channelKey = "natstomp_channel"
	// maxNamePart bounds the part of a stream's name that shows the channel.
	maxNamePart = 60
)

// QueueStream is the name of the stream of a queue's channel (DESIGN section 2, names on NATS).
func QueueStream(channel string) string {
	readable := strings.Map(func(r rune) rune {
		switch {
		case r == '.':
			return '_'
		case r >= 'A' && r <= 'Z', r >= 'a' && r <= 'z', r >= '0' && r <= '9', r == '_', r == '-':
			return r
		default:
			return '-'
		}
	}, channel)
	if len(readable) > maxNamePart {
		readable = readable[:maxNamePart]
	}
	sum := sha256.Sum256([]byte(channel))
	return queueStreamPrefix + readable + "_" + hex.EncodeToString(sum[:4])
}

// QueueSettings are the settings of one queue.
type QueueSettings struct {
	// MaxBytes is its size in octets; 0 is no limit.
	MaxBytes int64
	// MaxAge is how long it keeps a message; 0 is for ever.
	MaxAge time.Duration
	// Policy is how its subscriptions share it.
	Policy stream.Policy
	// Expires is after what time without use it is deleted, with what is in it; 0 is never.
	Expires time.Duration
	// AutoDelete is the same from its first subscription on.
	AutoDelete time.Duration
	// Keep says that it is declared: it is never deleted and does not count for the limit.
	Keep bool
}

const (
	// expiresKey is in the metadata of the stream of a queue that was made by a subscription which asked it to expire: after how many ms.
	expiresKey = "natstomp_expires"
	// deliveredKey is in the metadata of a durable: the highest sequence that may have been delivered before it was made.
	deliveredKey = "natstomp_delivered"
)

// streamConfig is what the streams of queues and of topics have in common. A limit of 0 is none.
func (b *Bridge) streamConfig(name string, maxBytes int64, maxAge time.Duration) jetstream.StreamConfig {
	window := b.cfg.Queues.DedupWindow
	if maxAge > 0 {
		window = min(window, maxAge) // JetStream allows no more.
	}
	return jetstream.StreamConfig{
		Name:               name,
		Replicas:           b.cfg.Broker.Replicas(),
		Storage:            b.cfg.Broker.Storage(),
		MaxBytes:           cmp.Or(maxBytes, -1),
		MaxAge:             maxAge,
		Duplicates:         window,
		AllowMsgTTL:        true,
		AllowAtomicPublish: true,
		AllowDirect:        true,
	}
}

// streamConfig is the stream of a queue.
func (qs *queues) streamConfig(q *queue) jetstream.StreamConfig {
	c := qs.b.streamConfig(q.Name, q.settings.MaxBytes, q.settings.MaxAge)
	c.Description, c.Metadata = "natstomp queue "+q.channel, map[string]string{channelKey: q.channel}
	c.Subjects = []string{q.subject, q.Marker(">")}
	c.Retention, c.Discard = jetstream.WorkQueuePolicy, jetstream.DiscardNew
	if asked := q.asked.Load(); asked > 0 {
		c.Metadata[expiresKey] = strconv.FormatInt(asked, 10)
	}
	return c
}

// expireAsMade has a queue expire as the metadata of its stream say.
func (q *queue) expireAsMade(metadata map[string]string) {
	ms, err := strconv.ParseInt(metadata[expiresKey], 10, 64)
	if err != nil || ms < 0 || ms > math.MaxInt64/int64(time.Millisecond) {
		ms = 0
	}
	q.asked.Store(ms)
}

// differ says whether a stream must be updated.
func differ(have, want jetstream.StreamConfig) bool {
	return !slices.Equal(have.Subjects, want.Subjects) || have.MaxBytes != want.MaxBytes || have.MaxAge != want.MaxAge ||
		have.Duplicates != want.Duplicates || have.AllowMsgTTL != want.AllowMsgTTL ||
		have.AllowAtomicPublish != want.AllowAtomicPublish || have.AllowDirect != want.AllowDirect ||
		have.Metadata[channelKey] != want.Metadata[channelKey] || have.Metadata[expiresKey] != want.Metadata[expiresKey]
}

// sharedConfig is what the consumers of queues and of durable subscriptions have in common.
func sharedConfig(name string) jetstream.ConsumerConfig {
	return jetstream.ConsumerConfig{
		Durable:       name,
		AckPolicy:     jetstream.AckExplicitPolicy,
		AckWait:       stream.AckWait,
		MaxDeliver:    -1,
		MaxAckPending: -1,
		MaxWaiting:    maxWaiting,
	}
}

// consumerConfig is the shared durable. On the embedded server its state is in memory: JetStream writes delivery counts
// of a file late, so the mark must speak for what was before a restart anyway (DESIGN section 4.3). On an external NATS
// it is kept as the stream is. What is stored up to the sequence delivered may have been delivered before.
func (qs *queues) consumerConfig(q *queue, delivered uint64) jetstream.ConsumerConfig {
	c := sharedConfig(stream.DurableName)
	c.FilterSubject, c.MemoryStorage = q.subject, !qs.b.cfg.Broker.External()
	if delivered > 0 {
		c.Metadata = map[string]string{deliveredKey: strconv.FormatUint(delivered, 10)}
	}
	q.settings.Policy.Apply(&c)
	return c
}
