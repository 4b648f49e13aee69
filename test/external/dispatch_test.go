package external_test

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// startDispatchNode starts a node with the log level that dispatchingNode needs.
func startDispatchNode(t *testing.T, natsURL string, args ...string) *testserver.Server {
	t.Helper()
	return testserver.Start(t, append([]string{"--nats-url", natsURL, "--log-level", "debug"}, args...)...)
}

// dispatchingNode waits until the log of one of the nodes shows that it dispatches the queue, and returns that node.
func dispatchingNode(t *testing.T, queue string, nodes ...*testserver.Server) *testserver.Server {
	t.Helper()
	stream := rig.QueueStream(queue)
	var found *testserver.Server
	poll.True(t, "no node dispatches "+queue, func() bool {
		for _, node := range nodes {
			isDispatching := false
			for line := range strings.Lines(node.Log()) {
				switch {
				case strings.Contains(line, "dispatcher started") && strings.Contains(line, stream):
					isDispatching = true
				case strings.Contains(line, "dispatcher stopped") && strings.Contains(line, stream):
					isDispatching = false
				}
			}
			if isDispatching {
				found = node
			}
		}
		return found != nil
	})
	return found
}

// waitUntilDispatched waits until the node has learned that the queue is dispatched. Until then, its plain consumers
// pull from JetStream.
func waitUntilDispatched(t *testing.T, node *testserver.Server, queue string) {
	t.Helper()
	poll.True(t, "the node reports that "+queue+" is dispatched", func() bool {
		return strings.Contains(rig.HTTPGet(t, "http://"+node.AdminAddr+"/api/v1/queues/"+queue), `"mode":"dispatched"`)
	})
}

// subscribeOn connects to the node and subscribes to the queue with ack:client-individual.
func subscribeOn(t *testing.T, node *testserver.Server, queue string, headerPairs ...string) *rig.Client {
	t.Helper()
	c := rig.Connect(t, node.TCPAddr)
	c.Subscribe("s", "/queue/"+queue, append([]string{"ack", "client-individual"}, headerPairs...)...)
	return c
}

// expectAndAck expects messages with the given bodies, in this order, and acks each before it reads the next.
func expectAndAck(t *testing.T, c *rig.Client, bodies ...string) {
	t.Helper()
	for _, body := range bodies {
		c.SendFrame(stompclient.New("ACK", "id", c.ExpectMessage(body).Get("ack")))
	}
}

// newSender connects to the node and returns a function that sends a message to the queue and waits for its receipt.
func newSender(t *testing.T, node *testserver.Server, queue string) func(body string, headerPairs ...string) {
	t.Helper()
	c := rig.Connect(t, node.TCPAddr)
	return func(body string, headerPairs ...string) {
		t.Helper()
		c.SendFrameWithReceipt(rig.Send("/queue/"+queue, body, headerPairs...))
	}
}

// TestDispatchAcrossNodes checks each feature of dispatched queues with consumers on two nodes. The nodes share an
// external NATS server, or the embedded server of one of them.
func TestDispatchAcrossNodes(t *testing.T) {
	t.Parallel()
	for topology, startFirstNode := range map[string]func(*testing.T) *testserver.Server{
		"embedded": func(t *testing.T) *testserver.Server { return testserver.Start(t, "--log-level", "debug") },
		"external": func(t *testing.T) *testserver.Server {
			url := startSingleNATS(t, "").url()
			node := startDispatchNode(t, url)
			node.NATSURL = url
			return node
		},
	} {
		t.Run(topology, func(t *testing.T) {
			t.Parallel()
			nodeA := startFirstNode(t)
			nodeB := startDispatchNode(t, nodeA.NATSURL)
			for queue, test := range map[string]func(t *testing.T, queue string, nodeA, nodeB *testserver.Server){
				"selector": testSelectorMovesPlainConsumer, "groups": testGroupsAcrossNodes, "priorities": testPrioritiesAcrossNodes,
				"exclusive": testExclusiveAcrossNodes, "large": testLargestMessageIsDispatched,
			} {
				t.Run(queue, func(t *testing.T) {
					t.Parallel()
					test(t, queue, nodeA, nodeB)
				})
			}
		})
	}
}

