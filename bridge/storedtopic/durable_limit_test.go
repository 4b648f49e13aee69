package storedtopic_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

// hookedJetStream calls beforeCreate for CreateConsumer, and beforeList for ListConsumers.
type hookedJetStream struct {
	jetstream.JetStream
	beforeCreate func() error
	beforeList   func()
}

func (js *hookedJetStream) CreateConsumer(ctx context.Context, stream string, cfg jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	if err := js.beforeCreate(); err != nil {
		return nil, err
	}
	return js.JetStream.CreateConsumer(ctx, stream, cfg)
}

func (js *hookedJetStream) Stream(ctx context.Context, name string) (jetstream.Stream, error) {
	s, err := js.JetStream.Stream(ctx, name)
	return hookedStream{s, js.beforeList}, err
}

type hookedStream struct {
	jetstream.Stream
	beforeList func()
}

func (s hookedStream) ListConsumers(ctx context.Context) jetstream.ConsumerInfoLister {
	s.beforeList()
	return s.Stream.ListConsumers(ctx)
}

// TestRetriedCreationKeepsItsPlace has a user with a share of one create two durable subscriptions. The first creation
// times out, and is retried while the second is in flight.
func TestRetriedCreationKeepsItsPlace(t *testing.T) {
	t.Parallel()
	var js hookedJetStream
	node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), func(cfg *bridge.Config) {
		cfg.Limits.Durables, cfg.Limits.UserShare = 2, 0.5
		js.JetStream, cfg.Broker.JS = cfg.Broker.JS, &js
	})
	subscribe := func(name string) error {
		consumer := bridgetest.NewConsumer(1)
		sub, err := node.TrySubscribeDurable("/topic-store/a", storedtopic.DurableID{Owner: "eve", Name: name}, nil, consumer)
		if err == nil {
			sub.Stop(consumer.TakeUnacked)
		}
		return err
	}
	secondIsListing, firstIsDone, secondResult := make(chan error), make(chan struct{}), make(chan error, 1)
	var hasFailed, hasListed atomic.Bool
	js.beforeCreate = func() error {
		if hasFailed.Swap(true) {
			return nil
		}
		go func() { secondResult <- subscribe("second") }()
		_ = bridgetest.AwaitResult(t, "the second creation's listing", secondIsListing) // The channel is only closed.
		return nats.ErrTimeout
	}
	js.beforeList = func() {
		if !hasListed.Swap(true) {
			close(secondIsListing)
			<-firstIsDone
		}
	}
	if err := subscribe("first"); err != nil {
		t.Errorf("first creation: %v", err)
	}
	close(firstIsDone)
	if err := bridgetest.AwaitResult(t, "the second creation", secondResult); !errors.Is(err, share.ErrDurables) {
		t.Errorf("second creation: got %v, want %v", err, share.ErrDurables)
	}
}
