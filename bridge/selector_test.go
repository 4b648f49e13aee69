package bridge_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

func parseSelector(t testing.TB, text string) *selector.Selector {
	t.Helper()
	s, err := selector.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// subscribeWithSelector attaches to a durable subscription that has a selector and starts at the first message.
func subscribeWithSelector(node *bridgetest.Node, selector string, c *bridgetest.Consumer) (*stream.Subscription, error) {
	node.T.Helper()
	deliveryOpts := message.DeliveryOptions{Version: frame.V12, Destination: "/topic-store/a", Selector: parseSelector(node.T, selector)}
	id := storedtopic.DurableID{Identity: "me", Name: "n"}
	return node.StoredTopics.SubscribeDurable(storedtopic.DurableRequest{
		Route: node.Route("/topic-store/a", router.Subscribe), ID: id,
		Start: &stream.StartPosition{Kind: stream.StartFirst}, DeliveryOptions: deliveryOpts, MaxUnacked: c.Prefetch,
		AckTimeout: bridgetest.DefaultAckTimeoutPolicy, Receiver: c,
	})
}

// waitUntilAllAcked waits until the only durable subscription has no pending or unacked messages.
func waitUntilAllAcked(node *bridgetest.Node) {
	node.T.Helper()
	poll.Equal(node.T, "pending and unacked messages", func() (got, want any) {
		c, err := node.JS.Consumer(node.T.Context(), "STORE", node.StoreConsumerNames()[0])
		if err != nil {
			node.T.Fatal(err)
		}
		return [2]int{int(c.CachedInfo().NumPending), c.CachedInfo().NumAckPending}, [2]int{}
	})
}

// TestDurableSelectorOnTwoNodes checks that subscribers on two nodes share the matching messages of a durable
// subscription, and that other messages are acked without being delivered.
func TestDurableSelectorOnTwoNodes(t *testing.T) {
	t.Parallel()
	const matchingCount = 50
	srv := bridgetest.StartNATS(t)
	nodes := []*bridgetest.Node{bridgetest.NewNodeOnServer(t, srv, nil), bridgetest.NewNodeOnServer(t, srv, nil)}
	var consumers []*bridgetest.Consumer
	for _, node := range nodes {
		consumer := bridgetest.NewConsumer(matchingCount)
		sub, err := subscribeWithSelector(node, "n = 1", consumer)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { sub.Stop(consumer.TakeUnacked) }()
		consumers = append(consumers, consumer)
	}
	for _, otherSelector := range []string{"n = 2", ""} {
		if _, err := subscribeWithSelector(nodes[1], otherSelector, bridgetest.NewConsumer(1)); !errors.Is(err, storedtopic.ErrDurableSelectorMismatch) {
			t.Errorf("with the selector %q: got %v, want %v", otherSelector, err, storedtopic.ErrDurableSelectorMismatch)
		}
	}
	for i := range 4 * matchingCount {
		if err := nodes[0].Send("/topic-store/a", fmt.Sprint(i), bridgetest.Header("n", fmt.Sprint(i%4))); err != nil {
			t.Fatal(err)
		}
	}
	var got []string
	for len(got) < matchingCount {
		select {
		case frameTail := <-consumers[0].ReceivedFrames:
			got = append(got, frameTail)
		case frameTail := <-consumers[1].ReceivedFrames:
			got = append(got, frameTail)
		case <-time.After(poll.Timeout):
			t.Fatalf("got %d messages, want %d", len(got), matchingCount)
		}
	}
	slices.Sort(got)
	if len(slices.Compact(got)) != matchingCount || slices.ContainsFunc(got, func(frameTail string) bool { return !strings.Contains(frameTail, "\nn:1\n") }) {
		t.Errorf("got %q, want each message with n:1 once", got)
	}
	for i, c := range consumers {
		nodes[i].AckAll(c)
	}
	waitUntilAllAcked(nodes[0])
	if unexpectedCount := len(consumers[0].ReceivedFrames) + len(consumers[1].ReceivedFrames); unexpectedCount > 0 {
		t.Errorf("%d unexpected messages", unexpectedCount)
	}
}

// TestDurableSelectorSkipsWithoutUsingPrefetch checks that messages that a selector rejects are acked at once and do
// not count towards the prefetch.
func TestDurableSelectorSkipsWithoutUsingPrefetch(t *testing.T) {
	t.Parallel()
	const messageCount = 2_000
	node := bridgetest.NewNode(t, nil)
	sendResults := make(chan error, messageCount)
	for i := range messageCount {
		node.SendQueue(node.NewSend("/topic-store/a", fmt.Sprint(i), bridge.SendOptions{}, bridgetest.Header("n", fmt.Sprint(i))), func(err error) { sendResults <- err })
	}
	for range messageCount {
		if err := bridgetest.AwaitResult(t, "SendQueue", sendResults); err != nil {
			t.Fatal(err)
		}
	}
	consumer := bridgetest.NewConsumer(3)
	sub, err := subscribeWithSelector(node, fmt.Sprintf("n IN ('0', '%d', '%d')", messageCount/2, messageCount-1), consumer)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { sub.Stop(consumer.TakeUnacked) }()
	consumer.ExpectBodies(t, "0", fmt.Sprint(messageCount/2), fmt.Sprint(messageCount-1))
	node.AckAll(consumer)
	waitUntilAllAcked(node)
}
