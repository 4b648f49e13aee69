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
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/tier"
)

func TestProgramAndClientOnOneTopic(t *testing.T) {
	t.Parallel()
	s := server(t, embedded(t))
	c := stompClient(t, s)
	if err := c.Send(stompclient.New("SUBSCRIBE", "id", "1", "destination", "/topic/a.b", "receipt", "r")); err != nil {
		t.Fatal(err)
	}
	if f, err := c.Read(poll.Timeout); err != nil || f.Get("receipt-id") != "r" {
		t.Fatalf("got %v, %v", f, err)
	}
	got := make(received, 10)
	l := subscribe(t, s, "/topic/a/>", nil, got.handle)

	odd := "line\nand:colon\\\r"
	publish(t, s, "/topic/a/b", map[string]string{"odd": odd}, "from Go")
	f, err := c.Read(poll.Timeout)
	if err != nil || string(f.Body) != "from Go" || f.Get("odd") != odd || f.Get("destination") != "/topic/a.b" {
		t.Errorf("the client got %v, %v", f, err)
	}
	if m := got.next(t); string(m.Body) != "from Go" || m.Destination != "/topic/a/b" || len(m.Headers) != 1 || m.Headers["odd"] != odd {
		t.Errorf("the program got %+v", m)
	}
	if err := c.Send(stompclient.New("SEND", "destination", "/topic/a/c").WithBody([]byte("from the client"))); err != nil {
		t.Fatal(err)
	}
	if m := got.next(t); string(m.Body) != "from the client" || m.Destination != "/topic/a/c" {
		t.Errorf("the program got %+v", m)
	}
	if err := l.Close(); err != nil || l.Err() != nil {
		t.Errorf("Close: %v, Err: %v", err, l.Err())
	}
	publish(t, s, "/topic/a/b", nil, "")
	got.none(t)
	if err := l.Close(); err != nil {
		t.Errorf("second Close: %v", err)
	}
}

// TestListenerToEverything hears all topics, and who has sent what.
func TestListenerToEverything(t *testing.T) {
	t.Parallel()
	s := server(t, embedded(t))
	got := make(received, 10)
	subscribe(t, s, "/topic/>", nil, got.handle)
	subscribe(t, s, "/queue/q", nil, got.handle)
	c := stompClient(t, s)
	ann := s.Connections()[slices.IndexFunc(s.Connections(), func(c connector.Connection) bool { return c.Login == "ann" })].ID
	for _, to := range []string{"/topic/a/b", "/topic/c", "/queue/q"} {
		if err := c.Send(stompclient.New("SEND", "destination", to, "session", "AAAAAAAAAAAA", "content-type", "application/json").WithBody([]byte(`{"n":1}`))); err != nil {
			t.Fatal(err)
		}
		var v struct{ N int }
		m := got.next(t)
		if err := m.JSON(&v); err != nil || v.N != 1 || m.Destination != to || m.Headers["session"] != "" {
			t.Errorf("got %+v, %v", m, err)
		}
		if m.Session == nil || m.Session.ID() != ann || m.Session.User().Name != "ann" {
			t.Errorf("%s: got the session %+v", to, m.Session)
		}
		if err := s.PublishJSON(t.Context(), to, map[string]string{"x": "1"}, map[string]int{"n": 2}); err != nil {
			t.Fatal(err)
		}
		if m := got.next(t); m.Session != nil || string(m.Body) != `{"n":2}` || m.Headers["content-type"] != "application/json" || m.Headers["x"] != "1" {
			t.Errorf("got %+v", m)
		}
	}
	if err := s.PublishJSON(t.Context(), "/topic/a", nil, func() {}); err == nil {
		t.Error("a function was published")
	}
}

