package storecheck_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// startNode starts a server with an admin listener, and applies the given changes to its configuration.
func startNode(t *testing.T, changes ...func(*connector.Config)) *rig.Server {
	t.Helper()
	return rig.Start(t, func(c *connector.Config) {
		c.Listeners.Admin.Address = "127.0.0.1:0"
		for _, change := range changes {
			change(c)
		}
	})
}

// withEmbeddedNATS makes all servers that are started with the result use the same data directory.
func withEmbeddedNATS(dir string) func(*connector.Config) {
	return func(c *connector.Config) { c.NATS.Embedded.StoreDir = dir }
}

// withExternalNATS starts a single NATS server for the servers that are started with the result.
func withExternalNATS(t *testing.T) (func(*connector.Config), jetstream.JetStream) {
	t.Helper()
	url := natstest.Start(t, &server.Options{Host: "127.0.0.1", Port: -1, JetStream: true, JetStreamMaxStore: 1 << 40}).ClientURL()
	_, js := natstest.Connect(t, url)
	return func(c *connector.Config) { c.NATS.URL = url }, js
}

// waitForWarnings waits until the node has exactly the given warnings of a kind. wantByKey maps each key to a part of
// the warning's text. The warnings must also be in the log and in the metrics.
func waitForWarnings(t *testing.T, s *rig.Server, kind string, wantByKey map[string]string) {
	t.Helper()
	poll.Until(t, func() error {
		var overview struct {
			Warnings []struct{ Kind, Key, Text string }
		}
		if err := json.Unmarshal([]byte(rig.HTTPGet(t, "http://"+s.ListenerAddr("admin")+"/api/v1/overview")), &overview); err != nil {
			return err
		}
		kindCount, matchCount := 0, 0
		for _, w := range overview.Warnings {
			if w.Kind != kind {
				continue
			}
			kindCount++
			want, isExpected := wantByKey[w.Key]
			if isExpected && strings.Contains(w.Text, want) && strings.Contains(s.Log.String(), `"kind":"`+kind+`","key":"`+w.Key+`"`) {
				matchCount++
			}
		}
		if matchCount != len(wantByKey) || kindCount != len(wantByKey) {
			return fmt.Errorf("got the warnings %q, want %q", overview.Warnings, wantByKey)
		}
		return nil
	})
	if got := rig.Metric(t, s.ListenerAddr("admin"), `natstomp_warnings{kind="`+kind+`"}`); got != fmt.Sprint(len(wantByKey)) {
		t.Errorf("natstomp_warnings: got %s, want %d", got, len(wantByKey))
	}
}

// storeMessages stores two messages in each kind of stream, and leaves one queue empty.
func storeMessages(t *testing.T, s *rig.Server) {
	t.Helper()
	c := rig.Connect(t, s.ListenerAddr("tcp"), "client-id", "app")
	defer c.Close() // A server that stops waits a second for its clients.
	c.SendFrameWithReceipt(rig.Subscribe("d", "/topic/prices", "durable", "true", "ack", "client"))
	c.SendFrameWithReceipt(rig.Subscribe("e", "/queue/empty"))
	c.SendFrameWithReceipt(rig.Frame("UNSUBSCRIBE", "id", "e"))
	producer := rig.Connect(t, s.ListenerAddr("tcp"))
	defer producer.Close()
	for _, destination := range []string{"/queue/orders", "/topic-store/log", "/topic/news", "/topic/prices"} {
		producer.SendFrameWithReceipt(rig.Send(destination, "1"))
		producer.SendFrameWithReceipt(rig.Send(destination, "2"))
	}
	// A SEND to two queues also stores internal messages, which must not be counted.
	producer.SendFrameWithReceipt(rig.Send("/queue/orders,/queue/copies", "3"))
}

func withStoredTopics(c *connector.Config) {
	c.Destinations.StoredTopics, c.Destinations.DurableTopics = []string{"/topic/news"}, []string{"/topic/prices"}
}

