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
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

// rejectingConsumer grants credit but rejects every delivery, like a subscription whose connection buffer was filled by
// other subscriptions.
type rejectingConsumer struct{ *bridgetest.Consumer }

func (rejectingConsumer) DeliverQueue([]byte, stream.Delivery) bool { return false }

// TestStopDoesNotScanQueueForRequeuedMessages stops a subscription whose requeued messages have since been consumed by
// another subscription. Stop must not read through the queue in search of those messages.
func TestStopDoesNotScanQueueForRequeuedMessages(t *testing.T) {
	t.Parallel()
	const messageCount, prefetch = 1_000, 20
	node := bridgetest.NewNode(t, nil)
	acceptingConsumer := bridgetest.NewConsumer(prefetch)
	acceptingSub := node.Subscribe("/queue/shared", acceptingConsumer)
	rejectingReceiver := rejectingConsumer{bridgetest.NewConsumer(prefetch)}
	sub, err := node.Queues.Subscribe(queue.SubscribeRequest{
		Route: node.Route("/queue/shared", router.Subscribe), DeliveryOptions: message.DeliveryOptions{Version: frame.V12},
		MaxUnacked: prefetch, AckTimeout: bridgetest.DefaultAckTimeoutPolicy, Receiver: rejectingReceiver,
	})
	if err != nil {
		t.Fatal(err)
	}
	sendResults := make(chan error, messageCount)
	send := func() {
		t.Helper()
		for i := range messageCount {
			node.SendQueue(node.NewSend("/queue/shared", fmt.Sprint(i), bridge.SendOptions{}), func(err error) { sendResults <- err })
		}
		for range messageCount {
			if err := bridgetest.AwaitResult(t, "SendQueue", sendResults); err != nil {
				t.Fatal(err)
			}
		}
	}
	send()
	for i := range messageCount {
		acceptingConsumer.NextMessage(t)
		if i%(prefetch/2) == 0 || i == messageCount-1 {
			node.AckAll(acceptingConsumer)
			acceptingSub.Wake()
		}
	}
	node.AckAllAndStop(acceptingSub, acceptingConsumer)
	rejectingReceiver.Mu.Lock()
	rejectingReceiver.Prefetch = 0
	rejectingReceiver.Mu.Unlock()
	send()
	deliveryCount := func() uint64 {
		c, err := node.JS.Consumer(t.Context(), queue.StreamName("shared"), "stomp")
		if err != nil {
			t.Fatal(err)
		}
		return c.CachedInfo().Delivered.Consumer
	}
	deliveriesBefore := deliveryCount()
	node.AckAllAndStop(sub, rejectingReceiver.Consumer)
	if fetchedCount := deliveryCount() - deliveriesBefore; fetchedCount > prefetch {
		t.Errorf("stopping fetched and requeued %d messages, want at most %d", fetchedCount, prefetch)
	}
}
