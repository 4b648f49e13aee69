package messaging_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	maxTotalBytes = 256 << 10
	fullText      = "queue full, queues.max_total_bytes has been reached"
)

// Four messages with totalTestBody are below maxTotalBytes, and five are above. Three are below the warning level.
var totalTestBody = strings.Repeat("x", 60<<10)

func limitTotal(c *connector.Config) {
	c.Limits.Body, c.Store.MaxBytes, c.Queues.SessionMaxBytes = 64<<10, 1<<20, 1<<20
	c.Queues.MaxTotalBytes, c.Queues.Sessions = maxTotalBytes, []string{"*-user*"}
}

// fill stores five large messages, and waits until all nodes reject messages.
func (d *deployment) fill() {
	d.Helper()
	c := d.connect(0)
	for _, queue := range []string{"a", "b", "b", "c", "d-user1"} {
		c.PublishWithReceipt("/queue/"+queue, totalTestBody)
	}
	c.SendWithReceipt("DISCONNECT")
	_ = c.Close()
	d.awaitWarningCount("1")
	for i := range d.nodes {
		poll.True(d.T, "the node rejects messages", func() bool {
			probe := d.connect(i)
			defer func() { _ = probe.Close() }()
			probe.Publish("/queue/a", "", "expires", "1", "receipt", "r") // An expired message is never stored.
			return probe.ReadAny().Get("message") == fullText
		})
	}
}

func (d *deployment) awaitWarningCount(count string) {
	d.Helper()
	if bubble.IsActive() {
		time.Sleep(time.Second) // Each node measures the queues at this interval. Polling the metrics meanwhile is costly.
	}
	for _, n := range d.nodes {
		poll.Equal(d.T, "warnings", func() (got, want any) {
			return rig.Metric(d.T, n.ListenerAddr("admin"), `natstomp_warnings{kind="queues_nearly_full"}`), count
		})
	}
}

func (d *deployment) expectRejectedSend(node int, destination string) {
	d.Helper()
	c := d.connect(node)
	c.Publish(destination, totalTestBody, "receipt", "r")
	c.ExpectError(fullText)
	_ = c.Close()
}

func TestQueueTotalRejectsUntilDrained(t *testing.T) {
	t.Parallel()
	runOn(t, allKinds, fakeClock, limitTotal, func(d *deployment) {
		d.connect(0).PublishWithReceipt("/topic-store/news", totalTestBody) // Stored topics do not count.
		d.fill()
		for i, destination := range []string{"/queue/a", "/queue/new", "/queue/e-user2", "/queue/a,/queue/b"} {
			d.expectRejectedSend(i, destination)
		}
		for _, secondQueue := range []string{"/queue/a", "/queue/b"} {
			c := d.connect(1)
			c.SendCommand("BEGIN", "transaction", "t")
			c.Publish("/queue/a", "small", "transaction", "t")
			c.Publish(secondQueue, totalTestBody, "transaction", "t")
			c.SendCommand("COMMIT", "transaction", "t", "receipt", "r")
			c.ExpectError(fullText)
		}

		c := d.connect(1)
		c.PublishWithReceipt("/topic-store/news", totalTestBody)
		c.Subscribe("a", "/queue/a", "ack", "client-individual")
		c.SendWithReceipt("NACK", "id", c.ExpectMessage(totalTestBody).Get("ack"), "requeue", "false")
		c.Subscribe("dead", "/queue/dlq.a", "ack", "client-individual")
		deadLetter := c.ExpectMessage(totalTestBody)
		d.expectRejectedSend(0, "/queue/a") // Dead letters and unacked messages count.
		c.Subscribe("c", "/queue/c", "ack", "client-individual")
		other := c.ExpectMessage(totalTestBody)
		c.SendCommand("BEGIN", "transaction", "t")
		c.SendCommand("ACK", "id", deadLetter.Get("ack"), "transaction", "t")
		c.SendCommand("ACK", "id", other.Get("ack"), "transaction", "t")
		c.SendWithReceipt("COMMIT", "transaction", "t", "x-dedup-id", "1")

		d.awaitWarningCount("0")
		d.connect(0).PublishWithReceipt("/queue/a", "last"+totalTestBody)
		c.ExpectMessage("last" + totalTestBody) // No rejected message precedes it.
	})
}

func TestQueueTotalHoldsAfterRestart(t *testing.T) {
	t.Parallel()
	runOn(t, allKinds, fakeClock, limitTotal, func(d *deployment) {
		d.fill()
		d.nodes[0].restart()
		d.awaitWarningCount("1") // The node has measured the queues.
		d.expectRejectedSend(0, "/queue/new")
	})
}

// TestConsumedMessagesDoNotCount sends several times the limit through a queue that is never full.
func TestConsumedMessagesDoNotCount(t *testing.T) {
	t.Parallel()
	runOn(t, allKinds, realClock, limitTotal, func(d *deployment) {
		publisher, consumer, js := d.connect(0), d.connect(1), d.nodes[0].js
		consumer.Subscribe("a", "/queue/a")
		for range 12 {
			publisher.PublishWithReceipt("/queue/a", totalTestBody)
			consumer.ExpectMessage(totalTestBody)
			poll.True(d.T, "the queue is empty", func() bool { return rig.QueueLength(d.T, js, "a") == 0 })
		}
	})
}

func TestWaitingTransactionCompletesAtTheLimit(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deploy(t, single, limitTotal)
		c, js := d.connect(0), d.nodes[0].js
		c.PublishWithReceipt("/queue/short", "first")
		rig.LimitMessages(t, js, "short", 1)
		c.SendCommand("BEGIN", "transaction", "t")
		c.Publish("/queue/short", totalTestBody, "transaction", "t")
		c.Publish("/queue/other", "x", "transaction", "t")
		c.SendWithReceipt("COMMIT", "transaction", "t")
		d.fill()
		rig.LimitMessages(t, js, "short", 10)
		c.Subscribe("s", "/queue/short")
		c.ExpectMessage("first")
		c.ExpectMessage(totalTestBody)
	})
}

// TestOfflineQueueCounts stops the only NATS server that stores a queue.
func TestOfflineQueueCounts(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	d := deploy(t, externalCluster, limitTotal, func(c *connector.Config) { c.NATS.Replicas = "1" })
	d.nodes[1].Stop() // The test counts the requests of one node.
	d.nodes = d.nodes[:1]
	d.fill()
	s, err := d.nodes[0].js.Stream(t.Context(), rig.QueueStream("a"))
	if err != nil {
		t.Fatal(err)
	}
	offline := slices.IndexFunc(d.servers, func(srv *server.Server) bool { return srv.Name() == s.CachedInfo().Cluster.Leader })
	d.servers[offline].Shutdown()
	conn, _ := natstest.Connect(t, natsURL(d.servers[(offline+1)%len(d.servers)]))
	requests, err := conn.SubscribeSync("$JS.API.STREAM.LIST")
	// When the third measurement begins, two have ended. The first can fail during an election.
	for count := 0; count < 3 && err == nil; {
		var request *nats.Msg
		if request, err = requests.NextMsg(poll.Timeout); err == nil && strings.Contains(string(request.Data), `"_natstomp.\u003e"`) {
			count++
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	d.expectRejectedSend(0, "/queue/new")
}
