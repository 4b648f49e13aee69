package bridge_test

import (
	"context"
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
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience is how long a test waits for what must happen at once; only a failing one waits that long.
const patience = 20 * time.Second

// testNode is a started Bridge on a real NATS server, with a native client of the same server.
type testNode struct {
	*bridge.Bridge
	t      testing.TB
	nc     *nats.Conn // a native client
	js     jetstream.JetStream
	broker *broker.Broker // the bridge's connections
	router *router.Router
	stop   func() map[string]uint64 // stops the bridge and returns its watermarks; also runs when the test ends
}

// newTestNode starts a bridge on a new in-process server. If configure is not nil, it may modify the configuration.
func newTestNode(t testing.TB, configure func(*bridge.Config)) *testNode {
	t.Helper()
	return newNodeOn(t, startNATS(t), configure)
}

// newNodeOn starts a bridge on an existing in-process server, which several bridges may share.
func newNodeOn(t testing.TB, srv *server.Server, configure func(*bridge.Config)) *testNode {
	t.Helper()
	nc, err := nats.Connect("", nats.InProcessServer(srv))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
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
		PublishTimeout: patience,
		Queues:         bridge.QueueConfig{DedupWindow: time.Minute},
		Store:          bridge.StoreConfig{Subjects: "stomp.store.>"},
	}
	if configure != nil {
		configure(&cfg)
	}
	if cfg.Router == nil {
		if cfg.Router, err = router.New(router.DefaultConfig()); err != nil {
			t.Fatal(err)
		}
	}
	node.router = cfg.Router
	node.Bridge = bridge.New(cfg)
	if err := node.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	node.stop = sync.OnceValue(func() map[string]uint64 {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		return node.Stop(ctx)
	})
	t.Cleanup(func() { node.stop() })
	return node
}

// inProcessBroker returns a Broker that is connected to an in-process server.
func inProcessBroker(t testing.TB, srv nats.InProcessConnProvider) *broker.Broker {
	t.Helper()
	b := &broker.Broker{Data: connectInProcess(t, srv), Control: connectInProcess(t, srv), Wide: connectInProcess(t, srv)}
	var err error
	if b.JS, err = jetstream.New(b.Control.Conn); err != nil {
		t.Fatal(err)
	}
	return b
}

// connectInProcess opens one of a Broker's connections.
func connectInProcess(t testing.TB, srv nats.InProcessConnProvider) *broker.Conn {
	t.Helper()
	nc, err := nats.Connect("", nats.InProcessServer(srv))
	if err != nil {
		t.Fatal(err)
	}
	c, err := broker.NewConn(nc, patience)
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
	opts.JetStream, opts.StoreDir, opts.NoSigs, opts.NoLog = true, t.TempDir(), true, true
	srv, err := server.NewServer(&opts)
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	t.Cleanup(func() { srv.Shutdown(); srv.WaitForShutdown() })
	if !srv.ReadyForConnections(patience) {
		t.Fatal("NATS is not ready")
	}
	return srv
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
	case <-time.After(patience):
		t.Fatalf("%s: no result", operation)
		return nil
	}
}

// send stores one message and waits for the PubAck.
func (node *testNode) send(destination, body string, headers ...frame.Header) error {
	node.t.Helper()
	c := make(chan error, 1)
	node.SendQueue(node.newSend(destination, body, bridge.SendOptions{}, headers...), func(err error) { c <- err })
	return awaitResult(node.t, "SendQueue", c)
}

func (node *testNode) newSend(destination, body string, opts bridge.SendOptions, headers ...frame.Header) bridge.Send {
	node.t.Helper()
	return bridge.Send{Route: node.route(destination, router.Send), Headers: headers, Body: []byte(body), Options: opts}
}

func header(name, value string) frame.Header {
	return frame.Header{Name: []byte(name), Value: []byte(value)}
}

// eventually waits until got is want.
func eventually(t testing.TB, what string, f func() (got, want any)) {
	t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(2 * time.Millisecond) {
		got, want := f()
		if got == want {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s: got %v, want %v", what, got, want)
		}
	}
}

// newPeer starts another bridge on the same NATS server.
func (node *testNode) newPeer() *testNode {
	node.t.Helper()
	peer := &testNode{t: node.t, nc: node.nc, js: node.js, broker: inProcessBroker(node.t, node.nc.Opts.InProcessServer), router: node.router}
	peer.Bridge = bridge.New(bridge.Config{
		Broker: peer.broker, Router: node.router,
		Logger: slog.New(slog.DiscardHandler), PublishTimeout: patience, RequestTimeout: 30 * time.Second,
		Queues: bridge.QueueConfig{DedupWindow: time.Minute},
	})
	if err := peer.Start(node.t.Context()); err != nil {
		node.t.Fatal(err)
	}
	node.t.Cleanup(func() { peer.Stop(node.t.Context()) })
	return peer
}
