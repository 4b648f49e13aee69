package external_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// startWithOrders starts a cluster whose queue "orders" has three blocks. The Raft logs of the given nodes no longer
// have the messages.
func startWithOrders(t *testing.T, victims ...int) []*testserver.Server {
	t.Helper()
	nodes := testserver.StartCluster(t)
	fillOrders(t, nodes[0], 2*ordersCount)
	for _, i := range victims {
		saveSnapshot(t, nodes[i])
	}
	return nodes
}

func removeBlock(t *testing.T, srv *testserver.Server, number int) {
	t.Helper()
	if err := os.Remove(ordersPath(srv, fmt.Sprintf("msgs/%d.blk", number))); err != nil {
		t.Fatal(err)
	}
}

func stopNode(t *testing.T, srv *testserver.Server) {
	t.Helper()
	if err := srv.Stop(); err != nil {
		t.Fatal(err)
	}
}

// startWithHeldReplica is like startWithOrders, but the third node has crashed and lost a block. The second is down.
func startWithHeldReplica(t *testing.T, lostBlock int) []*testserver.Server {
	t.Helper()
	nodes := startWithOrders(t, 2)
	nodes[2].Kill()
	removeBlock(t, nodes[2], lostBlock)
	stopNode(t, nodes[1]) // With two witnesses, the node would exit.
	restartNodes(t, nodes[2])
	testserver.WaitUntilReady(t, nodes[2])
	return nodes
}

// consumeOrders consumes the queue "orders", and expects every message of startWithOrders.
func consumeOrders(t *testing.T, srv *testserver.Server) {
	t.Helper()
	testserver.WaitUntilReady(t, srv)
	_, js := connectNative(t, srv.NATSURL)
	poll.Until(t, func() error {
		consumer, err := js.Consumer(t.Context(), rig.QueueStream("orders"), "stomp")
		if err == nil && consumer.CachedInfo().Cluster.Leader == "" {
			err = errors.New("the consumer has no leader")
		}
		return err
	})
	c := rig.Connect(t, srv.TCPAddr)
	c.Publish("/queue/orders", "end")
	c.SendCommand("SUBSCRIBE", "id", "1", "destination", "/queue/orders")
	missing := map[string]bool{}
	for seq := range 2 * ordersCount {
		missing[strconv.Itoa(seq+1)] = true
	}
	for isAtEnd := false; len(missing) > 0; {
		if isAtEnd && len(missing) > 1 { // One message can be waiting for its redelivery.
			t.Fatalf("%d messages are lost", len(missing))
		}
		m := c.ExpectFrame("MESSAGE")
		delete(missing, m.Get("x-seq"))
		isAtEnd = isAtEnd || string(m.Body) == "end"
	}
}

// extendLogs adds entries to the Raft logs of the queue "orders" and of its consumer.
func extendLogs(t *testing.T, srv *testserver.Server) {
	t.Helper()
	c := rig.Connect(t, srv.TCPAddr)
	c.PublishWithReceipt("/queue/orders", "later")
	c.SendCommand("SUBSCRIBE", "id", "1", "destination", "/queue/orders", "ack", "client", "prefetch-count", "1")
	c.ExpectFrame("MESSAGE")
	c.SendWithReceipt("DISCONNECT")
}

// TestCrashedNodeRefusesLeadership hands a queue and its consumer over to a node that lacks a block.
func TestCrashedNodeRefusesLeadership(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := startWithHeldReplica(t, 1)
	nc, _ := connectNative(t, nodes[0].NATSURL)
	name := rig.QueueStream("orders")
	for _, subject := range []string{"STREAM.LEADER.STEPDOWN." + name, "CONSUMER.LEADER.STEPDOWN." + name + ".stomp"} {
		poll.Until(t, func() error {
			m, err := nc.Request("$JS.API."+subject, []byte(`{"placement":{"preferred":"node-3"}}`), nats.DefaultTimeout)
			if err == nil && strings.Contains(string(m.Data), "already leader") {
				t.Fatalf("the damaged node leads: %s", m.Data)
			}
			if err == nil && !strings.Contains(string(m.Data), `"success":true`) {
				err = fmt.Errorf("got %s", m.Data)
			}
			return err
		})
	}
	consumeOrders(t, nodes[2])
}

