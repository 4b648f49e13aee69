package bridge_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// consumer is a QueueReceiver that keeps what it gets.
type consumer struct {
	prefetch int

	mu     sync.Mutex
	closed bool
	held   []stream.Delivery
	got    chan string
	lost   chan error
}

func newConsumer(prefetch int) *consumer {
	return &consumer{prefetch: prefetch, got: make(chan string, 10_000), lost: make(chan error, 1)}
}

func (c *consumer) Credit(outstanding int) (messages, octets int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.prefetch - len(c.held) - outstanding, 1 << 20
}

func (c *consumer) DeliverQueue(tail []byte, d stream.Delivery) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.held = append(c.held, d)
	c.got <- string(tail)
	return true
}

func (c *consumer) Ended() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closed
}

func (c *consumer) Held(time.Time) (keep, expired []stream.Delivery) { return nil, nil }

func (c *consumer) Lost(err error) {
	select {
	case c.lost <- err:
	default: // Said already.
	}
}

func (c *consumer) takeHeld() []stream.Delivery {
	c.mu.Lock()
	defer c.mu.Unlock()
	held := c.held
	c.held = nil
	return held
}

func (c *consumer) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
}

// next is the body of the next message, with its other headers.
func (c *consumer) next(t testing.TB) (head, body string) {
	t.Helper()
	select {
	case tail := <-c.got:
		head, body, _ = strings.Cut(tail, "\n\n")
		return head, strings.TrimSuffix(body, "\x00\n")
	case <-time.After(patience):
		t.Fatal("no message")
		return "", ""
	}
}

func (g *rig) subscribe(destination string, c *consumer) *stream.Subscription {
	g.t.Helper()
	hold := stream.Hold{Check: time.Second, Delay: func(stream.Delivery) time.Duration { return 0 }}
	view := message.View{Version: frame.V12, Destination: destination}
	s, err := g.SubscribeQueue(g.route(destination, router.Subscribe), view, c.prefetch, hold, bridge.QueueOptions{}, c)
	if err != nil {
		g.t.Fatal(err)
	}
	return s
}