func TestQueueOfAProgram(t *testing.T) {
	t.Parallel()
	s := server(t, embedded(t))
	var calls atomic.Int32
	got := make(received, 10)
	l := subscribe(t, s, "/queue/orders", nil, func(_ context.Context, m connector.Message) error {
		got <- m
		switch calls.Add(1) {
		case 1:
			return errors.New("not now")
		case 2:
			panic("nor now")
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
	got.none(t)
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}

// TestStoredTopicOfAProgram replays, and goes on where a durable name was.
func TestStoredTopicOfAProgram(t *testing.T) {
	t.Parallel()
	s := server(t, embedded(t))
	for n := range 3 {
		publish(t, s, "/topic-store/news", nil, fmt.Sprint(n))
	}
	got := make(received, 10)
	all := subscribe(t, s, "/topic-store/news", map[string]string{"x-start": "first"}, got.handle)
	for n := range 3 {
		if m := got.next(t); string(m.Body) != fmt.Sprint(n) || m.Headers["x-seq"] != fmt.Sprint(n+1) {
			t.Errorf("got %+v, want %d", m, n)
		}
	}
	if err := all.Close(); err != nil {
		t.Error(err)
	}
	durable := map[string]string{"durable-subscription-name": "reader", "x-start": "first"}
	held, release := context.WithCancel(t.Context())
	defer release()
	first := subscribe(t, s, "/topic-store/news", durable, func(ctx context.Context, m connector.Message) error {
		if string(m.Body) == "1" {
			return errors.New("not this one")
		}
		err := got.handle(ctx, m)
		if string(m.Body) == "2" {
			<-held.Done() // Else this listener would get the refused one again.
		}
		return err
	})
	if m := got.next(t); string(m.Body) != "0" {
		t.Errorf("got %+v", m)
	}
	if m := got.next(t); string(m.Body) != "2" {
		t.Errorf("got %+v", m)
	}
	closed := make(chan error, 1)
	go func() { closed <- first.Close() }()
	poll.True(t, "Close has begun", first.Closing)
	release()
	if err := <-closed; err != nil {
		t.Error(err)
	}
	subscribe(t, s, "/topic-store/news", durable, got.handle)
	if m := got.next(t); string(m.Body) != "1" || m.Headers["redelivered"] != "true" {
		t.Errorf("got %+v", m)
	}
	got.none(t)
}

func TestSelectorOfAProgram(t *testing.T) {
	t.Parallel()
	s := server(t, embedded(t))
	got := make(received, 10)
	subscribe(t, s, "/topic/orders", map[string]string{"selector": "amount > 5"}, got.handle)
	publish(t, s, "/topic/orders", map[string]string{"amount": "5"}, "small")
	publish(t, s, "/topic/orders", map[string]string{"amount": "5.5"}, "large")
	if m := got.next(t); string(m.Body) != "large" {
		t.Errorf("got %+v", m)
	}
	got.none(t)
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	s := server(t, embedded(t))
	nothing := func(context.Context, connector.Message) error { return nil }
	for _, tt := range []struct {
		name string
		do   func() error
		want string
		told bool // A *ClientError.
	}{
		{"destination", func() error { return s.Publish(t.Context(), "/topic//x", nil, nil) }, "/topic//x", true},
		{"wildcard", func() error { return s.Publish(t.Context(), "/topic/*", nil, nil) }, "wildcard", true},
		{"receipt", func() error { return s.Publish(t.Context(), "/topic/x", map[string]string{"receipt": "1"}, nil) }, "header receipt cannot be given", false},
		{"NUL", func() error { return s.Publish(t.Context(), "/topic/x", map[string]string{"a": "\x00"}, nil) }, `header "a"`, false},
		{"too large", func() error { return s.Publish(t.Context(), "/topic/x", nil, make([]byte, 5<<20)) }, "limits.body", true},
		{"selector", func() error {
			_, err := s.Subscribe(t.Context(), "/topic/x", map[string]string{"selector": "a=="}, nothing)
			return err
		}, "selector at character 2", true},
		{"id", func() error {
			_, err := s.Subscribe(t.Context(), "/topic/x", map[string]string{"id": "a"}, nothing)
			return err
		}, "header id cannot be given", false},
		{"queue wildcard", func() error {
			_, err := s.Subscribe(t.Context(), "/queue/>", nil, nothing)
			return err
		}, "/queue/>", true},
	} {
		err := tt.do()
		var told *connector.ClientError
		if err == nil || !strings.Contains(err.Error(), tt.want) || errors.As(err, &told) != tt.told {
			t.Errorf("%s: got %v, want %q", tt.name, err, tt.want)
		}
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.Publish(ended, "/topic/x", nil, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("with an ended context: got %v", err)
	}
	if _, err := s.Subscribe(ended, "/topic/x", nil, nothing); !errors.Is(err, context.Canceled) {
		t.Errorf("with an ended context: got %v", err)
	}
	publish(t, s, "/topic/x", nil, "and the server goes on")
}

// TestSlowHandler shows that a handler may take longer than a socket that does not read.
func TestSlowHandler(t *testing.T) {
	tier.Full(t) // Not parallel: limits.write_stall is very short.
	c := embedded(t)
	c.Limits.WriteStall = 20 * time.Millisecond
	s := server(t, c)
	got := make(received, 100)
	subscribe(t, s, "/topic/x", nil, func(ctx context.Context, m connector.Message) error {
		if string(m.Body) == "0" {
			time.Sleep(10 * c.Limits.WriteStall) // The time is what is tested.
		}
		return got.handle(ctx, m)
	})
	for n := range 100 {
		publish(t, s, "/topic/x", nil, fmt.Sprint(n))
	}
	for n := range 100 {
		if m := got.next(t); string(m.Body) != fmt.Sprint(n) {
			t.Fatalf("got %q, want %d", m.Body, n)
		}
	}
}

// TestSlowConsumerIsTold overflows a listener of a topic.
func TestSlowConsumerIsTold(t *testing.T) {
	tier.Full(t) // The client must finish within the time that a closing connection lingers.
	t.Parallel()
	c := embedded(t)
	c.Limits.Body, c.Limits.PendingBytes = 64<<10, 256<<10
	s := server(t, c)
	release := make(chan struct{})
	l := subscribe(t, s, "/topic/x", nil, func(context.Context, connector.Message) error {
		<-release
		return nil
	})
	body := strings.Repeat("x", 60<<10)
	for range 100 { // Many more than it takes: each is on NATS when Publish returns, but may be on its way to the listener.
		publish(t, s, "/topic/x", nil, body)
	}
	poll.True(t, "the listener overflows", func() bool {
		return !strings.Contains(get(t, s, "/metrics", 200), `natstomp_slow_consumers_total{action="close"} 0`)
	})
	close(release)
	<-l.Done()
	var told *connector.ClientError
	if err := l.Err(); !errors.As(err, &told) || told.Text != "slow consumer" {
		t.Errorf("Err: got %v", err)
	}
	if err := l.Close(); !errors.As(err, &told) {
		t.Errorf("Close: got %v", err)
	}
}

// TestLocalSessionsTakeNoSlot publishes and subscribes while clients have all slots, also faster than clients may.
func TestLocalSessionsTakeNoSlot(t *testing.T) {
	t.Parallel()
	c := embedded(t)
	c.Limits.Connections, c.Limits.FramesPerSecond = 1, 2
	s := server(t, c)
	stompClient(t, s)
	got := make(received, 100)
	subscribe(t, s, "/topic/x", nil, got.handle)
	for range 50 {
		publish(t, s, "/topic/x", nil, "")
	}
	for range 50 {
		got.next(t)
	}
}

func TestPublishFromMany(t *testing.T) {
	t.Parallel()
	s := server(t, embedded(t))
	var seen sync.Map
	var count atomic.Int32
	all := make(chan struct{})
	const publishers, each = 32, 50
	for range 3 {
		subscribe(t, s, "/queue/many", nil, func(_ context.Context, m connector.Message) error {
			if _, twice := seen.Swap(string(m.Body), true); twice {
				t.Errorf("%s came twice", m.Body)
			}
			if count.Add(1) == publishers*each {
				close(all)
			}
			return nil
		})
	}
	var wg sync.WaitGroup
	for p := range publishers {
		wg.Go(func() {
			for n := range each {
				if err := s.Publish(t.Context(), "/queue/many", nil, fmt.Appendf(nil, "%d-%d", p, n)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
	select {
	case <-all:
	case <-time.After(poll.Timeout):
		t.Errorf("got %d messages, want %d", count.Load(), publishers*each)
	}
}

// TestPublishIsNotSpoiledForTheNext: its sessions are used again.
func TestPublishIsNotSpoiledForTheNext(t *testing.T) {
	t.Parallel()
	s := server(t, embedded(t))
	err := s.Publish(t.Context(), "/topic/a", map[string]string{"reply-to": "/temp-queue/r"}, nil)
	if err == nil || !strings.Contains(err.Error(), "hears no answer") {
		t.Errorf("with a reply-to of its own: got %v, want it refused", err)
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
