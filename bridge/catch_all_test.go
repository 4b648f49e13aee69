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
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// subscribeToAllSubjects subscribes a native client to ">", which matches every subject. This keeps the pull requests
// of stopped subscriptions open, because JetStream discards a pull request only when its reply subject has no
// subscriber.
func subscribeToAllSubjects(node *bridgetest.Node) { node.SubscribeNative(">") }

// expectNoDelay checks that f waits for no timer, such as the expiry of a pull request. Call it only in a bubble.
func expectNoDelay(t *testing.T, operation string, f func()) {
	t.Helper()
	start := time.Now()
	f()
	bridgetest.ExpectElapsed(t, operation, start, 0, 0)
}

// TestReconnectWithCatchAll checks that a message reaches an idle subscription after a reconnect. A subscriber to ">"
// keeps a pull request from before the outage open, and JetStream sends the message to that old request first.
func TestReconnectWithCatchAll(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		subscribeToAllSubjects(node.Node)
		consumer := bridgetest.NewConsumer(10)
		sub := node.Subscribe("/queue/idle", consumer)
		defer func() { consumer.Close(); sub.Stop(consumer.TakeUnacked) }()
		node.WaitForPullsSent(1)
		for i := range 3 {
			pullCountBefore := node.Stats().PullRequests
			node.Proxy.Disconnect()
			node.WaitDisconnected()
			node.Proxy.Restore()
			node.WaitForPullsSent(pullCountBefore + 1)
			node.MustSend("/queue/idle", fmt.Sprint(i))
			expectNoDelay(t, "a message after the outage", func() { consumer.ExpectBodies(t, fmt.Sprint(i)) })
		}
	})
}

// TestExclusiveQueueFailoverWithCatchAll checks that the second subscription of an exclusive queue takes over when the
// first one stops. A subscriber to ">" makes the stopped subscription's inbox look as if it were still open.
func TestExclusiveQueueFailoverWithCatchAll(t *testing.T) {
	t.Parallel()
	for _, sentBeforeFailover := range []int{0, 1, 5} {
		t.Run(fmt.Sprint(sentBeforeFailover, " messages before"), bubble.Wrap(func(t *testing.T) {
			node := bridgetest.NewNode(t, bridgetest.WithQueueSettings(queue.Settings{IsExclusive: true}))
			subscribeToAllSubjects(node)
			firstConsumer, secondConsumer := bridgetest.NewConsumer(20), bridgetest.NewConsumer(20)
			sub := subscribeWithPriority(node, "/queue/one", 0, firstConsumer)
			node.MustSend("/queue/one", bridgetest.NumberedBodies(0, sentBeforeFailover)...)
			firstConsumer.ExpectNumberedBodies(t, 0, sentBeforeFailover-1)
			secondSub := subscribeWithPriority(node, "/queue/one", 0, secondConsumer)
			defer func() { secondConsumer.Close(); secondSub.Stop(secondConsumer.TakeUnacked) }()
			firstConsumer.Close()
			sub.Stop(firstConsumer.TakeUnacked)
			node.MustSend("/queue/one", bridgetest.NumberedBodies(sentBeforeFailover, sentBeforeFailover+5)...)
			expectNoDelay(t, "the failover", func() {
				for range sentBeforeFailover + 5 {
					secondConsumer.NextMessage(t)
				}
			})
		}))
	}
}

// limitedConsumer is a Consumer that accepts at most maxUnacked messages, although its prefetch is higher. It
// simulates a subscription whose connection buffer was filled by other subscriptions.
type limitedConsumer struct {
	*bridgetest.Consumer
	maxUnacked int
}

func (c *limitedConsumer) isFull() bool {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return len(c.Unacked) >= c.maxUnacked
}

func (c *limitedConsumer) Credit(requestedMessageCount int) (maxMessages, maxBytes int) {
	if c.isFull() {
		return 0, 0
	}
	return c.Consumer.Credit(requestedMessageCount)
}

func (c *limitedConsumer) DeliverQueue(frameTail []byte, d stream.Delivery) bool {
	return !c.isFull() && c.Consumer.DeliverQueue(frameTail, d)
}

// TestFullPrioritizedSubscriptionWithCatchAll checks a high-priority subscription that pulls more messages than it
// accepts. The rejected messages must soon reach the low-priority subscription.
func TestFullPrioritizedSubscriptionWithCatchAll(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const highPriorityMaxUnacked, messageCount = 10, 150
		node := bridgetest.NewNode(t, bridgetest.WithQueueSettings(queue.Settings{IsPrioritized: true}))
		subscribeToAllSubjects(node)
		lowPriorityConsumer, highPriorityConsumer := bridgetest.NewConsumer(messageCount), &limitedConsumer{bridgetest.NewConsumer(64), highPriorityMaxUnacked}
		sub := subscribeWithPriority(node, "/queue/full", 0, lowPriorityConsumer)
		secondSub, err := node.Queues.Subscribe(queue.SubscribeRequest{
			Route:           node.Route("/queue/full", router.Subscribe),
			DeliveryOptions: message.DeliveryOptions{Version: frame.V12, ConsumerPriority: 5}, MaxUnacked: 64,
			AckTimeout: bridgetest.DefaultAckTimeoutPolicy, Receiver: highPriorityConsumer,
		})
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			for _, cleanup := range []func(){highPriorityConsumer.Close, func() { secondSub.Stop(highPriorityConsumer.TakeUnacked) }, lowPriorityConsumer.Close, func() { sub.Stop(lowPriorityConsumer.TakeUnacked) }} {
				cleanup()
			}
		}()
		node.MustSend("/queue/full", bridgetest.NumberedBodies(0, messageCount)...)
		expectNoDelay(t, "the remaining messages", func() {
			for range messageCount - highPriorityMaxUnacked {
				lowPriorityConsumer.NextMessage(t)
			}
		})
	})
}

