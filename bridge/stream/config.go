package stream

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
)

// maxWaitingPulls is the maximum number of open pull requests on a consumer. It is higher than any realistic number of
// subscriptions.
const maxWaitingPulls = 65_536

// BaseStreamConfig returns the settings common to the streams of queues and topics. A limit of 0 means no limit.
func (c *Client) BaseStreamConfig(name string, maxBytes int64, maxAge time.Duration) jetstream.StreamConfig {
	dedupWindow := c.cfg.DedupWindow
	if maxAge > 0 {
		dedupWindow = min(dedupWindow, maxAge) // JetStream rejects a duplicate window longer than the maximum age.
	}
	return jetstream.StreamConfig{
		Name:               name,
		Replicas:           c.cfg.Broker.Replicas(),
		Storage:            c.cfg.Broker.Storage(),
		MaxBytes:           cmp.Or(maxBytes, -1),
		MaxAge:             maxAge,
		Duplicates:         dedupWindow,
		AllowMsgTTL:        true,
		AllowAtomicPublish: true,
		AllowBatchPublish:  !c.cfg.Broker.IsShared(),
		AllowDirect:        true,
	}
}

// NeedsUpdate reports whether two stream configurations differ in a setting that natstomp manages.
func NeedsUpdate(current, desired jetstream.StreamConfig) bool {
	return !slices.Equal(current.Subjects, desired.Subjects) || current.MaxBytes != desired.MaxBytes || current.MaxAge != desired.MaxAge ||
		current.Duplicates != desired.Duplicates || current.Discard != desired.Discard || current.AllowMsgTTL != desired.AllowMsgTTL ||
		current.AllowAtomicPublish != desired.AllowAtomicPublish || current.AllowDirect != desired.AllowDirect ||
		current.AllowBatchPublish != desired.AllowBatchPublish || current.Retention != desired.Retention || maxLengthDiffers(current, desired)
}

func maxLengthDiffers(a, b jetstream.StreamConfig) bool {
	return max(a.MaxMsgsPerSubject, 0) != max(b.MaxMsgsPerSubject, 0) || a.DiscardNewPerSubject != b.DiscardNewPerSubject
}

// BaseConsumerConfig returns the settings common to the consumers of queues and durable subscriptions.
func (c *Client) BaseConsumerConfig(name string) jetstream.ConsumerConfig {
	return jetstream.ConsumerConfig{
		Durable:       name,
		AckPolicy:     jetstream.AckExplicitPolicy,
		AckWait:       c.cfg.Broker.AckWait(),
		MaxDeliver:    -1,
		MaxAckPending: -1,
		MaxWaiting:    maxWaitingPulls,
	}
}

// UpdateAckWait sets the ack wait in the configuration of an existing consumer, and reports whether it has changed. It
// differs if the consumer was created by another kind of node, for example before a restore. A value that natstomp did
// not choose is kept.
func (c *Client) UpdateAckWait(cfg *jetstream.ConsumerConfig) (isChanged bool) {
	previous := cfg.AckWait
	if len(cfg.BackOff) == 0 && (previous == broker.DefaultAckWait || previous == broker.FastAckWait) {
		cfg.AckWait = c.cfg.Broker.AckWait()
	}
	return cfg.AckWait != previous
}

// AddFeatures turns on the stream features that natstomp needs and adds the missing subjects.
func AddFeatures(cfg *jetstream.StreamConfig, subjects ...string) {
	cfg.AllowMsgTTL, cfg.AllowAtomicPublish, cfg.AllowDirect = true, true, true
	for _, subject := range subjects {
		if !slices.Contains(cfg.Subjects, subject) {
			cfg.Subjects = append(slices.Clip(cfg.Subjects), subject)
		}
	}
}

// SetFilters sets the filter subjects of a consumer configuration.
func SetFilters(cfg *jetstream.ConsumerConfig, filters []string) {
	cfg.FilterSubject, cfg.FilterSubjects = "", filters
	if len(filters) == 1 {
		cfg.FilterSubject, cfg.FilterSubjects = filters[0], nil
	}
}

// Filters returns the filter subjects of a consumer. A consumer without a filter has one empty entry.
func Filters(cfg jetstream.ConsumerConfig) []string {
	if len(cfg.FilterSubjects) > 0 {
		return cfg.FilterSubjects
	}
	return []string{cfg.FilterSubject}
}

// NameHash returns 32 hexadecimal digits that stand for text in the name of a stream or consumer. With 128 bits, a
// client cannot find a name that has the hash of another client's name. The result is part of the stored format.
func NameHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:16])
}
