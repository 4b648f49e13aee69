package messaging_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const consumerQueue, virtualTopic = "/queue/Consumer.a.VirtualTopic.a", "/topic/VirtualTopic.a"

// TestFullStoreKeepsOtherBacklogs fills the store in one host. The backlog in another host is older and has more
// messages, but must be neither deleted nor blamed.
func TestFullStoreKeepsOtherBacklogs(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, single, func(c *connector.Config) {
			c.Destinations.Hosts = []string{"test"}
			c.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, *, *, >, *, allow\np, *, *, @test.>, *, allow\n")
		})
		d.leaveSubscriptions("alice", consumerQueue)
		d.send("alice", 50, 10, virtualTopic)
		c := rig.Connect(t, d.nodes[0].ListenerAddr("tcp"), "host", "test", "login", "alice", "passcode", "secret")
		c.Subscribe("forgotten", "/topic/b", "durable", "true")
		c.SendWithReceipt("UNSUBSCRIBE", "id", "forgotten")
		d.fillStore(c, "/topic/b", nil)
		d.purgeHolder(`"forgotten" to "/topic/@test.b"`)
		d.awaitWarnings("durable_store_full", 0)
		d.expectAll("alice", "0", consumerQueue, 50, 10)
		d.send("eve", 1, fillSize, virtualTopic)
	})
}

// TestUnmatchedMessagesFillTheStore leaves five messages in a queue whose consumer acks all later ones. They are more
// than one in 16, so they count as a backlog.
func TestUnmatchedMessagesFillTheStore(t *testing.T) {
	t.Parallel()
	for _, remedy := range []string{"consume", "purge"} {
		t.Run(remedy, bubble.Wrap(func(t *testing.T) {
			d := deployDurableStore(t, single, nil)
			d.leaveSubscriptions("eve", "/topic/eve")
			d.send("eve", 20, 1<<10, "/topic/eve")
			worker, c := d.connect("alice"), d.connect("alice")
			worker.Subscribe("0", consumerQueue, "selector", "color IS NULL", "ack", "client-individual")
			for i := range 5 {
				c.PublishWithReceipt(virtualTopic, strconv.Itoa(i), "color", "red")
			}
			d.fillStore(c, virtualTopic, func(body string) { worker.SendWithReceipt("ACK", "id", worker.ExpectMessage(body).Get("ack")) })
			if remedy == "purge" {
				d.purgeHolder(`queue "Consumer.a.VirtualTopic.a"`)
			} else {
				worker.SendWithReceipt("DISCONNECT")
				time.Sleep(7 * time.Second)
				c = d.connect("alice")
				c.Subscribe("0", consumerQueue)
				for i := range 5 {
					c.ExpectMessage(strconv.Itoa(i))
				}
				bubble.Settle()
			}
			d.send("eve", 10, fillSize, "/topic/eve")
		}))
	}
}

// TestFullStoreRefusesOnlyItsTopics checks that a refused frame has no effect, and that all else keeps working.
func TestFullStoreRefusesOnlyItsTopics(t *testing.T) {
	t.Parallel()
	for _, kind := range tier.Pick([]deploymentKind{single, twoNodes}, []deploymentKind{single, twoNodes, externalCluster}) {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			d := deployDurableStore(t, kind, nil)
			for range d.nodes {
				d.leaveSubscriptions("eve", "/topic/a")
			}
			count, body := d.fillStore(d.connect("eve"), "/topic/a", nil), paddedNumber(0, fillSize)
			watcher := d.connect("alice")
			for _, destination := range []string{"/topic/a", "/topic/live", "/queue/q", "/queue/dlq/a"} {
				watcher.Subscribe(destination, destination)
			}
			for _, destinations := range []string{"/topic/a", "/queue/q,/topic/a", "/topic/live,/topic/a"} {
				c := d.connect("alice")
				c.Publish(destinations, body)
				c.ExpectError(storeFullText)
				c = d.connect("alice")
				c.SendCommand("BEGIN", "transaction", "t")
				c.Publish("/topic/a", "fits", "transaction", "t")
				c.Publish(destinations, body, "transaction", "t")
				c.ExpectRefusal(rig.Frame("COMMIT", "transaction", "t"), storeFullText)
			}
			for _, destination := range []string{"/topic/live", "/queue/q"} {
				watcher.Publish(destination, "accepted"+body)
				watcher.ExpectMessage("accepted" + body)
			}
			if _, err := d.js.Publish(t.Context(), "a", []byte(body+body)); err == nil {
				t.Fatal("a native message was stored")
			}
			watcher.ExpectMessage(body + body)
			d.leaveSubscriptions("alice", "/topic/new")
			d.connect("alice").SendWithReceipt("UNSUBSCRIBE", "id", "0", "durable-subscription-name", "0")

			c := d.connect("eve")
			subscribeDurably(c, "0", "/topic/a", "ack", "client", "prefetch-count", "1")
			c.ExpectMessage(body)
			c.SendWithReceipt("UNSUBSCRIBE", "id", "0")
			subscribeDurably(c, "0", "/topic/a", "ack", "client", "prefetch-count", "1")
			c.SendCommand("NACK", "id", c.ExpectMessage(body).Get("ack"), "requeue", "false")
			watcher.ExpectMessage(body)
			for i := 1; i < count-1; i++ {
				c.SendCommand("ACK", "id", c.ExpectMessage(paddedNumber(i, fillSize)).Get("ack"))
			}
			c.SendWithReceipt("ACK", "id", c.ExpectMessage(paddedNumber(count-1, fillSize)).Get("ack"))
			d.send("alice", 1, fillSize, "/topic/a")
			c.ExpectMessage(body)
		})
	}
}

