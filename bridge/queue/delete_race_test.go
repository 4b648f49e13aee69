package queue_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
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

// deletionHook calls a function before each deletion of a stream.
type deletionHook struct {
	consumerLookupHook
	before func()
}

func (js *deletionHook) DeleteStream(ctx context.Context, name string) error {
	js.before()
	return js.JetStream.DeleteStream(ctx, name)
}

// TestDeletionSparesLateMessages checks that a message that arrives after the first check keeps an empty queue from
// being deleted. It also checks that the queue stops accepting messages before the deletion, unless the embedded server
// has no port through which one could arrive.
func TestDeletionSparesLateMessages(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, listen, configFile string
		hasPort                  bool
	}{
		{"no port", "off", "", false},
		{"direct port", "127.0.0.1:0", "", true},
		{"WebSocket port", "off", `websocket { host: "127.0.0.1", port: -1, no_tls: true }`, true},
		{"MQTT port", "off", `server_name: test, mqtt { host: "127.0.0.1", port: -1 }`, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			var js deletionHook
			b := startEmbedded(t, tt.listen, tt.configFile)
			nc, _ := natstest.Connect(t, "", nats.InProcessServer(b.EmbeddedServer()))
			node := bridgetest.StartBridge(t, nc, b, func(cfg *bridge.Config) { js.JetStream, cfg.Broker.JS = cfg.Broker.JS, &js })
			js.before = func() {
				if _, err := js.StreamNameBySubject(t.Context(), "stomp.queue.empty"); (err != nil) != tt.hasPort {
					t.Errorf("looking up the queue's subject just before the deletion: got the error %v", err)
				}
			}
			late, empty := node.Route("/queue/late", router.Subscribe), node.Route("/queue/empty", router.Subscribe)
			if err := errors.Join(node.Queues.Ensure(late, ""), node.Queues.Ensure(empty, ""), node.Queues.Delete(empty)); err != nil {
				t.Fatal(err)
			}
			js.next.Store(new(func() { node.MustSend("/queue/late", "1") }))
			if err := node.Queues.Delete(late); !errors.Is(err, queue.ErrInUse) {
				t.Fatalf("got %v, want %v", err, queue.ErrInUse)
			}
			consumer := bridgetest.NewConsumer(1)
			defer node.AckAllAndStop(node.Subscribe("/queue/late", consumer), consumer)
			if _, body := consumer.NextMessage(t); body != "1" {
				t.Errorf("got %q, want the late message", body)
			}
		})
	}
}

// startEmbedded starts the embedded server of a single node. configFile is the text of its configuration file.
func startEmbedded(t *testing.T, listen, configFile string) *broker.Broker {
	t.Helper()
	cfg := config.DefaultNATS()
	cfg.Embedded.StoreDir = natstest.StoreDir(t)
	cfg.Embedded.Listen = listen
	if configFile != "" {
		cfg.Embedded.ConfigFile = filepath.Join(t.TempDir(), "nats.conf")
		if err := os.WriteFile(cfg.Embedded.ConfigFile, []byte(configFile), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	b, err := broker.Start(t.Context(), cfg, broker.Options{Logger: slog.New(slog.DiscardHandler), MaxPayload: 2 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Stop(poll.Timeout, broker.DeliveryWatermarks{}); err != nil {
			t.Error(err)
		}
	})
	return b
}
