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
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// releasesDir has a directory for each release, with a data directory after a stop (data.zip) and after a power cut
// (powercut.zip), and a backup (backup.zip). Never change the files of a published release. They are written and read
// on the fake clock, so their messages do not age.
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
		c.NATS.Embedded.Durability = "fsync"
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
		for name, wantRedelivered := range map[string]string{"data": "", "powercut": "true"} {
			t.Run(release.Name()+"-"+name, bubble.Wrap(func(t *testing.T) {
				time.Sleep(time.Minute) // The data must not come from the future.
				data, err := zip.OpenReader(filepath.Join(path, name+".zip"))
				must(t, err)
				dir := t.TempDir()
				must(t, errors.Join(os.CopyFS(dir, data), data.Close()))
				startReleaseNode(t, dir).expectReleaseData(wantRedelivered)
			}))
		}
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

// TestWriteRelease writes the data for TestReleases. Without -release, it only checks that it could. The journal needs
// Linux.
func TestWriteRelease(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		n := startReleaseNode(t, dir)
		n.storeReleaseTopics()
		n.storeReleaseQueues()
		files := map[string][]byte{"powercut.zip": zipDir(t, n.storeReleaseTransaction(dir)), "backup.zip": n.backup()}
		n.Stop()
		if files["data.zip"] = zipDir(t, dir); *newRelease == "" || t.Failed() {
			return
		}
		changelog, err := os.ReadFile("../../CHANGELOG.md")
		if must(t, err); !bytes.Contains(changelog, []byte(*newRelease+" (unreleased)")) {
			t.Fatalf("CHANGELOG.md does not list %s as unreleased", *newRelease)
		}
		must(t, os.MkdirAll(filepath.Join(releasesDir, *newRelease), 0o755))
		for name, content := range files {
			must(t, os.WriteFile(filepath.Join(releasesDir, *newRelease, name), content, 0o644))
		}
	})
}

// zipDir returns dir as a ZIP file. Unlike Git, that keeps empty directories.
func zipDir(t *testing.T, dir string) []byte {
	var data bytes.Buffer
	w := zip.NewWriter(&data)
	must(t, errors.Join(w.AddFS(os.DirFS(dir)), w.Close()))
	return data.Bytes()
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
	c := n.consume("/", "/topic/postponed", "activemq.subscriptionName", "postponed")
	n.send("/topic/postponed", "nacked")
	c.SendWithReceipt("NACK", "id", c.ExpectMessage("nacked").Get("ack"), "x-delay", "90000")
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
	n.consume("/", "/queue/later") // The delayed message is now postponed.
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
}

// storeReleaseTransaction commits a transaction that waits for room, so its redo record stays. It returns a copy of the
// data directory dir as after a power cut: the ack is only in the record, and one message only in the journal.
func (n *node) storeReleaseTransaction(dir string) (afterPowerCut string) {
	copyData := func() string {
		time.Sleep(2 * time.Second) // Held acks reach the files.
		synctest.Wait()
		target := n.t.TempDir()
		must(n.t, os.CopyFS(target, os.DirFS(dir)))
		return target
	}
	n.send("/queue/full", "first", "second", "third")
	rig.LimitMessages(n.t, n.js, "full", 3)
	n.send("/queue/journal", "synced")
	n.send("/queue/input", "acked")
	c := n.consume("/", "/queue/input")
	ack, before := rig.Frame("ACK", "id", c.ExpectMessage("acked").Get("ack")), copyData()
	commitReleaseTransaction(c, ack)
	n.send("/queue/journal", "journaled")
	after := copyData()
	for _, stream := range []string{rig.QueueStream("input"), rig.QueueStream("journal")} {
		must(n.t, os.RemoveAll(natstest.StreamDir(after, stream)))
		must(n.t, os.Rename(natstest.StreamDir(before, stream), natstest.StreamDir(after, stream)))
	}
	return after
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
