package queue_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

// closedStreamInjector makes one call of CreateConsumer fail as it does when another node is deleting the stream at
// that moment. The real race is too short for a test to hit reliably.
type closedStreamInjector struct {
	jetstream.JetStream
	failNextCall atomic.Bool
}

func (js *closedStreamInjector) installInConfig(cfg *bridge.Config) {
	js.JetStream, cfg.Broker.JS = cfg.Broker.JS, js
}

func (js *closedStreamInjector) CreateConsumer(ctx context.Context, stream string, cfg jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	if js.failNextCall.Swap(false) {
		err := server.NewJSStreamInvalidError()
		return nil, &jetstream.APIError{Code: err.Code, ErrorCode: jetstream.ErrorCode(err.ErrCode), Description: err.Description}
	}
	return js.JetStream.CreateConsumer(ctx, stream, cfg)
}

// TestSendWhileStreamCloses checks that a SEND succeeds if the queue's stream is closed while the node creates the
// queue's consumer.
func TestSendWhileStreamCloses(t *testing.T) {
	t.Parallel()
	var js closedStreamInjector
	node := bridgetest.NewNode(t, js.installInConfig)
	js.failNextCall.Store(true)
	node.MustSend("/queue/x", "1")
	if js.failNextCall.Load() {
		t.Error("the node did not create a consumer")
	}
}

// TestDeleteWhileStreamCloses checks that a node gives up deleting a queue with ErrInUse if another node is
// already deleting the stream.
func TestDeleteWhileStreamCloses(t *testing.T) {
	t.Parallel()
	var js closedStreamInjector
	node := bridgetest.NewNode(t, js.installInConfig)
	consumer := bridgetest.NewConsumer(1)
	node.AckAllAndStop(node.Subscribe("/queue/x", consumer), consumer)
	js.failNextCall.Store(true)
	if err := node.Queues.Delete(node.Route("/queue/x", router.Subscribe)); !errors.Is(err, queue.ErrInUse) {
		t.Errorf("got %v, want %v", err, queue.ErrInUse)
	}
	if js.failNextCall.Load() {
		t.Error("the node did not try to lock the queue")
	}
}
