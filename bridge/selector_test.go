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
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/tier"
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
func (node *testNode) subscribeWithSelector(selector string, c *fakeConsumer) (*stream.Subscription, error) {
	node.t.Helper()
	deliveryOpts := message.DeliveryOptions{Version: frame.V12, Destination: "/topic-store/a", Selector: parseSelector(node.t, selector)}
	id := storedtopic.DurableID{Identity: "me", Name: "n"}
	return node.StoredTopics.SubscribeDurable(storedtopic.DurableRequest{
		Route: node.route("/topic-store/a", router.Subscribe), ID: id,
		Start: &stream.StartPosition{Kind: stream.StartFirst}, DeliveryOptions: deliveryOpts, MaxUnacked: c.prefetch,
		AckTimeout: defaultAckTimeoutPolicy, Receiver: c,
	})
}

// waitUntilAllAcked waits until the only durable subscription has no pending or unacked messages.
func (node *testNode) waitUntilAllAcked() {
	node.t.Helper()
	poll.Equal(node.t, "pending and unacked messages", func() (got, want any) {
		c, err := node.js.Consumer(node.t.Context(), "STORE", node.storeConsumerNames()[0])
		if err != nil {
			node.t.Fatal(err)
		}
		return [2]int{int(c.CachedInfo().NumPending), c.CachedInfo().NumAckPending}, [2]int{}
	})
}

// TestDurableSelectorOnTwoNodes checks that subscribers on two nodes share the matching messages of a durable
// subscription, and that other messages are acked without being delivered.
func TestDurableSelectorOnTwoNodes(t *testing.T) {
	t.Parallel()
	const matchingCount = 50
	srv := startNATS(t)
	nodes := []*testNode{newNodeOnServer(t, srv, nil), newNodeOnServer(t, srv, nil)}
	var consumers []*fakeConsumer
	for _, node := range nodes {
		consumer := newFakeConsumer(matchingCount)
		sub, err := node.subscribeWithSelector("n = 1", consumer)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { sub.Stop(consumer.takeUnacked) }()
		consumers = append(consumers, consumer)
	}
	for _, otherSelector := range []string{"n = 2", ""} {
		if _, err := nodes[1].subscribeWithSelector(otherSelector, newFakeConsumer(1)); !errors.Is(err, storedtopic.ErrDurableSelectorMismatch) {
			t.Errorf("with the selector %q: got %v, want %v", otherSelector, err, storedtopic.ErrDurableSelectorMismatch)
		}
	}
	for i := range 4 * matchingCount {
		if err := nodes[0].send("/topic-store/a", fmt.Sprint(i), header("n", fmt.Sprint(i%4))); err != nil {
			t.Fatal(err)
		}
	}
	var got []string
	for len(got) < matchingCount {
		select {
		case frameTail := <-consumers[0].receivedFrames:
			got = append(got, frameTail)
		case frameTail := <-consumers[1].receivedFrames:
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
		nodes[i].ackAll(c)
	}
	nodes[0].waitUntilAllAcked()
	if unexpectedCount := len(consumers[0].receivedFrames) + len(consumers[1].receivedFrames); unexpectedCount > 0 {
		t.Errorf("%d unexpected messages", unexpectedCount)
	}
}

// TestDurableSelectorSkipsWithoutUsingPrefetch checks that messages that a selector rejects are acked at once and do
// not count towards the prefetch.
//
// The test is not parallel. With the race detector, skipping the messages takes seconds of CPU time, so on a busy CPU
// the test would time out.
func TestDurableSelectorSkipsWithoutUsingPrefetch(t *testing.T) {
	messageCount := tier.Pick(2_000, 5_000, 20_000)
	node := newTestNode(t, nil)
	sendResults := make(chan error, messageCount)
	for i := range messageCount {
		node.SendQueue(node.newSend("/topic-store/a", fmt.Sprint(i), bridge.SendOptions{}, header("n", fmt.Sprint(i))), func(err error) { sendResults <- err })
	}
	for range messageCount {
		if err := awaitResult(t, "SendQueue", sendResults); err != nil {
			t.Fatal(err)
		}
	}
	consumer := newFakeConsumer(3)
	start := time.Now()
	sub, err := node.subscribeWithSelector(fmt.Sprintf("n IN ('0', '%d', '%d')", messageCount/2, messageCount-1), consumer)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { sub.Stop(consumer.takeUnacked) }()
	consumer.expectBodies(t, "0", fmt.Sprint(messageCount/2), fmt.Sprint(messageCount-1))
	t.Logf("%d messages, of which 3 matched, took %v", messageCount, time.Since(start))
	node.ackAll(consumer)
	node.waitUntilAllAcked()
}
