package backup_test

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// backupAround makes a backup, and calls change while the backup reads /queue/middle. The streams are read in the order
// of their names: DURABLE_TOPICS, the queues, the session queues, and STORE.
func (n *node) backupAround(change func()) []byte {
	n.t.Helper()
	n.send("/queue/middle", randomText(64<<10))
	b := rig.StartBackup(n.t, n.ListenerAddr("admin"))
	for !bytes.Contains(b.Received.Bytes(), []byte(rig.QueueStream("middle"))) {
		if !b.Read(64) {
			n.t.Fatal("the backup has not read /queue/middle")
		}
	}
	change()
	return b.Finish()
}

func randomText(size int) string {
	var text strings.Builder
	for text.Len() < size {
		text.WriteString(rand.Text())
	}
	return text.String()
}

// receiveAll returns the messages that a subscription with the id "s" receives. It does not ack them.
func (n *node) receiveAll(destination string) (c *rig.Client, messages []stompclient.Frame) {
	n.t.Helper()
	c = n.connect()
	c.Subscribe("s", destination, append(durableHeaders(destination), "ack", "client-individual")...)
	time.Sleep(10 * time.Millisecond)
	c.SendCommand("BEGIN", "transaction", "end", "receipt", "end")
	for f := c.ReadAny(); f.Command == "MESSAGE"; f = c.ReadAny() {
		messages = append(messages, f)
	}
	return c, messages
}

// TestMovingMessagesAreInBackup moves messages in every way from streams that the backup has yet to read into streams
// that it has read, and the other way round. The restored server must have each message exactly once.
func TestMovingMessagesAreInBackup(t *testing.T) {
	t.Parallel()
	settings := func(c *connector.Config) {
		c.Queues.Sessions = []string{"inbox.*"}
		c.Destinations.DurableTopics = []string{"/topic/news/>", "/topic/VirtualTopic/>"}
		c.Destinations.Exchanges = []connector.Exchange{{Name: "x", Type: "fanout", Bindings: []connector.ExchangeBinding{
			{To: []string{"/queue/a.bound", "/queue/z.bound"}},
		}}}
	}
	t.Run("single node", bubble.Wrap(func(t *testing.T) {
		n := startNode(t, settings)
		testMovingMessages(t, n, n, startNode(t, settings))
	}))
	t.Run("external", bubble.Wrap(func(t *testing.T) {
		external := externalNATS(t)
		testMovingMessages(t, startNode(t, external, settings), startNode(t, external, settings), startNode(t, settings))
	}))
}

