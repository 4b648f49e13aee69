package bridge_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// maxPullBytes is the byte limit of one pull request.
const maxPullBytes = 1 << 20

// countPulls counts the pull requests of all queues from now on.
func countPulls(node *bridgetest.Node) (count func() int) {
	node.T.Helper()
	pullSub := node.SubscribeNative("$JS.API.CONSUMER.MSG.NEXT.>")
	return func() int {
		node.T.Helper()
		if err := node.Conn.Flush(); err != nil {
			node.T.Fatal(err)
		}
		n, _, err := pullSub.Pending()
		if err != nil {
			node.T.Fatal(err)
		}
		return n
	}
}

// TestLargeMessageAfterSmallOnesNeedsFewPulls checks that a message above a pull's byte limit causes no busy loop.
// JetStream ends a pull when the next message exceeds the pull's byte limit, so the subscription must fetch that
// message with a separate pull.
func TestLargeMessageAfterSmallOnesNeedsFewPulls(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const maxPulls = 10 // A busy loop would send thousands.
		node := bridgetest.NewNode(t, nil)
		largeBody := strings.Repeat("x", 3*maxPullBytes/2)
		for _, smallCount := range []int{1, 10, 33, 64, 90} {
			destination := fmt.Sprintf("/queue/behind/%d", smallCount)
			for i := range smallCount {
				node.MustSend(destination, fmt.Sprint(i))
			}
			for _, body := range []string{largeBody, "after"} {
				node.MustSend(destination, body)
			}
			// Subscribe only after JetStream counts all messages as pending. Otherwise it would deliver them one by one
			// instead of in a batch.
			waitForPendingCount(node, destination, uint64(smallCount)+2)
			pullCount := countPulls(node)
			consumer := bridgetest.NewConsumer(200)
			sub := node.Subscribe(destination, consumer)
			for i := range smallCount {
				if _, got := consumer.NextMessage(t); got != fmt.Sprint(i) {
					t.Fatalf("%d small messages: message %d is %.20q", smallCount, i, got)
				}
			}
			for _, want := range []string{largeBody, "after"} {
				if _, got := consumer.NextMessage(t); got != want {
					t.Fatalf("%d small messages: got %.20q of %d bytes, want %d bytes", smallCount, got, len(got), len(want))
				}
			}
			if got := pullCount(); got > maxPulls {
				t.Errorf("%d small messages: %d pull requests, want at most %d", smallCount, got, maxPulls)
			}
			consumer.Close()
			sub.Stop(consumer.TakeUnacked)
		}
	})
}

// waitForPendingCount waits until the queue's consumer reports the given number of pending messages. JetStream updates
// that count some time after the PubAck.
func waitForPendingCount(node *bridgetest.Node, destination string, wantCount uint64) {
	node.T.Helper()
	stream := queue.StreamName(node.Route(destination, router.Send).Channel)
	poll.Equal(node.T, "pending messages", func() (got, want any) {
		c, err := node.JS.Consumer(node.T.Context(), stream, "stomp")
		if err != nil {
			node.T.Fatal(err)
		}
		return c.CachedInfo().NumPending, wantCount
	})
}

// trackingConsumer is a Consumer that records whether it has received a message.
type trackingConsumer struct {
	*bridgetest.Consumer
	hasReceivedMessage atomic.Bool
}

func (c *trackingConsumer) DeliverQueue(frameTail []byte, d stream.Delivery) bool {
	c.hasReceivedMessage.Store(true)
	return c.Consumer.DeliverQueue(frameTail, d)
}

