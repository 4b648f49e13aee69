package messaging_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// smallQueueBytes is the size limit of the queues whose names match small.*.
const smallQueueBytes = 64 << 10

// sessionMaxLength is the length limit of the session queues, whose names match inbox.*.
const sessionMaxLength = 3

func configureCommits(c *connector.Config) {
	c.Queues.Sessions, c.Queues.SessionMaxLength = []string{"inbox.*"}, sessionMaxLength
	c.Destinations.DurableTopics = []string{"/topic/a", "/topic/b"}
	c.Limits.Body = smallQueueBytes
	c.Queues.Settings = []connector.QueueSetting{{Queue: "small.*", MaxBytes: smallQueueBytes}, {Queue: "expiring", Expires: time.Second}}
}

// runOnBothServers runs test twice in parallel: with the embedded NATS server and with an external one. natstomp stores
// the messages of a transaction differently in the two cases.
func runOnBothServers(t *testing.T, c clock, test func(*testing.T, *node)) {
	runOn(t, []deploymentKind{single, external}, c, configureCommits, func(d *deployment) { test(d.T, d.nodes[0]) })
}

// send stores messages with the given bodies in a queue.
func (n *node) send(queue string, bodies ...string) {
	n.t.Helper()
	c := n.connect()
	for _, f := range sends(queue, bodies...) {
		c.SendFrameWithReceipt(f)
	}
}

// commit commits a transaction on a new connection and expects a RECEIPT.
func (n *node) commit(operations ...[]stompclient.Frame) {
	n.t.Helper()
	c := n.connect()
	c.SendRaw(encodeTransaction(operations...))
	c.ExpectReceipt("commit")
}

// expectRefusedCommit commits a transaction on a new connection and expects an ERROR that contains text.
func (n *node) expectRefusedCommit(text string, operations ...[]stompclient.Frame) {
	n.t.Helper()
	c := n.connect()
	c.SendRaw(encodeTransaction(operations...))
	c.ExpectError(text)
}

// expectQueue consumes a queue, which must hold exactly the messages with the given bodies, in that order.
func (n *node) expectQueue(queue string, bodies ...string) {
	n.t.Helper()
	c := n.connect()
	c.Subscribe("s", queue)
	for _, body := range bodies {
		c.ExpectMessage(body)
	}
	n.send(queue, "end")
	c.ExpectMessage("end")
	c.SendWithReceipt("DISCONNECT")
}

// callAdminAPI sends a request that must succeed, and decodes the response into result.
func (n *node) callAdminAPI(method, path string, result any) {
	n.t.Helper()
	callAdminAPI(n.t, n.AdminAddrWithToken(), method, path, "", result)
}

func callAdminAPI(t *testing.T, addr, method, path, body string, result any) {
	t.Helper()
	status, response := requestAdminAPI(t, addr, method, path, body)
	if err := json.Unmarshal(response, result); err != nil || status != http.StatusOK {
		t.Fatalf("%s %s: got %d %s, %v", method, path, status, response, err)
	}
}

func requestAdminAPI(t *testing.T, addr, method, path, body string) (status int, responseBody []byte) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, "http://"+addr+"/api/v1/"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Close = true
	request.Header.Set("Content-Type", "application/json")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if responseBody, err = io.ReadAll(response.Body); err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, responseBody
}

type waitingTransaction struct {
	ID    string
	Parts []struct {
		Destination string
		Messages    int
	}
}

func (n *node) waitingTransactions() []waitingTransaction {
	n.t.Helper()
	var list struct{ Transactions []waitingTransaction }
	n.callAdminAPI(http.MethodGet, "transactions", &list)
	return list.Transactions
}

// awaitWaitingCount waits until the node lists the given number of waiting transactions.
func (n *node) awaitWaitingCount(count int) {
	n.t.Helper()
	poll.Equal(n.t, "waiting transactions", func() (got, want any) { return len(n.waitingTransactions()), count })
}

// sends returns one SEND frame for each body.
func sends(destination string, bodies ...string) (frames []stompclient.Frame) {
	for _, body := range bodies {
		frames = append(frames, rig.Send(destination, body))
	}
	return frames
}

// numbered returns the bodies "<prefix> 1" to "<prefix> <count>".
func numbered(prefix string, count int) (bodies []string) {
	for i := range count {
		bodies = append(bodies, fmt.Sprint(prefix, " ", i+1))
	}
	return bodies
}

// encodeTransaction returns the frames of a transaction from BEGIN to COMMIT. The COMMIT requests the receipt "commit".
func encodeTransaction(operations ...[]stompclient.Frame) string {
	frames := slices.Concat([]stompclient.Frame{rig.Frame("BEGIN")}, slices.Concat(operations...),
		[]stompclient.Frame{rig.Frame("COMMIT", "receipt", "commit")})
	var text []byte
	for _, f := range frames {
		f.Headers = append(slices.Clip(f.Headers), stompclient.Header{Name: "transaction", Value: "t"})
		text = append(text, f.Encode("1.2")...)
	}
	return string(text)
}
