package rpc_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/config"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/goleak"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// patience is how long a test waits for what must happen at once; only a failing one waits that long.
const patience = 20 * time.Second

// rig is a node on a real server of its own.
type rig struct {
	*rpc.Node
	t      testing.TB
	nats   *broker.Broker
	nc     *nats.Conn // another one than the node's
	js     jetstream.JetStream
	router *router.Router
}

func newRig(t testing.TB) *rig {
	t.Helper()
	cfg := config.DefaultNATS()
	cfg.Embedded.StoreDir, cfg.Embedded.Listen, cfg.Embedded.Durability = t.TempDir(), "off", config.DurabilityMemory
	b, err := broker.Start(t.Context(), cfg, broker.Options{Logger: slog.New(slog.DiscardHandler), MaxPayload: 2 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Stop(patience, broker.Marks{}); err != nil {
			t.Error(err)
		}
	})
	r, err := router.New(router.DefaultConfig())
	if err != nil {
		t.Fatal(err)
	}
	return newNode(t, b, r)
}

// newNode is one of several nodes on one NATS.
func newNode(t testing.TB, b *broker.Broker, r *router.Router) *rig {
	t.Helper()
	g := &rig{t: t, nats: b, nc: b.Wide.Conn, js: b.JS, router: r}
	g.Node = rpc.New(rpc.Config{Broker: b, Router: r, Logger: slog.New(slog.DiscardHandler), Timeout: 30 * time.Second})
	if err := g.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(g.Stop)
	g.known()
	return g
}

// second is another node on the same NATS.
func (g *rig) second() *rig {
	g.t.Helper()
	return newNode(g.t, g.nats, g.router)
}

// known waits until NATS knows the node's subscriptions: others than the node itself may publish to them next.
func (g *rig) known() {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(g.t.Context(), patience)
	defer cancel()
	if err := g.nats.Data.FlushWithContext(ctx); err != nil {
		g.t.Fatal(err)
	}
}

func (g *rig) route(destination string, use router.Use) router.Route {
	g.t.Helper()
	r, err := g.router.Parse(destination, use)
	if err != nil {
		g.t.Fatal(err)
	}
	return r
}

// toAddress sends to a reply address through the node.
func (g *rig) toAddress(address, body string) {
	g.t.Helper()
	m, err := g.ToAddress(strings.TrimPrefix(address, "/reply/"), nil, []byte(body))
	if err == nil && m.Subject != "" {
		err = g.nats.Data.PublishMsg(&m)
	}
	if err != nil {
		g.t.Errorf("%s: %v", address, err)
	}
}

func header(name, value string) frame.Header {
	return frame.Header{Name: []byte(name), Value: []byte(value)}
}

// subscribe is a native subscription that NATS knows.
func (g *rig) subscribe(subject string) *nats.Subscription {
	g.t.Helper()
	sub, err := g.nc.SubscribeSync(subject)
	if err == nil {
		err = g.nc.Flush()
	}
	if err != nil {
		g.t.Fatal(err)
	}
	return sub
}

// listener is a Receiver that keeps what it gets.
type listener struct{ got chan string }

func newListener() *listener { return &listener{make(chan string, 10_000)} }

func (l *listener) DeliverTopic(tail []byte, _ bool, _ string) bool {
	l.got <- string(tail)
	return true
}

// next is the next message.
func (l *listener) next(t *testing.T) string {
	t.Helper()
	select {
	case tail := <-l.got:
		return tail
	case <-time.After(patience):
		t.Fatal("no message")
		return ""
	}
}
