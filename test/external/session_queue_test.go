package external_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestSessionQueuesOnTwoNodes checks how two nodes share the session queues. They wait only 500 ms for each other's
// responses.
func TestSessionQueuesOnTwoNodes(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		nodeA, nodeB, js, _ := startNodePair(t)
		testDeletedSessionStream(t, nodeA, nodeB, js) // This needs the first sequence numbers of the stream.
		testSessionSubscriberMoves(t, nodeA, nodeB)
		testSecondSessionSubscriber(t, nodeA, nodeB, "/queue/second-user1")
		// NATS now finds a listener for every subject, so it cannot report that a queue has no subscriber.
		listener := rig.Connect(t, nodeB.TCPAddr)
		listener.Subscribe("all", "/topic/>")
		testSecondSessionSubscriber(t, nodeA, nodeB, "/queue/second-user2")
		listener.ExpectIdle()
	})
}

// testDeletedSessionStream deletes the stream while each node has a subscriber with an unacked message. Later messages
// must arrive although they reuse the sequence numbers, and the ACK of an old message must not remove a new one.
func testDeletedSessionStream(t *testing.T, nodeA, nodeB *testserver.Server, js jetstream.JetStream) {
	queues := []string{"/queue/deleted-user1", "/queue/deleted-user2"}
	subscribers := []*rig.Client{rig.Connect(t, nodeA.TCPAddr), rig.Connect(t, nodeB.TCPAddr)}
	publisher := rig.Connect(t, nodeA.TCPAddr)
	var oldMessages []stompclient.Frame
	for i, c := range subscribers {
		c.Subscribe("s", queues[i], "ack", "client-individual")
		publisher.SendFrameWithReceipt(rig.Send(queues[i], "old"))
		oldMessages = append(oldMessages, c.ExpectMessage("old"))
	}
	bubble.Settle()
	if err := js.DeleteStream(t.Context(), sessionqueue.StreamName); err != nil {
		t.Fatal(err)
	}
	for i, c := range subscribers {
		publisher.SendFrameWithReceipt(rig.Send(queues[i], "new"))
		c.ExpectMessage("new")
	}
	for i, c := range subscribers {
		c.SendWithReceipt("ACK", "id", oldMessages[i].Get("ack"))
		c.SendWithReceipt("UNSUBSCRIBE", "id", "s")
		c.Subscribe("s", queues[i])
		c.ExpectMessage("new")
	}
}

// testSessionSubscriberMoves checks that a subscriber that moves to another node gets only its unacked messages again.
func testSessionSubscriberMoves(t *testing.T, nodeA, nodeB *testserver.Server) {
	const queue = "/queue/moving-user1"
	publisher, before, after := rig.Connect(t, nodeB.TCPAddr), rig.Connect(t, nodeA.TCPAddr), rig.Connect(t, nodeB.TCPAddr)
	before.Subscribe("s", queue, "ack", "client-individual")
	ackIDs := map[string]string{}
	for _, body := range []string{"1", "2", "3", "4"} {
		publisher.SendFrameWithReceipt(rig.Send(queue, body))
		ackIDs[body] = before.ExpectMessage(body).Get("ack")
	}
	before.SendCommand("ACK", "id", ackIDs["1"])
	before.SendCommand("ACK", "id", ackIDs["3"])
	before.SendWithReceipt("DISCONNECT")
	after.Subscribe("s", queue, "ack", "client-individual")
	for _, body := range []string{"2", "4"} {
		if f := after.ExpectMessage(body); f.Get("redelivered") != "true" {
			t.Errorf("got %s, want redelivered:true", f)
		}
	}
	publisher.SendFrameWithReceipt(rig.Send(queue, "5"))
	if f := after.ExpectMessage("5"); f.Get("redelivered") != "" {
		t.Errorf("got %s, want no redelivered header", f)
	}
}

// testSecondSessionSubscriber checks that nodeB refuses a subscriber while the queue has one on nodeA.
func testSecondSessionSubscriber(t *testing.T, nodeA, nodeB *testserver.Server, queue string) {
	first, second := rig.Connect(t, nodeA.TCPAddr), rig.Connect(t, nodeB.TCPAddr)
	first.Subscribe("s", queue)
	bubble.Settle()
	second.ExpectRefusal(rig.Subscribe("s", queue), "subscriber")
	rig.Connect(t, nodeB.TCPAddr).SendFrameWithReceipt(rig.Send(queue, "for the first"))
	first.ExpectMessage("for the first")
}
