package bridge_test

import (
	"fmt"
	"testing"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// rejectingConsumer grants credit but rejects every delivery, like a subscription whose connection buffer was filled by
// other subscriptions.
type rejectingConsumer struct{ *fakeConsumer }

func (rejectingConsumer) DeliverQueue([]byte, stream.Delivery) bool { return false }

// TestStopDoesNotScanQueueForRequeuedMessages stops a subscription whose requeued messages have since been consumed by
// another subscription. Stop must not read through the queue in search of those messages.
func TestStopDoesNotScanQueueForRequeuedMessages(t *testing.T) {
	t.Parallel()
	const messageCount, prefetch = 1_000, 20
	node := newTestNode(t, nil)
	acceptingConsumer := newFakeConsumer(prefetch)
	acceptingSub := node.subscribe("/queue/shared", acceptingConsumer)
	rejectingReceiver := rejectingConsumer{newFakeConsumer(prefetch)}
	sub, err := node.Queues.Subscribe(queue.SubscribeRequest{
		Route: node.route("/queue/shared", router.Subscribe), DeliveryOptions: message.DeliveryOptions{Version: frame.V12},
		MaxUnacked: prefetch, AckTimeout: defaultAckTimeoutPolicy, Receiver: rejectingReceiver,
	})
	if err != nil {
		t.Fatal(err)
	}
	sendResults := make(chan error, messageCount)
	send := func() {
		t.Helper()
		for i := range messageCount {
			node.SendQueue(node.newSend("/queue/shared", fmt.Sprint(i), bridge.SendOptions{}), func(err error) { sendResults <- err })
		}
		for range messageCount {
			if err := awaitResult(t, "SendQueue", sendResults); err != nil {
				t.Fatal(err)
			}
		}
	}
	send()
	for i := range messageCount {
		acceptingConsumer.nextMessage(t)
		if i%(prefetch/2) == 0 || i == messageCount-1 {
			node.ackAll(acceptingConsumer)
			acceptingSub.Wake()
		}
	}
	node.ackAllAndStop(acceptingSub, acceptingConsumer)
	rejectingReceiver.mu.Lock()
	rejectingReceiver.prefetch = 0
	rejectingReceiver.mu.Unlock()
	send()
	deliveryCount := func() uint64 {
		c, err := node.js.Consumer(t.Context(), queue.StreamName("shared"), "stomp")
		if err != nil {
			t.Fatal(err)
		}
		return c.CachedInfo().Delivered.Consumer
	}
	deliveriesBefore := deliveryCount()
	node.ackAllAndStop(sub, rejectingReceiver.fakeConsumer)
	if fetchedCount := deliveryCount() - deliveriesBefore; fetchedCount > prefetch {
		t.Errorf("stopping fetched and requeued %d messages, want at most %d", fetchedCount, prefetch)
	}
}