// TestAckedMessagesMakeRoom sends several times the size of the store between two periodic rounds.
func TestAckedMessagesMakeRoom(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, single, nil)
		d.leaveSubscriptions("alice", "/topic/shared/alice")
		d.send("alice", 10, 100, "/topic/shared/alice")
		c := d.connect("eve")
		c.Subscribe("0", "/topic/shared/*/eve", "durable", "true", "ack", "client-individual")
		for i := range 50 {
			c.Publish("/topic/shared/"+strconv.Itoa(i%3)+"/eve", paddedNumber(i, fillSize))
			c.SendWithReceipt("ACK", "id", c.ExpectMessage(paddedNumber(i, fillSize)).Get("ack"))
		}
		d.expectAll("alice", "0", "/topic/shared/alice", 10, 100)
	})
}

// TestLoweredLimitsKeepBacklogs restarts a node with a full store, and with limits that its backlog exceeds.
func TestLoweredLimitsKeepBacklogs(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, single, func(c *connector.Config) { c.Store.MaxBytes = 4 * storeBytes })
		d.leaveSubscriptions("eve", consumerQueue)
		d.send("eve", 40, fillSize, virtualTopic)
		store := &d.nodes[0].cfg.Store
		store.MaxBytes, store.MaxAge, store.MaxMessages = storeBytes, 3*time.Second, 1
		for range 2 { // The second start loads a stream that is above its limit.
			d.nodes[0].restart()
			time.Sleep(11 * time.Second)
			d.connect("eve").ExpectRefusal(rig.Send(virtualTopic, "x"), storeFullText)
		}
		d.expectAll("eve", "0", consumerQueue, 40, fillSize)
	})
}

func TestMaxAgeKeepsBacklogs(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, single, func(c *connector.Config) { c.Store.MaxAge = 3 * time.Second })
		d.leaveSubscriptions("eve", consumerQueue)
		d.send("eve", 5, 10, virtualTopic)
		time.Sleep(11 * time.Second)
		d.expectAll("eve", "0", consumerQueue, 5, 10)
	})
}

func TestDurableMaxAge(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, single, func(c *connector.Config) { c.Store.DurableMaxAge = 20 * time.Second })
		d.leaveSubscriptions("eve", consumerQueue, "/topic/recent", "/topic/acked")
		d.send("eve", 5, 10, virtualTopic)
		time.Sleep(9 * time.Second)
		d.send("eve", 3, 20, "/topic/acked") // These leave a gap at the age limit.
		d.expectAll("eve", "2", "/topic/acked", 3, 20)
		d.send("eve", 3, 20, virtualTopic)
		d.send("eve", 3, 20, "/topic/recent")
		if w := d.awaitWarnings("subscription_behind", 1)[0]; !strings.Contains(w.Text, "Consumer.a.VirtualTopic.a") {
			t.Errorf("got %q", w.Text)
		}
		d.expectAll("eve", "0", consumerQueue, 3, 20)
		time.Sleep(10 * time.Second)
		if got := rig.Metric(t, d.nodes[0].ListenerAddr("admin"), "natstomp_expired_messages_total"); got != "8" {
			t.Errorf("%s messages have expired, want 8", got)
		}
	})
}

// TestStreamThatDiscardsOldMessagesIsUpdated starts on an external server whose stream would delete its oldest
// messages.
func TestStreamThatDiscardsOldMessagesIsUpdated(t *testing.T) {
	t.Parallel()
	hasStream := false
	d := deployDurableStore(t, twoNodes, func(c *connector.Config) {
		if hasStream {
			return
		}
		hasStream = true
		_, js := natstest.Connect(t, c.NATS.URL)
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
			Name: durableStreamName, Subjects: []string{"_natstomp.durable_topics"}, Metadata: map[string]string{"natstomp_store": "1"},
			Retention: jetstream.InterestPolicy, Discard: jetstream.DiscardOld, MaxBytes: storeBytes,
		})
		if err != nil {
			t.Fatal(err)
		}
	})
	d.leaveSubscriptions("eve", "/topic/eve")
	d.expectAll("eve", "0", "/topic/eve", d.fillStore(d.connect("eve"), "/topic/eve", nil), fillSize)
}
