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
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// newNodeWithBindings starts a bridge whose router has the given bindings.
func newNodeWithBindings(t *testing.T, bindings ...router.Binding) *bridgetest.Node {
	return bridgetest.NewNode(t, func(cfg *bridge.Config) {
		c := config.DefaultDestinations()
		c.Bindings = bindings
		var err error
		if cfg.Router, err = router.New(c); err != nil {
			t.Fatal(err)
		}
	})
}

func createConsumer(node *bridgetest.Node, stream string, cfg jetstream.ConsumerConfig) {
	node.T.Helper()
	if _, err := node.JS.CreateConsumer(node.T.Context(), stream, cfg); err != nil {
		node.T.Fatal(err)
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
	node.CreateStream("S", "s.a", "s.b")
	node.CreateStream("T", "t.in")
	createConsumer(node, "S", jetstream.ConsumerConfig{Durable: "one", FilterSubject: "s.b", AckPolicy: jetstream.AckExplicitPolicy})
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
		if err := node.Send(tt.destination, tt.destination); !errors.Is(err, tt.want) {
			t.Errorf("%s: got %v, want %v", tt.destination, err, tt.want)
		}
	}
	for _, tt := range []struct {
		stream, subject string
		want            uint64
	}{{"S", "s.a", 0}, {"S", "s.b", 1}, {"T", "t.in", 2}} {
		st, err := node.JS.Stream(t.Context(), tt.stream)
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
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := newNodeWithBindings(t, router.Binding{Destination: "/queue/q", Stream: "S", Consumer: "tight"})
		node.CreateStream("S", "s")
		createConsumer(node, "S", jetstream.ConsumerConfig{
			Durable: "tight", AckPolicy: jetstream.AckExplicitPolicy, AckWait: 4 * time.Second,
			MaxRequestBatch: 3, MaxRequestMaxBytes: 4 << 10, MaxRequestExpires: time.Second,
		})
		consumer := bridgetest.NewConsumer(100)
		ackTimeoutPolicy := stream.AckTimeoutPolicy{CheckInterval: 5 * time.Second, RedeliveryDelay: func(stream.Delivery) time.Duration { return 0 }}
		sub, err := node.Queues.Subscribe(queue.SubscribeRequest{
			Route:           node.Route("/queue/q", router.Subscribe),
			DeliveryOptions: message.DeliveryOptions{Version: frame.V12, Destination: "d"}, MaxUnacked: 100,
			AckTimeout: ackTimeoutPolicy, Receiver: consumer,
		})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { sub.Stop(consumer.TakeUnacked) }()
		ackSub := node.SubscribeNative("$JS.ACK.>")
		for i := range 20 {
			node.MustSend("/queue/q", fmt.Sprint(i))
		}
		consumer.ExpectBodies(t, bridgetest.NumberedBodies(0, 20)...)
		// The messages stay unacked for longer than the consumer's AckWait. JetStream does not redeliver them, because
		// the bridge sends an in-progress ack (+WPI) for each message several times per AckWait.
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
		node.MustSend("/queue/q", "last")
		if headerText, body := consumer.NextMessage(t); body != "last" || strings.Contains(headerText, "redelivered") {
			t.Errorf("got %q with %q, want the last message, not a redelivery", body, headerText)
		}
	})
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
	node.CreateStream("S", "s")
	createConsumer(node, "S", jetstream.ConsumerConfig{Durable: "none", AckPolicy: jetstream.AckNonePolicy})
	if _, err := node.JS.CreatePushConsumer(t.Context(), "S", jetstream.ConsumerConfig{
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
			Route: node.Route(destination, router.Subscribe), MaxUnacked: 1, Receiver: bridgetest.NewConsumer(1),
		})
		if !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", destination, err, want)
		}
	}
	for name := range node.JS.StreamNames(t.Context()).Name() {
		if name != "S" {
			t.Errorf("stream %s was created", name)
		}
	}
}

// TestBoundStreamDeleted checks that subscribers and senders get an error when a bound stream is deleted while in use.
func TestBoundStreamDeleted(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := newNodeWithBindings(t, router.Binding{Destination: "/queue/q", Stream: "S", Consumer: "c"})
		node.CreateStream("S", "s")
		createConsumer(node, "S", jetstream.ConsumerConfig{Durable: "c", AckPolicy: jetstream.AckExplicitPolicy})
		consumer := &bridgetest.LossReportingConsumer{Consumer: bridgetest.NewConsumer(1), LossErrors: make(chan error, 1)}
		sub, err := node.Queues.Subscribe(queue.SubscribeRequest{
			Route:           node.Route("/queue/q", router.Subscribe),
			DeliveryOptions: message.DeliveryOptions{Version: frame.V12, Destination: "d"}, MaxUnacked: 1,
			AckTimeout: bridgetest.DefaultAckTimeoutPolicy, Receiver: consumer,
		})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { sub.Stop(consumer.TakeUnacked) }()
		poll.True(t, "the pull", func() bool {
			consumer, err := node.JS.Consumer(t.Context(), "S", "c")
			return err == nil && consumer.CachedInfo().NumWaiting == 1
		})
		node.MustSend("/queue/q", "x")
		consumer.ExpectBodies(t, "x")
		node.AckAll(consumer.Consumer)
		sub.Wake()
		poll.True(t, "the pull", func() bool {
			consumer, err := node.JS.Consumer(t.Context(), "S", "c")
			return err == nil && consumer.CachedInfo().NumWaiting == 1
		})
		if err := node.JS.DeleteStream(t.Context(), "S"); err != nil {
			t.Fatal(err)
		}
		if err := bridgetest.AwaitResult(t, "NotifyFailure", consumer.LossErrors); !errors.Is(err, stream.ErrBindingNotFound) {
			t.Errorf("the reader got %v, want %v", err, stream.ErrBindingNotFound)
		}
		if err := node.Send("/queue/q", "y"); !errors.Is(err, stream.ErrBindingNotFound) {
			t.Errorf("the sender got %v, want %v", err, stream.ErrBindingNotFound)
		}
	})
}