func TestStopReturnsEverythingInOrder(t *testing.T) {
	const messages = 300
	g := newRig(t, nil)
	for i := range messages {
		if err := g.send("/queue/back", fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	first := newConsumer(messages)
	s := g.subscribe("/queue/back", first)
	first.next(t) // It pulls; most is still on its way.
	first.close()
	s.Stop(first.takeHeld)

	second := newConsumer(messages)
	s = g.subscribe("/queue/back", second)
	defer func() { s.Stop(second.takeHeld) }()
	for i := range messages {
		if _, got := second.next(t); got != fmt.Sprint(i) {
			t.Fatalf("message %d after the return: got %q", i, got)
		}
	}
}

func TestMessageLargerThanPullBudgetComes(t *testing.T) {
	g := newRig(t, nil)
	large := strings.Repeat("x", 3<<19) // Above the octets of one pull, below max_payload.
	for _, body := range []string{"before", large, "after"} {
		if err := g.send("/queue/large", body); err != nil {
			t.Fatal(err)
		}
	}
	c := newConsumer(10)
	s := g.subscribe("/queue/large", c)
	defer func() { s.Stop(c.takeHeld) }()
	for _, want := range []string{"before", large, "after"} {
		if _, got := c.next(t); got != want {
			t.Fatalf("got %d octets, want %d", len(got), len(want))
		}
	}
}

// size are the settings of queues of so many octets.
func size(octets int64) func(string) bridge.QueueSettings {
	return func(string) bridge.QueueSettings { return bridge.QueueSettings{MaxBytes: octets} }
}

func TestBatchIsAllOrNothing(t *testing.T) {
	g := newRig(t, func(cfg *bridge.Config) { cfg.Queues.Settings = size(4_000) })
	batch := func(n, size int) error {
		var sends []bridge.Send
		for range n {
			sends = append(sends, bridge.Send{
				Route: g.route("/queue/batch", router.Send),
				Body:  make([]byte, size),
			})
		}
		c := make(chan error, 1)
		g.SendBatch(sends, func(err error) { c <- err })
		return outcome(t, "SendBatch", c)
	}
	stored := func() uint64 {
		t.Helper()
		s, err := g.js.Stream(t.Context(), bridge.QueueStream("batch"))
		if err != nil {
			t.Fatal(err)
		}
		return s.CachedInfo().State.Msgs
	}
	if err := batch(5, 10); err != nil {
		t.Fatal(err)
	}
	if got := stored(); got != 5 {
		t.Errorf("after a batch of 5: %d messages stored", got)
	}
	if err := batch(5, 1_500); !errors.Is(err, stream.ErrQueueFull) {
		t.Errorf("a batch above the queue's size: got %v, want %v", err, stream.ErrQueueFull)
	}
	if got := stored(); got != 5 {
		t.Errorf("after a refused batch: %d messages stored, want 5", got)
	}
	if err := batch(1, 10); err != nil {
		t.Errorf("a batch of one after a refused one: %v", err)
	}
}

// TestBatchWithAMarkerIsStoredOnce: whoever repeats it, after a crash, is told so, though its messages are consumed.
func TestBatchWithAMarkerIsStoredOnce(t *testing.T) {
	g := newRig(t, nil)
	stream := bridge.QueueStream("once")
	for _, tt := range []struct {
		id     string
		before bool
		left   uint64 // with the markers
	}{{"a", false, 3}, {"a", true, 3}, {"b", false, 6}, {"a", true, 6}} {
		sends := []bridge.Send{g.message("/queue/once", "1", bridge.SendOptions{}), g.message("/queue/once", "2", bridge.SendOptions{})}
		before, c := false, make(chan error, 1)
		g.StoreOnce(tt.id, sends, func(was bool, err error) { before = was; c <- err })
		if err := outcome(t, "StoreOnce", c); before != tt.before || (err != nil) != tt.before {
			t.Errorf("%s: stored before is %t, want %t; %v", tt.id, before, tt.before, err)
		}
		if got := g.left(stream); got != tt.left {
			t.Errorf("%s: %d messages stored, want %d", tt.id, got, tt.left)
		}
	}
}

func TestQueueFull(t *testing.T) {
	g := newRig(t, func(cfg *bridge.Config) { cfg.Queues.Settings = size(2_000) })
	err := error(nil)
	for i := 0; err == nil && i < 10; i++ {
		err = g.send("/queue/full", strings.Repeat("x", 500))
	}
	if !errors.Is(err, stream.ErrQueueFull) {
		t.Errorf("got %v, want %v", err, stream.ErrQueueFull)
	}
}

// TestQueueLimit: a queue that is empty and not in use makes room, the one that is so for longest; others stay.
func TestQueueLimit(t *testing.T) {
	g := newRig(t, func(cfg *bridge.Config) {
		cfg.Queues.Limit = 4
		cfg.Queues.Settings = func(channel string) bridge.QueueSettings { return bridge.QueueSettings{Keep: channel == "kept"} }
	})
	c := newConsumer(1)
	s := g.subscribe("/queue/used", c)
	defer func() { s.Stop(c.takeHeld) }()
	for _, q := range []string{"kept", "old", "new"} {
		if err := g.EnsureQueue(g.route("/queue/"+q, router.Send), false); err != nil {
			t.Fatal(err)
		}
	}
	for _, q := range []string{"full", "fuller"} {
		if err := g.send("/queue/"+q, "x"); err != nil {
			t.Fatalf("%s: %v", q, err)
		}
	}
	if g.exists("old") || !g.exists("new") {
		t.Errorf("old is there: %t, new is there: %t; want the old one to make room", g.exists("old"), g.exists("new"))
	}
	if err := g.send("/queue/fullest", "x"); err != nil {
		t.Error(err)
	}
	if err := g.send("/queue/late", "x"); !errors.Is(err, bridge.ErrQueueLimit) {
		t.Errorf("one more: got %v, want %v", err, bridge.ErrQueueLimit)
	}
	for _, q := range []string{"kept", "used", "full", "fuller", "fullest"} {
		if !g.exists(q) {
			t.Errorf("queue %s was deleted", q)
		}
	}
}

// TestDeletedStreamIsMadeAnew deletes streams behind natstomp's back: their next use makes them again, and says so.
func TestDeletedStreamIsMadeAnew(t *testing.T) {
	log := &logged{}
	g := newRig(t, func(cfg *bridge.Config) { cfg.Logger, cfg.Audit = log.logger(), log.logger() })
	c := newConsumer(100)
	s := g.subscribe("/queue/read", c)
	defer func() { s.Stop(c.takeHeld) }()
	for i, q := range []string{"/queue/sent", "/queue/read"} {
		if err := g.send(q, "x"); err != nil {
			t.Fatal(err)
		}
		if i == 1 {
			c.next(t)
		}
		if err := g.js.DeleteStream(t.Context(), bridge.QueueStream(q[len("/queue/"):])); err != nil {
			t.Fatal(err)
		}
		var waiting []<-chan error
		for n := range 20 {
			waiting = append(waiting, g.sendSoon(q, fmt.Sprint(n)))
		}
		for n, c := range waiting {
			if err := outcome(t, "SEND", c); err != nil {
				t.Errorf("%s, message %d: %v", q, n, err)
			}
		}
		// Who tells of the loss need not be who makes the stream.
		eventually(t, "lost streams", func() (got, want any) { return g.Stats().LostStreams, uint64(i + 1) })
	}
	for n := range 20 {
		if head, got := c.next(t); got != fmt.Sprint(n) || strings.Contains(head, "redelivered") {
			t.Errorf("message %d: got %q %q", n, head, got)
		}
	}
	for _, want := range []string{"was deleted on NATS and is made anew", "stream.lost"} {
		until(t, want, func() bool { return strings.Count(log.String(), want) >= 2 })
		if got := strings.Count(log.String(), want); got != 2 {
			t.Errorf("%q is logged %d times, want 2:\n%s", want, got, log)
		}
	}
}

// TestDeletedWhileSending deletes the stream of a queue while messages are on their way to it, of which JetStream drops some without
// an answer: no SEND fails for the publish timeout, and those behind the deletion come once and in order.
func TestDeletedWhileSending(t *testing.T) {
	for _, present := range []bool{true, false} {
		t.Run(fmt.Sprintf("consumer %t", present), func(t *testing.T) { deletedWhileSending(t, present) })
	}
}

func deletedWhileSending(t *testing.T, present bool) {
	const messages = 3_000
	g := newRig(t, nil)
	c := newConsumer(messages + 1)
	if present {
		s := g.subscribe("/queue/busy", c)
		defer func() { s.Stop(c.takeHeld) }()
	}
	results := make(chan error, messages)
	for i := range messages {
		if i == messages/2 {
			go func() { results <- g.js.DeleteStream(context.WithoutCancel(t.Context()), bridge.QueueStream("busy")) }()
		}
		g.SendQueue(g.message("/queue/busy", fmt.Sprint(i), bridge.SendOptions{}), func(err error) { results <- err })
	}
	for range messages + 1 {
		if err := outcome(t, "SEND", results); err != nil {
			t.Fatal(err)
		}
	}
	if !present {
		s := g.subscribe("/queue/busy", c)
		defer func() { s.Stop(c.takeHeld) }()
	}
	if err := g.send("/queue/busy", fmt.Sprint(messages)); err != nil { // The deletion may have come behind all others.
		t.Fatal(err)
	}
	last := -1
	for last < messages {
		_, body := c.next(t)
		i, err := strconv.Atoi(body)
		if err != nil || i <= last {
			t.Fatalf("got %q after %d", body, last)
		}
		last = i
	}
}

func TestDeliveryCountAndFlag(t *testing.T) {
	g := newRig(t, nil)
	if err := g.send("/queue/count", "x"); err != nil {
		t.Fatal(err)
	}
	c := newConsumer(1)
	s := g.subscribe("/queue/count", c)
	defer func() { s.Stop(c.takeHeld) }()
	for count := 1; count <= 3; count++ {
		head, _ := c.next(t)
		if want := fmt.Sprintf("x-delivery-count:%d\n", count); !strings.Contains(head, want) {
			t.Errorf("delivery %d: %q lacks %q", count, head, want)
		}
		if got, want := strings.Contains(head, "redelivered:true"), count > 1; got != want {
			t.Errorf("delivery %d: redelivered is %t, want %t", count, got, want)
		}
		done := make(chan error, 1)
		g.Streams.ConfirmNack(c.takeHeld(), func(stream.Delivery) time.Duration { return 0 }, func(err error) { done <- err })
		if err := outcome(t, "ConfirmNack", done); err != nil {
			t.Fatal(err)
		}
		s.Wake()
	}
}

func TestConfirmedAckRemoves(t *testing.T) {
	g := newRig(t, nil)
	for i := range 10 {
		if err := g.send("/queue/acks", fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
	}
	c := newConsumer(10)
	s := g.subscribe("/queue/acks", c)
	defer func() { s.Stop(c.takeHeld) }()
	for range 10 {
		c.next(t)
	}
	done := make(chan error, 1)
	g.Streams.ConfirmAck(c.takeHeld(), func(err error) { done <- err })
	if err := outcome(t, "ConfirmAck", done); err != nil {
		t.Fatal(err)
	}
	stream, err := g.js.Stream(t.Context(), bridge.QueueStream("acks"))
	if err != nil {
		t.Fatal(err)
	}
	if got := stream.CachedInfo().State.Msgs; got != 0 {
		t.Errorf("%d messages left after confirmed acks", got)
	}
}

func TestQueueStreamNames(t *testing.T) {
	for _, tt := range []struct{ channel, want string }{
		{"orders", "Q_orders_1c168adb"},
		{"a.b", "Q_a_b_"},
		{"a_b", "Q_a_b_"},
		{"grün.c#", "Q_gr-n_c-_"},
		{strings.Repeat("x", 200), "Q_" + strings.Repeat("x", 60) + "_"},
	} {
		got := bridge.QueueStream(tt.channel)
		if !strings.HasPrefix(got, tt.want) && got != tt.want || len(got) > 2+60+1+8 {
			t.Errorf("%q: got %q, want %q", tt.channel, got, tt.want)
		}
	}
	if bridge.QueueStream("a.b") == bridge.QueueStream("a_b") {
		t.Error("two channels share a stream")
	}
}

// TestStoredWithoutID: an id costs JetStream a quarter of its speed, and the link to an embedded server does not break.
func TestStoredWithoutID(t *testing.T) {
	g := newRig(t, nil)
	if err := g.send("/queue/plain", "x"); err != nil {
		t.Fatal(err)
	}
	s, err := g.js.Stream(t.Context(), bridge.QueueStream("plain"))
	if err != nil {
		t.Fatal(err)
	}
	m, err := s.GetMsg(t.Context(), 1)
	if err != nil {
		t.Fatal(err)
	}
	if id := m.Header.Get("Nats-Msg-Id"); id != "" {
		t.Errorf("got the id %q, want none", id)
	}
}
