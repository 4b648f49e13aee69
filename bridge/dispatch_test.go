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
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/tier"
)

// subscribeDispatched subscribes to a queue until the test ends.
func (node *testNode) subscribeDispatched(destination, text string, maxPriority, prefetch int) (*fakeConsumer, error) {
	s, err := selector.Parse(text)
	if err != nil {
		return nil, err
	}
	c, opts := newFakeConsumer(prefetch), message.DeliveryOptions{Version: frame.V12, Destination: destination, Selector: s, MaxPriority: maxPriority}
	sub, err := node.Queues.Subscribe(queue.SubscribeRequest{
		Route: node.route(destination, router.Subscribe), DeliveryOptions: opts, MaxUnacked: prefetch,
		AckTimeout: defaultAckTimeoutPolicy, Receiver: c,
	})
	if err == nil {
		node.t.Cleanup(func() { c.close(); sub.Stop(c.takeUnacked) })
	}
	return c, err
}

func (node *testNode) mustSubscribeDispatched(destination, text string, maxPriority, prefetch int) *fakeConsumer {
	node.t.Helper()
	c, err := node.subscribeDispatched(destination, text, maxPriority, prefetch)
	if err != nil {
		node.t.Fatal(err)
	}
	return c
}

func (node *testNode) dispatchStatus(channel string) dispatch.Status {
	node.t.Helper()
	status, err := node.Dispatch.Status(node.t.Context(), queue.StreamName(channel), stream.DurableName)
	if err != nil {
		node.t.Fatal(err)
	}
	return status
}

// TestDispatchersShareMemory fills the windows of several queues that hold more than the node's limit. Each queue must
// get a share of the memory, even if it starts after the other queues have taken their shares.
func TestDispatchersShareMemory(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const queueCount, messageCount, messageBytes, maxBytes = 6, 150, 16 << 10, 2 << 20
	node := newTestNode(t, func(cfg *bridge.Config) { cfg.Queues.DispatchMemory = maxBytes })
	for i := range queueCount {
		channel := fmt.Sprint("q", i)
		for range messageCount {
			node.mustSend("/queue/"+channel, strings.Repeat("x", messageBytes))
		}
		// The first delivery follows when the window is full.
		node.mustSubscribeDispatched("/queue/"+channel, "", 9, 1).nextMessage(t)
		if used := node.Dispatch.Stats().Bytes; used > maxBytes || i == 0 && (used < maxBytes/3 || used > maxBytes/2+2*messageBytes) {
			t.Fatalf("%d dispatchers use %d of %d bytes", i+1, used, maxBytes)
		}
	}
	poll.True(t, "every queue has a share", func() bool {
		for i := range queueCount {
			if node.dispatchStatus(fmt.Sprint("q", i)).Waiting*messageBytes < maxBytes/queueCount/3 {
				return false
			}
		}
		return true
	})
}

// TestMessageLargerThanDispatchMemory checks that a message larger than the dispatchers' memory limit is delivered. If
// no subscription wants the message, it must not block other messages.
func TestMessageLargerThanDispatchMemory(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, func(cfg *bridge.Config) { cfg.Queues.DispatchMemory = 64 << 10 })
	large := strings.Repeat("x", 200<<10)
	for i, color := range []string{"blue", "red", "blue", "red"} {
		if err := node.send("/queue/q", fmt.Sprint(i, large), header("color", color)); err != nil {
			t.Fatal(err)
		}
	}
	node.mustSubscribeDispatched("/queue/q", "color = 'red'", 0, 9).expectBodies(t, "1"+large, "3"+large)
}

// TestDispatcherRenewsItsWindow checks that JetStream does not redeliver a message that waits for several ack waits.
func TestDispatcherRenewsItsWindow(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	node := newNodeWithBindings(t, router.Binding{Destination: "/queue/q", Stream: "S", Consumer: "c"})
	node.createStream("S", "s")
	node.createConsumer("S", jetstream.ConsumerConfig{
		Durable: "c", AckPolicy: jetstream.AckExplicitPolicy, AckWait: 4 * time.Second,
		MaxRequestBatch: 3, MaxRequestMaxBytes: 4 << 10, MaxRequestExpires: time.Second,
	})
	acks, err := node.nc.SubscribeSync("$JS.ACK.>")
	if err != nil {
		t.Fatal(err)
	}
	node.mustSend("/queue/q", "waiting")
	node.mustSubscribeDispatched("/queue/q", "color = 'red'", 0, 9)
	for renewalCount := 0; renewalCount < 6; {
		var m *nats.Msg
		if m, err = acks.NextMsg(poll.Timeout); err != nil || string(m.Data) != "+WPI" {
			t.Fatalf("got %+v, %v, want a progress report", m, err)
		}
		if info, _ := message.ParseAckSubject(m.Subject); info.DeliveryCount != 1 {
			t.Fatalf("the message was redelivered: %s", m.Subject)
		} else if info.Sequence == 1 {
			renewalCount++
		}
	}
	if headers, _ := node.mustSubscribeDispatched("/queue/q", "", 0, 9).nextMessage(t); strings.Contains(headers, "redelivered:true") {
		t.Errorf("got headers %q", headers)
	}
}

