package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

// ErrValueChanged means that another node has saved a value since it was loaded.
var ErrValueChanged = errors.New("another node has changed the value")

// Load returns a small value that the nodes keep beside their locks, and its revision. Both are zero if there is none.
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
func (l *Locker) Save(ctx context.Context, key string, value []byte, revision uint64) error {
	kv, err := l.openLockBucket(ctx)
	if err != nil {
		return err
	}
	_, err = kv.Update(ctx, key, value, revision)
	if errors.Is(err, jetstream.ErrKeyExists) || stream.HasErrorCode(err, stream.CodeConflictingWriteInProgress) {
		return ErrValueChanged
	}
	if err != nil {
		return fmt.Errorf("writing %s: %w", key, err)
	}
	return nil
}
