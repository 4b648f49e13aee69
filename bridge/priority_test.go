package bridge_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/tier"
)

// withPolicy configures all queues with the given sharing policy.
func withPolicy(p stream.Policy) func(*bridge.Config) {
	return func(cfg *bridge.Config) {
		cfg.Queues.Settings = func(string) bridge.QueueSettings { return bridge.QueueSettings{Policy: p} }
	}
}

// subscribeWithOptions subscribes to a queue and waits until the server has received the first pull.
func (node *testNode) subscribeWithOptions(destination string, opts bridge.QueueOptions, c *fakeConsumer) *stream.Subscription {
	node.t.Helper()
	view := message.View{Version: frame.V12, Destination: destination}
	pullsBefore := node.Stats().Pulls
	sub, err := node.SubscribeQueue(node.route(destination, router.Subscribe), view, c.prefetch, defaultAckTimeout, opts, c)
	if err != nil {
		node.t.Fatal(err)
	}
	node.waitForPullsSent(pullsBefore + 1)
	return sub
}

// expectNumbers checks that the next bodies are the numbers from first to last, inclusive.
func (c *fakeConsumer) expectNumbers(t *testing.T, first, last int) {
	t.Helper()
	for i := first; i <= last; i++ {
		if _, got := c.next(t); got != fmt.Sprint(i) {
			t.Fatalf("got message %s, want %d", got, i)
		}
	}
}

// TestExclusiveQueueFailoverKeepsOrder checks that the next subscription on an exclusive queue receives its
// predecessor's unacked messages before newer ones.
func TestExclusiveQueueFailoverKeepsOrder(t *testing.T) {
	t.Parallel()
	const queue, unacked, messages = "/queue/exclusive", 20, 100
	node := newTestNode(t, withPolicy(stream.Exclusive))
	first, second := newFakeConsumer(unacked), newFakeConsumer(messages)
	sub := node.subscribeWithOptions(queue, bridge.QueueOptions{}, first)
	for i := range unacked {
		if err := node.send(queue, fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	first.expectNumbers(t, 0, unacked-1)
	secondSub := node.subscribeWithOptions(queue, bridge.QueueOptions{}, second)
	for i := unacked; i < messages; i++ {
		if err := node.send(queue, fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	first.close()
	sub.Stop(first.takeUnacked)
	second.expectNumbers(t, 0, messages-1)
	second.close()
	secondSub.Stop(second.takeUnacked)
}

// TestPrioritizedQueueBurst checks that during a burst the subscription with the highest priority receives all messages
// up to its prefetch, and the other subscription receives the remainder.
func TestPrioritizedQueueBurst(t *testing.T) {
	t.Parallel()
	const queue, highPrefetch, messages = "/queue/prioritized", 600, 1_000
	node := newTestNode(t, withPolicy(stream.Prioritized))
	lowPriority, highPriority := newFakeConsumer(messages), newFakeConsumer(highPrefetch)
	sub := node.subscribeWithOptions(queue, bridge.QueueOptions{}, lowPriority)
	secondSub := node.subscribeWithOptions(queue, bridge.QueueOptions{Priority: 5}, highPriority)
	node.waitForOpenPulls("prioritized", 2) // JetStream registers a pull some time after the server receives it.
	results := make(chan error, messages)
	for i := range messages {
		node.SendQueue(node.newSend(queue, fmt.Sprint(i), bridge.SendOptions{}), func(err error) { results <- err })
	}
	for range messages {
		if err := awaitResult(t, "SendQueue", results); err != nil {
			t.Fatal(err)
		}
	}
	highPriority.expectNumbers(t, 0, highPrefetch-1)
	lowPriority.expectNumbers(t, highPrefetch, messages-1)
	highPriority.close()
	secondSub.Stop(highPriority.takeUnacked)
	lowPriority.close()
	sub.Stop(lowPriority.takeUnacked)
}

// TestStoppedPrioritizedSubscriptionWithCatchAll checks that no message gets stuck in the pulls of a stopped
// high-priority subscription. A subscriber to ">" keeps these pulls open, and JetStream serves them first.
func TestStoppedPrioritizedSubscriptionWithCatchAll(t *testing.T) {
	t.Parallel()
	const queue, messages = "/queue/wide", 50
	node := newTestNode(t, withPolicy(stream.Prioritized))
	if _, err := node.nc.SubscribeSync(">"); err != nil {
		t.Fatal(err)
	}
	if err := node.nc.Flush(); err != nil {
		t.Fatal(err)
	}
	highPriority, lowPriority := newFakeConsumer(64), newFakeConsumer(messages)
	sub := node.subscribeWithOptions(queue, bridge.QueueOptions{Priority: 9}, highPriority)
	highPriority.close()
	sub.Stop(highPriority.takeUnacked)
	secondSub := node.subscribeWithOptions(queue, bridge.QueueOptions{}, lowPriority)
	for i := range messages {
		if err := node.send(queue, fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	start := time.Now()
	for range messages {
		lowPriority.next(t)
	}
	if took := time.Since(start); tier.IsLong() && took > 5*time.Second {
		t.Errorf("the last message came after %s", took)
	}
	lowPriority.close()
	secondSub.Stop(lowPriority.takeUnacked)
}
