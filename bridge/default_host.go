package bridge

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// DefaultHostStreamName names an empty stream, whose metadata has the name by which clients know the default
	// virtual host. Only one node can create that stream, so all nodes agree on the name.
	DefaultHostStreamName  = "natstomp_default_host"
	defaultHostSubject     = "_natstomp.default_host"
	defaultHostMetadataKey = "natstomp_host"
)

// DefaultHostName returns the stored name of the default virtual host, or "" if there is none. It waits for NATS
// unless this node already knows the name.
func (b *Bridge) DefaultHostName() (string, error) {
	if name := b.defaultHostName.Load(); name != nil {
		return *name, nil
	}
	s, err := b.Streams.FindStream(DefaultHostStreamName)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("reading the name of the default virtual host: %w", err)
	}
	name := s.CachedInfo().Config.Metadata[defaultHostMetadataKey]
	if b.defaultHostName.Swap(&name) == nil {
		b.cfg.Logger.Info("the default virtual host has a stored name", "name", name, "advice", "to change it, set destinations.default_host")
	}
	return name, nil
}

// NameDefaultHost stores the name of the default virtual host unless it has one, and returns the stored name.
func (b *Bridge) NameDefaultHost(name string) (string, error) {
	if stored, err := b.DefaultHostName(); stored != "" || err != nil {
		return stored, err
	}
	err := b.Streams.Retry(func(ctx context.Context) error {
		_, err := b.cfg.Broker.JS.CreateStream(ctx, jetstream.StreamConfig{
			Name: DefaultHostStreamName, Description: "natstomp name of the default virtual host", Subjects: []string{defaultHostSubject},
			MaxBytes: 1 << 10, Replicas: b.cfg.Broker.Replicas(), Storage: b.cfg.Broker.Storage(),
			Metadata: map[string]string{defaultHostMetadataKey: name},
		})
		if errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
			_, err = b.Streams.StreamInfo(ctx, DefaultHostStreamName)
		}
		if errors.Is(err, jetstream.ErrStreamNotFound) { // Another node is still creating it.
			return stream.ErrStreamBeingDeleted
		}
		return err
	})
	if err != nil {
		return "", fmt.Errorf("storing the name of the default virtual host: %w", stream.WrapStorageError(err))
	}
	return b.DefaultHostName()
}

// ForgetDefaultHostName makes this node read the name again, because a restore may have replaced it.
func (b *Bridge) ForgetDefaultHostName() { b.defaultHostName.Store(nil) }
