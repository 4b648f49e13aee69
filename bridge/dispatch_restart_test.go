package bridge_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/tier"
)

// newSharedStreamNode binds /queue/q to a stream that keeps acked messages, like that of a virtual topic.
func newSharedStreamNode(t *testing.T) *testNode {
	node := newNodeWithBindings(t, router.Binding{Destination: "/queue/q", Stream: "S", Consumer: "c"})
	node.createStream("S", "s")
	node.createConsumer("S", jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy})
	return node
}

// sendToGroup sends messages to /queue/q. The first letter of each body is its group.
func (node *testNode) sendToGroup(bodies ...string) {
	node.t.Helper()
	for _, body := range bodies {
		if err := node.send("/queue/q", body, header("JMSXGroupID", body[:1])); err != nil {
			node.t.Fatal(err)
		}
	}
}

// takeNatively fetches the next message of the consumer of newSharedStreamNode, as if by an earlier dispatcher.
func (node *testNode) takeNatively() stream.Delivery {
	node.t.Helper()
	m, err := node.nc.Request("$JS.API.CONSUMER.MSG.NEXT.S.c", nil, poll.Timeout)
	if err != nil {
		node.t.Fatal(err)
	}
	return stream.Delivery{Reply: m.Reply}
}

// settle acks d if delay is negative, and otherwise nacks it. It waits for JetStream's confirmation.
func (node *testNode) settle(d stream.Delivery, delay time.Duration) {
	node.t.Helper()
	result := make(chan error, 1)
	if done := func(err error) { result <- err }; delay < 0 {
		node.Streams.AckWithConfirmation([]stream.Delivery{d}, done)
	} else {
		node.Streams.NackWithConfirmation([]stream.Delivery{d}, func(stream.Delivery) time.Duration { return delay }, done)
	}
	if err := awaitResult(node.t, "settling a message", result); err != nil {
		node.t.Fatal(err)
	}
}

// TestNewDispatcherSkipsAckedMessages leaves an acked message of a group behind an unacked message. A new dispatcher
// must not wait for the acked message, whether the unacked one was filtered out, nacked with a delay or sent with one.
func TestNewDispatcherSkipsAckedMessages(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name                 string
		nackDelay, sendDelay time.Duration
	}{{"filtered", 0, 0}, {"nacked", time.Hour, 0}, {"delayed", 0, time.Hour}} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			node := newSharedStreamNode(t)
			dueAt := strconv.FormatInt(time.Now().Add(tt.sendDelay).UnixMilli()-1, 10)
			if _, err := node.js.PublishMsg(t.Context(), &nats.Msg{Subject: "s", Header: nats.Header{message.DueTimeHeader: {dueAt}}}); err != nil {
				t.Fatal(err)
			}
			node.sendToGroup("g1")
			unacked := node.takeNatively()
			node.settle(node.takeNatively(), -1)
			if tt.sendDelay == 0 { // Otherwise the dispatcher has only the message's header to go by.
				node.settle(unacked, tt.nackDelay)
			}
			c := node.mustSubscribeDispatched("/queue/q", "JMSXGroupID = 'g'", 0, 9)
			node.sendToGroup("g2")
			c.expectBodies(t, "g2")
		})
	}
}

// TestNewDispatcherWaitsForHeldMessage checks that a group still waits for a message that another client holds.
func TestNewDispatcherWaitsForHeldMessage(t *testing.T) {
	t.Parallel()
	node := newSharedStreamNode(t)
	node.sendToGroup("p1", "g1", "g2", "r1")
	postponed, held, acked, requeued := node.takeNatively(), node.takeNatively(), node.takeNatively(), node.takeNatively()
	node.settle(postponed, time.Hour)
	node.settle(acked, -1)
	node.settle(requeued, 0)
	node.sendToGroup("g3", "p2")
	c := node.mustSubscribeDispatched("/queue/q", "JMSXGroupID <> ''", 0, 9)
	c.expectBodies(t, "r1", "p2")
	node.settle(held, 0)
	c.expectBodies(t, "g1", "g3")
}

// TestNewDispatcherSkipsPostponedMessages nacks a message with a delay while its queue is plain. A dispatcher must not
// wait for it, on the same node or on another one.
func TestNewDispatcherSkipsPostponedMessages(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	node := newTestNode(t, nil)
	peer, first := node.newPeerNode(), newFakeConsumer(1)
	sub := node.subscribe("/queue/q", first)
	node.mustSend("/queue/q", "postponed")
	first.expectBodies(t, "postponed")
	first.close()
	node.settle(first.takeUnacked()[0], time.Hour)
	sub.Stop(first.takeUnacked)
	for _, node := range []*testNode{peer, node} {
		c, opts := newFakeConsumer(9), message.DeliveryOptions{Version: frame.V12, IsExclusive: true}
		sub, err := node.Queues.Subscribe(queue.SubscribeRequest{
			Route: node.route("/queue/q", router.Subscribe), DeliveryOptions: opts, MaxUnacked: 9,
			AckTimeout: defaultAckTimeoutPolicy, Receiver: c,
		})
		if err != nil {
			t.Fatal(err)
		}
		func() {
			defer node.ackAllAndStop(sub, c)
			node.mustSend("/queue/q", "next")
			c.expectBodies(t, "next")
		}()
		node.flushDispatcher("q", 0)
	}
}