// testSelectorMovesPlainConsumer checks that a plain consumer stops pulling from JetStream when a consumer on another
// node has a selector. Otherwise the plain consumer would take messages from the other consumer, which has a higher
// priority.
func testSelectorMovesPlainConsumer(t *testing.T, queue string, nodeA, nodeB *testserver.Server) {
	send := newSender(t, nodeA, queue)
	plain := subscribeOn(t, nodeB, queue)
	send("before")
	expectAndAck(t, plain, "before")
	red := subscribeOn(t, nodeA, queue, "selector", "color = 'red'", "x-priority", "1")
	waitUntilDispatched(t, nodeB, queue)
	for i := range 10 {
		send(fmt.Sprint("red", i), "color", "red")
		send(fmt.Sprint("blue", i), "color", "blue")
		expectAndAck(t, red, fmt.Sprint("red", i))
		expectAndAck(t, plain, fmt.Sprint("blue", i))
	}
	red.ExpectIdle()
	plain.ExpectIdle()
}

func testGroupsAcrossNodes(t *testing.T, queue string, nodeA, nodeB *testserver.Server) {
	send := newSender(t, nodeA, queue)
	first := subscribeOn(t, nodeA, queue, "prefetch-count", "1")
	send("a1", "JMSXGroupID", "a")
	held := first.ExpectMessage("a1")
	second := subscribeOn(t, nodeB, queue)
	for _, body := range []string{"a2", "b1", "a3", "b2"} {
		send(body, "JMSXGroupID", body[:1])
	}
	expectAndAck(t, second, "b1", "b2")
	first.SendFrame(stompclient.New("ACK", "id", held.Get("ack")))
	first.ExpectMessage("a2")
	second.ExpectIdle()
	first.SendWithReceipt("DISCONNECT")
	expectAndAck(t, second, "a2", "a3")
}

func testPrioritiesAcrossNodes(t *testing.T, queue string, nodeA, nodeB *testserver.Server) {
	send := newSender(t, nodeA, queue)
	for _, priority := range []string{"1", "9", "0", "5"} {
		send(priority, "priority", priority)
	}
	subscribeOn(t, nodeA, queue, "x-max-priority", "9", "selector", "color = 'none'")
	dispatchingNode(t, queue, nodeA)
	waitUntilDispatched(t, nodeB, queue)
	expectAndAck(t, subscribeOn(t, nodeB, queue, "prefetch-count", "1"), "9", "5", "1", "0")
}

func testExclusiveAcrossNodes(t *testing.T, queue string, nodeA, nodeB *testserver.Server) {
	send := newSender(t, nodeA, queue)
	active := subscribeOn(t, nodeA, queue, "activemq.exclusive", "true", "prefetch-count", "2")
	send("1")
	active.ExpectMessage("1")
	standby := subscribeOn(t, nodeB, queue, "activemq.exclusive", "true")
	for _, body := range []string{"2", "3", "4"} {
		send(body)
	}
	active.ExpectMessage("2")
	standby.ExpectIdle()
	active.SendWithReceipt("DISCONNECT")
	expectAndAck(t, standby, "1", "2", "3", "4")
}

