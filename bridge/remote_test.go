package bridge_test

import (
	"context"
	"log/slog"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/faultproxy"
)

// remote is a bridge on an external NATS with a link of its own.
type remote struct {
	*rig
	link   *faultproxy.Proxy
	broker *broker.Broker
}

// externalServer is a server on TCP with JetStream.
func externalServer(t *testing.T) *server.Server {
	t.Helper()
	return runNATS(t, server.Options{Host: "127.0.0.1", Port: -1})
}

// newRemote starts a bridge on srv.
func newRemote(t *testing.T, srv *server.Server, change func(*bridge.Config)) *remote {
	t.Helper()
	n := &remote{rig: &rig{t: t}, link: faultproxy.Start(t, srv.Addr().String())}
	var err error
	if n.router, err = router.New(router.DefaultConfig()); err != nil {
		t.Fatal(err)
	}
	if n.nc, err = nats.Connect(srv.ClientURL()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.nc.Close)
	if n.js, err = jetstream.New(n.nc); err != nil {
		t.Fatal(err)
	}
	cfg := broker.DefaultConfig()
	cfg.URL = n.link.Addr()
	b, err := broker.Start(t.Context(), cfg, broker.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	n.broker = b
	n.run(change)
	return n
}

// run starts the bridge, which ends with the test.
func (n *remote) run(change func(*bridge.Config)) {
	n.t.Helper()
	b := n.broker
	cfg := bridge.Config{
		Broker: b, Router: n.router,
		Logger:         slog.New(slog.DiscardHandler),
		PublishTimeout: patience,
		RequestTimeout: 5 * time.Second,
		Queues:         bridge.QueueConfig{DedupWindow: time.Minute, Settings: size(1 << 20)},
	}
	if change != nil {
		change(&cfg)
	}
	n.Bridge = bridge.New(cfg)
	if err := n.Start(n.t.Context()); err != nil {
		n.t.Fatal(err)
	}
	b.OnLink(func(r broker.Role) { n.Streams.LinkUp(r == broker.ControlRole) })
	for _, join := range []func(context.Context) error{b.Join, n.Join} {
		if err := join(n.t.Context()); err != nil {
			n.t.Fatal(err)
		}
	}
	n.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		n.Stop(ctx)
		if err := b.Stop(patience, broker.Marks{}); err != nil {
			n.t.Error(err)
		}
	})
}

// noticed waits until all connections know that the link is down.
func (n *remote) noticed() {
	n.t.Helper()
	eventually(n.t, "connected", func() (got, want any) {
		return n.broker.Data.IsConnected() || n.broker.Control.IsConnected() || n.broker.Wide.IsConnected(), false
	})
}

// begin stores messages i to j-1 and does not wait.
func (n *remote) begin(destination string, i, j int, results chan<- error) {
	n.t.Helper()
	for ; i < j; i++ {
		n.SendQueue(n.message(destination, strconv.Itoa(i), bridge.SendOptions{}), func(err error) { results <- err })
	}
}

// all waits for so many results, none of which may be an error.
func all(t *testing.T, results <-chan error, count int) {
	t.Helper()
	for range count {
		if err := outcome(t, "a message", results); err != nil {
			t.Fatal(err)
		}
	}
}

// bodies are the messages of a stream, in order.
func (n *remote) bodies(stream string) (list []string) {
	n.t.Helper()
	s, err := n.js.Stream(n.t.Context(), stream)
	if err != nil {
		n.t.Fatal(err)
	}
	state := s.CachedInfo().State
	for seq := state.FirstSeq; seq <= state.LastSeq && state.Msgs > 0; seq++ {
		m, err := s.GetMsg(n.t.Context(), seq)
		if err != nil {
			n.t.Fatal(err)
		}
		list = append(list, string(m.Data))
	}
	return list
}

// inOrder fails the test unless the stream has each of 0 to count-1 once, in order.
func (n *remote) inOrder(stream string, count int) {
	n.t.Helper()
	got := n.bodies(stream)
	if len(got) != count {
		n.t.Errorf("%d messages stored, want %d", len(got), count)
	}
	for i, body := range got {
		if body != strconv.Itoa(i) {
			n.t.Fatalf("message %d is %s", i, body)
		}
	}
}

// stored waits until the stream has so many messages.
func (n *remote) stored(stream string, count uint64) {
	n.t.Helper()
	eventually(n.t, "messages stored", func() (got, want any) {
		s, err := n.js.Stream(n.t.Context(), stream)
		if err != nil {
			return err, count
		}
		return s.CachedInfo().State.Msgs, count
	})
}