func TestChangedSubjectsAreReported(t *testing.T) {
	t.Parallel()
	external, _ := withExternalNATS(t)
	for name, withNATS := range map[string]func(*connector.Config){"embedded": withEmbeddedNATS(natstest.StoreDir(t)), "external": external} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startNode(t, withNATS, withStoredTopics)
			storeMessages(t, s)
			s.Stop()

			s = startNode(t, withNATS, withStoredTopics, func(c *connector.Config) {
				subjects := &c.Destinations.Subjects
				subjects.Queue, subjects.Store, subjects.Topic = "new.queue.", "new.store.", "topic."
			})
			waitForWarnings(t, s, "unreachable_messages", map[string]string{
				rig.QueueStream("orders"): "has at least 3 messages that no destination maps to, with subjects such as stomp.queue.orders; restore the previous value of destinations.subjects.queue",
				rig.QueueStream("copies"): "such as stomp.queue.copies",
				"STORE":                   "has at least 2 messages that no destination maps to, with subjects such as stomp.store.log; restore the previous value of destinations.subjects.store",
				"TOPICS":                  "such as news; restore the previous value of destinations.subjects.topic",
				"DURABLE_TOPICS":          "such as prices; restore the previous value of destinations.subjects.topic",
			})
			s.Stop()

			// The advice works, and a change of one prefix is reported only for the streams that it affects.
			s = startNode(t, withNATS, withStoredTopics, func(c *connector.Config) { c.Destinations.Subjects.Store = "new.store." })
			waitForWarnings(t, s, "unreachable_messages", map[string]string{"STORE": "2 messages"})
			c := rig.Connect(t, s.ListenerAddr("tcp"))
			c.Subscribe("q", "/queue/orders")
			c.ExpectMessage("1")
			c.ExpectMessage("2")
		})
	}
}

func withSessionQueues(c *connector.Config) { c.Queues.Sessions = []string{"*-user*"} }

func TestLeftoverSessionQueuesAreReported(t *testing.T) {
	t.Parallel()
	withNATS := withEmbeddedNATS(natstest.StoreDir(t))
	s := startNode(t, withNATS, withSessionQueues)
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	c.SendFrameWithReceipt(rig.Send("/queue/news-user1", "x"))
	c.SendFrameWithReceipt(rig.Send("/queue/news-user2", "x"))
	_ = c.Close()
	s.Stop()
	waitForWarnings(t, startNode(t, withNATS), "unreachable_messages", map[string]string{"SESSIONS": "has 2 messages of session queues"})
}

// TestOverlapWithSessionQueuesIsReported checks that another application's stream on the subjects of session queues is
// reported, and natstomp's own stream is not.
func TestOverlapWithSessionQueuesIsReported(t *testing.T) {
	t.Parallel()
	withNATS, js := withExternalNATS(t)
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "AUDIT", Subjects: []string{"stomp.session.>"}}); err != nil {
		t.Fatal(err)
	}
	s := startNode(t, withNATS, withSessionQueues)
	waitForWarnings(t, s, "overlapping_stream", map[string]string{"stomp.session.>": "stream AUDIT"})
	if err := js.DeleteStream(t.Context(), "AUDIT"); err != nil {
		t.Fatal(err)
	}
	rig.Connect(t, s.ListenerAddr("tcp")).SendFrameWithReceipt(rig.Send("/queue/news-user1", "x"))
	waitForWarnings(t, startNode(t, withNATS, withSessionQueues), "overlapping_stream", nil)
}

func TestMissingStreamsAreReported(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"after a shutdown", "after a crash"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := natstest.StoreDir(t)
			s := startNode(t, withEmbeddedNATS(dir), withStoredTopics)
			storeMessages(t, s)
			stateFile := filepath.Join(dir, "natstomp-marks.json")
			stateWhileRunning, err := os.ReadFile(stateFile)
			if err != nil {
				t.Fatal(err)
			}
			s.Stop()
			want := map[string]string{"STORE": "backup", "TOPICS": "backup", "DURABLE_TOPICS": "backup"}
			if name == "after a shutdown" {
				want[rig.QueueStream("orders")] = "backup"
			} else if err := os.WriteFile(stateFile, stateWhileRunning, 0o600); err != nil {
				t.Fatal(err)
			}
			for stream := range want {
				if err := os.RemoveAll(natstest.StreamDir(dir, stream)); err != nil {
					t.Fatal(err)
				}
			}
			s = startNode(t, withEmbeddedNATS(dir), withStoredTopics)
			waitForWarnings(t, s, "lost_stream", want)
			if got := rig.Metric(t, s.ListenerAddr("admin"), "natstomp_lost_streams_total"); got != fmt.Sprint(len(want)) {
				t.Errorf("natstomp_lost_streams_total: got %s, want %d", got, len(want))
			}
			s.Stop()
			waitForWarnings(t, startNode(t, withEmbeddedNATS(dir), withStoredTopics), "lost_stream", nil)
		})
	}
}

