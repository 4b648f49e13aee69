package security_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

func TestShareOfConnections(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(cfg *connector.Config) { cfg.Limits.Connections = limit })
	var last *rig.Client
	for range perUser {
		last = n.login("eve")
	}
	expectRefused := func(user, text string) {
		t.Helper()
		if _, err := rig.Open(n.ListenerAddr("tcp"), "login", user); err == nil || !strings.Contains(err.Error(), text) {
			t.Fatalf("login of %s: got %v, want an error with %q", user, err, text)
		}
	}
	expectRefused("eve", "limits.user_share allows 3 of limits.connections")
	n.login("alice")
	expectRefused("alice", "connection limit reached")

	last.SendWithReceipt("DISCONNECT")
	poll.Until(t, func() error {
		c, err := rig.Open(n.ListenerAddr("tcp"), "login", "eve")
		if err == nil {
			_ = c.Close()
		}
		return err
	})
}

func TestShareOfSubscribers(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(cfg *connector.Config) { cfg.Limits.Subscribers = limit })
	eve := n.login("eve")
	for i := range perUser {
		eve.Subscribe(fmt.Sprint(i), "/topic/news")
	}
	n.refuse("eve", "limits.user_share allows 3 of limits.subscribers", rig.Subscribe("s", "/topic/news"))
	n.login("alice").Subscribe("s", "/topic/news")
	n.refuse("alice", "limits.subscribers is 4", rig.Subscribe("s", "/topic/news"))
	eve.SendWithReceipt("UNSUBSCRIBE", "id", "0")
	eve.Subscribe("0", "/topic/news")

	// No other user can subscribe to a user's own destinations, so no share applies to them.
	for i := range limit {
		eve.Subscribe(fmt.Sprint("user", i), "/user/queue/inbox")
	}
}

// TestNewDurableSubscriptionsTakeTurnsByUser has one user create many durable subscriptions while the subjects of their
// stream are locked. Another user's later subscription must not wait for all of them.
func TestNewDurableSubscriptionsTakeTurnsByUser(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const count = 8
		n := startNode(t, func(cfg *connector.Config) { cfg.Limits.Durables = 100 })
		js := n.jetStream()
		n.accept("bob", durable("/topic/", 0))
		locks, err := js.KeyValue(t.Context(), "natstomp_locks")
		if err == nil {
			_, err = locks.Put(t.Context(), "stream.DURABLE_TOPICS", nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		streamInfo := func() *jetstream.StreamInfo {
			s, err := js.Stream(t.Context(), "DURABLE_TOPICS")
			if err != nil {
				t.Fatal(err)
			}
			return s.CachedInfo()
		}
		var clients []*rig.Client
		for i, user := range append(slices.Repeat([]string{"eve"}, count), "alice") {
			clients = append(clients, n.login(user))
			clients[i].SendFrame(withReceipt(durable(fmt.Sprint("/topic/", user, i, "/"), i)))
			poll.True(t, "the consumer exists", func() bool { return streamInfo().State.Consumers == i+2 })
		}
		bubble.Settle()
		if err := locks.Purge(t.Context(), "stream.DURABLE_TOPICS"); err != nil {
			t.Fatal(err)
		}
		for _, c := range clients {
			c.ExpectReceipt("r")
		}
		// The stream lists its subjects in the order in which they were added.
		if subjects := streamInfo().Config.Subjects; strings.Contains(subjects[len(subjects)-1], "alice") {
			t.Errorf("the second user was served last: %q", subjects)
		}
	})
}

// nackOwnMessages has eve send count messages to a queue, and nack all of them with the given headers.
func (n node) nackOwnMessages(count int, nackHeaders ...string) {
	n.t.Helper()
	const batchSize = 500
	eve := n.login("eve")
	for range count / batchSize {
		eve.SendRaw(strings.Repeat("SEND\ndestination:/queue/eve\n\nx\x00", batchSize))
	}
	eve.Publish("/queue/sync", "x")
	eve.Subscribe("s", "/queue/eve", "ack", "client", "prefetch-count", fmt.Sprint(batchSize))
	for i := 1; i <= count; i++ {
		if m := eve.ExpectMessage("x"); i%batchSize == 0 {
			eve.SendCommand("NACK", append([]string{"id", m.Get("ack")}, nackHeaders...)...)
		}
	}
	eve.Publish("/queue/sync", "x")
}

// TestFailingDeadLettersAffectNoOtherUser has one user reject so many messages that its subscription is slowed.
// The dead-letter queue is full.
func TestFailingDeadLettersAffectNoOtherUser(t *testing.T) {
	t.Parallel()
	var log rig.Log
	n := startNode(t, func(cfg *connector.Config) {
		cfg.Logger, cfg.Limits.Queues, cfg.Limits.Body = log.Logger(), 10, 1<<10
		cfg.Queues.RedeliveryDelayMax = time.Hour
		cfg.Queues.Settings = []config.QueueSetting{{Queue: "dlq.eve", MaxBytes: 1 << 10}}
	})
	alice := n.login("alice")
	alice.Publish("/queue/alice", "poison")
	alice.Subscribe("dlq", "/queue/dlq/alice")
	alice.Subscribe("s", "/queue/alice", "ack", "client-individual")
	poison := alice.ExpectMessage("poison")

	n.nackOwnMessages(1_000, "requeue", "false")
	alice.SendCommand("NACK", "id", poison.Get("ack"), "requeue", "false")
	if got := alice.ExpectMessage("poison").Get("subscription"); got != "dlq" {
		t.Errorf("the rejected message arrived on subscription %s", got)
	}
	if count := strings.Count(log.String(), "failed to move message"); count == 0 || count > 31 {
		t.Errorf("got %d log records about failed moves, want 1 to 31", count)
	}
}

// TestFailuresOfOneUserResetNoOtherCounts has one user nack more messages than a node counts failures for.
func TestFailuresOfOneUserResetNoOtherCounts(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := startNode(t, func(cfg *connector.Config) { cfg.Limits.Queues, cfg.Queues.MaxDeliveries = 10, 2 })
	alice := n.login("alice")
	alice.Publish("/queue/alice", "poison")
	alice.Subscribe("dlq", "/queue/dlq/alice")
	alice.Subscribe("s", "/queue/alice", "ack", "client-individual")
	alice.SendCommand("NACK", "id", alice.ExpectMessage("poison").Get("ack"), "x-delay", "0")
	poison := alice.ExpectMessage("poison")

	n.nackOwnMessages(101_000, "x-delay", "3600000")
	alice.SendCommand("NACK", "id", poison.Get("ack"))
	if got := alice.ExpectMessage("poison").Get("subscription"); got != "dlq" {
		t.Errorf("after queues.max_deliveries, the message arrived on subscription %s", got)
	}
}
