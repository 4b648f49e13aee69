package connector_test

import (
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// node is a server under test. It has either embedded NATS and a TCP listener, or a MemoryBackend and no listener.
type node struct {
	*rig.Server
	t             *testing.T
	memoryBackend *connector.MemoryBackend // Nil if the node uses NATS.
	stop          func()
}

// startNode starts a node with embedded NATS. If configure is not nil, it may modify the configuration first.
func startNode(t *testing.T, configure func(*connector.Config)) *node {
	t.Helper()
	s := rig.Start(t, configure)
	return &node{Server: s, t: t, stop: s.Stop}
}

// runInMemory runs test against a node that uses neither NATS nor sockets. The test runs in a testing/synctest bubble,
// so waiting takes no real time.
func runInMemory(t *testing.T, configure func(*connector.Config), test func(t *testing.T, srv *node)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, startInMemory(t, configure)) })
}

// startInMemory starts a node on a MemoryBackend, and stops it when the test ends.
func startInMemory(t *testing.T, configure func(*connector.Config)) *node {
	t.Helper()
	srv := &node{Server: &rig.Server{Log: &rig.Log{}}, t: t}
	cfg := rig.Config("unused")
	cfg.Logger = srv.Log.Logger()
	if configure != nil {
		configure(&cfg)
	}
	var stop func() error
	var err error
	if srv.Server.Server, srv.memoryBackend, stop, err = connector.StartInMemory(cfg); err != nil {
		t.Fatal(err)
	}
	srv.stop = sync.OnceFunc(func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("the log:\n%s", srv.Log)
		}
	})
	t.Cleanup(srv.stop)
	return srv
}

// client is a STOMP client that fails the test on any error.
type client struct {
	*rig.Client
	t *testing.T
}

// dial connects a STOMP 1.2 client.
func (srv *node) dial() *client {
	srv.t.Helper()
	return srv.dialVersion("1.2")
}

func (srv *node) dialVersion(version string) *client {
	srv.t.Helper()
	if srv.memoryBackend == nil {
		return &client{rig.ConnectVersion(srv.t, srv.ListenerAddr("tcp"), version), srv.t}
	}
	c := srv.openPipe()
	if _, err := c.Connect(version); err != nil {
		srv.t.Fatal(err)
	}
	return c
}

// dialUnbuffered connects a client through a net.Pipe, so the server's writes block until the client reads.
func (srv *node) dialUnbuffered() *client {
	srv.t.Helper()
	c := srv.openPipe()
	c.Login()
	return c
}

// openPipe opens a connection through a net.Pipe without sending CONNECT.
func (srv *node) openPipe() *client {
	clientEnd, serverEnd := net.Pipe()
	srv.Admit(serverEnd)
	return &client{rig.NewClient(srv.t, stompclient.NewConn(clientEnd)), srv.t}
}

// send sends a SEND frame. The headers are alternating names and values.
func (c *client) send(destination string, body []byte, headers ...string) {
	c.t.Helper()
	c.SendFrame(rig.Send(destination, body, headers...))
}

// sendConfirmed sends one message per body and waits until the server has confirmed all of them.
func (c *client) sendConfirmed(destination string, bodies ...[]byte) {
	c.t.Helper()
	for i, body := range bodies {
		if i == len(bodies)-1 {
			// The server confirms frames in order, so the receipt for the last message also confirms the earlier ones.
			c.send(destination, body, "receipt", "stored")
			c.ExpectReceipt("stored")
			return
		}
		c.send(destination, body)
	}
}

// subscribe subscribes with the ID "1" and waits for the RECEIPT.
func (c *client) subscribe(destination, ackMode string, headers ...string) {
	c.t.Helper()
	c.subscribeWithID("1", destination, ackMode, headers...)
}

func (c *client) subscribeWithID(id, destination, ackMode string, headers ...string) {
	c.t.Helper()
	c.SendCommand("SUBSCRIBE", append(headers, "id", id, "destination", destination, "ack", ackMode, "receipt", "sub-"+id)...)
	c.ExpectReceipt("sub-" + id)
}

// numberedBodies returns count message bodies. Each starts with its index and is padded to size bytes.
func numberedBodies(count, size int) [][]byte {
	bodies := make([][]byte, count)
	for i := range bodies {
		numberPrefix := fmt.Sprint(i, " ")
		bodies[i] = append([]byte(numberPrefix), make([]byte, max(size-len(numberPrefix), 0))...)
	}
	return bodies
}

// messageNumber returns the number at the start of the frame's body, as written by numberedBodies.
func messageNumber(t *testing.T, f stompclient.Frame) int {
	t.Helper()
	var n int
	if _, err := fmt.Sscan(string(f.Body[:min(len(f.Body), 16)]), &n); err != nil {
		t.Fatalf("%s: %v", f, err)
	}
	return n
}

// expectSequence reads the messages numbered firstNumber to lastNumber, and fails if any is missing, duplicated or out
// of order.
func (c *client) expectSequence(firstNumber, lastNumber int) {
	c.t.Helper()
	for want := firstNumber; want <= lastNumber; want++ {
		if got := messageNumber(c.t, c.ExpectFrame("MESSAGE")); got != want {
			c.t.Fatalf("got message %d, want %d of %d to %d", got, want, firstNumber, lastNumber)
		}
	}
}

// readFrameOtherThan returns the next frame whose command differs from the given command.
func (c *client) readFrameOtherThan(command string) stompclient.Frame {
	c.t.Helper()
	for {
		f, err := c.Read(poll.Timeout)
		if err != nil {
			c.t.Fatal(err)
		}
		if f.Command != command {
			return f
		}
	}
}
