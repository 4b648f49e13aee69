package broker

import (
	"context"
	"hash/maphash"
	"sync"

	"github.com/nats-io/nats.go/jetstream"
)

// lockedJetStream wraps the JetStream API of the embedded server, for three purposes:
//   - It prevents a consumer from being created while its stream is being updated. In nats-server 2.15, these two
//     operations have a data race on the stream's configuration. No test can provoke it reliably.
//   - It waits until new streams and durable consumers are on disk, so that no message or position outlasts their
//     settings. It also waits before an update, because a sync makes the update safe against a power cut.
//   - It reports the deletion of a stream, so that the removal of its files is expected.
type lockedJetStream struct {
	jetstream.JetStream
	awaitDurable func(ctx context.Context, stream string) error
	afterDelete  func(stream string)
	hashSeed     maphash.Seed
	streamLocks  [64]sync.RWMutex // each stream uses the lock selected by a hash of its name
}

func newLockedJetStream(js jetstream.JetStream, awaitDurable func(context.Context, string) error, afterDelete func(string)) *lockedJetStream {
	return &lockedJetStream{JetStream: js, awaitDurable: awaitDurable, afterDelete: afterDelete, hashSeed: maphash.MakeSeed()}
}

func (s *lockedJetStream) lockFor(stream string) *sync.RWMutex {
	return &s.streamLocks[maphash.String(s.hashSeed, stream)%uint64(len(s.streamLocks))]
}

// CreateStream implements jetstream.JetStream.
func (s *lockedJetStream) CreateStream(ctx context.Context, cfg jetstream.StreamConfig) (jetstream.Stream, error) {
	st, err := s.JetStream.CreateStream(ctx, cfg)
	if err == nil {
		err = s.awaitDurable(ctx, cfg.Name)
	}
	return st, err
}

// UpdateStream implements jetstream.JetStream.
func (s *lockedJetStream) UpdateStream(ctx context.Context, cfg jetstream.StreamConfig) (jetstream.Stream, error) {
	lock := s.lockFor(cfg.Name)
	lock.Lock()
	defer lock.Unlock()
	if err := s.awaitDurable(ctx, cfg.Name); err != nil {
		return nil, err
	}
	st, err := s.JetStream.UpdateStream(ctx, cfg)
	if err == nil {
		err = s.awaitDurable(ctx, cfg.Name)
	}
	return st, err
}

// DeleteStream implements jetstream.JetStream.
func (s *lockedJetStream) DeleteStream(ctx context.Context, name string) error {
	err := s.JetStream.DeleteStream(ctx, name)
	if err == nil {
		s.afterDelete(name)
	}
	return err
}

// CreateConsumer implements jetstream.JetStream.
func (s *lockedJetStream) CreateConsumer(ctx context.Context, stream string, cfg jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	lock := s.lockFor(stream)
	lock.RLock()
	defer lock.RUnlock()
	c, err := s.JetStream.CreateConsumer(ctx, stream, cfg)
	if err == nil && cfg.Durable != "" && !cfg.MemoryStorage {
		err = s.awaitDurable(ctx, stream)
	}
	return c, err
}

// UpdateConsumer implements jetstream.JetStream.
func (s *lockedJetStream) UpdateConsumer(ctx context.Context, stream string, cfg jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	if !cfg.MemoryStorage {
		if err := s.awaitDurable(ctx, stream); err != nil {
			return nil, err
		}
	}
	return s.JetStream.UpdateConsumer(ctx, stream, cfg)
}
