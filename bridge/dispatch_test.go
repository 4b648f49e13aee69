package bridge_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/dispatch"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// subscribeDispatched subscribes to a queue until the test ends.
func subscribeDispatched(node *bridgetest.Node, destination, text string, maxPriority, prefetch int) (*bridgetest.Consumer, error) {
	s, err := selector.Parse(text)
	if err != nil {
		return nil, err
	}
	c, opts := bridgetest.NewConsumer(prefetch), message.DeliveryOptions{Version: frame.V12, Destination: destination, Selector: s, MaxPriority: maxPriority}
	sub, err := node.Queues.Subscribe(queue.SubscribeRequest{
		Route: node.Route(destination, router.Subscribe), DeliveryOptions: opts, MaxUnacked: prefetch,
		AckTimeout: bridgetest.DefaultAckTimeoutPolicy, Receiver: c,
	})
	if err == nil {
		node.T.Cleanup(func() { c.Close(); sub.Stop(c.TakeUnacked) })
	}
	return c, err
}

func mustSubscribeDispatched(node *bridgetest.Node, destination, text string, maxPriority, prefetch int) *bridgetest.Consumer {
	node.T.Helper()
	c, err := subscribeDispatched(node, destination, text, maxPriority, prefetch)
	if err != nil {
		node.T.Fatal(err)
	}
	return c
}

func dispatchStatus(node *bridgetest.Node, channel string) dispatch.Status {
	node.T.Helper()
	status, err := node.Dispatch.Status(node.T.Context(), queue.StreamName(channel), stream.DurableName)
	if err != nil {
		node.T.Fatal(err)
	}
	return status
}

// TestDispatchersShareMemory fills the windows of several queues that hold more than the node's limit. Each queue must
// get a share of the memory, even if it starts after the other queues have taken their shares.
func TestDispatchersShareMemory(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const queueCount, messageCount, messageBytes, maxBytes = 6, 150, 16 << 10, 2 << 20
		node := bridgetest.NewNode(t, func(cfg *bridge.Config) { cfg.Queues.DispatchMemory = maxBytes })
		for i := range queueCount {
			channel := fmt.Sprint("q", i)
			for range messageCount {
				node.MustSend("/queue/"+channel, strings.Repeat("x", messageBytes))
			}
			// The first delivery follows when the window is full.
			mustSubscribeDispatched(node, "/queue/"+channel, "", 9, 1).NextMessage(t)
			if used := node.Dispatch.Stats().Bytes; used > maxBytes || i == 0 && (used < maxBytes/3 || used > maxBytes/2+2*messageBytes) {
				t.Fatalf("%d dispatchers use %d of %d bytes", i+1, used, maxBytes)
			}
		}
		poll.True(t, "every queue has a share", func() bool {
			for i := range queueCount {
				if dispatchStatus(node, fmt.Sprint("q", i)).Waiting*messageBytes < maxBytes/queueCount/3 {
					return false
				}
			}
			return true
		})
	})
}

// TestMessageLargerThanDispatchMemory checks that a message larger than the dispatchers' memory limit is delivered. If
// no subscription wants the message, it must not block other messages.
func TestMessageLargerThanDispatchMemory(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, func(cfg *bridge.Config) { cfg.Queues.DispatchMemory = 64 << 10 })
	large := strings.Repeat("x", 200<<10)
	for i, color := range []string{"blue", "red", "blue", "red"} {
		if err := node.Send("/queue/q", fmt.Sprint(i, large), bridgetest.Header("color", color)); err != nil {
			t.Fatal(err)
		}
	}
	mustSubscribeDispatched(node, "/queue/q", "color = 'red'", 0, 9).ExpectBodies(t, "1"+large, "3"+large)
}

// TestDispatcherRenewsItsWindow checks that JetStream does not redeliver a message that waits for several ack waits.
func TestDispatcherRenewsItsWindow(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := newNodeWithBindings(t, router.Binding{Destination: "/queue/q", Stream: "S", Consumer: "c"})
		node.CreateStream("S", "s")
		createConsumer(node, "S", jetstream.ConsumerConfig{
			Durable: "c", AckPolicy: jetstream.AckExplicitPolicy, AckWait: 4 * time.Second,
			MaxRequestBatch: 3, MaxRequestMaxBytes: 4 << 10, MaxRequestExpires: time.Second,
		})
		acks := node.SubscribeNative("$JS.ACK.>")
		node.MustSend("/queue/q", "waiting")
		mustSubscribeDispatched(node, "/queue/q", "color = 'red'", 0, 9)
		for renewalCount := 0; renewalCount < 6; {
			m, err := acks.NextMsg(poll.Timeout)
			if err != nil || string(m.Data) != "+WPI" {
				t.Fatalf("got %+v, %v, want a progress report", m, err)
			}
			if info, _ := message.ParseAckSubject(m.Subject); info.DeliveryCount != 1 {
				t.Fatalf("the message was redelivered: %s", m.Subject)
			} else if info.Sequence == 1 {
				renewalCount++
			}
		}
		if headers, _ := mustSubscribeDispatched(node, "/queue/q", "", 0, 9).NextMessage(t); strings.Contains(headers, "redelivered:true") {
			t.Errorf("got headers %q", headers)
		}
	})
}

