package connector_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

func TestHostAndClientShareTopic(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := startServer(t, embeddedConfig(t))
		c := connectViaServe(t, s)
		if err := c.Send(stompclient.New("SUBSCRIBE", "id", "1", "destination", "/topic/a.b", "receipt", "r")); err != nil {
			t.Fatal(err)
		}
		if f, err := c.Read(poll.Timeout); err != nil || f.Get("receipt-id") != "r" {
			t.Fatalf("got %v, %v", f, err)
		}
		got := make(inbox, 10)
		sub := subscribe(t, s, "/topic/a/>", nil, got.handle)

		specialChars := "line\nand:colon\\\r"
		publish(t, s, "/topic/a/b", map[string]string{"odd": specialChars}, "from Go")
		f, err := c.Read(poll.Timeout)
		if err != nil || string(f.Body) != "from Go" || f.Get("odd") != specialChars || f.Get("destination") != "/topic/a.b" {
			t.Errorf("the client got %v, %v", f, err)
		}
		if m := got.next(t); string(m.Body) != "from Go" || m.Destination != "/topic/a/b" || len(m.Headers) != 2 ||
			m.Headers["timestamp"] == "" || m.Headers["odd"] != specialChars {
			t.Errorf("the host application got %+v", m)
		}
		if err := c.Send(stompclient.New("SEND", "destination", "/topic/a/c").WithBody([]byte("from the client"))); err != nil {
			t.Fatal(err)
		}
		if m := got.next(t); string(m.Body) != "from the client" || m.Destination != "/topic/a/c" {
			t.Errorf("the host application got %+v", m)
		}
		if err := sub.Close(); err != nil || sub.Err() != nil {
			t.Errorf("Close: %v, Err: %v", err, sub.Err())
		}
		publish(t, s, "/topic/a/b", nil, "")
		got.expectEmpty(t)
		if err := sub.Close(); err != nil {
			t.Errorf("second Close: %v", err)
		}
	})
}

// TestHostSubscriptionSeesSender checks that the host application can subscribe to all topics, and that each message
// identifies the session that sent it. A client cannot forge the session with a header.
func TestHostSubscriptionSeesSender(t *testing.T) {
	t.Parallel()
	s := startServer(t, embeddedConfig(t))
	got := make(inbox, 10)
	subscribe(t, s, "/topic/>", nil, got.handle)
	subscribe(t, s, "/queue/q", nil, got.handle)
	c := connectViaServe(t, s)
	annSessionID := s.Connections()[slices.IndexFunc(s.Connections(), func(c connector.Connection) bool { return c.Login == "ann" })].ID
	for _, destination := range []string{"/topic/a/b", "/topic/c", "/queue/q"} {
		if err := c.Send(stompclient.New("SEND", "destination", destination, "x-natstomp-connection", "AAAAAAAAAAAA", "content-type", "application/json").WithBody([]byte(`{"n":1}`))); err != nil {
			t.Fatal(err)
		}
		var v struct{ N int }
		m := got.next(t)
		if err := m.JSON(&v); err != nil || v.N != 1 || m.Destination != destination || m.Headers["x-natstomp-connection"] != "" {
			t.Errorf("got %+v, %v", m, err)
		}
		if m.Session == nil || m.Session.ID() != annSessionID || m.Session.User().Name != "ann" {
			t.Errorf("%s: got the session %+v", destination, m.Session)
		}
		if err := s.PublishJSON(t.Context(), destination, map[string]string{"x": "1"}, map[string]int{"n": 2}); err != nil {
			t.Fatal(err)
		}
		if m := got.next(t); m.Session != nil || string(m.Body) != `{"n":2}` || m.Headers["content-type"] != "application/json" || m.Headers["x"] != "1" {
			t.Errorf("got %+v", m)
		}
	}
	if err := s.PublishJSON(t.Context(), "/topic/a", nil, func() {}); err == nil {
		t.Error("PublishJSON accepted a function value")
	}
}

