package storedtopic

import (
	"cmp"
	"crypto/sha256"
	"encoding/base32"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// ConsumerPrefix starts the consumer names of durable subscriptions.
const ConsumerPrefix = nodestore.SubscriptionPrefix

// The keys of the consumer metadata. See package share for the keys of the owner and the identity.
const (
	NameKey          = "natstomp_name"
	clientIDKey      = "natstomp_client_id"
	namingKey        = "natstomp_naming"
	startPositionKey = "natstomp_start"
	selectorKey      = "natstomp_selector"
	// channelKey holds the channel of the topic. After a change of the settings, its subject may belong to another.
	channelKey = "natstomp_topic"
	// routingPatternKey holds the routing key pattern of a subscription to an exchange (router.Route.Filter). It is set
	// only if the consumer's subject filter matches more than the pattern does.
	routingPatternKey = "natstomp_pattern"
	// createdAfterKey holds the last sequence of the stream just before a subscription to new messages was created. It
	// is set only with shared NATS. See DurableAckFloor.
	createdAfterKey = nodestore.CreatedAfterMetadataKey
	// replayEndKey replaces createdAfterKey if the start position is not stream.StartNew. Unlike createdAfterKey, it is
	// also set without shared NATS.
	replayEndKey = "natstomp_replay_end"
)

// idLength is the number of characters in an ID. They hold 60 bits, so a client cannot find a name that results in the
// ID of another subscription.
const idLength = 12

// VirtualQueueConsumer returns the consumer name of the virtual-topic queue with the given channel.
func VirtualQueueConsumer(channel string) string {
	return ConsumerPrefix + stream.NameHash("queue:"+channel)
}

// DurableAckFloor returns a stream sequence up to which a consumer needs no messages, given the ack floor that
// JetStream reports. A replicated consumer reports 0 until its first message is acked, wherever it has started.
func DurableAckFloor(reported uint64, metadata map[string]string) uint64 {
	createdAfter, err := strconv.ParseUint(metadata[createdAfterKey], 10, 64)
	if err != nil {
		return reported
	}
	return max(reported, createdAfter)
}

// recordLastSequence adds the stream's last sequence to the metadata of a new subscription. DurableAckFloor reads it if
// the subscription starts with new messages. Otherwise replayEnd reads it.
func recordLastSequence(metadata map[string]string, start stream.StartKind, lastSeq uint64) {
	key := replayEndKey
	if start == stream.StartNew {
		key = createdAfterKey
	}
	metadata[key] = strconv.FormatUint(lastSeq, 10)
}

// replayEnd returns the last sequence that was stored before a subscription was created, or 0 if the subscription
// receives only later messages.
func replayEnd(metadata map[string]string) uint64 {
	seq, _ := strconv.ParseUint(metadata[replayEndKey], 10, 64) // A missing entry gives 0.
	return seq
}

// DurableKey names the JetStream consumer of a subscription. Nodes exchange it as JSON.
type DurableKey struct{ Stream, Consumer string }

// ID returns the name by which operators refer to the subscription: 12 lowercase letters and digits. It is the same on
// all nodes, and after the subscription has been deleted and created again.
func (k DurableKey) ID() string {
	sum := sha256.Sum256([]byte(k.Stream + "." + k.Consumer))
	return strings.ToLower(base32.StdEncoding.EncodeToString(sum[:10])[:idLength])
}

// Durable is the state of a durable subscription at one time.
type Durable struct {
	DurableKey
	// Name is the name that the client chose. For a virtual-topic queue, it is the queue's channel.
	Name           string
	IsVirtualQueue bool
	// IsPaused is true if an operator has paused the deliveries.
	IsPaused bool
	// Owner is the user who created the subscription. If logins are off, it is the name that the client claimed, and
	// is empty for a virtual-topic queue.
	Owner string
	// ClientID is the client-id that is part of the subscription's name. It may be empty.
	ClientID string
	// Topic is the route of the topic. It is the zero value if a configuration change has left the subscription's
	// subject without a destination.
	Topic    router.Route
	Selector string
	// Expires is how long the subscription may have no subscriber before NATS deletes it. 0 means no limit.
	Expires   time.Duration
	CreatedAt time.Time
	// LastActiveAt is the time of the last delivery or ack, including those of a purge. JetStream forgets that time
	// when it restarts. If there is none, LastActiveAt equals CreatedAt.
	LastActiveAt time.Time
	// Backlog counts the stored messages that the subscription has not acked. Selector and Topic.Filter are applied on
	// delivery, so it includes the messages that they will skip.
	Backlog uint64
	// OldestMessageAt is when the oldest message of the backlog was stored, or zero if there is none. See also
	// Manager.List.
	OldestMessageAt time.Time

	info     *jetstream.ConsumerInfo
	filters  []string
	firstSeq uint64 // the backlog has no message before this stream sequence
}

// durableOf returns the subscription that a consumer implements, or false for the consumer of a native client.
func (c *Config) durableOf(info *jetstream.ConsumerInfo) (Durable, bool) {
	metadata := info.Config.Metadata
	s := Durable{
		DurableKey: DurableKey{info.Stream, info.Name}, Name: metadata[NameKey], Owner: share.Owner(metadata), ClientID: metadata[clientIDKey],
		Selector: metadata[selectorKey], Expires: info.Config.InactiveThreshold, CreatedAt: info.Created, LastActiveAt: info.Created,
		Backlog: info.NumPending + uint64(info.NumAckPending), filters: stream.Filters(info.Config),
		firstSeq: DurableAckFloor(info.AckFloor.Stream, metadata) + 1, info: info,
	}
	if s.Name == "" || !strings.HasPrefix(info.Name, ConsumerPrefix) {
		return s, false
	}
	for _, at := range []*time.Time{info.Delivered.Last, info.AckFloor.Last} {
		if at != nil && at.After(s.LastActiveAt) {
			s.LastActiveAt = *at
		}
	}
	if info.NumAckPending == 0 {
		s.firstSeq = info.Delivered.Stream + 1
	}
	s.IsVirtualQueue, s.IsPaused = info.Name == VirtualQueueConsumer(s.Name), stream.IsPaused(metadata)
	s.filters[0] = cmp.Or(s.filters[0], ">")
	pattern := router.Events
	if info.Stream == StoreStreamName {
		pattern = router.Store
	}
	s.Topic = c.Router.StoredTopicRoute(pattern, info.Stream, s.filters[0], metadata[routingPatternKey])
	return s, true
}

// source returns the destination from which the subscription's dead letters come.
func (s *Durable) source() router.Route {
	if s.IsVirtualQueue {
		return router.Route{Pattern: router.Queues, Channel: s.Name, Wildcard: s.Topic.Wildcard}
	}
	return s.Topic
}
