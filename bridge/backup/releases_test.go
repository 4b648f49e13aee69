package backup_test

import (
	"archive/zip"
	"bytes"
	"errors"
	"flag"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// releasesDir has a directory for each release, with a data directory (data.zip) and a backup (backup.zip). Never
// change the files of a published release. They are written and read on the fake clock, so their messages do not age.
const releasesDir = "testdata/releases"

var newRelease = flag.String("release", "", "the version for which TestWriteRelease adds data to "+releasesDir)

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
		c.NATS.Embedded.StoreDir, c.Queues.Sessions = dir, []string{"inbox.>"}
		c.Destinations.Hosts, c.Destinations.StoredTopics = []string{"shop"}, []string{"/topic/news/>"}
	})
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestReleases checks that this build reads the data directory and the backup of every release.
func TestReleases(t *testing.T) {
	t.Parallel()
	releases, err := os.ReadDir(releasesDir)
	must(t, err)
	for _, release := range releases {
		path := filepath.Join(releasesDir, release.Name())
		t.Run(release.Name()+"-data", bubble.Wrap(func(t *testing.T) {
			time.Sleep(time.Minute) // The data must not come from the future.
			data, err := zip.OpenReader(filepath.Join(path, "data.zip"))
			must(t, err)
			dir := t.TempDir()
			must(t, errors.Join(os.CopyFS(dir, data), data.Close()))
			startReleaseNode(t, dir).expectReleaseData("")
		}))
		t.Run(release.Name()+"-backup", bubble.Wrap(func(t *testing.T) {
			time.Sleep(time.Minute)
			file, err := os.ReadFile(filepath.Join(path, "backup.zip"))
			must(t, err)
			n := startReleaseNode(t, t.TempDir())
			n.restore(file)
			n.expectReleaseData("true")
		}))
	}
}

// TestWriteRelease writes the data for TestReleases. Without -release, it only checks that it could.
func TestWriteRelease(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		n := startReleaseNode(t, dir)
		n.storeReleaseTopics()
		n.storeReleaseQueues()
		file := n.backup()
		n.Stop()
		var data bytes.Buffer // Unlike Git, a ZIP file keeps empty directories.
		w := zip.NewWriter(&data)
		must(t, errors.Join(w.AddFS(os.DirFS(dir)), w.Close()))
		if *newRelease != "" && !t.Failed() {
			path := filepath.Join(releasesDir, *newRelease)
			must(t, os.Mkdir(path, 0o755))
			must(t, os.WriteFile(filepath.Join(path, "data.zip"), data.Bytes(), 0o644))
			must(t, os.WriteFile(filepath.Join(path, "backup.zip"), file, 0o644))
		}
	})
}

// consume subscribes on a new connection, with individual acks.
func (n *node) consume(host, destination string, headers ...string) *rig.Client {
	c := rig.Connect(n.t, n.ListenerAddr("tcp"), "host", host, "login", "ann", "client-id", destination)
	c.Subscribe("s", destination, append(headers, "ack", "client-individual")...)
	return c
}

func (n *node) storeReleaseTopics() {
	for _, host := range releaseHosts {
		p := rig.Connect(n.t, n.ListenerAddr("tcp"), "host", host)
		for _, d := range releaseDurables {
			c := n.consume(host, d.destination, d.headers...)
			p.PublishWithReceipt(d.topic, "acked")
			c.SendWithReceipt("ACK", "id", c.ExpectMessage("acked").Get("ack"))
			p.PublishWithReceipt(d.topic, "unacked")
			c.ExpectMessage("unacked")
			c.SendWithReceipt("DISCONNECT")
			p.PublishWithReceipt(d.topic, host)
		}
	}
}

func (n *node) storeReleaseQueues() {
	p, c := n.connect(), n.consume("/", "/queue/orders/eu", "prefetch-count", "1")
	p.PublishWithReceipt("/queue/orders/eu", "acked")
	c.SendWithReceipt("ACK", "id", c.ExpectMessage("acked").Get("ack"))
	p.PublishWithReceipt("/queue/orders/eu", "rejected")
	c.SendWithReceipt("NACK", "id", c.ExpectMessage("rejected").Get("ack"), "requeue", "false")
	p.PublishWithReceipt("/queue/orders/eu", "unacked")
	c.ExpectMessage("unacked")
	c.SendWithReceipt("DISCONNECT")
	p.PublishWithReceipt("/queue/orders/eu", "\x00\xff", "content-length", "2", "content-type", "image/png", "a b", "ü\n", "x-dedup-id", "1")
	rig.Connect(n.t, n.ListenerAddr("tcp"), "host", "shop").PublishWithReceipt("/queue/orders/eu", "shop")

	p.PublishWithReceipt("/queue/inbox.ann", "session")
	p.PublishWithReceipt("/queue/limited", "only", "x-max-length", "1", "x-overflow", "reject-publish")
	p.PublishWithReceipt("/queue/later", "delayed", "x-delay", "90000")
	p.PublishWithReceipt("/queue/retry", "expired", "x-message-ttl", "100000", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "later")
	p.PublishWithReceipt("/queue/dispatched", "low", "x-max-priority", "9", "priority", "1", "JMSXGroupID", "g")
	p.PublishWithReceipt("/queue/dispatched", "high", "priority", "9")
	p.PublishWithReceipt("/queue/paused", "paused")
	n.expectResponse("queues/paused/pause", nil, http.StatusOK, "")
	request, err := http.NewRequestWithContext(n.t.Context(), http.MethodPatch, "http://"+n.ListenerAddr("admin")+"/api/v1/queues/paused",
		strings.NewReader(`{"max_length": "1", "overflow": "reject-publish"}`))
	must(n.t, err)
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	must(n.t, err)
	must(n.t, response.Body.Close())

	// The transaction waits for room, so its redo record stays.
	n.send("/queue/full", "first", "second")
	rig.LimitMessages(n.t, n.js, "full", 2)
	n.commitReleaseTransaction()
}

func (n *node) commitReleaseTransaction() {
	c := n.connect()
	c.SendCommand("BEGIN", "transaction", "t")
	c.Publish("/queue/full", "committed", "transaction", "t")
	c.Publish("/queue/free", "committed", "transaction", "t")
	c.SendWithReceipt("COMMIT", "transaction", "t", "x-dedup-id", "t")
}

// expectReleaseData consumes all data. wantRedelivered is the redelivered header of a message that no client has seen.
func (n *node) expectReleaseData(wantRedelivered string) {
	n.connect().PublishWithReceipt("/queue/orders/eu", "duplicate", "x-dedup-id", "1")
	later := n.consume("/", "/queue/later")
	n.expectOnly(later)
	n.expectOnly(n.consume("/", "/queue/inbox.ann"), "session")
	orders := n.expectOnly(n.consume("/", "/queue/orders/eu"), "unacked", "\x00\xff")
	n.expectHeaders(orders[0], "redelivered", "true")
	n.expectHeaders(orders[1], "redelivered", wantRedelivered, "content-type", "image/png", "a b", "ü\n")
	n.expectOnly(n.consume("shop", "/queue/orders/eu"), "shop")
	n.expectHeaders(n.expectOnly(n.consume("/", "/queue/dlq/orders/eu"), "rejected")[0], "x-dead-letter-from", "/queue/orders/eu")
	n.expectHeaders(n.expectOnly(n.consume("/", "/queue/dispatched"), "high", "low")[1], "JMSXGroupID", "g")

	n.expectOnly(n.consume("/", "/queue/full"), "first", "second", "committed")
	n.commitReleaseTransaction() // This is a duplicate.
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
