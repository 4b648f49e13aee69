package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
)

// This file implements locks that provide mutual exclusion among all nodes on the same NATS server. They
// protect operations for which JetStream has no compare-and-swap, such as a change to a stream's configuration.

const (
	// lockBucket is the key-value bucket that holds the cluster-wide locks, one key per lock.
	lockBucket = broker.LockBucket
	// lockTTL is how long the lock of a crashed node stays held.
	lockTTL = 5 * time.Second
	// lockRetryDelay is the delay between attempts to acquire a lock.
	lockRetryDelay = 5 * time.Millisecond
)

// Locker acquires locks for one node. It is safe for concurrent use.
type Locker struct {
	broker  *broker.Broker
	streams *stream.Client
	log     *slog.Logger
	// failedUpdates has the names of the streams whose last update has failed as its keys.
	failedUpdates sync.Map
}

// NewLocker returns a Locker. It does not contact NATS.
func NewLocker(b *broker.Broker, streams *stream.Client, log *slog.Logger) *Locker {
	return &Locker{broker: b, streams: streams, log: log}
}

// lock acquires the lock named key, and polls NATS until it is free or ctx ends. The lock is held until the caller
// calls unlock, but for at most 5 s. After an error, unlock is nil.
func (l *Locker) lock(ctx context.Context, key string) (unlock func(), err error) {
	kv, err := l.openLockBucket(ctx)
	if err != nil {
		return nil, err
	}
	revision, err := kv.Create(ctx, key, nil, jetstream.KeyTTL(lockTTL))
	for (errors.Is(err, jetstream.ErrKeyExists) || stream.HasErrorCode(err, stream.CodeConflictingWriteInProgress)) && ctx.Err() == nil {
		l.streams.Sleep(lockRetryDelay)
		revision, err = kv.Create(ctx, key, nil, jetstream.KeyTTL(lockTTL))
	}
	if err != nil {
		return nil, fmt.Errorf("acquiring lock %s: %w", key, cmp.Or(ctx.Err(), err))
	}
	return func() {
		// Use a new context, so that the lock is released even if the caller's context has expired.
		ctx, cancel := l.streams.WithTimeout(lockTTL)
		defer cancel()
		// The purge leaves a marker. It must expire, because the number of keys is not limited.
		if err := kv.Purge(ctx, key, jetstream.LastRevision(revision), jetstream.PurgeTTL(time.Second)); err != nil {
			l.log.Debug("failed to release lock; it will expire automatically", "key", key, "err", err)
		}
	}, nil
}

func (l *Locker) openLockBucket(ctx context.Context) (jetstream.KeyValue, error) {
	return l.openBucket(ctx, jetstream.KeyValueConfig{
		Bucket: lockBucket, Description: "natstomp locks, shared by all nodes", LimitMarkerTTL: time.Second, MaxBytes: 1 << 20, // Save raises the limit.
	})
}

// openBucket returns the bucket that config names, and creates it if it does not exist.
func (l *Locker) openBucket(ctx context.Context, config jetstream.KeyValueConfig) (jetstream.KeyValue, error) {
	kv, err := l.broker.JS.KeyValue(ctx, config.Bucket)
	if errors.Is(err, jetstream.ErrBucketNotFound) {
		if config.Replicas = l.broker.Replicas(); !l.broker.IsShared() {
			config.Storage = jetstream.MemoryStorage // No lock needs to survive a restart of a single node.
		}
		kv, err = l.broker.JS.CreateKeyValue(ctx, config)
	}
	if err != nil {
		return nil, fmt.Errorf("bucket %s: %w", config.Bucket, err)
	}
	return kv, nil
}