func TestHostQueueRedeliversAfterHandlerFailure(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := startServer(t, embeddedConfig(t))
		var handlerCallCount atomic.Int32
		got := make(inbox, 10)
		sub := subscribe(t, s, "/queue/orders", nil, func(_ context.Context, m connector.Message) error {
			got <- m
			switch handlerCallCount.Add(1) {
			case 1:
				return errors.New("first attempt fails")
			case 2:
				panic("second attempt panics")
			}
			return nil
		})
		publish(t, s, "/queue/orders", map[string]string{"table": "7"}, "coffee")
		for n := range 3 {
			m := got.next(t)
			if string(m.Body) != "coffee" || m.Headers["table"] != "7" {
				t.Errorf("got %+v", m)
			}
			if want := map[bool]string{false: "", true: "true"}[n > 0]; m.Headers["redelivered"] != want {
				t.Errorf("redelivered of delivery %d: got %q, want %q", n+1, m.Headers["redelivered"], want)
			}
			if want := fmt.Sprint(n + 1); m.Headers["x-delivery-count"] != want {
				t.Errorf("x-delivery-count: got %s, want %s", m.Headers["x-delivery-count"], want)
			}
		}
		got.expectEmpty(t)
		if err := sub.Close(); err != nil {
			t.Error(err)
		}
	})
}

// TestHostStoredTopicSubscription checks that the host application can replay a stored topic, and that a durable
// subscription resumes with the message that it has not acked.
func TestHostStoredTopicSubscription(t *testing.T) {
	t.Parallel()
	s := startServer(t, embeddedConfig(t))
	for n := range 3 {
		publish(t, s, "/topic-store/news", nil, fmt.Sprint(n))
	}
	got := make(inbox, 10)
	replaySub := subscribe(t, s, "/topic-store/news", map[string]string{"x-start": "first"}, got.handle)
	for n := range 3 {
		if m := got.next(t); string(m.Body) != fmt.Sprint(n) || m.Headers["x-seq"] != fmt.Sprint(n+1) {
			t.Errorf("got %+v, want %d", m, n)
		}
	}
	if err := replaySub.Close(); err != nil {
		t.Error(err)
	}
	durableHeaders := map[string]string{"durable-subscription-name": "reader", "x-start": "first"}
	blockCtx, unblockHandler := context.WithCancel(t.Context())
	defer unblockHandler()
	firstSub := subscribe(t, s, "/topic-store/news", durableHeaders, func(ctx context.Context, m connector.Message) error {
		if string(m.Body) == "1" {
			return errors.New("rejected by the handler")
		}
		err := got.handle(ctx, m)
		if string(m.Body) == "2" {
			// Block the handler, so that this subscription cannot handle the redelivery of the rejected message "1".
			<-blockCtx.Done()
		}
		return err
	})
	if m := got.next(t); string(m.Body) != "0" {
		t.Errorf("got %+v", m)
	}
	if m := got.next(t); string(m.Body) != "2" {
		t.Errorf("got %+v", m)
	}
	closeResult := make(chan error, 1)
	go func() { closeResult <- firstSub.Close() }()
	poll.True(t, "Close has begun", firstSub.IsClosing)
	unblockHandler()
	if err := <-closeResult; err != nil {
		t.Error(err)
	}
	subscribe(t, s, "/topic-store/news", durableHeaders, got.handle)
	if m := got.next(t); string(m.Body) != "1" || m.Headers["redelivered"] != "true" {
		t.Errorf("got %+v", m)
	}
	got.expectDrained(t, s, "/topic-store/news")
}

// TestHostDurableSubscriptionsToTwoTopics checks that durable:true works on several topics, although all subscriptions
// of the host application have the same id.
func TestHostDurableSubscriptionsToTwoTopics(t *testing.T) {
	t.Parallel()
	s := startServer(t, embeddedConfig(t))
	got, topics, headers := make(inbox, 10), []string{"/topic/a", "/topic/b"}, map[string]string{"durable": "true"}
	for _, topic := range topics {
		if err := subscribe(t, s, topic, headers, got.handle).Close(); err != nil {
			t.Fatal(err)
		}
		publish(t, s, topic, nil, topic)
	}
	for _, topic := range topics {
		subscribe(t, s, topic, headers, got.handle)
		if m := got.next(t); string(m.Body) != topic {
			t.Errorf("got %+v, want the message of %s", m, topic)
		}
	}
}