func flushDispatcher(node *bridgetest.Node, channel string, pause time.Duration) {
	node.T.Helper()
	if err := node.Dispatch.Flush(node.T.Context(), queue.StreamName(channel), stream.DurableName, pause); err != nil {
		node.T.Fatal(err)
	}
}

// TestFlushWithCatchAll checks that a purge does not leave a pull behind that swallows the next message.
func TestFlushWithCatchAll(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, bridgetest.WithQueueSettings(queue.Settings{IsExclusive: true}))
	subscribeToAllSubjects(node)
	c := mustSubscribeDispatched(node, "/queue/q", "", 0, 9)
	for _, body := range bridgetest.NumberedBodies(0, 3) {
		node.WaitForOpenPulls("q", 1)
		flushDispatcher(node, "q", 0)
		node.MustSend("/queue/q", body)
		c.ExpectFirstDeliveries(t, body)
	}
}

// TestPausedDispatcherWithCatchAll checks that a move gets the whole window, in order.
func TestPausedDispatcherWithCatchAll(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		subscribeToAllSubjects(node)
		mustSubscribeDispatched(node, "/queue/q", "color = 'red'", 0, 9)
		node.MustSend("/queue/q", bridgetest.NumberedBodies(0, 3)...)
		poll.True(t, "the messages wait", func() bool { return dispatchStatus(node, "q").Waiting == 3 })
		node.WaitForOpenPulls("q", 1)
		flushDispatcher(node, "q", time.Minute)
		for _, want := range bridgetest.NumberedBodies(0, 3) {
			m, err := node.Conn.Request("$JS.API.CONSUMER.MSG.NEXT."+queue.StreamName("q")+"."+stream.DurableName, nil, poll.Timeout)
			if err != nil || string(m.Data) != want {
				t.Fatalf("got %+v, %v, want %q", m, err, want)
			}
		}
	})
}

// TestStoppedDispatcherWithCatchAll checks that a dispatcher leaves no pull behind, whether it is unused or its node
// shuts down.
func TestStoppedDispatcherWithCatchAll(t *testing.T) {
	t.Parallel()
	for name, stop := range map[string]func(*bridgetest.Node){
		"unused": func(node *bridgetest.Node) {
			poll.True(node.T, "the dispatcher has stopped", func() bool { return node.Dispatch.Stats().Dispatchers == 0 })
		},
		"flushed":  func(node *bridgetest.Node) { flushDispatcher(node, "q", 0) },
		"shutdown": func(node *bridgetest.Node) { node.Dispatch.Stop() },
	} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), bridgetest.WithQueueSettings(queue.Settings{MaxPriority: 5}))
			subscribeToAllSubjects(node.Node)
			c := bridgetest.NewConsumer(9)
			sub := node.Subscribe("/queue/q", c)
			node.WaitForOpenPulls("q", 1)
			c.Close()
			sub.Stop(c.TakeUnacked)
			stop(node.Node)
			node.MustSend("/queue/q", "next")
			m, err := node.Conn.Request("$JS.API.CONSUMER.MSG.NEXT."+queue.StreamName("q")+"."+stream.DurableName, nil, poll.Timeout)
			if err != nil {
				t.Fatal(err)
			}
			if info, _ := message.ParseAckSubject(m.Reply); info.DeliveryCount != 1 {
				t.Errorf("got %q, want the first delivery", m.Reply)
			}
		}))
	}
}

// TestAbsentDispatcherWithCatchAll checks that a purge succeeds while a dispatched queue has no dispatcher.
func TestAbsentDispatcherWithCatchAll(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	subscribeToAllSubjects(node)
	member := node.Dispatch.AddMember(queue.StreamName("missing"), stream.DurableName, func() {})
	defer member.Close()
	member.Enable()
	flushDispatcher(node, "missing", 0)
}

// TestPlainQueueOrderWithCatchAll checks that the pull of a stopped subscription neither changes the order nor keeps
// the queue from being deleted.
func TestPlainQueueOrderWithCatchAll(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		subscribeToAllSubjects(node)
		receiveAndLeave := func(receive func(*bridgetest.Consumer)) {
			c := bridgetest.NewConsumer(100)
			sub := node.Subscribe("/queue/q", c)
			defer func() { c.Close(); sub.Stop(c.TakeUnacked) }()
			receive(c)
			node.WaitForOpenPulls("q", 1)
		}
		bodies := bridgetest.NumberedBodies(0, 20)
		receiveAndLeave(func(*bridgetest.Consumer) {})
		receiveAndLeave(func(c *bridgetest.Consumer) {
			for _, body := range bodies {
				node.SendQueue(node.NewSend("/queue/q", body, bridge.SendOptions{}), func(error) {})
			}
			c.ExpectFirstDeliveries(t, bodies...)
		})
		receiveAndLeave(func(c *bridgetest.Consumer) {
			c.ExpectBodies(t, bodies...)
			node.AckAll(c)
			poll.True(t, "the queue is empty", func() bool { return node.QueueLength("q") == 0 })
		})
		if err := node.Queues.Delete(node.Route("/queue/q", router.Subscribe)); err != nil {
			t.Error(err)
		}
	})
}
