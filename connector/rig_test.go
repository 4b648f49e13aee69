package connector_test

import (
	"fmt"
	"net"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
)

// node is a server with one TCP listener, or one without NATS.
type node struct {
	*rig.Server
	t      *testing.T
	memory *connector.InMemory // nil: there is NATS.
	stop   func()
}

func start(t *testing.T, change func(*connector.Config)) *node {
	t.Helper()
	s := rig.Start(t, change)
	return &node{Server: s, t: t, stop: s.Stop}
}

// inMemory runs a test with the sessions of a server that has neither NATS nor sockets, where it asks nothing of these. Time
// is that of a bubble (testing/synctest): waiting costs none.
func inMemory(t *testing.T, change func(*connector.Config), test func(t *testing.T, g *node)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { test(t, startInMemory(t, change)) })
}

func startInMemory(t *testing.T, change func(*connector.Config)) *node {
	t.Helper()
	g := &node{Server: &rig.Server{Log: &rig.Log{}}, t: t}
	cfg := rig.Config("unused")
	cfg.Logger = g.Log.Logger()
	if change != nil {
		change(&cfg)
	}
	var stop func() error
	var err error
	if g.Server.Server, g.memory, stop, err = connector.StartInMemory(cfg); err != nil {
		t.Fatal(err)
	}
	g.stop = sync.OnceFunc(func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
		if t.Failed() {
			t.Logf("the log:\n%s", g.Log)
		}
	})
	t.Cleanup(g.stop)
	return g
}

// client is a STOMP client whose faults end the test.
type client struct {
	*rig.Client
	t *testing.T
}

// dial connects a client that speaks 1.2.
func (g *node) dial() *client {
	g.t.Helper()
	return g.dialVersion("1.2")
}

func (g *node) dialVersion(version string) *client {
	g.t.Helper()
	if g.memory == nil {
		return &client{rig.ConnectVersion(g.t, g.ListenerAddr("tcp"), version), g.t}
	}
	c := g.pipe()
	if _, err := c.Connect(version); err != nil {
		g.t.Fatal(err)
	}
	return c
}

// dialUnbuffered connects a client through memory: what it does not read, the server has not written.
func (g *node) dialUnbuffered() *client {
	g.t.Helper()
	c := g.pipe()
	c.Login()
	return c
}

// pipe opens a connection through memory and sends nothing.
func (g *node) pipe() *client {
	ours, theirs := net.Pipe()
	g.Admit(theirs)
	return &client{rig.NewClient(g.t, stompclient.NewConn(ours)), g.t}
}

// send sends a message.
func (c *client) send(destination string, body []byte, nameValue ...string) {
	c.t.Helper()
	c.SendFrame(rig.Send(destination, body, nameValue...))
}

// store sends messages to a queue and returns when all are stored.
func (c *client) store(destination string, bodies ...[]byte) {
	c.t.Helper()
	for i, body := range bodies {
		if i == len(bodies)-1 {
			c.send(destination, body, "receipt", "stored") // Receipts come in order: it speaks for all.
			c.ExpectReceipt("stored")
			return
		}
		c.send(destination, body)
	}
}

// subscribe subscribes as id 1 and waits for the RECEIPT.
func (c *client) subscribe(destination, ack string, nameValue ...string) {
	c.t.Helper()
	c.subscribeAs("1", destination, ack, nameValue...)
}

func (c *client) subscribeAs(id, destination, ack string, nameValue ...string) {
	c.t.Helper()
	c.SendCommand("SUBSCRIBE", append(nameValue, "id", id, "destination", destination, "ack", ack, "receipt", "sub-"+id)...)
	c.ExpectReceipt("sub-" + id)
}

// numbered are bodies that begin with their numbers, of about so many octets each.
func numbered(messages, size int) [][]byte {
	bodies := make([][]byte, messages)
	for i := range bodies {
		head := fmt.Sprint(i, " ")
		bodies[i] = append([]byte(head), make([]byte, max(size-len(head), 0))...)
	}
	return bodies
}

// number is the number of such a body.
func number(t *testing.T, f stompclient.Frame) int {
	t.Helper()
	var n int
	if _, err := fmt.Sscan(string(f.Body[:min(len(f.Body), 16)]), &n); err != nil {
		t.Fatalf("%s: %v", f, err)
	}
	return n
}

// inOrder reads the messages from first up to last and asserts that nothing is missing, twice or out of order.
func (c *client) inOrder(first, last int) {
	c.t.Helper()
	for want := first; want <= last; want++ {
		if got := number(c.t, c.ExpectFrame("MESSAGE")); got != want {
			c.t.Fatalf("got message %d, want %d of %d to %d", got, want, first, last)
		}
	}
}

// nextBut is the next frame that is not of that command.
func (c *client) nextBut(command string) stompclient.Frame {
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
