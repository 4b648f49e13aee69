package queue_test

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// startMonitor returns a Monitor on a new server. /queue/orders is bound to the consumer "workers" of the stream
// ORDERS.
func startMonitor(t *testing.T) (*queue.Monitor, *router.Router, jetstream.JetStream) {
	t.Helper()
	b := startBroker(t)
	m, r := newMonitor(t, b)
	return m, r, b.JS
}

func startBroker(t *testing.T) *broker.Broker {
	t.Helper()
	_, nc := natstest.InProcess(t)
	c, err := broker.NewConn(nc, poll.Timeout)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	b := &broker.Broker{ControlConn: c}
	if b.JS, err = jetstream.New(nc); err != nil {
		t.Fatal(err)
	}
	return b
}

func newMonitor(t *testing.T, b *broker.Broker) (*queue.Monitor, *router.Router) {
	t.Helper()
	cfg := config.DefaultDestinations()
	cfg.Bindings = []router.Binding{{Destination: "/queue/orders", Subject: "orders.new", Stream: "ORDERS", Consumer: "workers"}}
	r, err := router.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	boundRoute, err := r.Parse("/queue/orders", router.Send)
	if err != nil {
		t.Fatal(err)
	}
	return queue.NewMonitor(queue.MonitorConfig{
		Broker: b, Router: r, BoundQueueRoutes: []router.Route{boundRoute},
		HasSessionQueues: true, SessionMaxBytes: 1 << 20,
	}), r
}

// createQueue creates a queue's stream as natstomp does, including the subject for natstomp's own bookkeeping messages.
func createQueue(t *testing.T, js jetstream.JetStream, channel string) {
	t.Helper()
	name := queue.StreamName(channel)
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: name, Subjects: []string{"stomp.queue." + channel, "_natstomp.once." + name + ".>"}, Retention: jetstream.WorkQueuePolicy, MaxBytes: 1 << 20,
	})
	if err != nil {
		t.Fatal(err)
	}
}

func publish(t *testing.T, js jetstream.JetStream, subject string, count int) {
	t.Helper()
	for range count {
		if _, err := js.Publish(t.Context(), subject, []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
}

// TestQueues checks that natstomp's own bookkeeping messages are not counted as queue messages. It also checks that
// only the streams of queues are listed.
func TestQueues(t *testing.T) {
	t.Parallel()
	m, _, js := startMonitor(t)
	createQueue(t, js, "a.b")
	createQueue(t, js, "empty")
	createQueue(t, js, "marked")
	createQueue(t, js, "one")
	publish(t, js, "stomp.queue.a.b", 3)
	publish(t, js, "stomp.queue.one", 1)
	publish(t, js, stream.DedupMarkerSubject(queue.StreamName("marked"), "1"), 1)
	for i := range 4 {
		publish(t, js, stream.DedupMarkerSubject(queue.StreamName("a.b"), fmt.Sprint(i)), 1)
	}
	for name, subject := range map[string]string{"OTHER": "stomp.queue.other", "ORDERS": "orders.*"} {
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{subject}}); err != nil {
			t.Fatal(err)
		}
	}
	if list, err := m.List(t.Context()); err != nil || len(list.Queues) != 4 {
		t.Errorf("got %+v, %v, want no bound queue whose consumer is missing", list, err)
	}
	// Publish the messages before creating the consumer. A new consumer counts the stored messages immediately, whereas
	// an existing consumer updates its pending count with a delay.
	publish(t, js, "orders.new", 2)
	publish(t, js, "orders.old", 5)
	workersConsumerConfig := jetstream.ConsumerConfig{Durable: "workers", FilterSubject: "orders.new", AckPolicy: jetstream.AckExplicitPolicy}
	if _, err := js.CreateConsumer(t.Context(), "ORDERS", workersConsumerConfig); err != nil {
		t.Fatal(err)
	}
	list, err := m.List(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	got := ""
	for _, q := range list.Queues {
		got += fmt.Sprintf("%s %d %v %v %d\n", q.Channel, q.MessageCount, !q.OldestMessageAt.IsZero(), q.IsOperatorManaged, q.MaxBytes)
	}
	if want := "a.b 3 true false 1048576\nempty 0 false false 1048576\nmarked 0 false false 1048576\none 1 true false 1048576\norders 2 false true 0\n"; got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

// TestSessionTotals checks that the totals exclude natstomp's own bookkeeping messages, and that the stream's size
// limit replaces the configured one.
func TestSessionTotals(t *testing.T) {
	t.Parallel()
	m, _, js := startMonitor(t)
	check := func(want string) {
		t.Helper()
		list, err := m.List(t.Context())
		if err != nil || list.Sessions == nil || len(list.Queues) > 0 {
			t.Fatalf("got %+v, %v, want only totals", list, err)
		}
		s := list.Sessions
		if got := fmt.Sprintf("%d queues, %d messages, %d MiB", s.QueueCount, s.MessageCount, s.MaxBytes>>20); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	check("0 queues, 0 messages, 1 MiB")
	cfg := jetstream.StreamConfig{Name: "SESSIONS", Subjects: []string{"stomp.session.>", "_natstomp.once.SESSIONS.>"}, MaxBytes: 2 << 20}
	if _, err := js.CreateStream(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	publish(t, js, "stomp.session.a", 3)
	publish(t, js, "stomp.session.b.c", 1)
	publish(t, js, "_natstomp.once.SESSIONS.1", 1)
	publish(t, js, "_natstomp.once.SESSIONS.2", 1)
	check("2 queues, 4 messages, 2 MiB")
}

func TestPurge(t *testing.T) {
	t.Parallel()
	m, r, js := startMonitor(t)
	createQueue(t, js, "busy")
	publish(t, js, "stomp.queue.busy", 30)
	route, err := r.Parse("/queue/busy", router.Send)
	if err != nil {
		t.Fatal(err)
	}
	if n, err := m.Purge(t.Context(), route, ""); err != nil || n != 30 {
		t.Errorf("got %d, %v, want 30 messages purged", n, err)
	}
	if err := js.DeleteStream(t.Context(), queue.StreamName("busy")); err != nil {
		t.Fatal(err)
	}
	if _, err := m.Purge(t.Context(), route, ""); err == nil {
		t.Error("a queue that does not exist was purged")
	}
}
