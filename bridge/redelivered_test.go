package bridge_test

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/poll"
)

// expectDeliveryCount checks the x-delivery-count and redelivered headers of a MESSAGE.
func expectDeliveryCount(t *testing.T, headerText, want string, wantRedelivered bool) {
	t.Helper()
	if !strings.Contains(headerText, "x-delivery-count:"+want+"\n") {
		t.Errorf("%q lacks x-delivery-count:%s", headerText, want)
	}
	if got := strings.Contains(headerText, "redelivered:true"); got != wantRedelivered {
		t.Errorf("redelivered is %t, want %t, in %q", got, wantRedelivered, headerText)
	}
}

// subscribeClosedConsumer subscribes with a consumer that rejects all deliveries, like a client that has just
// disconnected. It waits until the server has received the first pull.
func (node *testNode) subscribeClosedConsumer(queue string) (consumer *fakeConsumer, stop func()) {
	node.t.Helper()
	consumer = newFakeConsumer(10)
	consumer.close()
	pullCountBefore := node.Stats().PullRequests
	sub := node.subscribe(queue, consumer)
	node.waitForPullsSent(pullCountBefore + 1)
	return consumer, func() { sub.Stop(consumer.takeUnacked) }
}

// waitForPullsSent waits until the bridge has sent n pulls in total and the server has received them.
func (node *testNode) waitForPullsSent(n uint64) {
	node.t.Helper()
	poll.True(node.t, "a pull is open", func() bool { return node.Stats().PullRequests >= n })
	if err := node.Streams.FlushControlConn(); err != nil {
		node.t.Fatal(err)
	}
}

// waitForOpenPulls waits until the consumer of a channel's queue has at least the given number of open pulls.
func (node *testNode) waitForOpenPulls(channel string, minPulls int) {
	node.t.Helper()
	poll.True(node.t, "the pulls are open", func() bool {
		c, err := node.js.Consumer(node.t.Context(), queue.StreamName(channel), "stomp")
		return err == nil && c.CachedInfo().NumWaiting >= minPulls
	})
}

// TestEveryDeliveryCounts checks that a delivery to a disconnecting client increases the delivery count, as in
// RabbitMQ, and that another node sees that count.
func TestEveryDeliveryCounts(t *testing.T) {
	t.Parallel()
	const queue = "/queue/counted"
	srv := startNATS(t)
	nodeA, nodeB := newNodeOnServer(t, srv, nil), newNodeOnServer(t, srv, nil)
	// Register the queue on one node after the other, so that nodeA creates it and nodeB finds it.
	for _, node := range []*testNode{nodeA, nodeB} {
		if err := node.Queues.Ensure(node.route(queue, router.Send), ""); err != nil {
			t.Fatal(err)
		}
	}
	leaving, stop := nodeA.subscribeClosedConsumer(queue)
	if err := nodeA.send(queue, "x"); err != nil {
		t.Fatal(err)
	}
	poll.True(t, "the message has arrived", leaving.hasRefused)
	stop()
	consumer := newFakeConsumer(1)
	sub := nodeB.subscribe(queue, consumer)
	headerText, _ := consumer.nextMessage(t)
	expectDeliveryCount(t, headerText, "2", true)
	consumer.close()
	sub.Stop(consumer.takeUnacked)
}

// TestOvertakenMessageIsFlagged sends one message to a client that has just disconnected, and the next to another
// client. The first one then arrives out of order, which is allowed only for a redelivery.
func TestOvertakenMessageIsFlagged(t *testing.T) {
	t.Parallel()
	const queue = "/queue/overtaken"
	node := newTestNode(t, nil)
	leaving, staying := newFakeConsumer(1), newFakeConsumer(2)
	leaving.close()
	leavingSub := node.subscribe(queue, leaving)
	node.mustSend(queue, "first")
	poll.True(t, "the message has arrived", leaving.hasRefused)
	leavingSub.Halt()
	<-leavingSub.Halted()
	stayingSub := node.subscribe(queue, staying)
	defer func() { staying.close(); stayingSub.Stop(staying.takeUnacked) }()
	node.mustSend(queue, "second")
	staying.expectFirstDeliveries(t, "second")
	leavingSub.Stop(leaving.takeUnacked)
	headerText, _ := staying.nextMessage(t)
	expectDeliveryCount(t, headerText, "2", true)
}

// TestMessageIsDeliveredDespiteStalePulls checks that a message reaches a live subscription although stopped
// subscriptions still have open pull requests. A subscriber to ">" keeps those requests open. JetStream sends the
// message to each old request in turn, and the bridge must requeue it each time.
func TestMessageIsDeliveredDespiteStalePulls(t *testing.T) {
	t.Parallel()
	const queue = "/queue/linger"
	node := newTestNode(t, nil)
	if _, err := node.nc.SubscribeSync(">"); err != nil {
		t.Fatal(err)
	}
	if err := node.nc.Flush(); err != nil {
		t.Fatal(err)
	}
	var stops []func()
	for range 4 {
		_, stop := node.subscribeClosedConsumer(queue)
		stops = append(stops, stop)
	}
	for _, stop := range stops {
		stop()
	}
	if err := node.send(queue, "x"); err != nil {
		t.Fatal(err)
	}
	consumer := newFakeConsumer(1)
	sub := node.subscribe(queue, consumer)
	if _, body := consumer.nextMessage(t); body != "x" {
		t.Errorf("got %q, want x", body)
	}
	consumer.close()
	sub.Stop(consumer.takeUnacked)
}
