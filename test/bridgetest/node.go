package bridgetest

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
)

// ShortPollInterval replaces the bridge's polling intervals in tests that wait for them.
const ShortPollInterval = 20 * time.Millisecond

// DefaultAckTimeoutPolicy is a policy that checks a subscription's unacked messages once a second and requeues them
// without a delay.
var DefaultAckTimeoutPolicy = stream.AckTimeoutPolicy{CheckInterval: time.Second, RedeliveryDelay: func(stream.Delivery) time.Duration { return 0 }}

// Node is a started Bridge on a real NATS server, with a native client of the same server.
type Node struct {
	*bridge.Bridge
	T          testing.TB
	Conn       *nats.Conn // a native client
	JS         jetstream.JetStream
	Broker     *broker.Broker // the bridge's connections
	Router     *router.Router
	StopBridge func() map[string]uint64 // stops the bridge and returns the result of Bridge.Stop; also runs when the test ends
}

// NewNode starts a bridge on a new in-process server. If configure is not nil, it may modify the configuration.
func NewNode(t testing.TB, configure func(*bridge.Config)) *Node {
	t.Helper()
	return NewNodeOnServer(t, StartNATS(t), configure)
}

// NewNodeOnServer starts a bridge on an existing in-process server, which several bridges may share.
func NewNodeOnServer(t testing.TB, srv *server.Server, configure func(*bridge.Config)) *Node {
	t.Helper()
	nc, _ := natstest.Connect(t, "", nats.InProcessServer(srv))
	return StartBridge(t, nc, InProcessBroker(t, srv), configure)
}

// StartBridge starts a bridge on the given broker. nc is a native client of the same server.
func StartBridge(t testing.TB, nc *nats.Conn, b *broker.Broker, configure func(*bridge.Config)) *Node {
	t.Helper()
	node := &Node{T: t, Conn: nc, Broker: b}
	var err error
	if node.JS, err = jetstream.New(node.Conn); err != nil {
		t.Fatal(err)
	}
	cfg := bridge.Config{
		Broker:         node.Broker,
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
	node.Router = cfg.Router
	node.Bridge = bridge.New(cfg)
	if err := node.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	node.StopBridge = sync.OnceValue(func() map[string]uint64 {
		ctx, cancel := context.WithTimeout(context.Background(), poll.Timeout)
		defer cancel()
		return node.Stop(ctx).MaxDeliveredSeqByStream
	})
	t.Cleanup(func() { node.StopBridge() })
	return node
}

// InProcessBroker returns a Broker that is connected to an in-process server.
func InProcessBroker(t testing.TB, srv nats.InProcessConnProvider) *broker.Broker {
	t.Helper()
	b := &broker.Broker{DataConn: ConnectInProcess(t, srv), ControlConn: ConnectInProcess(t, srv), WildcardConn: ConnectInProcess(t, srv)}
	var err error
	if b.JS, err = jetstream.New(b.ControlConn.Conn); err != nil {
		t.Fatal(err)
	}
	return b
}

// ConnectInProcess opens one of a Broker's connections.
func ConnectInProcess(t testing.TB, srv nats.InProcessConnProvider) *broker.Conn {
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

// StartNATS starts a JetStream server without a network port.
func StartNATS(t testing.TB) *server.Server {
	t.Helper()
	return StartNATSWith(t, server.Options{DontListen: true, MaxPayload: 2 << 20})
}

// StartNATSWith starts a JetStream server with the given options, and stops it when the test ends.
func StartNATSWith(t testing.TB, opts server.Options) *server.Server {
	t.Helper()
	opts.JetStream = true
	return natstest.Start(t, &opts)
}

// Route parses a destination.
func (node *Node) Route(destination string, use router.Use) router.Route {
	node.T.Helper()
	r, err := node.Router.Parse(destination, use)
	if err != nil {
		node.T.Fatal(err)
	}
	return r
}

// AwaitResult waits for the result of an asynchronous operation.
func AwaitResult(t testing.TB, operation string, result <-chan error) error {
	t.Helper()
	select {
	case err := <-result:
		return err
	case <-time.After(poll.Timeout):
		t.Fatalf("%s: no result", operation)
		return nil
	}
}

// Send stores one message and waits for the PubAck.
func (node *Node) Send(destination, body string, headers ...frame.Header) error {
	node.T.Helper()
	result := make(chan error, 1)
	node.SendQueue(node.NewSend(destination, body, bridge.SendOptions{}, headers...), func(err error) { result <- err })
	return AwaitResult(node.T, "SendQueue", result)
}

// NewSend returns a SEND to a destination.
func (node *Node) NewSend(destination, body string, opts bridge.SendOptions, headers ...frame.Header) bridge.Send {
	node.T.Helper()
	return bridge.Send{Route: node.Route(destination, router.Send), Headers: headers, Body: []byte(body), Options: opts}
}

// Header returns a frame header.
func Header(name, value string) frame.Header {
	return frame.Header{Name: []byte(name), Value: []byte(value)}
}

// NewPeerNode starts another bridge on the same NATS server.
func (node *Node) NewPeerNode() *Node {
	node.T.Helper()
	peerNode := &Node{T: node.T, Conn: node.Conn, JS: node.JS, Broker: InProcessBroker(node.T, node.Conn.Opts.InProcessServer), Router: node.Router}
	peerNode.Bridge = bridge.New(bridge.Config{
		Broker: peerNode.Broker, Router: node.Router,
		Logger: slog.New(slog.DiscardHandler), PublishTimeout: poll.Timeout, RequestTimeout: 30 * time.Second,
		Queues: config.Queues{DedupWindow: time.Minute},
	})
	if err := peerNode.Start(node.T.Context()); err != nil {
		node.T.Fatal(err)
	}
	node.T.Cleanup(func() { peerNode.Stop(node.T.Context()) })
	return peerNode
}

// PublishTopic publishes to a topic with a new Sender.
func (node *Node) PublishTopic(route router.Route, headers []frame.Header, body []byte, senderConnID string) error {
	return node.Topics.NewSender().SendTopic(route, headers, body, senderConnID, nil)
}
