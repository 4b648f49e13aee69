package bridge_test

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

// externalNode is a bridge on an external NATS server. It connects through a proxy that can simulate network failures.
type externalNode struct {
	*testNode
	proxy *faultproxy.Proxy
}

// startExternalNATS starts a JetStream server that listens on TCP.
func startExternalNATS(t *testing.T) *server.Server {
	t.Helper()
	return startNATSWith(t, server.Options{Host: "127.0.0.1", Port: -1})
}

// newExternalNode starts a bridge that connects to srv through a proxy of its own.
func newExternalNode(t *testing.T, srv *server.Server, configure func(*bridge.Config)) *externalNode {
	t.Helper()
	node := &externalNode{testNode: &testNode{t: t}, proxy: faultproxy.Start(t, srv.Addr().String())}
	var err error
	if node.router, err = router.New(config.DefaultDestinations()); err != nil {
		t.Fatal(err)
	}
	node.nc, node.js = natstest.Connect(t, srv.ClientURL())
	cfg := config.DefaultNATS()
	cfg.URL = node.proxy.Addr()
	b, err := broker.Start(t.Context(), cfg, broker.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	node.broker = b
	node.startBridge(configure)
	return node
}

// startBridge starts the bridge, and stops it when the test ends.
func (node *externalNode) startBridge(configure func(*bridge.Config)) {
	node.t.Helper()
	b := node.broker
	cfg := bridge.Config{
		Broker: b, Router: node.router,
		Logger:         slog.New(slog.DiscardHandler),
		PublishTimeout: poll.Timeout,
		RequestTimeout: 5 * time.Second,
		Queues:         config.Queues{DedupWindow: time.Minute},
		QueueSettings:  queueSettingsWithMaxBytes(1 << 20),
	}
	if configure != nil {
		configure(&cfg)
	}
	node.Bridge = bridge.New(cfg)
	if err := node.Start(node.t.Context()); err != nil {
		node.t.Fatal(err)
	}
	b.OnReconnect(func(r broker.Role) { node.Streams.NotifyReconnect(r == broker.ControlRole) })
	for _, initStep := range []func(context.Context) error{b.ProbeJetStream, node.InitShared} {
		if err := initStep(node.t.Context()); err != nil {
			node.t.Fatal(err)
		}
	}
	node.t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		node.Stop(ctx)
		if err := b.Stop(poll.Timeout, broker.DeliveryWatermarks{}); err != nil {
			node.t.Error(err)
		}
	})
}

// waitDisconnected waits until all the bridge's connections have noticed the outage.
func (node *externalNode) waitDisconnected() {
	node.t.Helper()
	poll.Equal(node.t, "connected", func() (got, want any) {
		return node.broker.DataConn.IsConnected() || node.broker.ControlConn.IsConnected() || node.broker.WildcardConn.IsConnected(), false
	})
}

// sendNumberedMessages sends the numbers from nextNumber up to, but not including, end. It does not wait for the
// results.
func (node *externalNode) sendNumberedMessages(destination string, nextNumber, end int, results chan<- error) {
	node.t.Helper()
	for ; nextNumber < end; nextNumber++ {
		node.SendQueue(node.newSend(destination, strconv.Itoa(nextNumber), bridge.SendOptions{}), func(err error) { results <- err })
	}
}

// expectSuccesses waits for count results and fails the test if any is an error.
func expectSuccesses(t *testing.T, results <-chan error, count int) {
	t.Helper()
	for range count {
		if err := awaitResult(t, "a message", results); err != nil {
			t.Fatal(err)
		}
	}
}

// storedBodies returns the bodies of a stream's messages in order.
func (node *externalNode) storedBodies(stream string) (bodies []string) {
	node.t.Helper()
	st, err := node.js.Stream(node.t.Context(), stream)
	if err != nil {
		node.t.Fatal(err)
	}
	state := st.CachedInfo().State
	for seq := state.FirstSeq; seq <= state.LastSeq && state.Msgs > 0; seq++ {
		m, err := st.GetMsg(node.t.Context(), seq)
		if err != nil {
			node.t.Fatal(err)
		}
		bodies = append(bodies, string(m.Data))
	}
	return bodies
}

// expectStoredInOrder checks that the stream holds exactly the numbers 0 to count-1, in order.
func (node *externalNode) expectStoredInOrder(stream string, count int) {
	node.t.Helper()
	got := node.storedBodies(stream)
	if len(got) != count {
		node.t.Errorf("%d messages stored, want %d", len(got), count)
	}
	for i, body := range got {
		if body != strconv.Itoa(i) {
			node.t.Fatalf("message %d is %s", i, body)
		}
	}
}

// waitForStoredCount waits until the stream holds count messages.
func (node *externalNode) waitForStoredCount(stream string, count uint64) {
	node.t.Helper()
	poll.Equal(node.t, "messages stored", func() (got, want any) {
		st, err := node.js.Stream(node.t.Context(), stream)
		if err != nil {
			return err, count
		}
		return st.CachedInfo().State.Msgs, count
	})
}

// TestRetryAfterLateReconnectNotification covers a call that starts after a reconnect, but before its notification.
func TestRetryAfterLateReconnectNotification(t *testing.T) {
	t.Parallel()
	node := newExternalNode(t, startExternalNATS(t), nil)
	attemptCount := 0
	err := node.Streams.Retry(func(ctx context.Context) error {
		attemptCount++
		if attemptCount > 1 {
			return nil
		}
		node.Streams.NotifyReconnect(true)
		<-ctx.Done()
		return ctx.Err()
	})
	if err != nil || attemptCount != 2 {
		t.Errorf("got error %v after %d attempts, want success after 2", err, attemptCount)
	}
}
