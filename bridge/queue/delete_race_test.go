package queue_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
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

func (js *closedStreamInjector) CreateConsumer(ctx context.Context, streamName string, cfg jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	if err := js.nextErr.Swap(nil); err != nil {
		return nil, &jetstream.APIError{Code: err.Code, ErrorCode: jetstream.ErrorCode(err.ErrCode), Description: err.Description}
	}
	return js.JetStream.CreateConsumer(ctx, streamName, cfg)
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

// slowDeleter makes DeleteStream take two seconds, with the stream gone after the first. It counts the calls of
// CreateStream that could overlap with a deletion.
type slowDeleter struct {
	jetstream.JetStream
	hasFiles            atomic.Bool
	unsafeCreationCount atomic.Int32
}

func (js *slowDeleter) CreateStream(ctx context.Context, cfg jetstream.StreamConfig) (jetstream.Stream, error) {
	if cfg.Name == queue.StreamName("x") && js.hasFiles.Swap(true) {
		js.unsafeCreationCount.Add(1)
	}
	return js.JetStream.CreateStream(ctx, cfg)
}

func (js *slowDeleter) DeleteStream(ctx context.Context, name string) error {
	time.Sleep(time.Second)
	err := js.JetStream.DeleteStream(ctx, name)
	time.Sleep(time.Second)
	js.hasFiles.Store(false)
	return err
}

// TestCreationNeverOverlapsDeletion checks that a node asks NATS to create a queue's stream only when no deletion can
// be in progress. NATS would remove the files of the new stream.
func TestCreationNeverOverlapsDeletion(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		var js slowDeleter
		node := bridgetest.NewNode(t, func(cfg *bridge.Config) { js.JetStream, cfg.Broker.JS = cfg.Broker.JS, &js })
		st, _, err := node.Queues.StreamForSend(node.Route("/queue/x", router.Subscribe), "", nil)
		if err != nil {
			t.Fatal(err)
		}
		ensureExists := func(when string) {
			if err := st.EnsureExists(t.Context()); err != nil || js.unsafeCreationCount.Swap(0) > 0 {
				t.Errorf("%s: failed or created the stream too early; error: %v", when, err)
			}
		}
		st.ExpectDeletion() // The node now knows as little as one that has never used the queue.
		ensureExists("before the deletion")

		result := make(chan error, 1)
		go func() { result <- node.Queues.ExpireQueue("x") }()
		time.Sleep(time.Second / 2)
		ensureExists("during the deletion")
		if err := <-result; err != nil {
			t.Error(err)
		}
	})
}

// consumerLookupHook calls a function before the next lookup of a consumer.
type consumerLookupHook struct {
	jetstream.JetStream
	next atomic.Pointer[func()]
}

func (js *consumerLookupHook) Consumer(ctx context.Context, streamName, name string) (jetstream.Consumer, error) {
	if f := js.next.Swap(nil); f != nil {
		(*f)()
	}
	return js.JetStream.Consumer(ctx, streamName, name)
}

// TestReplacedConsumerFlagsLatestMessage stores a message and deletes the consumer between a node's lookups of the
// stream and of the consumer. The old consumer may have delivered that message.
func TestReplacedConsumerFlagsLatestMessage(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		var js consumerLookupHook
		node := bridgetest.NewNode(t, func(cfg *bridge.Config) { js.JetStream, cfg.Broker.JS = cfg.Broker.JS, &js })
		st, _, err := node.Queues.StreamForSend(node.Route("/queue/x", router.Subscribe), "", nil)
		if err != nil {
			t.Fatal(err)
		}
		js.next.Store(new(func() {
			err = errors.Join(node.Send("/queue/x", "1"), js.DeleteConsumer(t.Context(), st.Name, stream.DurableName))
		}))
		if ensureErr := st.EnsureExists(t.Context()); ensureErr != nil || err != nil {
			t.Fatal(ensureErr, err)
		}
		consumer := bridgetest.NewConsumer(1)
		defer node.AckAllAndStop(node.Subscribe("/queue/x", consumer), consumer)
		if got := <-consumer.ReceivedFrames; !strings.Contains(got, "redelivered:true") {
			t.Errorf("got %q, want a redelivery", got)
		}
	})
}
