package external_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// startNodePair starts two nodes on one NATS server. cutOffA ends nodeA's link, which is all that NATS and nodeB would
// notice of its crash.
func startNodePair(t *testing.T) (nodeA, nodeB *testserver.Server, js jetstream.JetStream, cutOffA func()) {
	t.Helper()
	n := startSingleNATS(t, "")
	proxy := faultproxy.Start(t, n.addr())
	start := func(url string) *testserver.Server {
		return testserver.Start(t, "--nats-url", url, "--destinations-durable-topics", "/topic/>", "--queues-sessions", "*-user*")
	}
	_, js = connectNative(t, n.url())
	return start(proxy.URL()), start(n.url()), js, proxy.Disconnect
}

// TestFailover cuts off a node whose client holds an unacked message of a queue or a durable subscription. A client of
// another node must receive new messages at once, and the unacked message after JetStream's ack wait.
func TestFailover(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"queue", "topic-store", "topic"} {
		t.Run(kind, bubble.Wrap(func(t *testing.T) {
			nodeA, nodeB, _, cutOffA := startNodePair(t)
			destination := "/" + kind + "/news"
			subscribe := func(node *testserver.Server) *rig.Client {
				c := rig.Connect(t, node.TCPAddr, "client-id", "reader")
				c.Subscribe("d", destination, "durable", "true", "ack", "client-individual", "prefetch-count", "1")
				return c
			}
			c, publisher := subscribe(nodeA), rig.Connect(t, nodeB.TCPAddr)
			publisher.PublishWithReceipt(destination, "acked")
			publisher.PublishWithReceipt(destination, "held")
			expectAndAck(t, c, "acked")
			c.ExpectMessage("held")
			start := time.Now()
			bubble.Settle()
			cutOffA()
			bubble.Settle()
			c = subscribe(nodeB)
			publisher.Publish(destination, "next")
			expect := func(body, wantRedelivered string, wantElapsed time.Duration) {
				f := c.ExpectMessage(body)
				if elapsed := time.Since(start).Round(100 * time.Millisecond); f.Get("redelivered") != wantRedelivered || elapsed != wantElapsed {
					t.Errorf("got %s after %v, want redelivered:%q after %v", f, elapsed, wantRedelivered, wantElapsed)
				}
				c.SendCommand("ACK", "id", f.Get("ack"))
			}
			expect("next", "", 0)
			expect("held", "true", broker.DefaultAckWait)
		}))
	}
}

// TestSessionQueueFailover checks that a node keeps the session queues of another node's subscribers, and for 30 s
// after that node has failed. It must then empty the queues whose subscribers have not returned.
func TestSessionQueueFailover(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		nodeA, nodeB, js, cutOffA := startNodePair(t)
		for _, queue := range []string{"returning-user1", "ending-user2"} {
			c := subscribeOn(t, nodeA, queue)
			newSender(t, nodeB, queue)("held")
			c.ExpectMessage("held")
		}
		time.Sleep(50 * time.Second)
		cutOffA()
		newSender(t, nodeB, "returning-user1")("later")
		time.Sleep(29 * time.Second)
		expectAndAck(t, subscribeOn(t, nodeB, "returning-user1"), "held", "later")
		time.Sleep(12 * time.Second) // The sweeps that begin and end the 30 s can each be 5 s late.
		s, err := js.Stream(t.Context(), sessionqueue.StreamName)
		if err != nil {
			t.Fatal(err)
		}
		if count := s.CachedInfo().State.Msgs; count > 0 {
			t.Errorf("%d messages are left", count)
		}
	})
}

// TestDispatcherFailover cuts off the dispatching node. The other node must take over, but a group must wait for the
// message that a client of the first node still holds.
func TestDispatcherFailover(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		nodeA, nodeB, _, cutOffA := startNodePair(t)
		owner, send := subscribeOn(t, nodeA, "q", "x-max-priority", "9"), newSender(t, nodeB, "q")
		send("a1", "JMSXGroupID", "a")
		owner.ExpectMessage("a1")
		standby := subscribeOn(t, nodeB, "q", "x-max-priority", "9")
		cutOffA()
		bubble.Settle()
		send("a2", "JMSXGroupID", "a")
		send("b1", "JMSXGroupID", "b")
		expectAndAck(t, standby, "b1", "a1", "a2")
	})
}

// announcedDurability returns the durability header of the server's CONNECTED frame.
func announcedDurability(t *testing.T, srv *testserver.Server) string {
	t.Helper()
	c, err := stompclient.Dial(srv.TCPAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	f, err := c.Connect("1.2")
	if err != nil {
		t.Fatal(err)
	}
	return f.Get("durability")
}