func TestHostSubscriptionSelector(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := startServer(t, embeddedConfig(t))
		got := make(inbox, 10)
		subscribe(t, s, "/topic/orders", map[string]string{"selector": "amount > 5"}, got.handle)
		publish(t, s, "/topic/orders", map[string]string{"amount": "5"}, "small")
		publish(t, s, "/topic/orders", map[string]string{"amount": "5.5"}, "large")
		if m := got.next(t); string(m.Body) != "large" {
			t.Errorf("got %+v", m)
		}
		got.expectEmpty(t)
	})
}

func TestHostCallsRejectInvalidArguments(t *testing.T) {
	t.Parallel()
	s := startServer(t, embeddedConfig(t))
	discardMessage := func(context.Context, connector.Message) error { return nil }
	for _, tt := range []struct {
		name            string
		call            func() error
		want            string
		wantClientError bool
	}{
		{"destination", func() error { return s.Publish(t.Context(), "/topic//x", nil, nil) }, "/topic//x", true},
		{"wildcard", func() error { return s.Publish(t.Context(), "/topic/*", nil, nil) }, "wildcard", true},
		{"receipt", func() error { return s.Publish(t.Context(), "/topic/x", map[string]string{"receipt": "1"}, nil) }, "header receipt is reserved and cannot be set", false},
		{"NUL", func() error { return s.Publish(t.Context(), "/topic/x", map[string]string{"a": "\x00"}, nil) }, `header "a"`, false},
		{"too large", func() error { return s.Publish(t.Context(), "/topic/x", nil, make([]byte, 5<<20)) }, "limits.body", true},
		{"selector", func() error {
			_, err := s.Subscribe(t.Context(), "/topic/x", map[string]string{"selector": "a=="}, discardMessage)
			return err
		}, "selector is invalid at character 2", true},
		{"id", func() error {
			_, err := s.Subscribe(t.Context(), "/topic/x", map[string]string{"id": "a"}, discardMessage)
			return err
		}, "header id is reserved and cannot be set", false},
		{"dead-letter wildcard", func() error {
			_, err := s.Subscribe(t.Context(), "/queue/dlq/>", nil, discardMessage)
			return err
		}, "/queue/dlq/>", true},
	} {
		err := tt.call()
		var clientErr *connector.ClientError
		if err == nil || !strings.Contains(err.Error(), tt.want) || errors.As(err, &clientErr) != tt.wantClientError {
			t.Errorf("%s: got %v, want %q", tt.name, err, tt.want)
		}
	}
	canceledCtx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Publish(canceledCtx, "/topic/x", nil, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("with a canceled context: got %v", err)
	}
	if _, err := s.Subscribe(canceledCtx, "/topic/x", nil, discardMessage); !errors.Is(err, context.Canceled) {
		t.Errorf("with a canceled context: got %v", err)
	}
	publish(t, s, "/topic/x", nil, "the server still works")
}

// TestSlowHandler checks that limits.write_stall does not apply to the handlers of the host application.
func TestSlowHandler(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		c := embeddedConfig(t)
		s := startServer(t, c)
		got := make(inbox, 100)
		subscribe(t, s, "/topic/x", nil, func(ctx context.Context, m connector.Message) error {
			if string(m.Body) == "0" {
				time.Sleep(3 * c.Limits.WriteStall)
			}
			return got.handle(ctx, m)
		})
		for n := range 100 {
			publish(t, s, "/topic/x", nil, fmt.Sprint(n))
		}
		time.Sleep(3 * c.Limits.WriteStall)
		for n := range 100 {
			if m := got.next(t); string(m.Body) != fmt.Sprint(n) {
				t.Fatalf("got %q, want %d", m.Body, n)
			}
		}
	})
}

