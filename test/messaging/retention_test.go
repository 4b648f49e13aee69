package messaging_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	logBytes = 1 << 20
	// logMessageSize is that of a message of which logCapacity fit into logBytes, apart from its headers.
	logMessageSize, logCapacity = 8 << 10, 128
)

// logStreams maps the prefixes of the two kinds of stored topic to their streams.
var logStreams = map[string]string{"/topic-store/": "STORE", "/topic/s/": "TOPICS"}

func deployLogs(t *testing.T, kind deploymentKind) *durableDeployment {
	t.Helper()
	return deployDurableStore(t, kind, func(c *connector.Config) {
		c.Store.MaxBytes = logBytes
		c.Destinations.StoredTopics = []string{"/topic/s/>"}
		c.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, *, *, >, *, allow\n")
	})
}

func runOnLogs(t *testing.T, kinds []deploymentKind, test func(d *durableDeployment, prefix string)) {
	for _, kind := range kinds {
		for prefix, name := range logStreams {
			t.Run(fmt.Sprint(kind, " ", name), func(t *testing.T) {
				t.Parallel()
				if kind == cluster {
					test(deployLogs(t, kind), prefix)
					return
				}
				bubble.Run(t, func(t *testing.T) { test(deployLogs(t, kind), prefix) })
			})
		}
	}
}

// replayNumbers returns the numbers of the messages that a stored topic retains.
func (d *durableDeployment) replayNumbers(topic string) (numbers []int) {
	d.Helper()
	c := d.connect("alice")
	c.SendFrame(rig.Subscribe("r", topic, "x-end", "now"))
	for f := c.ExpectFrame("MESSAGE"); f.Get("browser") != "end"; f = c.ExpectFrame("MESSAGE") {
		text, _, _ := strings.Cut(string(f.Body), " ")
		n, _ := strconv.Atoi(text)
		numbers = append(numbers, n)
	}
	return numbers
}

// expectNewest checks that a topic retains at least minCount of the newest of its sentCount messages, and no others.
func (d *durableDeployment) expectNewest(topic string, minCount, sentCount int) {
	d.Helper()
	numbers := d.replayNumbers(topic)
	if len(numbers) < minCount || numbers[0] != sentCount-len(numbers) || numbers[len(numbers)-1] != sentCount-1 {
		d.Fatalf("%s retains %v, want at least the last %d of %d", topic, numbers, minCount, sentCount)
	}
}

// fillLog is like fillStore for messages of logMessageSize.
func (d *durableDeployment) fillLog(topic string) int {
	d.Helper()
	c := d.connect("eve")
	for i := range logCapacity {
		c.Publish(topic, paddedNumber(i, logMessageSize), "receipt", "r")
		if c.ReadAny().Get("message") == storeFullText {
			return i
		}
	}
	d.Fatal("the full store has refused no SEND")
	return 0
}

func (d *durableDeployment) logConfig(prefix string) jetstream.StreamConfig {
	d.Helper()
	s, err := d.js.Stream(d.Context(), logStreams[prefix])
	if err != nil {
		d.Fatal(err)
	}
	return s.CachedInfo().Config
}

func TestOtherTopicsDoNotDeleteABacklog(t *testing.T) {
	t.Parallel()
	kinds := tier.Pick([]deploymentKind{single, twoNodes}, []deploymentKind{single, twoNodes, externalCluster, cluster})
	runOnLogs(t, kinds, func(d *durableDeployment, prefix string) {
		d.send("eve", 2*logCapacity, logMessageSize, prefix+"old") // The log is full before the subscription exists.
		d.leaveSubscriptions("alice", prefix+"orders", prefix+"quiet")
		d.send("alice", 50, 100, prefix+"orders")
		stalled := d.connect("eve")
		stalled.Subscribe("replay", prefix+"bulk", "ack", "client", "prefetch-count", "1")
		d.send("eve", 3*logCapacity, logMessageSize, prefix+"bulk")
		c := d.connect("eve")
		for i := range logCapacity {
			c.SendCommand("BEGIN", "transaction", "t")
			c.Publish(prefix+"bulk", paddedNumber(3*logCapacity+i, logMessageSize), "transaction", "t")
			c.Publish("/queue/q", "x", "transaction", "t")
			c.SendWithReceipt("COMMIT", "transaction", "t")
		}
		d.expectNewest(prefix+"bulk", logCapacity*3/4, 4*logCapacity)
		if numbers := d.replayNumbers(prefix + "old"); len(numbers) > 0 {
			d.Errorf("the oldest messages were kept: %v", numbers)
		}
		d.expectAll("alice", "0", prefix+"orders", 50, 100)
		d.awaitWarnings("subscription_behind", 0)
	})
}

