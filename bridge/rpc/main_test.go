package rpc_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/goleak"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/brokertest"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, natstest.KnownLeaks...) }

// testNode is a started Node with its own embedded NATS server.
type testNode struct {
	*rpc.Node
	t      testing.TB
	broker *broker.Broker
	nc     *nats.Conn // a connection on which the node neither sends nor receives requests
	js     jetstream.JetStream
	router *router.Router
}

func newTestNode(t testing.TB) *testNode {
	t.Helper()
	b := brokertest.Start(t, config.DurabilityMemory)
	r, err := router.New(config.DefaultDestinations())
	if err != nil {
		t.Fatal(err)
	}
	return startNode(t, b, r)
}

// startNode starts a node on an existing broker.
func startNode(t testing.TB, b *broker.Broker, r *router.Router) *testNode {
	t.Helper()
	node := &testNode{t: t, broker: b, nc: b.ControlConn.Conn, js: b.JS, router: r}
	node.Node = rpc.New(rpc.Config{Broker: b, Router: r, Logger: slog.New(slog.DiscardHandler), MaxReplyTimeout: 30 * time.Second})
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(node.Stop)
	node.flush()
	return node
}

// addNode starts another node on the same NATS server.
func (node *testNode) addNode() *testNode {
	node.t.Helper()
	return startNode(node.t, node.broker, node.router)
}

// flush waits until the server has registered the node's subscriptions, so that other connections can publish to them.
func (node *testNode) flush() {
	node.t.Helper()
	ctx, cancel := context.WithTimeout(node.t.Context(), poll.Timeout)
	defer cancel()
	if err := node.broker.DataConn.FlushWithContext(ctx); err != nil {
		node.t.Fatal(err)
	}
}

func (node *testNode) parseRoute(destination string, use router.Use) router.Route {
	node.t.Helper()
	r, err := node.router.Parse(destination, use)
	if err != nil {
		node.t.Fatal(err)
	}
	return r
}

// sendToAddress sends a message to a reply address through this node.
func (node *testNode) sendToAddress(address, body string) {
	node.t.Helper()
	m, err := node.NewAddressMessage(strings.TrimPrefix(address, "/reply/"), nil, []byte(body))
	if err == nil && m.Subject != "" && !node.DeliverLocally(&m) {
		err = node.broker.DataConn.PublishMsg(&m)
	}
	if err != nil {
		node.t.Errorf("%s: %v", address, err)
	}
}

func header(name, value string) frame.Header {
	return frame.Header{Name: []byte(name), Value: []byte(value)}
}

// subscribe creates a native subscription and waits until the server has registered it.
func (node *testNode) subscribe(subject string) *nats.Subscription {
	node.t.Helper()
	sub, err := node.nc.SubscribeSync(subject)
	if err == nil {
		err = node.nc.Flush()
	}
	if err != nil {
		node.t.Fatal(err)
	}
	return sub
}

// recordingReceiver is a Receiver that collects its messages.
type recordingReceiver struct{ messages chan string }

func newRecordingReceiver() *recordingReceiver { return &recordingReceiver{make(chan string, 10_000)} }

func (r *recordingReceiver) DeliverTopic(frameTail []byte, _ bool, _ string) bool {
	r.messages <- string(frameTail)
	return true
}

// nextMessage waits for the next message and returns it.
func (r *recordingReceiver) nextMessage(t *testing.T) string {
	t.Helper()
	select {
	case frameText := <-r.messages:
		return frameText
	case <-time.After(poll.Timeout):
		t.Fatal("no message")
		return ""
	}
}
