package bridge_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/poll"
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
			node := newTestNode(t, withQueueSettings(queue.Settings{IsExclusive: true}))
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
	node := newTestNode(t, withQueueSettings(queue.Settings{IsPrioritized: true}))
	node.subscribeToAllSubjects()
	lowPriorityConsumer, highPriorityConsumer := newFakeConsumer(messageCount), &limitedConsumer{newFakeConsumer(64), highPriorityMaxUnacked}
	sub := node.subscribeWithPriority("/queue/full", 0, lowPriorityConsumer)
	secondSub, err := node.Queues.Subscribe(queue.SubscribeRequest{
		Route:           node.route("/queue/full", router.Subscribe),
		DeliveryOptions: message.DeliveryOptions{Version: frame.V12, ConsumerPriority: 5}, MaxUnacked: 64,
		AckTimeout: defaultAckTimeoutPolicy, Receiver: highPriorityConsumer,
	})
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

// expectFirstDeliveries checks that the next messages have the given bodies, and are not flagged as redelivered.
func (c *fakeConsumer) expectFirstDeliveries(t *testing.T, bodies ...string) {
	t.Helper()
	for _, want := range bodies {
		if headers, body := c.nextMessage(t); body != want || strings.Contains(headers, "redelivered:true") {
			t.Fatalf("got %q with the headers %q, want the first delivery of %q", body, headers, want)
		}
	}
}

func (node *testNode) flushDispatcher(channel string, pause time.Duration) {
	node.t.Helper()
	if err := node.Dispatch.Flush(node.t.Context(), queue.StreamName(channel), stream.DurableName, pause); err != nil {
		node.t.Fatal(err)
	}
}

// TestFlushWithCatchAll checks that a purge does not leave a pull behind that swallows the next message.
func TestFlushWithCatchAll(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, withQueueSettings(queue.Settings{IsExclusive: true}))
	node.subscribeToAllSubjects()
	c := node.mustSubscribeDispatched("/queue/q", "", 0, 9)
	for _, body := range numberedBodies(0, 3) {
		node.waitForOpenPulls("q", 1)
		node.flushDispatcher("q", 0)
		node.mustSend("/queue/q", body)
		c.expectFirstDeliveries(t, body)
	}
}

// TestPausedDispatcherWithCatchAll checks that a move gets the whole window, in order.
func TestPausedDispatcherWithCatchAll(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	node := newTestNode(t, nil)
	node.subscribeToAllSubjects()
	node.mustSubscribeDispatched("/queue/q", "color = 'red'", 0, 9)
	node.mustSend("/queue/q", numberedBodies(0, 3)...)
	poll.True(t, "the messages wait", func() bool { return node.dispatchStatus("q").Waiting == 3 })
	node.waitForOpenPulls("q", 1)
	node.flushDispatcher("q", time.Minute)
	for _, want := range numberedBodies(0, 3) {
		m, err := node.nc.Request("$JS.API.CONSUMER.MSG.NEXT."+queue.StreamName("q")+"."+stream.DurableName, nil, poll.Timeout)
		if err != nil || string(m.Data) != want {
			t.Fatalf("got %+v, %v, want %q", m, err, want)
		}
	}
}

// TestStoppedDispatcherWithCatchAll checks that a dispatcher leaves no pull behind, whether it is unused or its node
// shuts down.
func TestStoppedDispatcherWithCatchAll(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, stop := range map[string]func(*testNode){
		"unused": func(node *testNode) {
			poll.True(node.t, "the dispatcher has stopped", func() bool { return node.Dispatch.Stats().Dispatchers == 0 })
		},
		"flushed":  func(node *testNode) { node.flushDispatcher("q", 0) },
		"shutdown": func(node *testNode) { node.Dispatch.Stop() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node := newExternalNode(t, startExternalNATS(t), withQueueSettings(queue.Settings{MaxPriority: 5}))
			node.subscribeToAllSubjects()
			c := newFakeConsumer(9)
			sub := node.subscribe("/queue/q", c)
			node.waitForOpenPulls("q", 1)
			c.close()
			sub.Stop(c.takeUnacked)
			stop(node.testNode)
			node.mustSend("/queue/q", "next")
			m, err := node.nc.Request("$JS.API.CONSUMER.MSG.NEXT."+queue.StreamName("q")+"."+stream.DurableName, nil, poll.Timeout)
			if err != nil {
				t.Fatal(err)
			}
			if info, _ := message.ParseAckSubject(m.Reply); info.DeliveryCount != 1 {
				t.Errorf("got %q, want the first delivery", m.Reply)
			}
		})
	}
}

// TestAbsentDispatcherWithCatchAll checks that a purge succeeds while a dispatched queue has no dispatcher.
func TestAbsentDispatcherWithCatchAll(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, nil)
	node.subscribeToAllSubjects()
	member := node.Dispatch.AddMember(queue.StreamName("missing"), stream.DurableName, func() {})
	defer member.Close()
	member.Enable()
	node.flushDispatcher("missing", 0)
}

// TestPlainQueueOrderWithCatchAll checks that the pull of a stopped subscription neither changes the order nor keeps
// the queue from being deleted.
func TestPlainQueueOrderWithCatchAll(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, nil)
	node.subscribeToAllSubjects()
	receiveAndLeave := func(receive func(*fakeConsumer)) {
		c := newFakeConsumer(100)
		sub := node.subscribe("/queue/q", c)
		defer func() { c.close(); sub.Stop(c.takeUnacked) }()
		receive(c)
		node.waitForOpenPulls("q", 1)
	}
	bodies := numberedBodies(0, 20)
	receiveAndLeave(func(*fakeConsumer) {})
	receiveAndLeave(func(c *fakeConsumer) {
		for _, body := range bodies {
			node.SendQueue(node.newSend("/queue/q", body, bridge.SendOptions{}), func(error) {})
		}
		c.expectFirstDeliveries(t, bodies...)
	})
	receiveAndLeave(func(c *fakeConsumer) {
		c.expectBodies(t, bodies...)
		node.ackAll(c)
		poll.True(t, "the queue is empty", func() bool { return node.queueLength("q") == 0 })
	})
	if err := node.Queues.Delete(node.route("/queue/q", router.Subscribe)); err != nil {
		t.Error(err)
	}
}