// testLargestMessageIsDispatched checks that a message of exactly max_payload bytes reaches consumers on both nodes,
// although the dispatcher must add the ack subject to it.
func testLargestMessageIsDispatched(t *testing.T, queue string, nodeA, nodeB *testserver.Server) {
	nc, js := connectNative(t, nodeA.NATSURL)
	for i, node := range []*testserver.Server{nodeA, nodeB} {
		kind := strconv.Itoa(i)
		c := subscribeOn(t, node, queue, "selector", "kind = '"+kind+"'")
		m := &nats.Msg{Subject: "stomp.queue." + queue, Header: nats.Header{"kind": {kind}}}
		headerSize := m.Size() - len(m.Subject)
		m.Data = bytes.Repeat([]byte("x"), int(nc.MaxPayload())-headerSize)
		if _, err := js.PublishMsg(t.Context(), m); err != nil {
			t.Fatal(err)
		}
		f := c.ExpectFrame("MESSAGE")
		if !bytes.Equal(f.Body, m.Data) || f.Get("kind") != kind {
			t.Errorf("got %d bytes with kind:%s, want %d with kind:%s", len(f.Body), f.Get("kind"), len(m.Data), kind)
		}
		c.SendWithReceipt("ACK", "id", f.Get("ack"))
	}
	poll.Until(t, func() error { return checkMessageCount(t, js, queue, 0) })
}

// TestDispatcherStopsGracefully stops the dispatching node with SIGTERM. The group owned by that node's consumer must
// move to the other node in order. A consumer on the other node holds an unacked message, and must keep that message's
// group.
func TestDispatcherStopsGracefully(t *testing.T) {
	t.Parallel()
	const queue = "stop"
	n := startSingleNATS(t, "")
	nodeA, nodeB := startDispatchNode(t, n.url()), startDispatchNode(t, n.url())
	sendOnB := newSender(t, nodeB, queue)
	send := func(color string, numbers ...int) {
		for _, number := range numbers {
			sendOnB(fmt.Sprint(color, number), "color", color, "JMSXGroupID", color)
		}
	}
	leaving := subscribeOn(t, nodeA, queue, "selector", "color = 'blue'", "prefetch-count", "1")
	dispatchingNode(t, queue, nodeA)
	owner := subscribeOn(t, nodeB, queue, "selector", "color = 'red'")
	send("blue", 1, 2, 3)
	send("red", 1, 2)
	leaving.ExpectMessage("blue1")
	first := owner.ExpectMessage("red1")
	owner.ExpectMessage("red2")
	// This consumer has the highest priority, so it gets every group that has no owner.
	preferred := subscribeOn(t, nodeB, queue, "x-priority", "1")
	if err := nodeA.Stop(); err != nil {
		t.Fatal(err)
	}
	expectAndAck(t, preferred, "blue1", "blue2", "blue3")
	// The new dispatcher has not received red2, but must know that its holder owns the group.
	owner.SendCommand("NACK", "id", first.Get("ack"))
	expectAndAck(t, owner, "red1")
	send("red", 3)
	send("blue", 4)
	expectAndAck(t, owner, "red3")
	expectAndAck(t, preferred, "blue4")
	preferred.ExpectIdle()
}

// TestNativeConsumerBesideDispatcher checks that a native consumer of a dispatched queue receives the messages that no
// selector matches, even if the dispatcher already holds them.
func TestNativeConsumerBesideDispatcher(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const queue, unmatchedCount = "mixed", 4
		n := startSingleNATS(t, "")
		node := startDispatchNode(t, n.url())
		_, js := connectNative(t, n.url())
		send := newSender(t, node, queue)
		red := subscribeOn(t, node, queue, "selector", "color = 'red'")
		for i := range unmatchedCount {
			send(fmt.Sprint("blue", i), "color", "blue")
		}
		send("first", "color", "red")
		expectAndAck(t, red, "first")

		consumer, err := js.Consumer(t.Context(), rig.QueueStream(queue), "stomp")
		if err != nil {
			t.Fatal(err)
		}
		batch, err := consumer.Fetch(unmatchedCount, jetstream.FetchMaxWait(poll.Timeout))
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]bool{}
		for m := range batch.Messages() {
			got[string(m.Data())] = true
			if err := m.DoubleAck(t.Context()); err != nil {
				t.Error(err)
			}
		}
		if len(got) != unmatchedCount || got["first"] {
			t.Errorf("the native consumer got %v (%v), want the %d blue messages", got, batch.Error(), unmatchedCount)
		}
		send("second", "color", "red")
		expectAndAck(t, red, "second")
		poll.Until(t, func() error { return checkMessageCount(t, js, queue, 0) })
	})
}
