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
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// newSharedStreamNode binds /queue/q to a stream that keeps acked messages, like that of a virtual topic.
func newSharedStreamNode(t *testing.T) *bridgetest.Node {
	node := newNodeWithBindings(t, router.Binding{Destination: "/queue/q", Stream: "S", Consumer: "c"})
	node.CreateStream("S", "s")
	createConsumer(node, "S", jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy})
	return node
}

// sendToGroup sends messages to /queue/q. The first letter of each body is its group.
func sendToGroup(node *bridgetest.Node, bodies ...string) {
	node.T.Helper()
	for _, body := range bodies {
		if err := node.Send("/queue/q", body, bridgetest.Header("JMSXGroupID", body[:1])); err != nil {
			node.T.Fatal(err)
		}
	}
}

// takeNatively fetches the next message of the consumer of newSharedStreamNode, as if by an earlier dispatcher.
func takeNatively(node *bridgetest.Node) stream.Delivery {
	node.T.Helper()
	m, err := node.Conn.Request("$JS.API.CONSUMER.MSG.NEXT.S.c", nil, poll.Timeout)
	if err != nil {
		node.T.Fatal(err)
	}
	return stream.Delivery{Reply: m.Reply}
}

// settle acks d if delay is negative, and otherwise nacks it. It waits for JetStream's confirmation.
func settle(node *bridgetest.Node, d stream.Delivery, delay time.Duration) {
	node.T.Helper()
	result := make(chan error, 1)
	if done := func(err error) { result <- err }; delay < 0 {
		node.Streams.AckWithConfirmation([]stream.Delivery{d}, done)
	} else {
		node.Streams.NackWithConfirmation([]stream.Delivery{d}, func(stream.Delivery) time.Duration { return delay }, done)
	}
	if err := bridgetest.AwaitResult(node.T, "settling a message", result); err != nil {
		node.T.Fatal(err)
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
			if _, err := node.JS.PublishMsg(t.Context(), &nats.Msg{Subject: "s", Header: nats.Header{message.DueTimeHeader: {dueAt}}}); err != nil {
				t.Fatal(err)
			}
			sendToGroup(node, "g1")
			unacked := takeNatively(node)
			settle(node, takeNatively(node), -1)
			if tt.sendDelay == 0 { // Otherwise the dispatcher has only the message's header to go by.
				settle(node, unacked, tt.nackDelay)
			}
			c := mustSubscribeDispatched(node, "/queue/q", "JMSXGroupID = 'g'", 0, 9)
			sendToGroup(node, "g2")
			c.ExpectBodies(t, "g2")
		})
	}
}

// TestNewDispatcherWaitsForHeldMessage checks that a group still waits for a message that another client holds.
func TestNewDispatcherWaitsForHeldMessage(t *testing.T) {
	t.Parallel()
	node := newSharedStreamNode(t)
	sendToGroup(node, "p1", "g1", "g2", "r1")
	postponed, held, acked, requeued := takeNatively(node), takeNatively(node), takeNatively(node), takeNatively(node)
	settle(node, postponed, time.Hour)
	settle(node, acked, -1)
	settle(node, requeued, 0)
	sendToGroup(node, "g3", "p2")
	c := mustSubscribeDispatched(node, "/queue/q", "JMSXGroupID <> ''", 0, 9)
	c.ExpectBodies(t, "r1", "p2")
	settle(node, held, 0)
	c.ExpectBodies(t, "g1", "g3")
}

// TestNewDispatcherSkipsPostponedMessages nacks a message with a delay while its queue is plain. A dispatcher must not
// wait for it, on the same node or on another one.
func TestNewDispatcherSkipsPostponedMessages(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		peer, first := node.NewPeerNode(), bridgetest.NewConsumer(1)
		sub := node.Subscribe("/queue/q", first)
		node.MustSend("/queue/q", "postponed")
		first.ExpectBodies(t, "postponed")
		first.Close()
		bubble.Settle() // The nack must be later than the creation of the queue.
		settle(node, first.TakeUnacked()[0], time.Hour)
		sub.Stop(first.TakeUnacked)
		for _, node := range []*bridgetest.Node{peer, node} {
			c, opts := bridgetest.NewConsumer(9), message.DeliveryOptions{Version: frame.V12, IsExclusive: true}
			sub, err := node.Queues.Subscribe(queue.SubscribeRequest{
				Route: node.Route("/queue/q", router.Subscribe), DeliveryOptions: opts, MaxUnacked: 9,
				AckTimeout: bridgetest.DefaultAckTimeoutPolicy, Receiver: c,
			})
			if err != nil {
				t.Fatal(err)
			}
			func() {
				defer node.AckAllAndStop(sub, c)
				node.MustSend("/queue/q", "next")
				c.ExpectBodies(t, "next")
			}()
			flushDispatcher(node, "q", 0)
		}
	})
}
