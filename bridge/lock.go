package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// lockBucket has a key for each thing that one node at a time may change.
	lockBucket = "natstomp_locks"
	// lockTTL is after what time the lock of a node that died is free.
	lockTTL = 5 * time.Second
	// lockPause is between two attempts to get it.
	lockPause = 5 * time.Millisecond
)

// locked calls f while no other node changes the same thing: JetStream has no update of a stream that fails where somebody else
// was quicker.
func (b *Bridge) locked(ctx context.Context, key string, f func() error) error {
	kv, err := b.cfg.Broker.JS.KeyValue(ctx, lockBucket)
	if errors.Is(err, jetstream.ErrBucketNotFound) {
		config := jetstream.KeyValueConfig{
			Bucket: lockBucket, Description: "natstomp: what one node at a time may change",
			LimitMarkerTTL: time.Second, Replicas: b.cfg.Broker.Replicas(), MaxBytes: 1 << 20,
		}
		if !b.cfg.Broker.External() {
			config.Storage = jetstream.MemoryStorage // Nobody holds a lock at a start.
		}
		kv, err = b.cfg.Broker.JS.CreateKeyValue(ctx, config)
	}
	if err != nil {
		return fmt.Errorf("bucket %s: %w", lockBucket, err)
	}
	select {
	case b.locking <- struct{}{}: // Those of one node do not get in each other's way.
		defer func() { <-b.locking }()
	case <-ctx.Done():
		return ctx.Err()
	}
	revision, err := kv.Create(ctx, key, nil, jetstream.KeyTTL(lockTTL))
	for (errors.Is(err, jetstream.ErrKeyExists) || stream.Refused(err, stream.CodeLastInDoubt)) && ctx.Err() == nil {
		b.Streams.Pause(lockPause)
		revision, err = kv.Create(ctx, key, nil, jetstream.KeyTTL(lockTTL))
	}
	if err != nil {
		return fmt.Errorf("lock %s: %w", key, cmp.Or(ctx.Err(), err))
	}
	defer func() {
		ctx, cancel := b.Streams.Within(lockTTL) // That of f may be over.
		defer cancel()
		if err := kv.Purge(ctx, key, jetstream.LastRevision(revision)); err != nil {
			b.log.Debug("a lock was not given back, it ends by itself", "key", key, "err", err)
		}
	}()
	return f()
}
