package bridgetest

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/poll"
)

// Consumer is a stream.Receiver that records its deliveries and never acks by itself.
type Consumer struct {
	Prefetch int

	Mu             sync.Mutex
	isClosed       bool
	refusedCount   int
	Unacked        []stream.Delivery
	ReceivedFrames chan string
	lossErrors     chan error
}

// NewConsumer returns a Consumer that holds at most prefetch unacked messages.
func NewConsumer(prefetch int) *Consumer {
	return &Consumer{Prefetch: prefetch, ReceivedFrames: make(chan string, 10_000), lossErrors: make(chan error, 1)}
}

// Credit implements stream.Receiver.
func (c *Consumer) Credit(requestedMessageCount int) (maxMessages, maxBytes int) {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return c.Prefetch - len(c.Unacked) - requestedMessageCount, 1 << 20
}

// DeliverQueue implements stream.Receiver.
func (c *Consumer) DeliverQueue(frameTail []byte, d stream.Delivery) bool {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	if c.isClosed {
		c.refusedCount++
		return false
	}
	c.Unacked = append(c.Unacked, d)
	c.ReceivedFrames <- string(frameTail)
	return true
}

// IsStarting implements stream.Receiver.
func (c *Consumer) IsStarting() bool { return false }

// IsClosed implements stream.Receiver.
func (c *Consumer) IsClosed() bool {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return c.isClosed
}

// CheckAckTimeouts implements stream.Receiver.
func (c *Consumer) CheckAckTimeouts(time.Time) (stillHeld, expiredDeliveries []stream.Delivery) {
	return nil, nil
}

// NotifyFailure implements stream.Receiver.
func (c *Consumer) NotifyFailure(err error) {
	select {
	case c.lossErrors <- err:
	default: // Drop this error, because an earlier error is still unread.
	}
}

// TakeUnacked returns the unacked deliveries and forgets them, which frees the consumer's credit.
func (c *Consumer) TakeUnacked() []stream.Delivery {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	unacked := c.Unacked
	c.Unacked = nil
	return unacked
}

// Close makes the consumer refuse further messages.
func (c *Consumer) Close() {
	c.Mu.Lock()
	c.isClosed = true
	c.Mu.Unlock()
}

// HasRefused reports whether a message has arrived since close.
func (c *Consumer) HasRefused() bool {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return c.refusedCount > 0
}

// NextMessage waits for the next message and returns its headers and body.
func (c *Consumer) NextMessage(t testing.TB) (headerText, body string) {
	t.Helper()
	select {
	case frameTail := <-c.ReceivedFrames:
		headerText, body, _ = strings.Cut(frameTail, "\n\n")
		return headerText, strings.TrimSuffix(body, "\x00\n")
	case <-time.After(poll.Timeout):
		t.Fatal("no message")
		return "", ""
	}
}

// Subscribe subscribes c to a queue, and fails the test on error.
func (node *Node) Subscribe(destination string, c *Consumer) *stream.Subscription {
	node.T.Helper()
	deliveryOpts := message.DeliveryOptions{Version: frame.V12, Destination: destination}
	sub, err := node.Queues.Subscribe(queue.SubscribeRequest{
		Route: node.Route(destination, router.Subscribe), DeliveryOptions: deliveryOpts, MaxUnacked: c.Prefetch,
		AckTimeout: DefaultAckTimeoutPolicy, Receiver: c,
	})
	if err != nil {
		node.T.Fatal(err)
	}
	return sub
}

// ExpectFirstDeliveries checks that the next messages have the given bodies, and are not flagged as redelivered.
func (c *Consumer) ExpectFirstDeliveries(t *testing.T, bodies ...string) {
	t.Helper()
	for _, want := range bodies {
		if headers, body := c.NextMessage(t); body != want || strings.Contains(headers, "redelivered:true") {
			t.Fatalf("got %q with the headers %q, want the first delivery of %q", body, headers, want)
		}
	}
}

// ExpectDurableDeletedError gives the consumer credit again and checks that NotifyFailure is called with
// storedtopic.ErrNoDurable.
func (c *LossReportingConsumer) ExpectDurableDeletedError(t *testing.T, s *stream.Subscription) {
	t.Helper()
	c.TakeUnacked()
	s.Wake()
	if err := AwaitResult(t, "NotifyFailure", c.LossErrors); !errors.Is(err, storedtopic.ErrNoDurable) {
		t.Errorf("the attachment got %v, want %v", err, storedtopic.ErrNoDurable)
	}
}

