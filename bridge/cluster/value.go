package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

// lockRoomBytes is the part of the bucket that the values leave free for locks.
const lockRoomBytes = 256 << 10

// ErrValueChanged means that another node has saved a value since it was loaded.
var ErrValueChanged = errors.New("another node has changed the value")

// Load returns a value that the nodes keep beside their locks, and its revision. Both are zero if there is none.
// A replica that is behind may respond.
func (l *Locker) Load(ctx context.Context, key string) (value []byte, revision uint64, _ error) {
	kv, err := l.openLockBucket(ctx)
	if err != nil {
		return nil, 0, err
	}
	entry, err := kv.Get(ctx, key)
	if errors.Is(err, jetstream.ErrKeyNotFound) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, fmt.Errorf("reading %s: %w", key, err)
	}
	return entry.Value(), entry.Revision(), nil
}

// Save replaces the value that Load has returned with revision. It returns ErrValueChanged if another node was faster.
// The value must fit into one NATS message. The bucket grows as needed.
func (l *Locker) Save(ctx context.Context, key string, value []byte, revision uint64) error {
	kv, err := l.openLockBucket(ctx)
	if err != nil {
		return err
	}
	growErr := l.growLockBucket(ctx, len(value)) // The value may fit even if that fails.
	_, err = kv.Update(ctx, key, value, revision)
	if errors.Is(err, jetstream.ErrKeyExists) || stream.HasErrorCode(err, stream.CodeConflictingWriteInProgress) {
		return ErrValueChanged
	}
	if err != nil {
		return fmt.Errorf("writing %s: %w", key, cmp.Or(growErr, err))
	}
	return nil
}

// growLockBucket makes room for a value beside the one that it replaces, because JetStream can count both.
func (l *Locker) growLockBucket(ctx context.Context, valueBytes int) error {
	const name = "KV_" + lockBucket
	info, err := l.streams.StreamInfo(ctx, name)
	if err != nil {
		return err
	}
	neededBytes := int64(info.State.Bytes) + int64(valueBytes) + lockRoomBytes
	if !stream.IsLower(info.Config.MaxBytes, neededBytes) {
		return nil
	}
	_, err = l.UpdateStream(ctx, name, func(_ *jetstream.StreamInfo, cfg *jetstream.StreamConfig) error {
		cfg.MaxBytes = max(cfg.MaxBytes, 2*neededBytes)
		return nil
	})
	return err
}
