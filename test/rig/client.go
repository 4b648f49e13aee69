package rig

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/stompclient"
)

// Client is a STOMP client that fails the test on any error. Use it only from the test's goroutine. Other goroutines
// must use the embedded Conn, whose methods return errors.
type Client struct {
	*stompclient.Conn
	tb testing.TB
}

// NewClient wraps an open connection, and closes it when the test ends.
func NewClient(tb testing.TB, conn *stompclient.Conn) *Client {
	tb.Cleanup(func() { _ = conn.Close() }) // The test may have closed the connection already.
	return &Client{conn, tb}
}

// Connect opens a STOMP 1.2 session to addr. headerPairs holds extra CONNECT headers as alternating names and values.
func Connect(tb testing.TB, addr string, headerPairs ...string) *Client {
	tb.Helper()
	return ConnectVersion(tb, addr, "1.2", headerPairs...)
}

// ConnectVersion is like [Connect], but sends version as the accept-version header.
func ConnectVersion(tb testing.TB, addr, version string, headerPairs ...string) *Client {
	tb.Helper()
	conn, err := stompclient.Dial(addr)
	if err != nil {
		tb.Fatal(err)
	}
	c := NewClient(tb, conn)
	if _, err := c.Connect(version, headerPairs...); err != nil {
		tb.Fatal(err)
	}
	return c
}

// Open is like [Connect], but returns an error instead of failing the test, so any goroutine may call it. The caller
// must close the connection.
func Open(addr string, headerPairs ...string) (*stompclient.Conn, error) {
	c, err := stompclient.Dial(addr)
	if err != nil {
		return nil, err
	}
	if _, err := c.Connect("1.2", headerPairs...); err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// Login sends CONNECT for STOMP 1.2 with the extra headers, and returns the CONNECTED frame.
func (c *Client) Login(headerPairs ...string) stompclient.Frame {
	c.tb.Helper()
	f, err := c.Connect("1.2", headerPairs...)
	if err != nil {
		c.tb.Fatal(err)
	}
	return f
}

// SendCommand builds a frame with [Frame] and sends it.
func (c *Client) SendCommand(command string, headerPairs ...string) {
	c.tb.Helper()
	c.SendFrame(Frame(command, headerPairs...))
}

// SendFrame sends a frame.
func (c *Client) SendFrame(f stompclient.Frame) {
	c.tb.Helper()
	if err := c.Send(f); err != nil {
		c.tb.Fatalf("sending %s: %v", f, err)
	}
}

// SendRaw writes text to the connection unchanged.
func (c *Client) SendRaw(text string) {
	c.tb.Helper()
	if err := c.Write([]byte(text)); err != nil {
		c.tb.Fatal(err)
	}
}

// SendWithReceipt is like [Client.SendCommand], but requests a receipt and expects it as the next frame.
func (c *Client) SendWithReceipt(command string, headerPairs ...string) {
	c.tb.Helper()
	c.SendFrameWithReceipt(Frame(command, headerPairs...))
}

// SendFrameWithReceipt is like [Client.SendFrame], but requests a receipt and expects it as the next frame.
func (c *Client) SendFrameWithReceipt(f stompclient.Frame) {
	c.tb.Helper()
	if err := c.Confirm(f, poll.Timeout); err != nil {
		c.tb.Fatal(err)
	}
}

// Publish sends a SEND frame without waiting for a receipt. Use [Client.PublishWithReceipt] if the next step of the
// test needs the message and uses another connection or the admin API.
func (c *Client) Publish(destination, body string, headerPairs ...string) {
	c.tb.Helper()
	c.SendFrame(Send(destination, body, headerPairs...))
}

// PublishWithReceipt is like [Client.Publish], but requests a receipt and expects it as the next frame.
func (c *Client) PublishWithReceipt(destination, body string, headerPairs ...string) {
	c.tb.Helper()
	c.SendFrameWithReceipt(Send(destination, body, headerPairs...))
}

// Subscribe subscribes and waits for the receipt.
func (c *Client) Subscribe(id, destination string, headerPairs ...string) {
	c.tb.Helper()
	c.SendFrameWithReceipt(Subscribe(id, destination, headerPairs...))
}

// ReadAny returns the next frame, whatever its command is.
func (c *Client) ReadAny() stompclient.Frame {
	c.tb.Helper()
	f, err := c.Read(poll.Timeout)
	if err != nil {
		c.tb.Fatal(err)
	}
	return f
}

// ExpectFrame returns the next frame, which must have the given command.
func (c *Client) ExpectFrame(command string) stompclient.Frame {
	c.tb.Helper()
	f, err := c.Expect(command, poll.Timeout)
	if err != nil {
		c.tb.Fatal(err)
	}
	return f
}

// ExpectReceipt reads the next frame, which must be the RECEIPT with the given id.
func (c *Client) ExpectReceipt(id string) {
	c.tb.Helper()
	if got := c.ExpectFrame("RECEIPT").Get("receipt-id"); got != id {
		c.tb.Fatalf("got a RECEIPT for %q, want %q", got, id)
	}
}

// ExpectMessage returns the next frame, which must be a MESSAGE with the given body.
func (c *Client) ExpectMessage(body string) stompclient.Frame {
	c.tb.Helper()
	f := c.ExpectFrame("MESSAGE")
	if string(f.Body) != body {
		c.tb.Fatalf("got %s, want the message %q", f, body)
	}
	return f
}

// ExpectRefusal sends f with a receipt header. It expects an ERROR that names this receipt and contains text. Unlike
// ExpectError, it does not expect the server to close the connection.
func (c *Client) ExpectRefusal(f stompclient.Frame, text string) {
	c.tb.Helper()
	f.Headers = append(f.Headers, stompclient.Header{Name: "receipt", Value: "refused"})
	c.SendFrame(f)
	if got := c.ReadAny(); got.Command != "ERROR" || got.Get("receipt-id") != "refused" || !strings.Contains(got.Get("message"), text) {
		c.tb.Fatalf("the response to %s is %s, want an ERROR with %q", f, got, text)
	}
}

// ExpectError returns the next frame, which must be an ERROR whose message contains text and has no colon or backslash.
// It then expects the server to close the connection.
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

// ExpectDenied expects the ERROR for a missing permission to perform action on destination, followed by the close of
// the connection.
func (c *Client) ExpectDenied(action, destination string) {
	c.tb.Helper()
	c.ExpectError("access denied, no permission to " + action + " " + destination)
}

// ExpectIdle checks that the session is still open and has no unread frames. It does so with a BEGIN and an ABORT,
// whose receipts must be the next frames.
func (c *Client) ExpectIdle() {
	c.tb.Helper()
	c.SendWithReceipt("BEGIN", "transaction", "alive")
	c.SendWithReceipt("ABORT", "transaction", "alive")
}
