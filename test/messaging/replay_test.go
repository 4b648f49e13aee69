package messaging_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// runReplayTest runs test on two nodes of each kind of deployment. A single node is passed as both nodes.
func runReplayTest(t *testing.T, configure func(*connector.Config), test func(t *testing.T, a, b *node)) {
	t.Parallel()
	runOn(t, allKinds, realClock, func(c *connector.Config) {
		c.Store.MaxBytes = 64 << 20
		c.Destinations.StoredTopics, c.Destinations.DurableTopics = []string{"/topic/stored/>"}, []string{"/topic/ordinary"}
		configure(c)
	}, func(d *deployment) { test(d.T, d.node(0), d.node(1)) })
}

func TestMaxMessages(t *testing.T) {
	runReplayTest(t, func(c *connector.Config) { c.Store.MaxMessages = 3 }, func(t *testing.T, a, b *node) {
		c := a.connect()
		c.Subscribe("d", "/topic/ordinary", "durable", "true")
		c.SendWithReceipt("DISCONNECT")
		c = a.connect()
		publish(c, "/topic/ordinary", "1 2 3 4 5")
		prefixes := []string{"/topic-store/a/", "/topic/stored/"}
		for _, prefix := range prefixes {
			publish(c, prefix+"quiet", "quiet")
			c.SendCommand("BEGIN", "transaction", "t")
			for i := range 5 {
				c.Publish(prefix+"busy", fmt.Sprint(i), "transaction", "t")
			}
			c.SendWithReceipt("COMMIT", "transaction", "t")
			publish(c, prefix+"busy", "5")
		}
		expectStored := func(want string) {
			for _, prefix := range prefixes {
				poll.Equal(t, prefix, func() (_, _ any) { return b.history(prefix+"*", connector.HistoryOptions{}), want })
			}
		}
		expectStored("quiet 3 4 5")
		c.SendWithReceipt("DISCONNECT")
		if a.cfg.NATS.URL == "" { // The streams of an external server keep their limits.
			a.cfg.Store.MaxMessages = 2
			a.restartAndConfirm()
			expectStored("quiet 4 5")
		}
		c = b.connect()
		c.Subscribe("d", "/topic/ordinary", "durable", "true")
		expectMessages(c, "1 2 3 4 5")
	})
}