// TrySubscribeDurable attaches c to a durable subscription.
func (node *Node) TrySubscribeDurable(destination string, id storedtopic.DurableID, startPosition *stream.StartPosition, c *Consumer) (*stream.Subscription, error) {
	deliveryOpts := message.DeliveryOptions{Version: frame.V12, Destination: destination}
	return node.StoredTopics.SubscribeDurable(storedtopic.DurableRequest{
		Route: node.Route(destination, router.Subscribe), ID: id, Start: startPosition, DeliveryOptions: deliveryOpts,
		MaxUnacked: c.Prefetch, AckTimeout: DefaultAckTimeoutPolicy, Receiver: c,
	})
}

// SubscribeDurable is like TrySubscribeDurable, but fails the test on error.
func (node *Node) SubscribeDurable(destination string, id storedtopic.DurableID, startPosition *stream.StartPosition, c *Consumer) *stream.Subscription {
	node.T.Helper()
	sub, err := node.TrySubscribeDurable(destination, id, startPosition, c)
	if err != nil {
		node.T.Fatal(err)
	}
	return sub
}

// AckAll acks all the consumer's unacked messages and waits for the confirmation.
func (node *Node) AckAll(c *Consumer) {
	node.T.Helper()
	done := make(chan error, 1)
	node.Streams.AckWithConfirmation(c.TakeUnacked(), func(err error) { done <- err })
	if err := AwaitResult(node.T, "AckWithConfirmation", done); err != nil {
		node.T.Fatal(err)
	}
}

// ExpectBodies checks the bodies of the next messages.
func (c *Consumer) ExpectBodies(t *testing.T, bodies ...string) {
	t.Helper()
	for i, want := range bodies {
		if _, got := c.NextMessage(t); got != want {
			t.Fatalf("message %d: got %q, want %q", i, got, want)
		}
	}
}

// LossReportingConsumer is a Consumer that passes every call of NotifyFailure to its channel.
type LossReportingConsumer struct {
	*Consumer
	LossErrors chan error
}

// NotifyFailure implements stream.Receiver.
func (l *LossReportingConsumer) NotifyFailure(err error) { l.LossErrors <- err }

// DeliverySize returns the size that JetStream counts for the i-th unacked message, which has the given subject and no
// headers.
func (c *Consumer) DeliverySize(subject string, i int) int {
	c.Mu.Lock()
	defer c.Mu.Unlock()
	return (&nats.Msg{Subject: subject, Reply: c.Unacked[i].Reply, Data: make([]byte, c.Unacked[i].Size)}).Size()
}

// AckOldest acks the consumer's oldest unacked message.
func (node *Node) AckOldest(c *Consumer) {
	node.T.Helper()
	c.Mu.Lock()
	oldestDelivery := c.Unacked[:1:1]
	c.Unacked = c.Unacked[1:]
	c.Mu.Unlock()
	done := make(chan error, 1)
	node.Streams.AckWithConfirmation(oldestDelivery, func(err error) { done <- err })
	if err := AwaitResult(node.T, "AckWithConfirmation", done); err != nil {
		node.T.Fatal(err)
	}
}

// ExpectNumberedBodies checks that the next bodies are the numbers from first to last, inclusive.
func (c *Consumer) ExpectNumberedBodies(t *testing.T, first, last int) {
	t.Helper()
	for i := first; i <= last; i++ {
		if _, got := c.NextMessage(t); got != fmt.Sprint(i) {
			t.Fatalf("got message %s, want %d", got, i)
		}
	}
}

// AckAllAndStop acks all the consumer's unacked messages and stops the subscription.
func (node *Node) AckAllAndStop(s *stream.Subscription, c *Consumer) {
	node.T.Helper()
	// Stop the subscription even if AckAll fails the test. Otherwise the node's cleanup would wait for it forever.
	defer s.Stop(c.TakeUnacked)
	defer c.Close()
	node.AckAll(c)
}

// SubscribeClosedConsumer subscribes with a consumer that rejects all deliveries, like a client that has just
// disconnected. It waits until the server has received the first pull.
func (node *Node) SubscribeClosedConsumer(queue string) (consumer *Consumer, stop func()) {
	node.T.Helper()
	consumer = NewConsumer(10)
	consumer.Close()
	pullCountBefore := node.Stats().PullRequests
	sub := node.Subscribe(queue, consumer)
	node.WaitForPullsSent(pullCountBefore + 1)
	return consumer, func() { sub.Stop(consumer.TakeUnacked) }
}
