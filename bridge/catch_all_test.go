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

// maxQuickOperationDuration is the time limit for an operation that must not wait for a pull request to expire.
const maxQuickOperationDuration = 5 * time.Second

// subscribeToAllSubjects subscribes a native client to ">", which matches every subject. This keeps the pull requests
// of stopped subscriptions open, because JetStream discards a pull request only when its reply subject has no
// subscriber.
func (node *testNode) subscribeToAllSubjects() {
	node.t.Helper()
	sub, err := node.nc.SubscribeSync(">")
	if err == nil {
		err = sub.SetPendingLimits(-1, -1)
	}
	if err == nil {
		err = node.nc.Flush()
	}
	if err != nil {
		node.t.Fatal(err)
	}
}

// expectFinishesQuickly runs f. In the long test tier it fails the test if f takes longer than
// maxQuickOperationDuration.
func expectFinishesQuickly(t *testing.T, description string, f func()) {
	t.Helper()
	start := time.Now()
	if f(); tier.IsLong() && time.Since(start) > maxQuickOperationDuration {
		t.Errorf("%s took %v", description, time.Since(start))
	}
}

// TestReconnectWithCatchAll checks that a message reaches an idle subscription after a reconnect. A subscriber to ">"
// keeps a pull request from before the outage open, and JetStream sends the message to that old request first.
func TestReconnectWithCatchAll(t *testing.T) {
	t.Parallel()
	node := newExternalNode(t, startExternalNATS(t), nil)
	node.subscribeToAllSubjects()
	consumer := newFakeConsumer(10)
	sub := node.subscribe("/queue/idle", consumer)
	defer func() { consumer.close(); sub.Stop(consumer.takeUnacked) }()
	node.waitForPullsSent(1)
	for i := range 3 {
		pullCountBefore := node.Stats().PullRequests
		node.proxy.Disconnect()
		node.waitDisconnected()
		node.proxy.Restore()
		node.waitForPullsSent(pullCountBefore + 1)
		if err := node.send("/queue/idle", fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
		expectFinishesQuickly(t, "a message after the outage", func() { consumer.expectBodies(t, fmt.Sprint(i)) })
	}
}

// TestExclusiveQueueFailoverWithCatchAll checks that the second subscription of an exclusive queue takes over when the
// first one stops. A subscriber to ">" makes the stopped subscription's inbox look as if it were still open.
func TestExclusiveQueueFailoverWithCatchAll(t *testing.T) {
	t.Parallel()
	for _, sentBeforeFailover := range []int{0, 1, 5} {
		t.Run(fmt.Sprint(sentBeforeFailover, " messages before"), func(t *testing.T) {
			node := newTestNode(t, withQueueSettings(bridge.QueueSettings{IsExclusive: true}))
			node.subscribeToAllSubjects()
			firstConsumer, secondConsumer := newFakeConsumer(20), newFakeConsumer(20)
			sub := node.subscribeWithPriority("/queue/one", 0, firstConsumer)
			node.mustSend("/queue/one", numberedBodies(0, sentBeforeFailover)...)
			firstConsumer.expectNumberedBodies(t, 0, sentBeforeFailover-1)
			secondSub := node.subscribeWithPriority("/queue/one", 0, secondConsumer)
			defer func() { secondConsumer.close(); secondSub.Stop(secondConsumer.takeUnacked) }()
			firstConsumer.close()
			sub.Stop(firstConsumer.takeUnacked)
			node.mustSend("/queue/one", numberedBodies(sentBeforeFailover, sentBeforeFailover+5)...)
			expectFinishesQuickly(t, "the failover", func() {
				for range sentBeforeFailover + 5 {
					secondConsumer.nextMessage(t)
				}
			})
		})
	}
}

// limitedConsumer is a fakeConsumer that accepts at most maxUnacked messages, although its prefetch is higher. It
// simulates a subscription whose connection buffer was filled by other subscriptions.
type limitedConsumer struct {
	*fakeConsumer
	maxUnacked int
}

func (c *limitedConsumer) isFull() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.unacked) >= c.maxUnacked
}

func (c *limitedConsumer) Credit(requestedMessageCount int) (maxMessages, maxBytes int) {
	if c.isFull() {
		return 0, 0
	}
	return c.fakeConsumer.Credit(requestedMessageCount)
}

func (c *limitedConsumer) DeliverQueue(frameTail []byte, d stream.Delivery) bool {
	return !c.isFull() && c.fakeConsumer.DeliverQueue(frameTail, d)
}

// TestFullPrioritizedSubscriptionWithCatchAll checks a high-priority subscription that pulls more messages than it
// accepts. The rejected messages must soon reach the low-priority subscription.
func TestFullPrioritizedSubscriptionWithCatchAll(t *testing.T) {
	t.Parallel()
	const highPriorityMaxUnacked, messageCount = 10, 150
	node := newTestNode(t, withQueueSettings(bridge.QueueSettings{IsPrioritized: true}))
	node.subscribeToAllSubjects()
	lowPriorityConsumer, highPriorityConsumer := newFakeConsumer(messageCount), &limitedConsumer{newFakeConsumer(64), highPriorityMaxUnacked}
	sub := node.subscribeWithPriority("/queue/full", 0, lowPriorityConsumer)
	secondSub, err := node.SubscribeQueue(node.route("/queue/full", router.Subscribe), message.DeliveryOptions{Version: frame.V12, ConsumerPriority: 5}, 64, defaultAckTimeoutPolicy, bridge.QueueOptions{}, highPriorityConsumer)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		for _, cleanup := range []func(){highPriorityConsumer.close, func() { secondSub.Stop(highPriorityConsumer.takeUnacked) }, lowPriorityConsumer.close, func() { sub.Stop(lowPriorityConsumer.takeUnacked) }} {
			cleanup()
		}
	}()
	node.mustSend("/queue/full", numberedBodies(0, messageCount)...)
	expectFinishesQuickly(t, "the remaining messages", func() {
		for range messageCount - highPriorityMaxUnacked {
			lowPriorityConsumer.nextMessage(t)
		}
	})
}