// TestCrashedNodeReadsFromLeader browses a queue on a node that lacks a block.
func TestCrashedNodeReadsFromLeader(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := startWithHeldReplica(t, 2)
	nc, _ := connectNative(t, nodes[2].NATSURL)
	poll.True(t, "the damaged replica responds to reads", func() bool {
		request := fmt.Appendf(nil, `{"seq": %d}`, ordersCount)
		m, err := nc.Request("$JS.API.DIRECT.GET."+rig.QueueStream("orders"), request, nats.DefaultTimeout)
		return err == nil && m.Header.Get("Status") == "404"
	})
	c := rig.Connect(t, nodes[2].TCPAddr)
	c.SendCommand("SUBSCRIBE", "id", "1", "destination", "/queue/orders", "browser", "true")
	for seq := range 2 * ordersCount {
		if got := c.ExpectFrame("MESSAGE").Get("x-seq"); got != strconv.Itoa(seq+1) {
			t.Fatalf("got message %s, want %d", got, seq+1)
		}
	}
}

// TestReplayAvoidsCrashedNode replays a stored topic of which one of two running nodes lacks a block. JetStream chooses
// the replica for each replay at random.
func TestReplayAvoidsCrashedNode(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t)
	c := rig.Connect(t, nodes[0].TCPAddr)
	for range 2 * ordersCount {
		c.SendFrame(rig.Send("/topic-store/orders", strings.Repeat("x", 10_000)))
	}
	c.SendWithReceipt("DISCONNECT")
	saveSnapshot(t, nodes[2])
	nodes[2].Kill()
	if err := os.Remove(filepath.Join(natstest.StreamDir(nodes[2].StoreDir(), "STORE"), "msgs", "2.blk")); err != nil {
		t.Fatal(err)
	}
	stopNode(t, nodes[1]) // With two witnesses, the node would exit.
	restartNodes(t, nodes[2])
	testserver.WaitUntilReady(t, nodes[0], nodes[2])
	seq := strconv.Itoa(ordersCount)
	for i := range 12 {
		c := rig.Connect(t, nodes[i%2*2].TCPAddr)
		c.SendCommand("SUBSCRIBE", "id", "1", "destination", "/topic-store/orders", "x-start", "seq:"+seq, "x-limit", "1")
		if got := c.ExpectFrame("MESSAGE").Get("x-seq"); got != seq {
			t.Fatalf("got message %s, want %s", got, seq)
		}
	}
}

// TestCrashedNodeHasLongestLog starts a node that lacks a block together with one that Raft cannot elect.
func TestCrashedNodeHasLongestLog(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, needsSnapshot := range []bool{false, true} {
		t.Run(fmt.Sprint("the other node needs a snapshot: ", needsSnapshot), func(t *testing.T) {
			t.Parallel()
			nodes := startWithOrders(t, 2)
			stopNode(t, nodes[1])
			extendLogs(t, nodes[0])
			if needsSnapshot {
				stopNode(t, nodes[2])
				restartNodes(t, nodes[2])
				testserver.WaitUntilReady(t, nodes[2])
			}
			nodes[2].Kill()
			nodes[0].Kill()
			removeBlock(t, nodes[2], 2)
			restartNodes(t, nodes[1], nodes[2])
			if needsSnapshot {
				nodes[2].WaitForLog(t, "cannot lead a stream until another replica has confirmed its messages")
				restartNodes(t, nodes[0])
			}
			consumeOrders(t, nodes[1])
			nodes[2].Kill() // It may have exited because of its loss.
		})
	}
}

// TestCrashOfAllWithOneGoodReplica removes the same block from two nodes. The third has the shortest Raft logs.
func TestCrashOfAllWithOneGoodReplica(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := startWithOrders(t, 1, 2)
	stopNode(t, nodes[0])
	restartNodes(t, nodes[0])
	waitForCommand(t, nodes[0], "cluster status", true) // The node now leads nothing, so its crash causes no election.
	nodes[0].Kill()
	extendLogs(t, nodes[1])
	for _, n := range nodes[1:] {
		n.Kill()
		removeBlock(t, n, 1)
	}
	restartNodes(t, nodes...)
	consumeOrders(t, nodes[1])
	waitForCommand(t, nodes[0], "cluster status", true)
}
