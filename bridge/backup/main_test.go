package backup_test

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

func TestMain(m *testing.M) { rig.Main(m, nil) }

// node is a natstomp server in the test process, with a native client of its NATS server.
type node struct {
	*rig.Server
	js jetstream.JetStream
	t  *testing.T
}

type option = func(*connector.Config)

func inMemory(c *connector.Config) { c.NATS.Embedded.Durability = "memory" }

// externalNATS starts a NATS server, and returns the option that makes nodes use it.
func externalNATS(t *testing.T) option {
	url := natstest.Start(t, &server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true}).ClientURL()
	return func(c *connector.Config) { c.NATS.URL, c.Destinations.DurableTopics = url, []string{"/topic/news/>"} }
}

func startNode(t *testing.T, options ...option) *node {
	t.Helper()
	n, url := &node{t: t}, ""
	n.Server = rig.Start(t, func(c *connector.Config) {
		c.Listeners.Admin.Address, c.NATS.Embedded.Listen = "127.0.0.1:0", "127.0.0.1:0"
		c.Store.MaxBytes, c.Queues.MaxBytes = 16<<20, 16<<20 // NATS reserves this room for each stream.
		for _, apply := range options {
			apply(c)
		}
		url = c.NATS.URL
	})
	if url == "" {
		url = n.Status().NATS.ClientAddress
	}
	_, n.js = natstest.Connect(t, url)
	return n
}

func (n *node) connect() *rig.Client {
	poll.Until(n.t, n.Ready)
	return rig.Connect(n.t, n.ListenerAddr("tcp"))
}

func (n *node) send(destination string, bodies ...string) {
	n.t.Helper()
	c := n.connect()
	for _, body := range bodies {
		c.SendFrameWithReceipt(rig.Send(destination, body))
	}
	c.SendWithReceipt("DISCONNECT")
}

// subscribeDurably creates a durable subscription with the id "s", and leaves it.
func (n *node) subscribeDurably(destination string) {
	n.t.Helper()
	c := n.connect()
	c.Subscribe("s", destination, "durable", "true")
	c.SendWithReceipt("DISCONNECT")
}

// expectRestored checks that a subscription with the id "s" receives exactly the given bodies, flagged as redelivered,
// and then a new message without the flag.
func (n *node) expectRestored(destination string, bodies []string, subscribeHeaders ...string) {
	n.t.Helper()
	c := n.connect()
	c.Subscribe("s", destination, append(subscribeHeaders, "ack", "client-individual")...)
	for _, body := range bodies {
		if f := c.ExpectMessage(body); f.Get("redelivered") != "true" {
			n.t.Errorf("not flagged as redelivered: %s", f)
		}
	}
	n.send(destination, "new")
	if f := c.ExpectMessage("new"); f.Get("redelivered") == "true" {
		n.t.Errorf("flagged as redelivered: %s", f)
	}
}

func (n *node) post(path string, body []byte) (status int, response []byte) {
	n.t.Helper()
	request, err := http.NewRequestWithContext(n.t.Context(), http.MethodPost, "http://"+n.ListenerAddr("admin")+"/api/v1/"+path, bytes.NewReader(body))
	if err != nil {
		n.t.Fatal(err)
	}
	request.Close = true
	r, err := http.DefaultClient.Do(request)
	if err != nil {
		n.t.Fatal(err)
	}
	defer r.Body.Close()
	if response, err = io.ReadAll(r.Body); err != nil {
		n.t.Fatal(err)
	}
	return r.StatusCode, response
}

func (n *node) backup() []byte {
	n.t.Helper()
	status, file := n.post("backup", nil)
	if status != http.StatusOK {
		n.t.Fatalf("backup: got %d %s", status, file)
	}
	return file
}

// expectResponse posts a file, and checks the status and a part of the response.
func (n *node) expectResponse(path string, file []byte, wantStatus int, wantText string) {
	n.t.Helper()
	if status, response := n.post(path, file); status != wantStatus || !strings.Contains(string(response), wantText) {
		n.t.Fatalf("%s: got %d %s, want %d with %q", path, status, response, wantStatus, wantText)
	}
}

func (n *node) restore(file []byte) {
	n.t.Helper()
	n.expectResponse("restore", file, http.StatusOK, "")
}

func (n *node) streamInfo(name string) *jetstream.StreamInfo {
	n.t.Helper()
	s, err := n.js.Stream(n.t.Context(), name)
	if err != nil {
		n.t.Fatal(err)
	}
	return s.CachedInfo()
}

func (n *node) expectNoWarnings() {
	n.t.Helper()
	var overview struct{ Warnings []struct{ Kind, Text string } }
	if err := json.Unmarshal([]byte(rig.HTTPGet(n.t, "http://"+n.ListenerAddr("admin")+"/api/v1/overview")), &overview); err != nil {
		n.t.Fatal(err)
	}
	for _, w := range overview.Warnings {
		n.t.Errorf("got the warning %v", w)
	}
}

// commit sends frames in a transaction, and waits for the receipt.
func commit(c *rig.Client, commitHeaders []string, frames ...stompclient.Frame) {
	c.SendCommand("BEGIN", "transaction", "t")
	for _, f := range frames {
		f.Headers = append(f.Headers, stompclient.Header{Name: "transaction", Value: "t"})
		c.SendFrame(f)
	}
	c.SendWithReceipt("COMMIT", append(commitHeaders, "transaction", "t")...)
}
