package rpc_test

import (
	"log/slog"
	"maps"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
)

// startClusterNodes starts a NATS cluster with one node on each of its servers.
func startClusterNodes(t *testing.T, count int) (nodes []*testNode, servers []*server.Server) {
	t.Helper()
	r, err := router.New(router.DefaultConfig())
	if err != nil {
		t.Fatal(err)
	}
	for i := range count {
		opts := &server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT}
		opts.Cluster = server.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: server.RANDOM_PORT, PoolSize: -1}
		for _, earlier := range servers {
			opts.Routes = append(opts.Routes, server.RoutesFromStr("nats://"+earlier.ClusterAddr().String())...)
		}
		servers = append(servers, natstest.Start(t, opts))
		cfg := config.DefaultNATS()
		cfg.URL = servers[i].ClientURL()
		b, err := broker.Start(t.Context(), cfg, broker.Options{Logger: slog.New(slog.DiscardHandler), MaxPayload: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = b.Stop(poll.Timeout, broker.DeliveryWatermarks{}) })
		poll.True(t, "the node is connected", func() bool {
			return b.DataConn.IsConnected() && b.ControlConn.IsConnected() && b.WildcardConn.IsConnected()
		})
		nodes = append(nodes, startNode(t, b, r))
	}
	return nodes, servers
}

// expectOutcomes sends count requests at once, and checks that they all have the given outcome.
func (node *testNode) expectOutcomes(t *testing.T, destination string, count int, want rpc.Outcome) {
	t.Helper()
	recorder := newResponseRecorder(t)
	for i := range count {
		recorder.sendRequest(node, i, destination, 10*time.Second)
	}
	recorder.checkResponses(node, count)
	if got := recorder.countOutcomes(); !maps.Equal(got, map[rpc.Outcome]int{want: count}) {
		t.Fatalf("%s: got the outcomes %v, want only %q", destination, got, want)
	}
}

func TestWildcardSubscriptionOnAnotherServerIsNotAResponder(t *testing.T) {
	t.Parallel()
	nodes, servers := startClusterNodes(t, 3)
	requester := nodes[0]
	requests := make(chan *nats.Msg, 100)
	nodes[2].startResponder("stomp.query.stock", func(m *nats.Msg) {
		requests <- m
		_ = m.Respond(m.Data)
	})
	subscribe := func(conn *broker.Conn, subject string) {
		if _, err := conn.Subscribe(subject, func(*nats.Msg) {}); err != nil {
			t.Fatal(err)
		}
	}
	waitForSubscriptions := func(srv *server.Server, subject string, want int) {
		poll.Equal(t, "subscriptions that match "+subject, func() (any, any) { return srv.GlobalAccount().Interest(subject), want })
	}
	// Subscriptions reach another server in order. Once "last" has arrived, so have the requester's earlier
	// subscriptions.
	subscribe(requester.broker.DataConn, "last")
	waitForSubscriptions(servers[0], "stomp.query.stock", 1)
	waitForSubscriptions(servers[1], "last", 1)
	waitForSubscriptions(servers[2], "last", 1)
	subscribe(nodes[1].broker.WildcardConn, ">")
	subscribe(nodes[2].broker.WildcardConn, ">")
	waitForSubscriptions(servers[0], "anything", 2)
	requester.StopProbing()
	nodes[1].AnnounceWildcardSubscription()
	poll.True(t, "the announcement has arrived", requester.IsProbing)

	requester.expectOutcomes(t, "/query/missing", 20, rpc.NoResponder)
	requester.expectOutcomes(t, "/query/stock", 20, rpc.Replied)
	if len(requests) != 20 {
		t.Fatalf("the responder got %d messages, want the 20 requests and no probe", len(requests))
	}
	if m := <-requests; len(m.Header) > 0 || string(m.Data) != "0" {
		t.Errorf("the responder first got %q with the headers %v, want the first request unchanged", m.Data, m.Header)
	}
}

func TestNativeResponderWithALeadingWildcardReceivesRequests(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	node.AnnounceWildcardSubscription()
	node.startResponder("*.query.>", func(m *nats.Msg) { _ = m.Respond(m.Data) })
	node.expectOutcomes(t, "/query/stock", 3, rpc.Replied)
}

// TestWildcardSubscriptionDoesNotOvertakeRequests subscribes while requests that were not probed are still in flight.
func TestWildcardSubscriptionDoesNotOvertakeRequests(t *testing.T) {
	t.Parallel()
	const count = 1_000
	node, recorder := newTestNode(t), newResponseRecorder(t)
	node.StopProbing()
	for i := range count {
		recorder.sendRequest(node, i, "/query/missing", 10*time.Second)
	}
	node.AnnounceWildcardSubscription()
	if _, err := node.broker.WildcardConn.Subscribe(">", func(*nats.Msg) {}); err != nil {
		t.Fatal(err)
	}
	recorder.checkResponses(node, count)
	if got := recorder.countOutcomes(); got[rpc.NoResponder] != count {
		t.Errorf("got the outcomes %v, want only %q", got, rpc.NoResponder)
	}
}
