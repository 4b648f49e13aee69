package bridgetest

import (
	"context"
	"log/slog"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/faultproxy"
	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
)

// ExternalNode is a bridge on an external NATS server. It connects through a proxy that can simulate network failures.
type ExternalNode struct {
	*Node
	Proxy *faultproxy.Proxy
}

// StartExternalNATS starts a JetStream server that listens on TCP.
func StartExternalNATS(t *testing.T) *server.Server {
	t.Helper()
	return StartNATSWith(t, server.Options{Host: "127.0.0.1", Port: -1})
}

// NewExternalNode starts a bridge that connects to srv through a proxy of its own.
func NewExternalNode(t *testing.T, srv *server.Server, configure func(*bridge.Config)) *ExternalNode {
	t.Helper()
	node := &ExternalNode{Node: &Node{T: t}, Proxy: faultproxy.Start(t, srv.Addr().String())}
	var err error
	if node.Router, err = router.New(config.DefaultDestinations()); err != nil {
		t.Fatal(err)
	}
	node.Conn, node.JS = natstest.Connect(t, srv.ClientURL())
	cfg := config.DefaultNATS()
	cfg.URL = node.Proxy.Addr()
	b, err := broker.Start(t.Context(), cfg, broker.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	node.Broker = b
	node.startBridge(configure)
	return node
}

// startBridge starts the bridge, and stops it when the test ends.
func (node *ExternalNode) startBridge(configure func(*bridge.Config)) {
	node.T.Helper()
	b := node.Broker
	cfg := bridge.Config{
		Broker: b, Router: node.Router,
		Logger:         slog.New(slog.DiscardHandler),
		PublishTimeout: poll.Timeout,
		RequestTimeout: 5 * time.Second,
		Queues:         config.Queues{DedupWindow: time.Minute},
		QueueSettings:  QueueSettingsWithMaxBytes(1 << 20),
	}
	if configure != nil {
		configure(&cfg)
	}
	node.Bridge = bridge.New(cfg)
	if err := node.Start(node.T.Context()); err != nil {
		node.T.Fatal(err)
	}
	b.OnReconnect(func(r broker.Role) { node.Streams.NotifyReconnect(r == broker.ControlRole) })
	for _, initStep := range []func(context.Context) error{b.ProbeJetStream, node.InitShared} {
		if err := initStep(node.T.Context()); err != nil {
			node.T.Fatal(err)
		}
	}
	node.T.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		node.Stop(ctx)
		if err := b.Stop(poll.Timeout, broker.DeliveryWatermarks{}); err != nil {
			node.T.Error(err)
		}
	})
}

// WaitDisconnected waits until all the bridge's connections have noticed the outage.
func (node *ExternalNode) WaitDisconnected() {
	node.T.Helper()
	poll.Equal(node.T, "connected", func() (got, want any) {
		return node.Broker.DataConn.IsConnected() || node.Broker.ControlConn.IsConnected() || node.Broker.WildcardConn.IsConnected(), false
	})
}

// SendNumberedMessages sends the numbers from nextNumber up to, but not including, end. It does not wait for the
// results.
func (node *ExternalNode) SendNumberedMessages(destination string, nextNumber, end int, results chan<- error) {
	node.T.Helper()
	for ; nextNumber < end; nextNumber++ {
		node.SendQueue(node.NewSend(destination, strconv.Itoa(nextNumber), bridge.SendOptions{}), func(err error) { results <- err })
	}
}

// ExpectSuccesses waits for count results and fails the test if any is an error.
func ExpectSuccesses(t *testing.T, results <-chan error, count int) {
	t.Helper()
	for range count {
		if err := AwaitResult(t, "a message", results); err != nil {
			t.Fatal(err)
		}
	}
}

// StoredBodies returns the bodies of a stream's messages in order.
func (node *ExternalNode) StoredBodies(stream string) (bodies []string) {
	node.T.Helper()
	st, err := node.JS.Stream(node.T.Context(), stream)
	if err != nil {
		node.T.Fatal(err)
	}
	state := st.CachedInfo().State
	for seq := state.FirstSeq; seq <= state.LastSeq && state.Msgs > 0; seq++ {
		m, err := st.GetMsg(node.T.Context(), seq)
		if err != nil {
			node.T.Fatal(err)
		}
		bodies = append(bodies, string(m.Data))
	}
	return bodies
}

// WaitForStoredCount waits until the stream holds count messages.
func (node *ExternalNode) WaitForStoredCount(stream string, count uint64) {
	node.T.Helper()
	poll.Equal(node.T, "messages stored", func() (got, want any) {
		st, err := node.JS.Stream(node.T.Context(), stream)
		if err != nil {
			return err, count
		}
		return st.CachedInfo().State.Msgs, count
	})
}
