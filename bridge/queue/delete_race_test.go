package queue_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// closedStreamErrors are the responses to CreateConsumer at different stages of a deletion.
var closedStreamErrors = map[string]*server.ApiError{
	"stream closed": server.NewJSStreamInvalidError(),
	"store closed":  server.NewJSConsumerCreateError(errors.New("error creating store for consumer")),
}

// closedStreamInjector makes one call of CreateConsumer fail as it does when another node is deleting the stream at
// that moment. The real race is too short for a test to hit reliably.
type closedStreamInjector struct {
	jetstream.JetStream
	nextErr atomic.Pointer[server.ApiError]
}

func (js *closedStreamInjector) installInConfig(cfg *bridge.Config) {
	js.JetStream, cfg.Broker.JS = cfg.Broker.JS, js
}

func (js *closedStreamInjector) CreateConsumer(ctx context.Context, stream string, cfg jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	if err := js.nextErr.Swap(nil); err != nil {
		return nil, &jetstream.APIError{Code: err.Code, ErrorCode: jetstream.ErrorCode(err.ErrCode), Description: err.Description}
	}
	return js.JetStream.CreateConsumer(ctx, stream, cfg)
}

// TestSendWhileStreamCloses checks that a SEND succeeds if the queue's stream is closed while the node creates the
// queue's consumer.
func TestSendWhileStreamCloses(t *testing.T) {
	t.Parallel()
	for name, closedErr := range closedStreamErrors {
		t.Run(name, func(t *testing.T) {
			var js closedStreamInjector
			node := bridgetest.NewNode(t, js.installInConfig)
			js.nextErr.Store(closedErr)
			node.MustSend("/queue/x", "1")
			if js.nextErr.Load() != nil {
				t.Error("the node did not create a consumer")
			}
		})
	}
}

// TestDeleteWhileStreamCloses checks that a node gives up deleting a queue with ErrInUse if another node is
// already deleting the stream.
func TestDeleteWhileStreamCloses(t *testing.T) {
	t.Parallel()
	for name, closedErr := range closedStreamErrors {
		t.Run(name, func(t *testing.T) {
			var js closedStreamInjector
			node := bridgetest.NewNode(t, js.installInConfig)
			consumer := bridgetest.NewConsumer(1)
			node.AckAllAndStop(node.Subscribe("/queue/x", consumer), consumer)
			js.nextErr.Store(closedErr)
			if err := node.Queues.Delete(node.Route("/queue/x", router.Subscribe)); !errors.Is(err, queue.ErrInUse) {
				t.Errorf("got %v, want %v", err, queue.ErrInUse)
			}
			if js.nextErr.Load() != nil {
				t.Error("the node did not try to lock the queue")
			}
		})
	}
}

// TestLateDiscoveryIsNoDataLoss lets a node discover a queue just after that node or another one has deleted it.
func TestLateDiscoveryIsNoDataLoss(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartNATS(t)
		deleter := bridgetest.NewNodeOnServer(t, srv, nil)
		for channel, node := range map[string]*bridgetest.Node{"same": deleter, "other": bridgetest.NewNodeOnServer(t, srv, nil)} {
			deleter.MustSend("/queue/"+channel, "1")
			info, err := node.Streams.StreamInfo(t.Context(), queue.StreamName(channel))
			if err := errors.Join(err, deleter.Queues.ExpireQueue(channel)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second)
			node.Queues.RegisterDiscovered(info)
			time.Sleep(2 * time.Minute)
			node.MustSend("/queue/"+channel, "2")
			if lostStreamCount := node.Stats().LostStreams; lostStreamCount > 0 {
				t.Errorf("%s node: %d streams count as lost", channel, lostStreamCount)
			}
		}
	})
}
