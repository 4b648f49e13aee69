package bridge_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// byteLimitedReader is a Reader that calls computeByteCredit to decide how many bytes it accepts. It accepts no
// messages until start is called. After that, each call of Credit also wakes the subscription.
type byteLimitedReader struct {
	*bridgetest.Reader
	computeByteCredit func(deliveredCount, requestedMessageCount int) (maxBytes int)

	mu             sync.Mutex
	sub            *stream.OrderedReader // guarded by mu; nil until start is called
	deliveredCount int                   // guarded by mu
}

func (r *byteLimitedReader) Credit(requestedMessageCount int) (maxMessages, maxBytes int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.sub == nil {
		return 0, 0
	}
	r.sub.Wake()
	return 1_000 - requestedMessageCount, r.computeByteCredit(r.deliveredCount, requestedMessageCount)
}

func (r *byteLimitedReader) DeliverStored(frameTail []byte, isReplay bool) bool {
	r.mu.Lock()
	r.deliveredCount++
	r.mu.Unlock()
	return r.Reader.DeliverStored(frameTail, isReplay)
}

func (r *byteLimitedReader) start(s *stream.OrderedReader) {
	r.mu.Lock()
	r.sub = s
	r.mu.Unlock()
	s.Wake()
}

// storedSize returns the size of the first message on a subject, as JetStream counts it against the byte limit of a
// pull request. The size includes the ack subject, which contains sequence numbers. The result therefore also holds for
// equally long messages with sequences up to 9.
func storedSize(node *bridgetest.Node, subject string) int {
	node.T.Helper()
	c, err := node.JS.CreateConsumer(node.T.Context(), "STORE", jetstream.ConsumerConfig{
		// The consumer's name is part of the ack subject and so of the message size. Use a name of the same length as
		// the names that replays use.
		Name: strings.Repeat("x", 26), FilterSubject: subject, AckPolicy: jetstream.AckNonePolicy,
	})
	if err != nil {
		node.T.Fatal(err)
	}
	m, err := c.Next()
	if err != nil {
		node.T.Fatal(err)
	}
	return len(m.Subject()) + len(m.Reply()) + len(m.Data())
}

// TestReplayContinuesAfterOversizedMessage checks that a replay does not stall after a message that is larger than the
// reader's byte limit.
//
// The replay fetches such a message with an unlimited pull request. During that time it cannot tell how many bytes its
// other pull requests have left. JetStream ends a pull request without notice when its byte limit is reached exactly.
// The replay must then send a new request instead of waiting for the old request to time out.
func TestReplayContinuesAfterOversizedMessage(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		bodies := bridgetest.NumberedBodies(1, 10)
		node.MustSend("/topic-store/ration", bodies...)
		size := storedSize(node, "stomp.store.ration")
		reader := &byteLimitedReader{Reader: bridgetest.NewReader(1_000), computeByteCredit: func(delivered, requestedMessageCount int) int {
			if delivered+requestedMessageCount == 0 {
				return size - 1
			}
			return 2 * size
		}}
		reader.start(node.Replay("/topic-store/ration", stream.StartPosition{Kind: stream.StartFirst}, reader))
		expectNoDelay(t, "the replay", func() { reader.ExpectBodies(t, bodies...) })
	})
}

// TestMessageAboveBoundConsumerByteLimit checks that a message larger than a bound consumer's MaxRequestMaxBytes is
// delivered, using a pull without a byte limit.
func TestMessageAboveBoundConsumerByteLimit(t *testing.T) {
	t.Parallel()
	const maxPullBytes, maxPulls = 1 << 10, 12 // a busy loop would send thousands of pulls
	node := newNodeWithBindings(t, router.Binding{Destination: "/queue/q", Stream: "S", Consumer: "tight"})
	node.CreateStream("S", "s")
	createConsumer(node, "S", jetstream.ConsumerConfig{Durable: "tight", AckPolicy: jetstream.AckExplicitPolicy, MaxRequestMaxBytes: maxPullBytes})
	pullCount := countPulls(node)
	largeBody := strings.Repeat("x", 2*maxPullBytes)
	for _, body := range []string{"before", largeBody, "after"} {
		node.MustSend("/queue/q", body)
	}
	consumer := bridgetest.NewConsumer(100)
	sub, err := node.Queues.Subscribe(queue.SubscribeRequest{
		Route:           node.Route("/queue/q", router.Subscribe),
		DeliveryOptions: message.DeliveryOptions{Version: frame.V12, Destination: "d"}, MaxUnacked: 100,
		AckTimeout: bridgetest.DefaultAckTimeoutPolicy, Receiver: consumer,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { sub.Stop(consumer.TakeUnacked) }()
	consumer.ExpectBodies(t, "before", largeBody, "after")
	if got := pullCount(); got > maxPulls {
		t.Errorf("%d pull requests, want at most %d", got, maxPulls)
	}
}
