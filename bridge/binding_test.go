package bridge_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/tier"
)

// newNodeWithBindings starts a bridge whose router has the given bindings.
func newNodeWithBindings(t *testing.T, bindings ...router.Binding) *testNode {
	return newTestNode(t, func(cfg *bridge.Config) {
		c := config.DefaultDestinations()
		c.Bindings = bindings
		var err error
		if cfg.Router, err = router.New(c); err != nil {
			t.Fatal(err)
		}
	})
}

func (node *testNode) createStream(name string, subjects ...string) {
	node.t.Helper()
	if _, err := node.js.CreateStream(node.t.Context(), jetstream.StreamConfig{Name: name, Subjects: subjects}); err != nil {
		node.t.Fatal(err)
	}
}

func (node *testNode) createConsumer(stream string, cfg jetstream.ConsumerConfig) {
	node.t.Helper()
	if _, err := node.js.CreateConsumer(node.t.Context(), stream, cfg); err != nil {
		node.t.Fatal(err)
	}
}

// TestBoundSubjects checks on which subject a SEND to a bound destination is stored.
func TestBoundSubjects(t *testing.T) {
	t.Parallel()
	node := newNodeWithBindings(t,
		router.Binding{Destination: "/queue/consumer", Stream: "S", Consumer: "one"},
		router.Binding{Destination: "/queue/stream", Stream: "T"},
		router.Binding{Destination: "/queue/many", Stream: "S"},
		router.Binding{Destination: "/queue/subject", Subject: "t.in"},
		router.Binding{Destination: "/queue/nowhere", Subject: "nothing.stores.this"},
	)
	node.createStream("S", "s.a", "s.b")
	node.createStream("T", "t.in")
	node.createConsumer("S", jetstream.ConsumerConfig{Durable: "one", FilterSubject: "s.b", AckPolicy: jetstream.AckExplicitPolicy})
	for _, tt := range []struct {
		destination string
		want        error
	}{
		{"/queue/consumer", nil},
		{"/queue/stream", nil},
		{"/queue/subject", nil},
		{"/queue/many", stream.ErrNoSubject},
		{"/queue/nowhere", stream.ErrBindingNotFound},
	} {
		if err := node.send(tt.destination, tt.destination); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", tt.destination, err, tt.want)
		}
	}
	for _, tt := range []struct {
		stream, subject string
		want            uint64
	}{{"S", "s.a", 0}, {"S", "s.b", 1}, {"T", "t.in", 2}} {
		st, err := node.js.Stream(t.Context(), tt.stream)
		if err != nil {
			t.Fatal(err)
		}
		info, err := st.Info(t.Context(), jetstream.WithSubjectFilter(tt.subject))
		if err != nil {
			t.Fatal(err)
		}
		if got := info.State.Subjects[tt.subject]; got != tt.want {
			t.Errorf("%s: got %d messages, want %d", tt.subject, got, tt.want)
		}
	}
}

