package bridge_test

import (
	"fmt"
	"testing"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// rejectingConsumer grants credit but rejects every delivery, like a subscription whose connection buffer was filled by
// other subscriptions.
type rejectingConsumer struct{ *fakeConsumer }

func (rejectingConsumer) DeliverQueue([]byte, stream.Delivery) bool { return false }

// TestStopDoesNotScanQueueForRequeuedMessages checks that a stopping subscription does not search the queue for
// messages that it requeued earlier and that other subscriptions have since consumed.
func TestStopDoesNotScanQueueForRequeuedMessages(t *testing.T) {
	t.Parallel()
	const messages, prefetch = 1_000, 20
	node := newTestNode(t, nil)
	accepting := newFakeConsumer(prefetch)
	acceptingSub := node.subscribe("/queue/shared", accepting)
	rejecting := rejectingConsumer{newFakeConsumer(prefetch)}
	sub, err := node.SubscribeQueue(node.route("/queue/shared", router.Subscribe), message.View{Version: frame.V12}, prefetch, defaultAckTimeout, bridge.QueueOptions{}, rejecting)
	if err != nil {
		t.Fatal(err)
	}
	sent := make(chan error, messages)
	send := func() {
		t.Helper()
		for i := range messages {
			node.SendQueue(node.newSend("/queue/shared", fmt.Sprint(i), bridge.SendOptions{}), func(err error) { sent <- err })
		}
		for range messages {
			if err := awaitResult(t, "SendQueue", sent); err != nil {
				t.Fatal(err)
			}
		}
	}
	send()
	for i := range messages {
		accepting.next(t)
		if i%(prefetch/2) == 0 || i == messages-1 {
			node.ackAll(accepting)
			acceptingSub.Wake()
		}
	}
	node.ackAllAndStop(acceptingSub, accepting)
	rejecting.mu.Lock()
	rejecting.prefetch = 0
	rejecting.mu.Unlock()
	send()
	deliveryCount := func() uint64 {
		c, err := node.js.Consumer(t.Context(), bridge.QueueStream("shared"), "stomp")
		if err != nil {
			t.Fatal(err)
		}
		return c.CachedInfo().Delivered.Consumer
	}
	deliveriesBefore := deliveryCount()
	node.ackAllAndStop(sub, rejecting.fakeConsumer)
	if fetched := deliveryCount() - deliveriesBefore; fetched > prefetch {
		t.Errorf("stopping fetched and requeued %d messages, want at most %d", fetched, prefetch)
	}
}
