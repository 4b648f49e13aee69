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
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// subscribeWithPriority subscribes to a dispatched queue. The dispatcher then knows the subscription and its credit.
func subscribeWithPriority(node *bridgetest.Node, destination string, priority int, c *bridgetest.Consumer) *stream.Subscription {
	node.T.Helper()
	deliveryOpts := message.DeliveryOptions{Version: frame.V12, Destination: destination, ConsumerPriority: priority}
	sub, err := node.Queues.Subscribe(queue.SubscribeRequest{
		Route: node.Route(destination, router.Subscribe), DeliveryOptions: deliveryOpts, MaxUnacked: c.Prefetch,
		AckTimeout: bridgetest.DefaultAckTimeoutPolicy, Receiver: c,
	})
	if err != nil {
		node.T.Fatal(err)
	}
	return sub
}

// TestExclusiveQueueFailoverKeepsOrder checks that the next subscription on an exclusive queue receives its
// predecessor's unacked messages before newer ones.
func TestExclusiveQueueFailoverKeepsOrder(t *testing.T) {
	t.Parallel()
	const destination, unackedCount, messageCount = "/queue/exclusive", 20, 100
	node := bridgetest.NewNode(t, bridgetest.WithQueueSettings(queue.Settings{IsExclusive: true}))
	firstConsumer, secondConsumer := bridgetest.NewConsumer(unackedCount), bridgetest.NewConsumer(messageCount)
	sub := subscribeWithPriority(node, destination, 0, firstConsumer)
	for i := range unackedCount {
		node.MustSend(destination, fmt.Sprint(i))
	}
	firstConsumer.ExpectNumberedBodies(t, 0, unackedCount-1)
	secondSub := subscribeWithPriority(node, destination, 0, secondConsumer)
	for i := unackedCount; i < messageCount; i++ {
		node.MustSend(destination, fmt.Sprint(i))
	}
	firstConsumer.Close()
	sub.Stop(firstConsumer.TakeUnacked)
	secondConsumer.ExpectNumberedBodies(t, 0, messageCount-1)
	secondConsumer.Close()
	secondSub.Stop(secondConsumer.TakeUnacked)
}

// TestPrioritizedQueueBurst checks that during a burst the subscription with the highest priority receives all messages
// up to its prefetch, and the other subscription receives the remainder.
func TestPrioritizedQueueBurst(t *testing.T) {
	t.Parallel()
	const destination, highPrefetch, messageCount = "/queue/prioritized", 600, 1_000
	node := bridgetest.NewNode(t, bridgetest.WithQueueSettings(queue.Settings{IsPrioritized: true}))
	lowPriorityConsumer, highPriorityConsumer := bridgetest.NewConsumer(messageCount), bridgetest.NewConsumer(highPrefetch)
	sub := subscribeWithPriority(node, destination, 0, lowPriorityConsumer)
	secondSub := subscribeWithPriority(node, destination, 5, highPriorityConsumer)
	results := make(chan error, messageCount)
	for i := range messageCount {
		node.SendQueue(node.NewSend(destination, fmt.Sprint(i), bridge.SendOptions{}), func(err error) { results <- err })
	}
	for range messageCount {
		if err := bridgetest.AwaitResult(t, "SendQueue", results); err != nil {
			t.Fatal(err)
		}
	}
	highPriorityConsumer.ExpectNumberedBodies(t, 0, highPrefetch-1)
	lowPriorityConsumer.ExpectNumberedBodies(t, highPrefetch, messageCount-1)
	highPriorityConsumer.Close()
	secondSub.Stop(highPriorityConsumer.TakeUnacked)
	lowPriorityConsumer.Close()
	sub.Stop(lowPriorityConsumer.TakeUnacked)
}

// TestStoppedPrioritizedSubscriptionWithCatchAll checks that messages are still delivered after a high-priority
// subscription has stopped. A subscriber to ">" makes that subscription's inbox look as if it were still open.
func TestStoppedPrioritizedSubscriptionWithCatchAll(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const destination, messages = "/queue/wide", 50
		node := bridgetest.NewNode(t, bridgetest.WithQueueSettings(queue.Settings{IsPrioritized: true}))
		subscribeToAllSubjects(node)
		highPriorityConsumer, lowPriorityConsumer := bridgetest.NewConsumer(64), bridgetest.NewConsumer(messages)
		sub := subscribeWithPriority(node, destination, 9, highPriorityConsumer)
		highPriorityConsumer.Close()
		sub.Stop(highPriorityConsumer.TakeUnacked)
		secondSub := subscribeWithPriority(node, destination, 0, lowPriorityConsumer)
		for i := range messages {
			node.MustSend(destination, fmt.Sprint(i))
		}
		expectNoDelay(t, "the deliveries", func() { lowPriorityConsumer.ExpectNumberedBodies(t, 0, messages-1) })
		lowPriorityConsumer.Close()
		secondSub.Stop(lowPriorityConsumer.TakeUnacked)
	})
}