// TestBoundConsumerLimits checks that a subscription respects a bound consumer's small pull limits and short ack wait.
func TestBoundConsumerLimits(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	node := newNodeWithBindings(t, router.Binding{Destination: "/queue/q", Stream: "S", Consumer: "tight"})
	node.createStream("S", "s")
	node.createConsumer("S", jetstream.ConsumerConfig{
		Durable: "tight", AckPolicy: jetstream.AckExplicitPolicy, AckWait: 4 * time.Second,
		MaxRequestBatch: 3, MaxRequestMaxBytes: 4 << 10, MaxRequestExpires: time.Second,
	})
	consumer := &ackWaitExtendingConsumer{newFakeConsumer(100)}
	ackTimeoutPolicy := stream.AckTimeoutPolicy{CheckInterval: 5 * time.Second, RedeliveryDelay: func(stream.Delivery) time.Duration { return 0 }}
	sub, err := node.Queues.Subscribe(queue.SubscribeRequest{
		Route:           node.route("/queue/q", router.Subscribe),
		DeliveryOptions: message.DeliveryOptions{Version: frame.V12, Destination: "d"}, MaxUnacked: 100,
		AckTimeout: ackTimeoutPolicy, Receiver: consumer,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { sub.Stop(consumer.takeUnacked) }()
	ackSub, err := node.nc.SubscribeSync("$JS.ACK.>")
	if err == nil {
		err = node.nc.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	for i := range 20 {
		if err := node.send("/queue/q", fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	consumer.expectBodies(t, numberedBodies(0, 20)...)
	// The messages stay unacked for longer than the consumer's AckWait. JetStream does not redeliver them, because the
	// bridge sends an in-progress ack (+WPI) for each message several times per AckWait.
	for progressAckCounts := map[string]int{}; ; {
		m, err := ackSub.NextMsg(poll.Timeout)
		if err != nil {
			t.Fatal(err)
		}
		if string(m.Data) == "+WPI" {
			progressAckCounts[m.Subject]++
		}
		if progressAckCounts[m.Subject] == 5 {
			break
		}
	}
	if err := node.send("/queue/q", "last"); err != nil {
		t.Fatal(err)
	}
	if headerText, body := consumer.nextMessage(t); body != "last" || strings.Contains(headerText, "redelivered") {
		t.Errorf("got %q with %q, want the last message, not a redelivery", body, headerText)
	}
}

// ackWaitExtendingConsumer is a fakeConsumer that asks to extend the ack wait of all its unacked messages.
type ackWaitExtendingConsumer struct{ *fakeConsumer }

func (h *ackWaitExtendingConsumer) CheckAckTimeouts(time.Time) (stillHeld, expiredDeliveries []stream.Delivery) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append(stillHeld, h.unacked...), nil
}

func TestUnsuitableBoundConsumersAreRejected(t *testing.T) {
	t.Parallel()
	node := newNodeWithBindings(t,
		router.Binding{Destination: "/queue/none", Stream: "S", Consumer: "none"},
		router.Binding{Destination: "/queue/push", Stream: "S", Consumer: "push"},
		router.Binding{Destination: "/queue/send", Stream: "S"},
		router.Binding{Destination: "/queue/gone", Stream: "S", Consumer: "gone"},
		router.Binding{Destination: "/queue/away", Stream: "AWAY", Consumer: "gone"},
	)
	node.createStream("S", "s")
	node.createConsumer("S", jetstream.ConsumerConfig{Durable: "none", AckPolicy: jetstream.AckNonePolicy})
	if _, err := node.js.CreatePushConsumer(t.Context(), "S", jetstream.ConsumerConfig{
		Durable: "push", DeliverSubject: "to.somebody", AckPolicy: jetstream.AckExplicitPolicy,
	}); err != nil {
		t.Fatal(err)
	}
	for destination, want := range map[string]error{
		"/queue/none": stream.ErrUnsupportedConsumer,
		"/queue/push": stream.ErrUnsupportedConsumer,
		"/queue/send": stream.ErrNoConsumer,
		"/queue/gone": stream.ErrBindingNotFound,
		"/queue/away": stream.ErrBindingNotFound,
	} {
		_, err := node.Queues.Subscribe(queue.SubscribeRequest{
			Route: node.route(destination, router.Subscribe), MaxUnacked: 1, Receiver: newFakeConsumer(1),
		})
		if !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", destination, err, want)
		}
	}
	for name := range node.js.StreamNames(t.Context()).Name() {
		if name != "S" {
			t.Errorf("stream %s was created", name)
		}
	}
}

// TestBoundStreamDeleted checks that subscribers and senders get an error when a bound stream is deleted while in use.
func TestBoundStreamDeleted(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	node := newNodeWithBindings(t, router.Binding{Destination: "/queue/q", Stream: "S", Consumer: "c"})
	node.createStream("S", "s")
	node.createConsumer("S", jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy})
	consumer := &lossReportingConsumer{fakeConsumer: newFakeConsumer(1), lossErrors: make(chan error, 1)}
	sub, err := node.Queues.Subscribe(queue.SubscribeRequest{
		Route:           node.route("/queue/q", router.Subscribe),
		DeliveryOptions: message.DeliveryOptions{Version: frame.V12, Destination: "d"}, MaxUnacked: 1,
		AckTimeout: defaultAckTimeoutPolicy, Receiver: consumer,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { sub.Stop(consumer.takeUnacked) }()
	poll.True(t, "the pull", func() bool {
		consumer, err := node.js.Consumer(t.Context(), "S", "c")
		return err == nil && consumer.CachedInfo().NumWaiting == 1
	})
	if err := node.send("/queue/q", "x"); err != nil {
		t.Fatal(err)
	}
	consumer.expectBodies(t, "x")
	node.ackAll(consumer.fakeConsumer)
	sub.Wake()
	poll.True(t, "the pull", func() bool {
		consumer, err := node.js.Consumer(t.Context(), "S", "c")
		return err == nil && consumer.CachedInfo().NumWaiting == 1
	})
	if err := node.js.DeleteStream(t.Context(), "S"); err != nil {
		t.Fatal(err)
	}
	if err := awaitResult(t, "NotifyFailure", consumer.lossErrors); !errors.Is(err, stream.ErrBindingNotFound) {
		t.Errorf("the reader got %v, want %v", err, stream.ErrBindingNotFound)
	}
	if err := node.send("/queue/q", "y"); !errors.Is(err, stream.ErrBindingNotFound) {
		t.Errorf("the sender got %v, want %v", err, stream.ErrBindingNotFound)
	}
}
