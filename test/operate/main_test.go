package operate_test

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// prefillClientCount is the number of clients that concurrently create the initial queues of the shared test nodes.
const prefillClientCount = 8

// prefilledQueueCount returns the number of queues that are created and filled when the shared nodes start.
func prefilledQueueCount() int { return tier.Pick(50, 1_000) }

// prefilledQueueName returns the name of the prefilled queue with index i.
func prefilledQueueName(i int) string { return fmt.Sprint("many.", i) }

var messagesPerQueue = flag.Int("messages", 10, "number of messages in each prefilled queue; the performance targets assume 100")

// sharedNodeState holds the two nodes that the tests share. The first node embeds the NATS server, and the second node
// connects to that server.
var sharedNodeState struct {
	sync.Once
	firstNode, secondNode *testserver.Server
	dir                   string
	err                   error
}

func TestMain(m *testing.M) {
	// Some tests kill a node, and the other nodes need up to 20 s to take over its unfinished work. The timeout must be
	// well above that.
	poll.Timeout = 45 * time.Second
	rig.Main(m, func() error {
		var errs []error
		for _, s := range []*testserver.Server{sharedNodeState.secondNode, sharedNodeState.firstNode} {
			if s != nil {
				errs = append(errs, s.Stop())
			}
		}
		return errors.Join(append(errs, os.RemoveAll(sharedNodeState.dir))...)
	})
}

// sharedNodes returns the two shared nodes. The first call starts them and fills the queues. Tests that use them must
// not run in parallel, because they count queues, connections and nodes.
func sharedNodes(t *testing.T) (firstNode, secondNode *node) {
	t.Helper()
	sharedNodeState.Do(func() { sharedNodeState.err = startSharedNodes() })
	if sharedNodeState.err != nil {
		t.Fatal(sharedNodeState.err)
	}
	return &node{sharedNodeState.firstNode, t}, &node{sharedNodeState.secondNode, t}
}

func startSharedNodes() (err error) {
	if sharedNodeState.dir, err = os.MkdirTemp("", "natstomp-operate-"); err != nil {
		return err
	}
	for _, dir := range []string{"/1", "/2"} {
		if err := os.Mkdir(sharedNodeState.dir+dir, 0o700); err != nil {
			return err
		}
	}
	if sharedNodeState.firstNode, err = testserver.Launch(sharedNodeState.dir+"/1", "--limits-queues", "0", "--queues-declare", "declared"); err != nil {
		return err
	}
	if sharedNodeState.secondNode, err = testserver.Launch(sharedNodeState.dir+"/2", "--limits-queues", "0", "--nats-url", sharedNodeState.firstNode.NATSURL); err != nil {
		return err
	}
	return fillQueues(sharedNodeState.firstNode)
}

// fillQueues creates the queues many.0, many.1 and so on by sending a message to each over STOMP. It publishes the
// remaining messages with a native client, which is faster.
func fillQueues(srv *testserver.Server) error {
	var wg sync.WaitGroup
	errs := make([]error, prefillClientCount)
	for i := range prefillClientCount {
		wg.Go(func() {
			c, err := rig.Open(srv.TCPAddr)
			if err != nil {
				errs[i] = err
				return
			}
			defer c.Close()
			for q := i; q < prefilledQueueCount() && errs[i] == nil; q += prefillClientCount {
				errs[i] = c.Confirm(rig.Send(fmt.Sprintf("/queue/many/%d", q), "0"), poll.Timeout)
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return err
	}
	nc, err := nats.Connect(srv.NATSURL, nats.Timeout(poll.Timeout))
	if err != nil {
		return err
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	for n := 1; n < *messagesPerQueue; n++ {
		for q := range prefilledQueueCount() {
			if _, err := js.PublishAsync(fmt.Sprintf("stomp.queue.many.%d", q), []byte(strconv.Itoa(n))); err != nil {
				return err
			}
		}
		// Wait until JetStream has confirmed the messages published so far. PublishAsync fails after 200 ms if too many
		// messages are unconfirmed.
		<-js.PublishAsyncComplete()
	}
	return nil
}

// node is a natstomp process together with the test that uses it.
type node struct {
	*testserver.Server
	t *testing.T
}

// run runs a natstomp command against the node and returns its output. The test fails if the command fails.
func (n *node) run(args ...string) string {
	n.t.Helper()
	out, err := n.tryRun(args...)
	if err != nil {
		n.t.Fatalf("natstomp %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

// tryRun is like run, but returns the error.
func (n *node) tryRun(args ...string) (string, error) {
	return n.Command(append(args, "--listeners-admin-address", n.AdminAddr)...)
}

// expectFailure runs a command and checks that it fails with wantOutput in its output.
func (n *node) expectFailure(wantOutput string, args ...string) {
	n.t.Helper()
	if out, err := n.tryRun(args...); err == nil || !strings.Contains(out, wantOutput) {
		n.t.Errorf("natstomp %s: got %v\n%s\nwant a failure with %q", strings.Join(args, " "), err, out, wantOutput)
	}
}

// publish sends a message through the admin API.
func (n *node) publish(destination, body string) {
	n.t.Helper()
	if status, text := n.tryPublish(destination, body); status >= http.StatusBadRequest {
		n.t.Fatalf("publishing to %s: got %d %s", destination, status, text)
	}
}

// tryPublish is like publish, but returns the response.
func (n *node) tryPublish(destination, body string) (status int, text []byte) {
	n.t.Helper()
	request := strings.NewReader(fmt.Sprintf(`{"destination": %q, "body": %q}`, destination, body))
	resp, err := http.Post("http://"+n.AdminAddr+"/api/v1/messages", "application/json", request)
	if err != nil {
		n.t.Fatal(err)
	}
	defer resp.Body.Close()
	if text, err = io.ReadAll(resp.Body); err != nil {
		n.t.Fatal(err)
	}
	return resp.StatusCode, text
}

// fetchHTTPStatus sends a request to the admin API and returns the HTTP status code.
func (n *node) fetchHTTPStatus(method, path string) int {
	n.t.Helper()
	r, err := http.NewRequestWithContext(n.t.Context(), method, "http://"+n.AdminAddr+path, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: time.Minute}
	resp, err := client.Do(r)
	if err != nil {
		n.t.Fatal(err)
	}
	_ = resp.Body.Close()
	return resp.StatusCode
}
