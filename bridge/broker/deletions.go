package broker

import (
	"context"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/internal/nodestore"
)

// deletionRecorder wraps the JetStream API of a single node, and records the deletions of streams and durable
// subscriptions for nodestore.RemoveLeftovers. It goes on if a record cannot be written, because deletions must work on
// a full disk. An interrupted deletion then counts as damage.
type deletionRecorder struct {
	jetstream.JetStream
	storeDir string
}

// DeleteStream implements jetstream.JetStream.
func (r deletionRecorder) DeleteStream(ctx context.Context, name string) error {
	_ = nodestore.RecordDeletion(r.storeDir, name, "", nodestore.Requested, 0)
	return r.JetStream.DeleteStream(ctx, name)
}

// DeleteConsumer implements jetstream.JetStream.
func (r deletionRecorder) DeleteConsumer(ctx context.Context, stream, name string) error {
	if strings.HasPrefix(name, nodestore.SubscriptionPrefix) {
		_ = nodestore.RecordDeletion(r.storeDir, stream, name, nodestore.Requested, 0)
	}
	return r.JetStream.DeleteConsumer(ctx, stream, name)
}

// CreateConsumer implements jetstream.JetStream.
func (r deletionRecorder) CreateConsumer(ctx context.Context, stream string, cfg jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	if !strings.HasPrefix(cfg.Durable, nodestore.SubscriptionPrefix) {
		return r.JetStream.CreateConsumer(ctx, stream, cfg)
	}
	if err := nodestore.ForgetDeletions(r.storeDir, stream, cfg.Durable); err != nil {
		return nil, err
	}
	if cfg.InactiveThreshold > 0 { // The consumer can expire before CreateConsumer returns.
		_ = nodestore.RecordDeletion(r.storeDir, stream, cfg.Durable, nodestore.Expiring, cfg.InactiveThreshold)
	}
	consumer, err := r.JetStream.CreateConsumer(ctx, stream, cfg)
	if err != nil {
		return nil, err
	}
	_ = nodestore.KeepFirstPosition(r.storeDir, stream, cfg.Durable) // The consumer may be in memory, or not new.
	return consumer, nodestore.SyncDescription(r.storeDir, stream, cfg.Durable)
}

// RecordConsumerUse records that a consumer has a subscriber, and so cannot expire within its inactive threshold. If it
// lacks a file before then, the next start reports damage. It has an effect only on a single node.
func (b *Broker) RecordConsumerUse(stream, consumer string, inactiveThreshold time.Duration) {
	if inactiveThreshold > 0 && !b.IsShared() {
		_ = nodestore.PostponeExpiry(b.storeDir, stream, consumer, inactiveThreshold) // Other consumers have no record.
	}
}