func TestConsumerWithMaxDeliverIsNotDispatched(t *testing.T) {
	t.Parallel()
	node := newNodeWithBindings(t, router.Binding{Destination: "/queue/q", Stream: "S", Consumer: "c"})
	node.createStream("S", "s")
	node.createConsumer("S", jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy, MaxDeliver: 1})
	if _, err := node.subscribeDispatched("/queue/q", "a = 1", 0, 9); !errors.Is(err, queue.ErrNotDispatchable) {
		t.Errorf("got %v, want ErrNotDispatchable", err)
	}
	if err := node.send("/queue/q", "grouped", header("JMSXGroupID", "g")); err != nil {
		t.Fatal(err)
	}
	node.mustSubscribeDispatched("/queue/q", "", 0, 9).expectBodies(t, "grouped")
}

// TestDispatchedQueueIsRecreated deletes the stream while the dispatcher has a message with the first sequence.
func TestDispatchedQueueIsRecreated(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	node := newTestNode(t, func(*bridge.Config) {})
	red := node.mustSubscribeDispatched("/queue/q", "color = 'red'", 0, 9)
	node.mustSend("/queue/q", "deleted")
	poll.True(t, "the message waits", func() bool { return node.dispatchStatus("q").Waiting == 1 })
	if err := node.js.DeleteStream(t.Context(), queue.StreamName("q")); err != nil {
		t.Fatal(err)
	}
	if err := node.send("/queue/q", "new", header("color", "red")); err != nil {
		t.Fatal(err)
	}
	red.expectBodies(t, "new")
	all := node.mustSubscribeDispatched("/queue/q", "", 0, 9)
	node.mustSend("/queue/q", "last")
	all.expectBodies(t, "last")
}

// TestWindowOfDeletedQueueIsDropped deletes the stream while the dispatcher has no consumer and no open pull, as when
// the queue expires. The consumer of the next queue with that name must not get the old window.
func TestWindowOfDeletedQueueIsDropped(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, func(cfg *bridge.Config) { cfg.Queues.DispatchWindow = 1 })
	first := newFakeConsumer(1)
	sub := node.subscribe("/queue/q", first)
	for _, body := range []string{"held", "waiting"} {
		if err := node.send("/queue/q", body, header("JMSXGroupID", body)); err != nil {
			t.Fatal(err)
		}
	}
	first.expectBodies(t, "held")
	poll.True(t, "the window is full", func() bool { return node.dispatchStatus("q").Waiting == 1 })
	first.close()
	sub.Stop(func() []stream.Delivery { return nil })
	if err := node.js.DeleteStream(t.Context(), queue.StreamName("q")); err != nil {
		t.Fatal(err)
	}
	node.mustSend("/queue/q", "new")
	node.mustSubscribeDispatched("/queue/q", "", 0, 9).expectBodies(t, "new")
}

// TestPriorityGroupsAreRemoved checks a queue whose consumer has a priority group. JetStream would reject all pulls.
func TestPriorityGroupsAreRemoved(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, withQueueSettings(queue.Settings{IsExclusive: true}))
	node.mustSend("/queue/q", "first")
	c, err := node.js.Consumer(t.Context(), queue.StreamName("q"), stream.DurableName)
	if err != nil {
		t.Fatal(err)
	}
	cfg := c.CachedInfo().Config
	cfg.PriorityPolicy, cfg.PriorityGroups, cfg.PinnedTTL = jetstream.PriorityPolicyPinned, []string{"stomp"}, time.Minute
	if _, err := node.js.UpdateConsumer(t.Context(), queue.StreamName("q"), cfg); err != nil {
		t.Fatal(err)
	}
	node.mustSubscribeDispatched("/queue/q", "", 0, 9).expectBodies(t, "first")
}

// TestPriorityWithLaggingPendingCount simulates a first pull that arrives after the messages are stored, but before
// JetStream counts them as pending. JetStream then responds "no messages" to a no-wait pull without an expiry.
func TestPriorityWithLaggingPendingCount(t *testing.T) {
	t.Parallel()
	srv := startNATS(t)
	node := newNodeOnServer(t, srv, nil)
	stored, markStored := context.WithCancel(t.Context())
	defer markStored()
	_, err := node.nc.Subscribe("intercepted", func(m *nats.Msg) {
		<-stored.Done()
		// Publishing fails only after the test has closed the connection.
		if request := string(m.Data); strings.Contains(request, "no_wait") && !strings.Contains(request, "expires") {
			_ = m.RespondMsg(&nats.Msg{Header: nats.Header{"Status": {"404"}}})
		} else {
			_ = node.nc.PublishRequest("forwarded", m.Reply, m.Data)
		}
	})
	account, pullSubject := srv.GlobalAccount(), "$JS.API.CONSUMER.MSG.NEXT."+queue.StreamName("q")+"."+stream.DurableName
	err = errors.Join(err, node.nc.Flush(), account.AddMapping(pullSubject, "intercepted"), account.AddMapping("forwarded", pullSubject))
	if err != nil {
		t.Fatal(err)
	}
	c := node.mustSubscribeDispatched("/queue/q", "", 4, 9)
	poll.True(t, "the dispatcher has started", func() bool { return node.dispatchStatus("q").Consumers == 1 })
	for _, priority := range []string{"0", "2", "4"} {
		if err := node.send("/queue/q", priority, header("priority", priority)); err != nil {
			t.Fatal(err)
		}
	}
	markStored()
	c.expectBodies(t, "4", "2", "0")
}
