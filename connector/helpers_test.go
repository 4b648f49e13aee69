package connector_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// node is a server under test, with embedded NATS and a TCP listener.
type node struct {
	*rig.Server
	t *testing.T
}

// startNode starts a node with embedded NATS. If configure is not nil, it may modify the configuration first.
func startNode(t *testing.T, configure func(*connector.Config)) *node {
	t.Helper()
	return &node{rig.Start(t, configure), t}
}

// runInBubble runs test against a new node on the fake clock. See bubble.Run.
func runInBubble(t *testing.T, configure func(*connector.Config), test func(t *testing.T, srv *node)) {
	t.Helper()
	bubble.Run(t, func(t *testing.T) { test(t, startNode(t, configure)) })
}

// stopAndExpectClose stops the node, which must close each client's connection without a further frame. The clients
// then close too, so that the node does not wait for them.
func (srv *node) stopAndExpectClose(clients ...*client) {
	srv.t.Helper()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(srv.Stop)
	for _, c := range clients {
		if f, err := c.Read(poll.Timeout); !errors.Is(err, io.EOF) {
			srv.t.Errorf("got %s, %v, want a plain close", f, err)
		}
		_ = c.Close()
	}
}

// client is a STOMP client that fails the test on any error.
type client struct {
	*rig.Client
	t *testing.T
}

// dial connects a STOMP 1.2 client.
func (srv *node) dial() *client {
	srv.t.Helper()
	return &client{rig.Connect(srv.t, srv.ListenerAddr("tcp")), srv.t}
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
