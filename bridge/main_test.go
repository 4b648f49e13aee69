package bridge_test

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/goleak"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// shortPollInterval replaces the bridge's polling intervals in tests that wait for them.
const shortPollInterval = 20 * time.Millisecond

// defaultAckTimeoutPolicy is a policy that checks a subscription's unacked messages once a second and requeues them
// without a delay.
var defaultAckTimeoutPolicy = stream.AckTimeoutPolicy{CheckInterval: time.Second, RedeliveryDelay: func(stream.Delivery) time.Duration { return 0 }}

// testNode is a started Bridge on a real NATS server, with a native client of the same server.
type testNode struct {
	*bridge.Bridge
	t          testing.TB
	nc         *nats.Conn // a native client
	js         jetstream.JetStream
	broker     *broker.Broker // the bridge's connections
	router     *router.Router
	stopBridge func() map[string]uint64 // stops the bridge and returns the result of Bridge.Stop; also runs when the test ends
}

// newTestNode starts a bridge on a new in-process server. If configure is not nil, it may modify the configuration.
func newTestNode(t testing.TB, configure func(*bridge.Config)) *testNode {
	t.Helper()
	return newNodeOnServer(t, startNATS(t), configure)
}

// newNodeOnServer starts a bridge on an existing in-process server, which several bridges may share.
func newNodeOnServer(t testing.TB, srv *server.Server, configure func(*bridge.Config)) *testNode {
	t.Helper()
	nc, _ := natstest.Connect(t, "", nats.InProcessServer(srv))
	return startBridge(t, nc, inProcessBroker(t, srv), configure)
}

// startBridge starts a bridge on the given broker. nc is a native client of the same server.
func startBridge(t testing.TB, nc *nats.Conn, b *broker.Broker, configure func(*bridge.Config)) *testNode {
	t.Helper()
	node := &testNode{t: t, nc: nc, broker: b}
	var err error
	if node.js, err = jetstream.New(node.nc); err != nil {
		t.Fatal(err)
	}
	cfg := bridge.Config{
		Broker:         node.broker,
		Logger:         slog.New(slog.DiscardHandler),
		PublishTimeout: poll.Timeout,
		Queues:         config.Queues{DedupWindow: time.Minute},
	}
	if configure != nil {
		configure(&cfg)
	}
	if cfg.Router == nil {
		if cfg.Router, err = router.New(config.DefaultDestinations()); err != nil {
			t.Fatal(err)
		}
	}
	node.router = cfg.Router
	node.Bridge = bridge.New(cfg)
	if err := node.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	node.stopBridge = sync.OnceValue(func() map[string]uint64 {
		ctx, cancel := context.WithTimeout(context.Background(), poll.Timeout)
		defer cancel()
		return node.Stop(ctx).MaxDeliveredSeqByStream
	})
	t.Cleanup(func() { node.stopBridge() })
	return node
}

// inProcessBroker returns a Broker that is connected to an in-process server.
func inProcessBroker(t testing.TB, srv nats.InProcessConnProvider) *broker.Broker {
	t.Helper()
	b := &broker.Broker{DataConn: connectInProcess(t, srv), ControlConn: connectInProcess(t, srv), WildcardConn: connectInProcess(t, srv)}
	var err error
	if b.JS, err = jetstream.New(b.ControlConn.Conn); err != nil {
		t.Fatal(err)
	}
	return b
}