func TestMemoryStreamsAreNotReportedAsLost(t *testing.T) {
	t.Parallel()
	dir := natstest.StoreDir(t)
	inMemory := func(c *connector.Config) { c.NATS.Embedded.Durability = config.DurabilityMemory }
	s := startNode(t, withEmbeddedNATS(dir), withStoredTopics, inMemory)
	storeMessages(t, s)
	s.Stop()
	waitForWarnings(t, startNode(t, withEmbeddedNATS(dir), withStoredTopics, inMemory), "lost_stream", nil)
}

// TestTooFewReplicasAreReported asks for three replicas on a single NATS server, so the replicas cannot be added.
func TestTooFewReplicasAreReported(t *testing.T) {
	t.Parallel()
	withNATS, js := withExternalNATS(t)
	for _, name := range []string{"BOUND", "UNRELATED"} {
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{strings.ToLower(name)}}); err != nil {
			t.Fatal(err)
		}
	}
	s := startNode(t, withNATS, withSessionQueues)
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	c.SendFrameWithReceipt(rig.Send("/queue/orders", "x"))
	c.SendFrameWithReceipt(rig.Send("/topic-store/log", "x"))
	c.SendFrameWithReceipt(rig.Send("/queue/news-user1", "x"))
	// The node creates the stream for its health check in the background.
	poll.Until(t, func() error { _, err := js.Stream(t.Context(), "natstomp_health"); return err })
	_ = c.Close()
	s.Stop()

	s = startNode(t, withNATS, withSessionQueues, func(c *connector.Config) {
		c.NATS.Replicas = "3"
		c.Destinations.Bindings = []config.Binding{{Destination: "/queue/bound", Subject: "bound", Stream: "BOUND"}}
	})
	waitForWarnings(t, s, "weak_durability", map[string]string{
		rig.QueueStream("orders"): "has 1 of 3 replicas, and adding replicas failed",
		"STORE":                   "has 1 of 3 replicas, and adding replicas failed",
		"SESSIONS":                "has 1 of 3 replicas, and adding replicas failed",
		"natstomp_format":         "has 1 of 3 replicas, and adding replicas failed",
		"natstomp_limits":         "has 1 of 3 replicas, and adding replicas failed",
		"natstomp_health":         "has 1 of 3 replicas, and adding replicas failed",
		"BOUND":                   "nats stream edit --replicas 3 BOUND",
	})
}

func TestBrokenBindings(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		external, js := withExternalNATS(t)
		s := startNode(t, external, func(c *connector.Config) {
			c.Destinations.Bindings = []connector.Binding{
				{Destination: "/topic-store/all", Stream: "S"},
				{Destination: "/queue/a", Stream: "S", Consumer: "a"},
				{Destination: "/queue/b", Stream: "S", Consumer: "b"},
				{Destination: "/queue/c", Stream: "S", Consumer: "c"},
				{Destination: "/query/stock", Subject: "stock"},
			}
		})
		const noStream = "the stream S, which does not exist"
		waitForWarnings(t, s, "broken_binding", map[string]string{"/topic-store/all": noStream, "/queue/a": noStream, "/queue/b": noStream, "/queue/c": noStream})
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}); err != nil {
			t.Fatal(err)
		}
		for _, cfg := range []jetstream.ConsumerConfig{{Durable: "a"}, {Durable: "b", AckPolicy: jetstream.AckNonePolicy}} {
			if _, err := js.CreateConsumer(t.Context(), "S", cfg); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(30 * time.Second)
		waitForWarnings(t, s, "broken_binding", map[string]string{"/queue/b": "explicit acks", "/queue/c": "the consumer c, which does not exist"})
	})
}
