package operate_test

import (
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
)

const (
	// manyQueues hold *perQueue messages each while the tests run.
	manyQueues = 1_000
	// makers is how many clients make them.
	makers = 8
)

var perQueue = flag.Int("messages", 10, "messages in each of the 1,000 queues; 100 is the size that the product promises something for")

// nodes are two natstomp on one NATS, which is embedded in the first, for all tests.
var nodes struct {
	sync.Once
	first, second *testserver.Server
	dir           string
	err           error
}

func TestMain(m *testing.M) {
	poll.Timeout = 45 * time.Second // What a killed node has left takes others up to 20 s.
	rig.Main(m, func() error {
		var errs []error
		for _, s := range []*testserver.Server{nodes.second, nodes.first} {
			if s != nil {
				errs = append(errs, s.Stop())
			}
		}
		return errors.Join(append(errs, os.RemoveAll(nodes.dir))...)
	})
}

// two returns both nodes.
func two(t *testing.T) (first, second *node) {
	t.Helper()
	nodes.Do(func() { nodes.err = startNodes() })
	if nodes.err != nil {
		t.Fatal(nodes.err)
	}
	return &node{nodes.first, t}, &node{nodes.second, t}
}

func startNodes() (err error) {
	if nodes.dir, err = os.MkdirTemp("", "natstomp-operate-"); err != nil {
		return err
	}
	for _, dir := range []string{"/1", "/2"} {
		if err := os.Mkdir(nodes.dir+dir, 0o700); err != nil {
			return err
		}
	}
	if nodes.first, err = testserver.Launch(nodes.dir+"/1", "--limits-queues", "0", "--queues-declare", "declared"); err != nil {
		return err
	}
	if nodes.second, err = testserver.Launch(nodes.dir+"/2", "--limits-queues", "0", "--nats-url", nodes.first.NATSURL); err != nil {
		return err
	}
	return fill(nodes.first)
}

// fill makes the queues many.0, many.1 and so on with a message each, and adds the others as a native client.
func fill(srv *testserver.Server) error {
	var wg sync.WaitGroup
	errs := make([]error, makers)
	for i := range makers {
		wg.Go(func() {
			c, err := rig.Open(srv.TCPAddr)
			if err != nil {
				errs[i] = err
				return
			}
			defer c.Close()
			for q := i; q < manyQueues && errs[i] == nil; q += makers {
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
	for n := 1; n < *perQueue; n++ {
		for q := range manyQueues {
			if _, err := js.PublishAsync(fmt.Sprintf("stomp.queue.many.%d", q), []byte(strconv.Itoa(n))); err != nil {
				return err
			}
		}
		<-js.PublishAsyncComplete() // With too many on their way the client gives up after 200 ms.
	}
	return nil
}

// node is one of them, in a test.
type node struct {
	*testserver.Server
	t *testing.T
}

// run runs a command of natstomp against the node, which must succeed, and returns what it prints.
func (n *node) run(args ...string) string {
	n.t.Helper()
	out, err := n.try(args...)
	if err != nil {
		n.t.Fatalf("natstomp %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return out
}

func (n *node) try(args ...string) (string, error) {
	return n.Command(append(args, "--listeners-admin-address", n.AdminAddr)...)
}

// refused runs a command that must fail with a text.
func (n *node) refused(text string, args ...string) {
	n.t.Helper()
	if out, err := n.try(args...); err == nil || !strings.Contains(out, text) {
		n.t.Errorf("natstomp %s: got %v\n%s\nwant a failure with %q", strings.Join(args, " "), err, out, text)
	}
}

// send sends a request to the admin listener and returns the status.
func (n *node) send(method, path string) int {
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
