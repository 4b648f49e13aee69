package bridge_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/tier"
)

// withQueueSettings gives all queues the same settings.
func withQueueSettings(settings queue.Settings) func(*bridge.Config) {
	return func(cfg *bridge.Config) {
		cfg.QueueSettings = func(string) queue.Settings { return settings }
	}
}

// subscribeWithPriority subscribes to a dispatched queue. The dispatcher then knows the subscription and its credit.
func (node *testNode) subscribeWithPriority(destination string, priority int, c *fakeConsumer) *stream.Subscription {
	node.t.Helper()
	deliveryOpts := message.DeliveryOptions{Version: frame.V12, Destination: destination, ConsumerPriority: priority}
	sub, err := node.Queues.Subscribe(queue.SubscribeRequest{
		Route: node.route(destination, router.Subscribe), DeliveryOptions: deliveryOpts, MaxUnacked: c.prefetch,
		AckTimeout: defaultAckTimeoutPolicy, Receiver: c,
	})
	if err != nil {
		node.t.Fatal(err)
	}
	return sub
}

// expectNumberedBodies checks that the next bodies are the numbers from first to last, inclusive.
func (c *fakeConsumer) expectNumberedBodies(t *testing.T, first, last int) {
	t.Helper()
	for i := first; i <= last; i++ {
		if _, got := c.nextMessage(t); got != fmt.Sprint(i) {
			t.Fatalf("got message %s, want %d", got, i)
		}
	}
}

// TestExclusiveQueueFailoverKeepsOrder checks that the next subscription on an exclusive queue receives its
// predecessor's unacked messages before newer ones.
func TestExclusiveQueueFailoverKeepsOrder(t *testing.T) {
	t.Parallel()
	const destination, unackedCount, messageCount = "/queue/exclusive", 20, 100
	node := newTestNode(t, withQueueSettings(queue.Settings{IsExclusive: true}))
	firstConsumer, secondConsumer := newFakeConsumer(unackedCount), newFakeConsumer(messageCount)
	sub := node.subscribeWithPriority(destination, 0, firstConsumer)
	for i := range unackedCount {
		if err := node.send(destination, fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	firstConsumer.expectNumberedBodies(t, 0, unackedCount-1)
	secondSub := node.subscribeWithPriority(destination, 0, secondConsumer)
	for i := unackedCount; i < messageCount; i++ {
		if err := node.send(destination, fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	firstConsumer.close()
	sub.Stop(firstConsumer.takeUnacked)
	secondConsumer.expectNumberedBodies(t, 0, messageCount-1)
	secondConsumer.close()
	secondSub.Stop(secondConsumer.takeUnacked)
}

// TestPrioritizedQueueBurst checks that during a burst the subscription with the highest priority receives all messages
// up to its prefetch, and the other subscription receives the remainder.
func TestPrioritizedQueueBurst(t *testing.T) {
	t.Parallel()
	const destination, highPrefetch, messageCount = "/queue/prioritized", 600, 1_000
	node := newTestNode(t, withQueueSettings(queue.Settings{IsPrioritized: true}))
	lowPriorityConsumer, highPriorityConsumer := newFakeConsumer(messageCount), newFakeConsumer(highPrefetch)
	sub := node.subscribeWithPriority(destination, 0, lowPriorityConsumer)
	secondSub := node.subscribeWithPriority(destination, 5, highPriorityConsumer)
	results := make(chan error, messageCount)
	for i := range messageCount {
		node.SendQueue(node.newSend(destination, fmt.Sprint(i), bridge.SendOptions{}), func(err error) { results <- err })
	}
	for range messageCount {
		if err := awaitResult(t, "SendQueue", results); err != nil {
			t.Fatal(err)
		}
	}
	highPriorityConsumer.expectNumberedBodies(t, 0, highPrefetch-1)
	lowPriorityConsumer.expectNumberedBodies(t, highPrefetch, messageCount-1)
	highPriorityConsumer.close()
	secondSub.Stop(highPriorityConsumer.takeUnacked)
	lowPriorityConsumer.close()
	sub.Stop(lowPriorityConsumer.takeUnacked)
}

// TestStoppedPrioritizedSubscriptionWithCatchAll checks that messages are still delivered after a high-priority
// subscription has stopped. A subscriber to ">" makes that subscription's inbox look as if it were still open.
func TestStoppedPrioritizedSubscriptionWithCatchAll(t *testing.T) {
	t.Parallel()
	const destination, messages = "/queue/wide", 50
	node := newTestNode(t, withQueueSettings(queue.Settings{IsPrioritized: true}))
	if _, err := node.nc.SubscribeSync(">"); err != nil {
		t.Fatal(err)
	}
	if err := node.nc.Flush(); err != nil {
		t.Fatal(err)
	}
	highPriorityConsumer, lowPriorityConsumer := newFakeConsumer(64), newFakeConsumer(messages)
	sub := node.subscribeWithPriority(destination, 9, highPriorityConsumer)
	highPriorityConsumer.close()
	sub.Stop(highPriorityConsumer.takeUnacked)
	secondSub := node.subscribeWithPriority(destination, 0, lowPriorityConsumer)
	for i := range messages {
		if err := node.send(destination, fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	start := time.Now()
	for range messages {
		lowPriorityConsumer.nextMessage(t)
	}
	if elapsed := time.Since(start); tier.IsLong() && elapsed > 5*time.Second {
		t.Errorf("the last message came after %s", elapsed)
	}
	lowPriorityConsumer.close()
	secondSub.Stop(lowPriorityConsumer.takeUnacked)
}