// TestAbandonedSubscriptionsStopOnlyTheirTopics fills each of the three streams through two subscriptions.
func TestAbandonedSubscriptionsStopOnlyTheirTopics(t *testing.T) {
	t.Parallel()
	for _, prefix := range []string{"/topic-store/", "/topic/s/", "/topic/"} {
		t.Run(prefix, bubble.Wrap(func(t *testing.T) {
			d := deployLogs(t, single)
			d.leaveSubscriptions("eve", prefix+"first", prefix+"second/>")
			worker := d.connect("alice")
			worker.Subscribe("w", prefix+"active", "durable", "true", "ack", "client-individual")
			work := func(size int) {
				for i := range logCapacity {
					worker.Publish(prefix+"active", paddedNumber(i, size))
					worker.SendWithReceipt("ACK", "id", worker.ExpectMessage(paddedNumber(i, size)).Get("ack"))
				}
			}
			count := d.fillLog(prefix + "first")
			if count < logCapacity*8/10 || count > logCapacity*95/100 {
				t.Fatalf("the backlog has %d of %d messages", count, logCapacity)
			}
			work(logMessageSize)
			c := d.connect("eve")
			c.SendCommand("BEGIN", "transaction", "t")
			c.Publish("/queue/q", "x", "transaction", "t")
			c.Publish(prefix+"first", paddedNumber(0, 4*logMessageSize), "transaction", "t")
			c.ExpectRefusal(rig.Frame("COMMIT", "transaction", "t"), storeFullText)
			if prefix != "/topic/" {
				d.expectNewest(prefix+"active", 2, logCapacity)
			}
			secondCount := d.fillLog(prefix + "second/a")
			work(100)
			if w := d.awaitWarnings("durable_store_full", 1)[0]; !strings.Contains(w.Text, "first") {
				t.Errorf("got %q", w.Text)
			}
			d.expectAll("eve", "1", prefix+"second/>", secondCount, logMessageSize)
			d.expectAll("eve", "0", prefix+"first", count, logMessageSize)
			d.send("eve", logCapacity/2, logMessageSize, prefix+"first")
			d.awaitWarnings("durable_store_full", 0)
		}))
	}
}

// TestDefaultAgeKeepsBacklogs shortens the 7 days in the stream's metadata, where the trimmer reads them.
func TestDefaultAgeKeepsBacklogs(t *testing.T) {
	t.Parallel()
	runOnLogs(t, []deploymentKind{single, external}, func(d *durableDeployment, prefix string) {
		d.send("eve", 3, 10, prefix+"orders", prefix+"other")
		if cfg := d.logConfig(prefix); cfg.MaxAge != 7*24*time.Hour || cfg.Discard != jetstream.DiscardOld {
			d.Fatalf("without a subscription: got %+v", cfg)
		}
		d.leaveSubscriptions("alice", prefix+"orders")
		d.nodes[0].restart()
		d.js = d.nodes[0].js
		cfg := d.logConfig(prefix)
		if cfg.MaxAge != 0 || cfg.Metadata["natstomp_max_age"] != "168h0m0s" {
			d.Fatalf("with a subscription: got %+v", cfg)
		}
		cfg.Metadata["natstomp_max_age"] = "20s"
		cfg.Duplicates = 20 * time.Second
		if _, err := d.js.UpdateStream(d.Context(), cfg); err != nil {
			d.Fatal(err)
		}
		d.send("eve", 5, 10, prefix+"orders")
		time.Sleep(18 * time.Second)
		d.send("eve", 4, 10, prefix+"recent")
		time.Sleep(13 * time.Second)
		if got := fmt.Sprint(d.replayNumbers(prefix+"orders"), d.replayNumbers(prefix+"other"), d.replayNumbers(prefix+"recent")); got != "[0 1 2 3 4] [] [0 1 2 3]" {
			d.Errorf("the topics retain %s", got)
		}
		d.expectAll("alice", "0", prefix+"orders", 5, 10)
		d.connect("alice").SendWithReceipt("UNSUBSCRIBE", "id", "0", "durable-subscription-name", "0")
		time.Sleep(75 * time.Second)
		if cfg := d.logConfig(prefix); cfg.MaxAge != 20*time.Second || cfg.Discard != jetstream.DiscardOld {
			d.Errorf("after the subscription: got %+v", cfg)
		}
	})
}

// TestExistingLogIsHeld starts on a stream that has a durable subscription, and the limits of a log without one.
func TestExistingLogIsHeld(t *testing.T) {
	t.Parallel()
	runOnLogs(t, []deploymentKind{single, external}, func(d *durableDeployment, prefix string) {
		d.leaveSubscriptions("alice", prefix+"orders")
		d.send("alice", 5, 10, prefix+"orders")
		cfg := d.logConfig(prefix)
		cfg.MaxAge, cfg.Discard = 7*24*time.Hour, jetstream.DiscardOld
		delete(cfg.Metadata, "natstomp_max_age")
		if _, err := d.js.UpdateStream(d.Context(), cfg); err != nil {
			d.Fatal(err)
		}
		d.nodes[0].restart()
		d.js = d.nodes[0].js
		d.send("eve", 2*logCapacity, logMessageSize, prefix+"bulk")
		d.expectAll("alice", "0", prefix+"orders", 5, 10)
		if cfg := d.logConfig(prefix); cfg.MaxAge != 0 {
			d.Errorf("got the age limit %v", cfg.MaxAge)
		}
	})
}

// TestIdleSubscriptionsDoNotMovePins holds one job while another user's backlog nearly fills the store.
func TestIdleSubscriptionsDoNotMovePins(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployLogs(t, single)
		var topics []string
		for i := range 40 {
			topics = append(topics, fmt.Sprint("/topic/idle", i))
		}
		d.leaveSubscriptions("eve", topics...)
		d.send("eve", logCapacity*83/100, logMessageSize, topics[0])
		worker := d.connect("alice")
		worker.Subscribe("w", "/topic/jobs", "durable", "true", "ack", "client-individual")
		worker.Publish("/topic/jobs", "held")
		held := worker.ExpectMessage("held")
		for i := range 40 {
			worker.Publish("/topic/jobs", paddedNumber(i, 1<<10))
			worker.SendWithReceipt("ACK", "id", worker.ExpectMessage(paddedNumber(i, 1<<10)).Get("ack"))
		}
		time.Sleep(11 * time.Second)
		d.awaitWarnings("subscription_behind", 0)
		worker.SendCommand("NACK", "id", held.Get("ack"), "x-delay", "0")
		worker.ExpectMessage("held")
	})
}
