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

// rig is a bridge on a real server of its own.
type rig struct {
	*bridge.Bridge
	t      testing.TB
	nc     *nats.Conn // a native client
	js     jetstream.JetStream
	nats   *broker.Broker // the bridge's
	router *router.Router
	end    func() map[string]uint64 // ends the bridge, at the latest with the test, and returns its marks
}

func newRig(t testing.TB, change func(*bridge.Config)) *rig {
	t.Helper()
	return newNode(t, startNATS(t), change)
}

// newNode is one of several bridges on one server.
func newNode(t testing.TB, srv *server.Server, change func(*bridge.Config)) *rig {
	t.Helper()
	nc, err := nats.Connect("", nats.InProcessServer(srv))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return startBridge(t, nc, inProcess(t, srv), change)
}

// startBridge starts a bridge on a NATS, to which nc is a native client.
func startBridge(t testing.TB, nc *nats.Conn, on *broker.Broker, change func(*bridge.Config)) *rig {
	t.Helper()
	g := &rig{t: t, nc: nc, nats: on}
	var err error
	if g.js, err = jetstream.New(g.nc); err != nil {
		t.Fatal(err)
	}
	cfg := bridge.Config{
		Broker:         g.nats,
		Logger:         slog.New(slog.DiscardHandler),
		PublishTimeout: patience,
		Queues:         bridge.QueueConfig{DedupWindow: time.Minute},
		Store:          bridge.StoreConfig{Subjects: "stomp.store.>"},
	}
	if change != nil {
		change(&cfg)
	}
	if cfg.Router == nil {
		if cfg.Router, err = router.New(router.DefaultConfig()); err != nil {
			t.Fatal(err)
		}
	}
	g.router = cfg.Router
	g.Bridge = bridge.New(cfg)
	if err := g.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	g.end = sync.OnceValue(func() map[string]uint64 {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		return g.Stop(ctx)
	})
	t.Cleanup(func() { g.end() })
	return g
}

// inProcess is what a bridge needs to know of a server in this process.
func inProcess(t testing.TB, srv nats.InProcessConnProvider) *broker.Broker {
	t.Helper()
	b := &broker.Broker{Data: connect(t, srv), Control: connect(t, srv), Wide: connect(t, srv)}
	var err error
	if b.JS, err = jetstream.New(b.Control.Conn); err != nil {
		t.Fatal(err)
	}
	return b
}

// connect is one connection of a bridge.
func connect(t testing.TB, srv nats.InProcessConnProvider) *broker.Conn {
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

// startNATS is a server in this process only, with JetStream.
func startNATS(t testing.TB) *server.Server {
	t.Helper()
	return runNATS(t, server.Options{DontListen: true, MaxPayload: 2 << 20})
}

// runNATS starts a server with JetStream until the test's end.
func runNATS(t testing.TB, o server.Options) *server.Server {
	t.Helper()
	o.JetStream, o.StoreDir, o.NoSigs, o.NoLog = true, t.TempDir(), true, true
	srv, err := server.NewServer(&o)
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

func (g *rig) route(destination string, use router.Use) router.Route {
	g.t.Helper()
	r, err := g.router.Parse(destination, use)
	if err != nil {
		g.t.Fatal(err)
	}
	return r
}

// outcome waits for a done function's result.
func outcome(t testing.TB, what string, c <-chan error) error {
	t.Helper()
	select {
	case err := <-c:
		return err
	case <-time.After(patience):
		t.Fatalf("%s: no answer", what)
		return nil
	}
}

// send stores one message and waits for the PubAck.
func (g *rig) send(destination, body string, headers ...frame.Header) error {
	g.t.Helper()
	c := make(chan error, 1)
	g.SendQueue(g.message(destination, body, bridge.SendOptions{}, headers...), func(err error) { c <- err })
	return outcome(g.t, "SendQueue", c)
}

func (g *rig) message(destination, body string, o bridge.SendOptions, headers ...frame.Header) bridge.Send {
	g.t.Helper()
	return bridge.Send{Route: g.route(destination, router.Send), Headers: headers, Body: []byte(body), Options: o}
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

// second is another node on the same NATS.
func (g *rig) second() *rig {
	g.t.Helper()
	n := &rig{t: g.t, nc: g.nc, js: g.js, nats: inProcess(g.t, g.nc.Opts.InProcessServer), router: g.router}
	n.Bridge = bridge.New(bridge.Config{
		Broker: n.nats, Router: g.router,
		Logger: slog.New(slog.DiscardHandler), PublishTimeout: patience, RequestTimeout: 30 * time.Second,
		Queues: bridge.QueueConfig{DedupWindow: time.Minute},
	})
	if err := n.Start(g.t.Context()); err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { n.Stop(g.t.Context()) })
	return n
}