// TestLargeMessageWithLaggingPendingCount checks that a subscription does not send pull requests in a busy loop when
// JetStream's responses contradict each other. That happens while a large new message is not yet counted as pending. A
// no-wait pull request then gets "no messages", but a pull request with a byte limit gets "message too large".
func TestLargeMessageWithLaggingPendingCount(t *testing.T) {
	t.Parallel()
	const stream, maxPulls = "LAG", 100 // a busy loop would send thousands of pulls
	node := bridgetest.NewNode(t, nil)
	largeBody := strings.Repeat("x", 3*maxPullBytes/2)
	node.MustSend("/queue/lag", largeBody)
	pullRequests, c := make(chan string, 1000), &trackingConsumer{Consumer: bridgetest.NewConsumer(10)}
	_, err := node.Conn.Subscribe("$JS.API.CONSUMER.MSG.NEXT."+stream+".c", func(m *nats.Msg) {
		request := string(m.Data)
		select {
		case pullRequests <- request:
		default:
			return // The pulls channel is full, so the subscription is in a busy loop. Stop responding.
		}
		response := nats.NewMsg(m.Reply)
		switch {
		case strings.Contains(request, `"no_wait"`):
			response.Header.Set("Status", "404")
			response.Header.Set("Description", "No Messages")
		case strings.Contains(request, `"max_bytes"`) && c.hasReceivedMessage.Load():
			return // Send no response, so that the pull request stays open.
		case strings.Contains(request, `"max_bytes"`):
			response.Header.Set("Status", "409")
			response.Header.Set("Description", "Message Size Exceeds MaxBytes")
			response.Header.Set("Nats-Pending-Messages", "1")
			response.Header.Set("Nats-Pending-Bytes", fmt.Sprint(maxPullBytes))
		default:
			// The pull request has no byte limit, so let the real JetStream consumer deliver the large message.
			response = &nats.Msg{Subject: "$JS.API.CONSUMER.MSG.NEXT." + queue.StreamName("lag") + ".stomp", Reply: m.Reply, Data: m.Data}
		}
		if err := node.Conn.PublishMsg(response); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Conn.Flush(); err != nil {
		t.Fatal(err)
	}
	sub, err := subscribeConsumer(node, stream, "c", 10, c)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		c.Close()
		sub.Stop(c.TakeUnacked)
	}()
	if _, got := c.NextMessage(t); got != largeBody {
		t.Errorf("got %.20q of %d bytes, want %d bytes", got, len(got), len(largeBody))
	}
	if got := len(pullRequests); got > maxPulls {
		t.Errorf("%d pull requests, want at most %d", got, maxPulls)
	}
}

// TestLargeMessagesWithManyConsumersNeedFewPulls checks that several subscriptions on one queue do not send pull
// requests in a busy loop when messages exceed the byte limit of their requests.
func TestLargeMessagesWithManyConsumersNeedFewPulls(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const consumerCount, messageCount, maxPulls = 8, 20, 200
		node := bridgetest.NewNode(t, nil)
		largeBody := strings.Repeat("x", 3*maxPullBytes/2)
		pullCount := countPulls(node)
		consumer := bridgetest.NewConsumer(200)
		var subs []*stream.Subscription
		if err := node.Queues.Ensure(node.Route("/queue/crowd", router.Send), ""); err != nil {
			t.Fatal(err)
		}
		for range consumerCount {
			subs = append(subs, node.Subscribe("/queue/crowd", consumer))
		}
		for i := range messageCount {
			body := fmt.Sprint(i)
			if i%4 == 3 {
				body += largeBody
			}
			node.MustSend("/queue/crowd", body)
		}
		seenBodies := map[string]bool{}
		for range messageCount {
			_, body := consumer.NextMessage(t)
			seenBodies[strings.TrimRight(body, "x")] = true
		}
		if len(seenBodies) != messageCount {
			t.Errorf("%d different messages, want %d", len(seenBodies), messageCount)
		}
		if got := pullCount(); got > maxPulls {
			t.Errorf("%d pull requests for %d messages, want at most %d", got, messageCount, maxPulls)
		}
		consumer.Close()
		for _, s := range subs {
			s.Stop(consumer.TakeUnacked)
		}
	})
}