// connectInProcess opens one of a Broker's connections.
func connectInProcess(t testing.TB, srv nats.InProcessConnProvider) *broker.Conn {
	t.Helper()
	nc, err := nats.Connect("", nats.InProcessServer(srv), nats.Timeout(poll.Timeout))
	if err != nil {
		t.Fatal(err)
	}
	c, err := broker.NewConn(nc, poll.Timeout)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// startNATS starts a JetStream server without a network port.
func startNATS(t testing.TB) *server.Server {
	t.Helper()
	return startNATSWith(t, server.Options{DontListen: true, MaxPayload: 2 << 20})
}

// startNATSWith starts a JetStream server with the given options, and stops it when the test ends.
func startNATSWith(t testing.TB, opts server.Options) *server.Server {
	t.Helper()
	opts.JetStream = true
	return natstest.Start(t, &opts)
}

func (node *testNode) route(destination string, use router.Use) router.Route {
	node.t.Helper()
	r, err := node.router.Parse(destination, use)
	if err != nil {
		node.t.Fatal(err)
	}
	return r
}

// awaitResult waits for the result of an asynchronous operation.
func awaitResult(t testing.TB, operation string, result <-chan error) error {
	t.Helper()
	select {
	case err := <-result:
		return err
	case <-time.After(poll.Timeout):
		t.Fatalf("%s: no result", operation)
		return nil
	}
}

// send stores one message and waits for the PubAck.
func (node *testNode) send(destination, body string, headers ...frame.Header) error {
	node.t.Helper()
	result := make(chan error, 1)
	node.SendQueue(node.newSend(destination, body, bridge.SendOptions{}, headers...), func(err error) { result <- err })
	return awaitResult(node.t, "SendQueue", result)
}

func (node *testNode) newSend(destination, body string, opts bridge.SendOptions, headers ...frame.Header) bridge.Send {
	node.t.Helper()
	return bridge.Send{Route: node.route(destination, router.Send), Headers: headers, Body: []byte(body), Options: opts}
}

func header(name, value string) frame.Header {
	return frame.Header{Name: []byte(name), Value: []byte(value)}
}

// newPeerNode starts another bridge on the same NATS server.
func (node *testNode) newPeerNode() *testNode {
	node.t.Helper()
	peerNode := &testNode{t: node.t, nc: node.nc, js: node.js, broker: inProcessBroker(node.t, node.nc.Opts.InProcessServer), router: node.router}
	peerNode.Bridge = bridge.New(bridge.Config{
		Broker: peerNode.broker, Router: node.router,
		Logger: slog.New(slog.DiscardHandler), PublishTimeout: poll.Timeout, RequestTimeout: 30 * time.Second,
		Queues: config.Queues{DedupWindow: time.Minute},
	})
	if err := peerNode.Start(node.t.Context()); err != nil {
		node.t.Fatal(err)
	}
	node.t.Cleanup(func() { peerNode.Stop(node.t.Context()) })
	return peerNode
}

// subscribeConsumer subscribes to an arbitrary JetStream consumer as if it belonged to a queue.
func (node *testNode) subscribeConsumer(streamName, name string, maxUnacked int, r stream.Receiver) (*stream.Subscription, error) {
	deliveryOpts := message.DeliveryOptions{Version: frame.V12, Destination: "/queue/x"}
	ackTimeoutPolicy := stream.AckTimeoutPolicy{CheckInterval: time.Second, RedeliveryDelay: func(stream.Delivery) time.Duration { return 0 }}
	consumer := stream.NewStream(node.Streams, streamName).NewConsumer(name, jetstream.ConsumerConfig{AckWait: node.broker.AckWait()}, stream.ErrNoStream)
	return consumer.Subscribe(stream.SubscribeOptions{DeliveryOptions: deliveryOpts, MaxOutstanding: maxUnacked, AckTimeout: ackTimeoutPolicy}, r)
}

// storeOnce stores messages in a queue unless an earlier call used the same id. The done callback reports whether the
// id had been used before.
func (node *testNode) storeOnce(id string, sends []bridge.Send, done func(isDuplicate bool, err error)) {
	batch, err := node.NewBatch(sends, time.Now())
	if err != nil {
		done(false, err)
		return
	}
	batch.Stream.PublishWindow.Acquire(len(batch.Messages)+1, 0)
	batch.Stream.PublishOnce(time.Now(), []string{id}, time.Minute, 0, func(err error) { done(errors.Is(err, stream.ErrDuplicate), err) }, batch.Messages...)
}

// publishTopic publishes to a topic with a new Sender.
func (node *testNode) publishTopic(route router.Route, headers []frame.Header, body []byte, senderConnID string) error {
	return node.Topics.NewSender().SendTopic(route, headers, body, senderConnID, nil)
}