func testMovingMessages(t *testing.T, n, backupNode, target *node) {
	const virtualQueue = "/queue/Consumer.app.VirtualTopic.orders"
	for _, destination := range []string{"/topic/news/in", "/topic/news/out", "/topic-store/in", virtualQueue} {
		c, _ := n.receiveAll(destination)
		c.SendWithReceipt("DISCONNECT")
	}
	c := n.connect()
	c.PublishWithReceipt("/queue/a.redriven", "redriven", "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "z.dead")
	n.send("/queue/a.in", "stays", "to z", "stays too")
	n.send("/queue/a.out", "old")
	n.send("/queue/a.deleted", "deleted")
	n.send("/queue/a.recreated", "deleted", "deleted")
	n.send("/queue/z.moved", "moved")
	n.send("/queue/z.in", "to a", "by a worker", "to a new queue", "rejected", "to an exchange", "to a topic", "stays")
	n.send("/queue/inbox.ann", "from a session queue", "stays")
	n.send("/topic/news/in", "from a topic", "stays")
	n.send("/topic-store/in", "from the store", "stays")

	// These maps have the client that holds each message, and its ack ID.
	clients, ackIDs := map[string]*rig.Client{}, map[string]string{}
	for _, source := range []string{"/queue/a.in", "/queue/a.redriven", "/queue/z.in", "/queue/inbox.ann", "/topic/news/in", "/topic-store/in"} {
		c, messages := n.receiveAll(source)
		for _, f := range messages {
			clients[string(f.Body)], ackIDs[string(f.Body)] = c, f.Get("ack")
		}
	}
	reject := func(body string) { clients[body].SendWithReceipt("NACK", "id", ackIDs[body], "requeue", "false") }
	move := func(body, to string) {
		commit(clients[body], nil, rig.Frame("ACK", "id", ackIDs[body]), rig.Send(to, body))
	}
	reject("redriven")
	clients["redriven"].SendWithReceipt("DISCONNECT")

	target.restore(backupNode.backupAround(func() {
		move("to a", "/queue/a.out")
		move("to z", "/queue/z.out")
		move("to a new queue", "/queue/a.new")
		move("to an exchange", "/exchange/x/key")
		move("to a topic", "/topic/VirtualTopic.orders")
		move("from a session queue", "/queue/a.out")
		move("from a topic", "/queue/inbox.bob")
		move("from the store", "/topic/news/out")
		clients["by a worker"].PublishWithReceipt("/queue/a.out", "by a worker")
		clients["by a worker"].SendWithReceipt("ACK", "id", ackIDs["by a worker"])
		reject("rejected")
		n.expectResponse("queues/z.moved/move", []byte(`{"to":"a.out"}`), http.StatusOK, `"messages":1`)
		n.expectResponse("queues/a.redriven/redrive", []byte(`{}`), http.StatusOK, `"messages":1`)
		n.deleteQueue("a.deleted")
		n.deleteQueue("a.recreated")
		n.send("/queue/a.recreated", "1", "2", "3")
		time.Sleep(3 * time.Second) // The acked messages of topics are trimmed.
	}))
	want := map[string][]string{
		"/queue/a.in": {"stays", "stays too"}, "/queue/z.in": {"stays"}, "/queue/inbox.ann": {"stays"},
		"/topic/news/in": {"stays"}, "/topic-store/in": {"stays"},
		"/queue/a.out":   {"old", "to a", "from a session queue", "by a worker", "moved"},
		"/queue/z.out":   {"to z"},
		"/queue/a.new":   {"to a new queue"},
		"/queue/a.bound": {"to an exchange"}, "/queue/z.bound": {"to an exchange"},
		virtualQueue:        {"to a topic"},
		"/queue/inbox.bob":  {"from a topic"},
		"/topic/news/out":   {"from the store"},
		"/queue/dlq.z.in":   {"rejected"},
		"/queue/a.redriven": {"redriven"}, "/queue/z.dead": nil, "/queue/z.moved": nil,
		"/queue/a.deleted": nil, "/queue/a.recreated": {"1", "2", "3"},
	}
	for _, destination := range slices.Sorted(maps.Keys(want)) {
		var got []string
		_, messages := target.receiveAll(destination)
		for _, f := range messages {
			got = append(got, string(f.Body))
		}
		if !slices.Equal(got, want[destination]) {
			t.Errorf("%s has %q, want %q", destination, got, want[destination])
		}
	}
}

func (n *node) deleteQueue(name string) {
	n.t.Helper()
	url := "http://" + n.ListenerAddr("admin") + "/api/v1/queues/" + name
	request, err := http.NewRequestWithContext(n.t.Context(), http.MethodDelete, url, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		n.t.Fatal(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		n.t.Fatalf("deleting %s: got %s", name, response.Status)
	}
}

// TestLateMessagesAreUnchanged checks the messages that arrive during a backup, which are not read from a snapshot.
func TestLateMessagesAreUnchanged(t *testing.T) {
	t.Parallel()
	moreRoom := func(c *connector.Config) { c.Queues.MaxBytes = 32 << 20 }
	t.Run("too many for memory", bubble.Wrap(func(t *testing.T) {
		testLateMessages(t, startNode(t, moreRoom), startNode(t, moreRoom), 36)
	}))
	t.Run("external", bubble.Wrap(func(t *testing.T) { testLateMessages(t, startNode(t, externalNATS(t)), startNode(t), 3) }))
}

func testLateMessages(t *testing.T, source, target *node, count int) {
	headers := make([]nats.Header, count)
	headers[1] = nats.Header{"a": {"1", "2"}, "A": {""}, "Nats-Stream": {"own"}, "Nats-Last-Sequence": {"7"}}
	source.send("/queue/a", "old")
	target.restore(source.backupAround(func() {
		body := []byte(randomText(512 << 10))
		for _, header := range headers {
			_, _ = rand.Read(body) // It never fails.
			if _, err := source.js.PublishMsg(t.Context(), &nats.Msg{Subject: "stomp.queue.a", Header: header, Data: body}); err != nil {
				t.Fatal(err)
			}
		}
	}))
	for sequence := 1; sequence <= len(headers)+1; sequence++ {
		read := func(n *node) []byte {
			request := fmt.Appendf(nil, `{"seq":%d}`, sequence)
			m, err := n.js.Conn().Request("$JS.API.STREAM.MSG.GET."+rig.QueueStream("a"), request, time.Second)
			if err != nil {
				t.Fatal(err)
			}
			return m.Data
		}
		if got, want := decodeStored(t, read(target)), decodeStored(t, read(source)); !reflect.DeepEqual(got, want) {
			t.Fatalf("message %d: got %v at %v, want %v at %v", sequence, got.header, got.Time, want.header, want.Time)
		}
	}
}

type storedMessage struct {
	Subject, Time string
	Hdrs, Data    []byte
	header        nats.Header
}

// decodeStored decodes the response to a request for a message. The order of different headers is not kept.
func decodeStored(t *testing.T, data []byte) storedMessage {
	var response struct{ Message *storedMessage }
	err := json.Unmarshal(data, &response)
	if err != nil || response.Message == nil {
		t.Fatalf("got %.200s: %v", data, err)
	}
	m := *response.Message
	if len(m.Hdrs) > 0 {
		if m.header, err = nats.DecodeHeadersMsg(m.Hdrs); err != nil {
			t.Fatal(err)
		}
	}
	m.Hdrs = nil
	return m
}

// TestSlowDownloadPausesNoClient sends a message whenever the backup waits for its reader.
func TestSlowDownloadPausesNoClient(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := startNode(t)
		c := n.connect()
		c.PublishWithReceipt("/queue/a", randomText(64<<10))
		b := rig.StartBackup(t, n.ListenerAddr("admin"))
		for b.Read(4 << 10) {
			bubble.Settle()
			start := time.Now()
			c.PublishWithReceipt("/queue/a", randomText(8<<10))
			if waited := time.Since(start); waited > 0 {
				t.Errorf("a SEND has waited for %v", waited)
			}
		}
		startNode(t).restore(b.Finish())
	})
}