// TestPullByteLimitReachedExactly checks that delivery continues when messages use up a pull's byte limit exactly.
// JetStream ends such a pull without a status message.
func TestPullByteLimitReachedExactly(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name         string
		excessBytes  int // bytes by which the messages exceed the pull request's byte limit
		messageCount int // number of messages that fill the pull
	}{
		{"one short", -1, 1},
		{"exact", 0, 1},
		{"one over", 1, 1},
		{"exact with two", 0, 2},
	} {
		t.Run(tt.name, func(t *testing.T) {
			node := bridgetest.NewNode(t, nil)
			const destination = "/queue/exact"
			route := node.Route(destination, router.Send)
			// JetStream counts a message's subject and reply subject towards the byte limit, so subtract them from the
			// body size.
			ackSubjectLength := len("$JS.ACK.") + len(queue.StreamName(route.Channel)) + len(".stomp.1.1.1.1234567890123456789.1")
			bodySize := (maxPullBytes+tt.excessBytes)/tt.messageCount - len(route.Subject) - ackSubjectLength
			for range tt.messageCount {
				node.MustSend(destination, strings.Repeat("x", bodySize))
			}
			for _, body := range []string{"second", "third"} {
				node.MustSend(destination, body)
			}
			consumer := bridgetest.NewConsumer(8)
			sub := node.Subscribe(destination, consumer)
			defer func() { consumer.Close(); sub.Stop(consumer.TakeUnacked) }()
			totalSize := 0
			for i := range tt.messageCount {
				consumer.NextMessage(t)
				totalSize += consumer.DeliverySize(route.Subject, i)
			}
			if want := maxPullBytes + tt.excessBytes; totalSize != want {
				t.Fatalf("test setup: JetStream counts %d bytes for the first messages, want %d", totalSize, want)
			}
			for _, want := range []string{"second", "third"} {
				if _, got := consumer.NextMessage(t); got != want {
					t.Errorf("got %.20q, want %q", got, want)
				}
			}
		})
	}
}

// TestPrefetchIsNeverExceeded checks that a subscription never has more unacked messages than its prefetch. JetStream
// reports the end of a pull request with a status message, which may arrive after the subscription has sent its next
// request. If the subscription took that status for the end of the newer request, it would pull too many messages.
func TestPrefetchIsNeverExceeded(t *testing.T) {
	t.Parallel()
	const prefetch, ackedCount, remainingCount = 10, 20, 100
	node := bridgetest.NewNode(t, nil)
	// Send a large message first, so that the subscription asks for only a few messages per pull request.
	node.MustSend("/queue/fair", strings.Repeat("x", 900<<10))
	for i := range ackedCount + prefetch + remainingCount {
		node.MustSend("/queue/fair", fmt.Sprint(i))
	}
	firstConsumer, secondConsumer := bridgetest.NewConsumer(prefetch), bridgetest.NewConsumer(remainingCount)
	sub := node.Subscribe("/queue/fair", firstConsumer)
	defer func() { firstConsumer.Close(); sub.Stop(firstConsumer.TakeUnacked) }()
	for range 1 + ackedCount { // Each ack frees credit for exactly one more message.
		firstConsumer.NextMessage(t)
		node.AckOldest(firstConsumer)
		sub.Wake()
	}
	for range prefetch {
		firstConsumer.NextMessage(t)
	}
	secondSub := node.Subscribe("/queue/fair", secondConsumer)
	defer func() { secondConsumer.Close(); secondSub.Stop(secondConsumer.TakeUnacked) }()
	// The first consumer has used up its prefetch, so the second consumer must get all remaining messages.
	for i := range remainingCount {
		select {
		case <-secondConsumer.ReceivedFrames:
		case <-time.After(poll.Timeout):
			t.Fatalf("the consumer holds %d messages, want %d: another has only %d of the other %d",
				len(firstConsumer.TakeUnacked()), prefetch, i, remainingCount)
		}
	}
}
