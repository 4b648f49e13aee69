package bridge_test

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/poll"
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

// TestEveryDeliveryCounts checks that a delivery to a disconnecting client increases the delivery count, as in
// RabbitMQ, and that another node sees that count.
func TestEveryDeliveryCounts(t *testing.T) {
	t.Parallel()
	const queue = "/queue/counted"
	srv := bridgetest.StartNATS(t)
	nodeA, nodeB := bridgetest.NewNodeOnServer(t, srv, nil), bridgetest.NewNodeOnServer(t, srv, nil)
	// Register the queue on one node after the other, so that nodeA creates it and nodeB finds it.
	for _, node := range []*bridgetest.Node{nodeA, nodeB} {
		if err := node.Queues.Ensure(node.Route(queue, router.Send), ""); err != nil {
			t.Fatal(err)
		}
	}
	leaving, stop := nodeA.SubscribeClosedConsumer(queue)
	if err := nodeA.Send(queue, "x"); err != nil {
		t.Fatal(err)
	}
	poll.True(t, "the message has arrived", leaving.HasRefused)
	stop()
	consumer := bridgetest.NewConsumer(1)
	sub := nodeB.Subscribe(queue, consumer)
	headerText, _ := consumer.NextMessage(t)
	expectDeliveryCount(t, headerText, "2", true)
	consumer.Close()
	sub.Stop(consumer.TakeUnacked)
}

// TestOvertakenMessageIsFlagged sends one message to a client that has just disconnected, and the next to another
// client. The first one then arrives out of order, which is allowed only for a redelivery.
func TestOvertakenMessageIsFlagged(t *testing.T) {
	t.Parallel()
	const queue = "/queue/overtaken"
	node := bridgetest.NewNode(t, nil)
	leaving, staying := bridgetest.NewConsumer(1), bridgetest.NewConsumer(2)
	leaving.Close()
	leavingSub := node.Subscribe(queue, leaving)
	node.MustSend(queue, "first")
	poll.True(t, "the message has arrived", leaving.HasRefused)
	leavingSub.Halt()
	<-leavingSub.Halted()
	stayingSub := node.Subscribe(queue, staying)
	defer func() { staying.Close(); stayingSub.Stop(staying.TakeUnacked) }()
	node.MustSend(queue, "second")
	staying.ExpectFirstDeliveries(t, "second")
	leavingSub.Stop(leaving.TakeUnacked)
	headerText, _ := staying.NextMessage(t)
	expectDeliveryCount(t, headerText, "2", true)
}

// TestMessageIsDeliveredDespiteStalePulls checks that a message reaches a live subscription although stopped
// subscriptions still have open pull requests. A subscriber to ">" keeps those requests open. JetStream sends the
// message to each old request in turn, and the bridge must requeue it each time.
func TestMessageIsDeliveredDespiteStalePulls(t *testing.T) {
	t.Parallel()
	const queue = "/queue/linger"
	node := bridgetest.NewNode(t, nil)
	if _, err := node.Conn.SubscribeSync(">"); err != nil {
		t.Fatal(err)
	}
	if err := node.Conn.Flush(); err != nil {
		t.Fatal(err)
	}
	var stops []func()
	for range 4 {
		_, stop := node.SubscribeClosedConsumer(queue)
		stops = append(stops, stop)
	}
	for _, stop := range stops {
		stop()
	}
	if err := node.Send(queue, "x"); err != nil {
		t.Fatal(err)
	}
	consumer := bridgetest.NewConsumer(1)
	sub := node.Subscribe(queue, consumer)
	if _, body := consumer.NextMessage(t); body != "x" {
		t.Errorf("got %q, want x", body)
	}
	consumer.Close()
	sub.Stop(consumer.TakeUnacked)
}
