package backup_test

import (
	"archive/zip"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// powerCutDir has a data directory after a stop (data.zip) and after a power cut (powercut.zip), and a backup
// (backup.zip). They were written on the fake clock, with another scenario than that of package release. After the
// power cut, one ack is only in a redo record, and one message only in the journal.
const powerCutDir = releasesDir + "/0.1.0"

// releaseDurables has a durable subscription for each naming and for each stream.
var releaseDurables = []struct {
	topic, destination string
	headers            []string
}{
	{"/topic/a", "/topic/a", []string{"activemq.subscriptionName", "a"}},
	{"/topic/b", "/topic/b", []string{"durable", "true", "auto-delete", "false"}},
	{"/topic/c", "/topic/c", []string{"durable", "true", "auto-delete", "false", "x-queue-name", "c"}},
	{"/topic/news/d", "/topic/news/d", []string{"activemq.subscriptionName", "d", "selector", "color IS NULL"}},
	{"/topic-store/e", "/topic-store/e", []string{"activemq.subscriptionName", "e"}},
	{"/topic/VirtualTopic.f", "/queue/Consumer.app.VirtualTopic.f", nil},
}

var releaseHosts = []string{"/", "shop"}

func startReleaseNode(t *testing.T, dir string) *node {
	return startNode(t, func(c *connector.Config) {
		c.NATS.Embedded.Durability = "fsync"
		c.NATS.Embedded.StoreDir, c.Queues.Sessions = dir, []string{"inbox.>"}
		c.Destinations.Hosts, c.Destinations.StoredTopics = []string{"shop"}, []string{"/topic/news/>"}
	})
}

// testPowerCutRelease checks the files of powerCutDir.
func testPowerCutRelease(t *testing.T) {
	for name, wantRedelivered := range map[string]string{"data": "", "powercut": "true"} {
		t.Run("0.1.0-"+name, bubble.Wrap(func(t *testing.T) {
			time.Sleep(time.Minute) // The data must not come from the future.
			data, err := zip.OpenReader(filepath.Join(powerCutDir, name+".zip"))
			must(t, err)
			dir := t.TempDir()
			must(t, errors.Join(os.CopyFS(dir, data), data.Close()))
			startReleaseNode(t, dir).expectReleaseData(wantRedelivered)
		}))
	}
	t.Run("0.1.0-backup", bubble.Wrap(func(t *testing.T) {
		time.Sleep(time.Minute)
		file, err := os.ReadFile(filepath.Join(powerCutDir, "backup.zip"))
		must(t, err)
		n := startReleaseNode(t, t.TempDir())
		n.restore(file)
		n.expectReleaseData("true")
	}))
}

// consume subscribes on a new connection, with individual acks.
func (n *node) consume(host, destination string, headers ...string) *rig.Client {
	c := rig.Connect(n.t, n.ListenerAddr("tcp"), "host", host, "login", "ann", "client-id", destination)
	c.Subscribe("s", destination, append(headers, "ack", "client-individual")...)
	return c
}

func commitReleaseTransaction(c *rig.Client, acks ...stompclient.Frame) {
	commit(c, []string{"x-dedup-id", "t"}, append(acks, rig.Send("/queue/free", "committed"),
		rig.Send("/queue/full", "committed"), rig.Send("/queue/full", "scheduled", "x-delay", "75000"))...)
}

// expectReleaseData consumes all data. wantRedelivered is the redelivered header of a message that no client has seen.
func (n *node) expectReleaseData(wantRedelivered string) {
	n.connect().PublishWithReceipt("/queue/orders/eu", "duplicate", "x-dedup-id", "1")
	later := n.consume("/", "/queue/later")
	n.expectOnly(later)
	postponed := n.consume("/", "/topic/postponed", "activemq.subscriptionName", "postponed")
	n.expectOnly(n.consume("/", "/queue/journal"), "synced", "journaled")
	n.expectOnly(n.consume("/", "/queue/inbox.ann"), "session")
	orders := n.expectOnly(n.consume("/", "/queue/orders/eu"), "unacked", "\x00\xff")
	n.expectHeaders(orders[0], "redelivered", "true")
	n.expectHeaders(orders[1], "redelivered", wantRedelivered, "content-type", "image/png", "a b", "ü\n")
	n.expectOnly(n.consume("shop", "/queue/orders/eu"), "shop")
	n.expectHeaders(n.expectOnly(n.consume("/", "/queue/dlq/orders/eu"), "rejected")[0], "x-dead-letter-from", "/queue/orders/eu")
	n.expectHeaders(n.expectOnly(n.consume("/", "/queue/dispatched"), "high", "low")[1], "JMSXGroupID", "g")

	full := n.consume("/", "/queue/full")
	n.expectOnly(full, "first", "second", "third", "committed")
	input := n.consume("/", "/queue/input")
	n.expectOnly(input)
	commitReleaseTransaction(input) // This is a duplicate.
	n.expectOnly(n.consume("/", "/queue/free"), "committed")

	n.connect().ExpectRefusal(rig.Send("/queue/limited", "more"), "full")
	n.expectOnly(n.consume("/", "/queue/limited"), "only")
	n.connect().ExpectRefusal(rig.Send("/queue/paused", "more"), "full")
	paused := n.consume("/", "/queue/paused")
	n.expectOnly(paused)
	n.expectResponse("queues/paused/resume", nil, http.StatusOK, "")
	n.expectOnly(paused, "paused")

	for _, host := range releaseHosts {
		for _, d := range releaseDurables {
			c := n.consume(host, d.destination, d.headers...)
			n.expectHeaders(n.expectOnly(c, "unacked", host)[0], "redelivered", "true")
			c.SendWithReceipt("DISCONNECT")
		}
	}
	for _, topic := range []string{"/topic/news/d", "/topic-store/e"} {
		n.expectOnly(n.consume("/", topic, "x-start", "first"), "acked", "unacked", "/")
	}

	time.Sleep(time.Minute)
	n.expectOnly(later, "delayed", "expired")
	n.expectOnly(full, "scheduled")
	n.expectOnly(postponed, "nacked")
	n.expectNoWarnings()
}

// expectOnly receives and acks the given messages, and checks that no other message follows.
func (n *node) expectOnly(c *rig.Client, bodies ...string) (messages []stompclient.Frame) {
	n.t.Helper()
	for _, body := range bodies {
		m := c.ExpectMessage(body)
		c.SendCommand("ACK", "id", m.Get("ack"))
		messages = append(messages, m)
	}
	time.Sleep(time.Second)
	c.ExpectIdle()
	return messages
}

func (n *node) expectHeaders(m stompclient.Frame, pairs ...string) {
	n.t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		if m.Get(pairs[i]) != pairs[i+1] {
			n.t.Errorf("got %v, want the header %s:%s", m, pairs[i], pairs[i+1])
		}
	}
}