func TestConsumerWithMaxDeliverIsNotDispatched(t *testing.T) {
	t.Parallel()
	node := newNodeWithBindings(t, router.Binding{Destination: "/queue/q", Stream: "S", Consumer: "c"})
	node.CreateStream("S", "s")
	createConsumer(node, "S", jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy, MaxDeliver: 1})
	if _, err := subscribeDispatched(node, "/queue/q", "a = 1", 0, 9); !errors.Is(err, queue.ErrNotDispatchable) {
		t.Errorf("got %v, want ErrNotDispatchable", err)
	}
	if err := node.Send("/queue/q", "grouped", bridgetest.Header("JMSXGroupID", "g")); err != nil {
		t.Fatal(err)
	}
	mustSubscribeDispatched(node, "/queue/q", "", 0, 9).ExpectBodies(t, "grouped")
}

// TestDispatchedQueueIsRecreated deletes the stream while the dispatcher has a message with the first sequence.
func TestDispatchedQueueIsRecreated(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, func(*bridge.Config) {})
		red := mustSubscribeDispatched(node, "/queue/q", "color = 'red'", 0, 9)
		node.MustSend("/queue/q", "deleted")
		poll.True(t, "the message waits", func() bool { return dispatchStatus(node, "q").Waiting == 1 })
		bubble.Settle() // Streams are told apart by their creation time.
		if err := node.JS.DeleteStream(t.Context(), queue.StreamName("q")); err != nil {
			t.Fatal(err)
		}
		if err := node.Send("/queue/q", "new", bridgetest.Header("color", "red")); err != nil {
			t.Fatal(err)
		}
		red.ExpectBodies(t, "new")
		all := mustSubscribeDispatched(node, "/queue/q", "", 0, 9)
		node.MustSend("/queue/q", "last")
		all.ExpectBodies(t, "last")
	})
}

// TestWindowOfDeletedQueueIsDropped deletes the stream while the dispatcher has no consumer and no open pull, as when
// the queue expires. The consumer of the next queue with that name must not get the old window.
func TestWindowOfDeletedQueueIsDropped(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, func(cfg *bridge.Config) { cfg.Queues.DispatchWindow = 1 })
		first := bridgetest.NewConsumer(1)
		sub := node.Subscribe("/queue/q", first)
		for _, body := range []string{"held", "waiting"} {
			if err := node.Send("/queue/q", body, bridgetest.Header("JMSXGroupID", body)); err != nil {
				t.Fatal(err)
			}
		}
		first.ExpectBodies(t, "held")
		poll.True(t, "the window is full", func() bool { return dispatchStatus(node, "q").Waiting == 1 })
		first.Close()
		sub.Stop(func() []stream.Delivery { return nil })
		bubble.Settle() // Streams are told apart by their creation time.
		if err := node.JS.DeleteStream(t.Context(), queue.StreamName("q")); err != nil {
			t.Fatal(err)
		}
		node.MustSend("/queue/q", "new")
		mustSubscribeDispatched(node, "/queue/q", "", 0, 9).ExpectBodies(t, "new")
	})
}

// TestPriorityGroupsAreRemoved checks a queue whose consumer has a priority group. JetStream would reject all pulls.
func TestPriorityGroupsAreRemoved(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, bridgetest.WithQueueSettings(queue.Settings{IsExclusive: true}))
	node.MustSend("/queue/q", "first")
	c, err := node.JS.Consumer(t.Context(), queue.StreamName("q"), stream.DurableName)
	if err != nil {
		t.Fatal(err)
	}
	cfg := c.CachedInfo().Config
	cfg.PriorityPolicy, cfg.PriorityGroups, cfg.PinnedTTL = jetstream.PriorityPolicyPinned, []string{"stomp"}, time.Minute
	if _, err := node.JS.UpdateConsumer(t.Context(), queue.StreamName("q"), cfg); err != nil {
		t.Fatal(err)
	}
	mustSubscribeDispatched(node, "/queue/q", "", 0, 9).ExpectBodies(t, "first")
}

// TestPriorityWithLaggingPendingCount simulates a first pull that arrives after the messages are stored, but before
// JetStream counts them as pending. JetStream then responds "no messages" to a no-wait pull without an expiry.
func TestPriorityWithLaggingPendingCount(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartNATS(t)
		node := bridgetest.NewNodeOnServer(t, srv, nil)
		stored, markStored := context.WithCancel(t.Context())
		defer markStored()
		_, err := node.Conn.Subscribe("intercepted", func(m *nats.Msg) {
			<-stored.Done()
			// Publishing fails only after the test has closed the connection.
			if request := string(m.Data); strings.Contains(request, "no_wait") && !strings.Contains(request, "expires") {
				_ = m.RespondMsg(&nats.Msg{Header: nats.Header{"Status": {"404"}}})
			} else {
				_ = node.Conn.PublishRequest("forwarded", m.Reply, m.Data)
			}
		})
		account, pullSubject := srv.GlobalAccount(), "$JS.API.CONSUMER.MSG.NEXT."+queue.StreamName("q")+"."+stream.DurableName
		err = errors.Join(err, node.Conn.Flush(), account.AddMapping(pullSubject, "intercepted"), account.AddMapping("forwarded", pullSubject))
		if err != nil {
			t.Fatal(err)
		}
		c := mustSubscribeDispatched(node, "/queue/q", "", 4, 9)
		poll.True(t, "the dispatcher has started", func() bool { return dispatchStatus(node, "q").Consumers == 1 })
		for _, priority := range []string{"0", "2", "4"} {
			if err := node.Send("/queue/q", priority, bridgetest.Header("priority", priority)); err != nil {
				t.Fatal(err)
			}
		}
		markStored()
		c.ExpectBodies(t, "4", "2", "0")
	})
}
