package rig

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/stompclient"
)

// Client is a STOMP client whose faults end the test. It is for the goroutine of the test; others use its Conn.
type Client struct {
	*stompclient.Conn
	tb testing.TB
}

// NewClient returns a client on an open connection, which the test's end closes.
func NewClient(tb testing.TB, conn *stompclient.Conn) *Client {
	tb.Cleanup(func() { _ = conn.Close() }) // It may be closed already.
	return &Client{conn, tb}
}

// Connect opens a session of STOMP 1.2 at an address.
func Connect(tb testing.TB, addr string, nameValue ...string) *Client {
	tb.Helper()
	return ConnectVersion(tb, addr, "1.2", nameValue...)
}

// ConnectVersion is Connect for another accept-version.
func ConnectVersion(tb testing.TB, addr, version string, nameValue ...string) *Client {
	tb.Helper()
	conn, err := stompclient.Dial(addr)
	if err != nil {
		tb.Fatal(err)
	}
	c := NewClient(tb, conn)
	if _, err := c.Connect(version, nameValue...); err != nil {
		tb.Fatal(err)
	}
	return c
}

// Open opens a session of STOMP 1.2 for a goroutine that is not the test's. The caller closes it.
func Open(addr string, nameValue ...string) (*stompclient.Conn, error) {
	c, err := stompclient.Dial(addr)
	if err != nil {
		return nil, err
	}
	if _, err := c.Connect("1.2", nameValue...); err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// Login sends CONNECT for STOMP 1.2 and reads CONNECTED.
func (c *Client) Login(nameValue ...string) stompclient.Frame {
	c.tb.Helper()
	f, err := c.Connect("1.2", nameValue...)
	if err != nil {
		c.tb.Fatal(err)
	}
	return f
}

// SendCommand sends a frame, as Frame makes it.
func (c *Client) SendCommand(command string, nameValue ...string) {
	c.tb.Helper()
	c.SendFrame(Frame(command, nameValue...))
}

// SendFrame sends a frame.
func (c *Client) SendFrame(f stompclient.Frame) {
	c.tb.Helper()
	if err := c.Send(f); err != nil {
		c.tb.Fatalf("sending %s: %v", f, err)
	}
}

// SendRaw writes what a client sends as it is.
func (c *Client) SendRaw(text string) {
	c.tb.Helper()
	if err := c.Write([]byte(text)); err != nil {
		c.tb.Fatal(err)
	}
}

// SendWithReceipt is Do, and waits for the receipt, which must be what comes next.
func (c *Client) SendWithReceipt(command string, nameValue ...string) {
	c.tb.Helper()
	c.SendFrameWithReceipt(Frame(command, nameValue...))
}

// SendFrameWithReceipt is DoFrame, and waits for the receipt, which must be what comes next.
func (c *Client) SendFrameWithReceipt(f stompclient.Frame) {
	c.tb.Helper()
	if err := c.Confirm(f, poll.Timeout); err != nil {
		c.tb.Fatal(err)
	}
}

// Publish sends a message.
func (c *Client) Publish(destination, body string, nameValue ...string) {
	c.tb.Helper()
	c.SendFrame(Send(destination, body, nameValue...))
}

// Subscribe subscribes and waits for the receipt.
func (c *Client) Subscribe(id, destination string, nameValue ...string) {
	c.tb.Helper()
	c.SendFrameWithReceipt(Subscribe(id, destination, nameValue...))
}

// ReadAny reads a frame.
func (c *Client) ReadAny() stompclient.Frame {
	c.tb.Helper()
	f, err := c.Read(poll.Timeout)
	if err != nil {
		c.tb.Fatal(err)
	}
	return f
}

// ExpectFrame reads a frame, which must be of that command.
func (c *Client) ExpectFrame(command string) stompclient.Frame {
	c.tb.Helper()
	f, err := c.Expect(command, poll.Timeout)
	if err != nil {
		c.tb.Fatal(err)
	}
	return f
}

// ExpectReceipt reads the RECEIPT of that id.
func (c *Client) ExpectReceipt(id string) {
	c.tb.Helper()
	if got := c.ExpectFrame("RECEIPT").Get("receipt-id"); got != id {
		c.tb.Fatalf("got a RECEIPT for %q, want %q", got, id)
	}
}

// ExpectMessage reads a MESSAGE, which must have that body.
func (c *Client) ExpectMessage(body string) stompclient.Frame {
	c.tb.Helper()
	f := c.ExpectFrame("MESSAGE")
	if string(f.Body) != body {
		c.tb.Fatalf("got %s, want the message %q", f, body)
	}
	return f
}

// ExpectError reads an ERROR that tells the text, and the end of the connection.
func (c *Client) ExpectError(text string) stompclient.Frame {
	c.tb.Helper()
	f := c.ExpectFrame("ERROR")
	if got := f.Get("message"); !strings.Contains(got, text) {
		c.tb.Fatalf("the ERROR says %q, want %q", got, text)
	} else if strings.ContainsAny(got, `:\`) {
		c.tb.Fatalf("the ERROR says %q, with a colon or a backslash", got)
	}
	if err := c.ExpectClose(poll.Timeout); err != nil {
		c.tb.Fatal(err)
	}
	return f
}

// ExpectDenied reads the ERROR that refuses an action on a destination for want of a right, and the end of the connection.
func (c *Client) ExpectDenied(action, destination string) {
	c.tb.Helper()
	c.ExpectError("access denied, no right to " + action + " " + destination)
}

// ExpectIdle says that the session goes on and that nothing has come.
func (c *Client) ExpectIdle() {
	c.tb.Helper()
	c.SendWithReceipt("BEGIN", "transaction", "alive")
	c.SendWithReceipt("ABORT", "transaction", "alive")
}