func TestNewest(t *testing.T) {
	runReplayTest(t, func(*connector.Config) {}, func(t *testing.T, a, b *node) {
		// The messages are separated by transaction markers and by the messages of another topic.
		p := a.connect()
		for i, topic := range []string{"r/a", "r/b", "r/a", "r", "r/a", "r/b"} {
			p.SendCommand("BEGIN", "transaction", "t")
			for _, destination := range []string{"/topic-store/" + topic, "/topic/stored/" + topic, "/queue/q"} {
				p.Publish(destination, fmt.Sprint(i), "transaction", "t", "n", fmt.Sprint(i))
			}
			p.SendCommand("COMMIT", "transaction", "t")
			for i := range 100 {
				p.Publish("/topic-store/other", fmt.Sprint(i))
			}
		}
		p.Subscribe("gap", "/queue/q", "selector", "n = '4'")
		p.ExpectMessage("4")
		if a.cfg.NATS.URL != "" { // A bound stream may lack Direct Get.
			rig.UpdateStream(t, a.js, "STORE", func(c *jetstream.StreamConfig) { c.AllowDirect = false })
		}
		poll.Equal(t, "the queue", func() (_, _ any) { return b.history("/queue/q", connector.HistoryOptions{}), "0 1 2 3 5" })
		for _, tt := range []struct {
			destination string
			n           int
			want        string
		}{
			{"/topic-store/r/a", 1, "4"},
			{"/topic-store/r/a", 2, "2 4"},
			{"/topic-store/r/a", 4, "0 2 4"},
			{"/topic-store/r/a", 10_000, "0 2 4"},
			{"/topic-store/r/*", 3, "2 4 5"},
			{"/topic-store/r/>", 3, "3 4 5"},
			{"/topic-store/none", 3, ""},
			{"/topic/stored/r/*", 3, "2 4 5"},
			{"/queue/q", 3, "2 3 5"},
			{"/queue/q", 6, "0 1 2 3 5"},
			{"/queue/none", 3, ""},
		} {
			if got := b.history(tt.destination, connector.HistoryOptions{Newest: true, Limit: tt.n}); got != tt.want {
				t.Errorf("the newest %d of %s are %q, want %q", tt.n, tt.destination, got, tt.want)
			}
			c := b.connect()
			c.Subscribe("s", tt.destination, "x-start", fmt.Sprint("last:", tt.n), "x-end", "now",
				"browser", fmt.Sprint(strings.HasPrefix(tt.destination, "/queue")))
			expectMessages(c, tt.want)
			c.ExpectMessage("")
		}
		if got := b.history("/topic-store/other", connector.HistoryOptions{Newest: true, Limit: 270}); !strings.HasPrefix(got, "30 ") {
			t.Errorf("got %q, want it to start with 30", got)
		}
		if got := b.history("/queue/q", connector.HistoryOptions{Newest: true, After: 1}); got != "1 2 3 5" {
			t.Errorf("got %q after the first message", got)
		}

		for _, isDurable := range []string{"false", "true"} {
			topic := "/topic-store/live/" + isDurable
			publish(p, topic, "1 2 3")
			c := b.connect()
			c.Subscribe("s", topic, "x-start", "last:2", "durable", isDurable)
			publish(p, topic, "4")
			expectMessages(c, "2 3 4")
			c.SendWithReceipt("DISCONNECT")
		}
		publish(p, "/topic-store/live/true", "5 6 7")
		c := b.connect()
		c.Subscribe("s", "/topic-store/live/true", "x-start", "last:2", "durable", "true")
		expectMessages(c, "5 6 7")

		for _, n := range []string{"", "0", "-1", "+1", "x", "10001", "18446744073709551615"} {
			c := b.connect()
			c.SendCommand("SUBSCRIBE", "id", "s", "destination", "/topic-store/r", "x-start", "last:"+n)
			c.ExpectError("last with a number from 1 to 10000")
		}
		var clientErr *connector.ClientError
		if _, err := b.History(t.Context(), "/queue/q", connector.HistoryOptions{Newest: true, Limit: 10_001}); !errors.As(err, &clientErr) {
			t.Errorf("got %v, want a ClientError", err)
		}
	})
}

func TestReplayBytes(t *testing.T) {
	// bodies returns one body for each letter. Three of them fit within the limit.
	bodies := func(letters string) string {
		var list []string
		for _, letter := range letters {
			list = append(list, strings.Repeat(string(letter), 3_000))
		}
		return strings.Join(list, " ")
	}
	configure := func(c *connector.Config) { c.Limits.ReplayBytes, c.Queues.MaxReturns = 10_000, 1 }
	runReplayTest(t, configure, func(t *testing.T, a, b *node) {
		const topic, queue = "/topic-store/t", "/queue/q"
		p := a.connect()
		publish(p, topic, bodies("abcde"))
		publish(p, queue, bodies("abcde"))

		// All kinds of replay share the limit, and UNSUBSCRIBE does not reset it.
		for _, second := range [][]string{{topic}, {queue, "browser", "true"}, {topic, "durable", "true"}} {
			c := b.connect()
			c.Subscribe("s", topic, "x-start", "last:2")
			expectMessages(c, bodies("de"))
			c.SendWithReceipt("UNSUBSCRIBE", "id", "s")
			c.Subscribe("s", second[0], append(second[1:], "x-start", "first", "ack", "client")...)
			expectMessages(c, bodies("a"))
			c.ExpectError("limits.replay_bytes")
		}

		// The durable subscription is still limited when it is resumed without x-start, and it loses no message.
		c := a.connect()
		c.Subscribe("s", topic, "durable", "true")
		expectMessages(c, bodies("abc"))
		c.ExpectError("limits.replay_bytes")

		// Later messages, queue consumers and the host application are not limited.
		c = b.connect()
		c.Subscribe("s", topic, "x-start", "last:3")
		publish(p, topic, bodies("fghi"))
		expectMessages(c, bodies("cdefghi"))
		c.Subscribe("q", queue)
		expectMessages(c, bodies("abcde"))
		c = b.connect()
		c.Subscribe("s", topic, "durable", "true")
		expectMessages(c, bodies("defghi"))
		c.ExpectIdle()
		if b.history(topic, connector.HistoryOptions{}) != bodies("abcdefghi") {
			t.Error("History did not return all messages")
		}
	})
}