// TestHostSubscriptionReportsSlowConsumer checks that a topic subscription whose buffer overflows ends with a "slow
// consumer" error.
func TestHostSubscriptionReportsSlowConsumer(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		c := embeddedConfig(t)
		c.Limits.Body, c.Limits.PendingBytes = 64<<10, 256<<10
		s := startServer(t, c)
		release := make(chan struct{})
		sub := subscribe(t, s, "/topic/x", nil, func(context.Context, connector.Message) error {
			<-release
			return nil
		})
		body := strings.Repeat("x", 60<<10)
		// Publish far more data than the subscription may buffer, so that the buffer overflows even if some messages
		// are still in flight.
		for range 100 {
			publish(t, s, "/topic/x", nil, body)
		}
		poll.True(t, "the subscription overflows", func() bool {
			return !strings.Contains(adminGet(t, s, "/metrics", 200), `natstomp_slow_consumers_total{action="close"} 0`)
		})
		close(release)
		<-sub.Done()
		var clientErr *connector.ClientError
		if err := sub.Err(); !errors.As(err, &clientErr) || clientErr.Text != "slow consumer" {
			t.Errorf("Err: got %v", err)
		}
		if err := sub.Close(); !errors.As(err, &clientErr) {
			t.Errorf("Close: got %v", err)
		}
	})
}

// TestHostSessionsAreExemptFromLimits checks that limits.connections and limits.frames_per_second do not apply to the
// host application.
func TestHostSessionsAreExemptFromLimits(t *testing.T) {
	t.Parallel()
	c := embeddedConfig(t)
	c.Limits.Connections, c.Limits.FramesPerSecond = 1, 2
	s := startServer(t, c)
	connectViaServe(t, s)
	got := make(inbox, 100)
	subscribe(t, s, "/topic/x", nil, got.handle)
	for range 50 {
		publish(t, s, "/topic/x", nil, "")
	}
	for range 50 {
		got.next(t)
	}
}

func TestConcurrentPublish(t *testing.T) {
	t.Parallel()
	s := startServer(t, embeddedConfig(t))
	var seenBodies sync.Map
	var count atomic.Int32
	allReceived := make(chan struct{})
	const publisherCount, messagesPerPublisher = 32, 50
	for range 3 {
		subscribe(t, s, "/queue/many", nil, func(_ context.Context, m connector.Message) error {
			if _, isDuplicate := seenBodies.Swap(string(m.Body), true); isDuplicate {
				t.Errorf("%s was delivered twice", m.Body)
			}
			if count.Add(1) == publisherCount*messagesPerPublisher {
				close(allReceived)
			}
			return nil
		})
	}
	var wg sync.WaitGroup
	for p := range publisherCount {
		wg.Go(func() {
			for n := range messagesPerPublisher {
				if err := s.Publish(t.Context(), "/queue/many", nil, fmt.Appendf(nil, "%d-%d", p, n)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	select {
	case <-allReceived:
	case <-time.After(poll.Timeout):
		t.Errorf("got %d messages, want %d", count.Load(), publisherCount*messagesPerPublisher)
	}
}

// TestPublishRecoversFromFailedSession checks that Publish, which reuses its sessions, still works after a rejected
// call and after its session was disconnected.
func TestPublishRecoversFromFailedSession(t *testing.T) {
	t.Parallel()
	s := startServer(t, embeddedConfig(t))
	err := s.Publish(t.Context(), "/topic/a", map[string]string{"reply-to": "/temp-queue/r"}, nil)
	if err == nil || !strings.Contains(err.Error(), "cannot receive replies") {
		t.Errorf("with a temporary reply-to: got %v, want a rejection", err)
	}
	publish(t, s, "/topic/a", nil, "1")
	connections := s.Connections()
	if len(connections) == 0 {
		t.Fatal("the session of Publish is not listed")
	}
	for _, c := range connections {
		if _, err := s.Disconnect(t.Context(), c.ID, "maintenance"); err != nil {
			t.Fatal(err)
		}
	}
	publish(t, s, "/topic/a", nil, "2")
}
