package cluster_test

import (
	"bytes"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"go.uber.org/goleak"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, natstest.KnownLeaks...) }

// startNode starts a node that handles "echo" requests with handler.
func startNode(t *testing.T, srv *server.Server, handler cluster.Handler) (*cluster.Group, *broker.Conn) {
	t.Helper()
	return startNamedNode(t, srv, "", handler)
}

// startNamedNode is like startNode, but sets the node's name.
func startNamedNode(t *testing.T, srv *server.Server, name string, handler cluster.Handler) (*cluster.Group, *broker.Conn) {
	t.Helper()
	nc, _ := natstest.Connect(t, "", nats.InProcessServer(srv))
	c, err := broker.NewConn(nc, poll.Timeout)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	g := cluster.NewGroup(c, name, slog.New(slog.DiscardHandler), map[string]cluster.Handler{"echo": handler})
	g.SetHeartbeatInterval(time.Hour) // Nodes must find each other without waiting for a periodic heartbeat.
	if err := g.Start(); err != nil {
		t.Fatal(err)
	}
	return g, c
}

// requestEcho sends an "echo" request to all nodes and returns the names of those that responded and those that did
// not.
func requestEcho(t *testing.T, g *cluster.Group, request []byte) (respondingNodes, unresponsiveNodes []string) {
	t.Helper()
	responses, unresponsiveNodes, err := g.RequestAll(t.Context(), "echo", request)
	if err != nil {
		t.Fatal(err)
	}
	for _, response := range responses {
		if !bytes.Equal(response.Data, request) {
			t.Errorf("%s: got %d bytes, want the %d of the request", response.Node, len(response.Data), len(request))
		}
		respondingNodes = append(respondingNodes, response.Node)
	}
	return respondingNodes, unresponsiveNodes
}

func echo(request []byte) []byte { return bytes.Clone(request) }

// waitForResponses repeats a request until exactly the expected nodes respond and fail to respond. A new node is only
// known after its first heartbeat has arrived.
func waitForResponses(t *testing.T, g *cluster.Group, request []byte, wantResponded, wantUnresponsive []string) {
	t.Helper()
	slices.Sort(wantResponded)
	poll.Equal(t, "responding and unresponsive nodes", func() (got, want any) {
		responded, unresponsive := requestEcho(t, g, request)
		return [][]string{responded, unresponsive}, [][]string{wantResponded, wantUnresponsive}
	})
}

// TestRequestAll checks that the response of every node arrives, even if it is split into several messages.
func TestRequestAll(t *testing.T) {
	t.Parallel()
	srv, _ := natstest.InProcess(t)
	firstNode, _ := startNode(t, srv, echo)
	defer firstNode.Stop()
	firstNode.SetResponseTimeout(poll.Timeout)
	secondNode, _ := startNode(t, srv, echo)
	defer secondNode.Stop()
	for _, size := range []int{1, 900 << 10} {
		waitForResponses(t, firstNode, bytes.Repeat([]byte("x"), size), []string{firstNode.Name(), secondNode.Name()}, nil)
	}
}

// TestUnresponsiveNodeIsReported checks that a node that does not respond is reported until it stops.
func TestUnresponsiveNodeIsReported(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv, _ := natstest.InProcess(t)
		first, _ := startNode(t, srv, echo)
		defer first.Stop()
		second, _ := startNode(t, srv, func([]byte) []byte { return nil })
		waitForResponses(t, first, []byte("x"), []string{first.Name()}, []string{second.Name()})
		second.Stop()
		waitForResponses(t, first, []byte("y"), []string{first.Name()}, nil)
	})
}

// TestKilledNodeIsNotReported checks that a node whose connection closes without a leave message is not reported as
// unresponsive.
func TestKilledNodeIsNotReported(t *testing.T) {
	t.Parallel()
	srv, _ := natstest.InProcess(t)
	first, _ := startNode(t, srv, echo)
	defer first.Stop()
	first.SetResponseTimeout(poll.Timeout)
	second, conn := startNode(t, srv, echo)
	defer second.Stop()
	waitForResponses(t, first, []byte("x"), []string{first.Name(), second.Name()}, nil)
	conn.Close()
	poll.True(t, "the server has removed the subscriptions", func() bool {
		return !srv.GlobalAccount().SubscriptionInterest("_natstomp.nodes.name." + second.Name())
	})
	responded, unresponsive := requestEcho(t, first, []byte("x"))
	if !slices.Equal(responded, []string{first.Name()}) || len(unresponsive) > 0 {
		t.Errorf("got responses from %v and none from %v, want only the first node", responded, unresponsive)
	}
}

// TestRestartedNodeDiscoversOthers restarts a crashed node under its old name, as in a cluster. The other node still
// knows that name, but must respond to the announcement anyway.
func TestRestartedNodeDiscoversOthers(t *testing.T) {
	t.Parallel()
	srv, _ := natstest.InProcess(t)
	first, _ := startNamedNode(t, srv, "first", echo)
	defer first.Stop()
	crashed, conn := startNamedNode(t, srv, "second", echo)
	defer crashed.Stop()
	poll.True(t, "the nodes know each other", func() bool { return first.IsKnown("second") && crashed.IsKnown("first") })
	conn.Close()
	restarted, _ := startNamedNode(t, srv, "second", echo)
	defer restarted.Stop()
	poll.True(t, "the restarted node knows the first", func() bool { return restarted.IsKnown("first") })
}

// TestRespondingNodeBecomesKnown checks that a response replaces a heartbeat that was lost.
func TestRespondingNodeBecomesKnown(t *testing.T) {
	t.Parallel()
	srv, _ := natstest.InProcess(t)
	otherResponded := make(chan struct{})
	g, conn := startNode(t, srv, func(request []byte) []byte { <-otherResponded; return echo(request) })
	defer g.Stop()
	g.SetResponseTimeout(poll.Timeout)
	_, err := conn.Subscribe("_natstomp.nodes.ask.echo", func(m *nats.Msg) {
		defer close(otherResponded)
		if err := m.RespondMsg(&nats.Msg{Header: nats.Header{"Natstomp-Node": {"other"}}, Data: m.Data}); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	if requestEcho(t, g, []byte("x")); !g.IsKnown("other") {
		t.Error("the node that responded is still unknown")
	}
}

// TestMessageWithoutReplyIsIgnored checks that a PubAck is not taken for a request. Any NATS client can have one sent
// to any subject.
func TestMessageWithoutReplyIsIgnored(t *testing.T) {
	srv, _ := natstest.InProcess(t)
	g, c := startNode(t, srv, func(request []byte) []byte {
		if string(request) != "request" {
			t.Errorf("the handler got %q", request)
		}
		return echo(request)
	})
	defer g.Stop()
	if err := c.Publish("_natstomp.nodes.ask.echo", []byte(`{"stream":"S","seq":1}`)); err != nil {
		t.Fatal(err)
	}
	requestEcho(t, g, []byte("request"))
}
