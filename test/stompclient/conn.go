package stompclient

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// Conn is a STOMP client connection. One goroutine may read while another writes.
type Conn struct {
	nc net.Conn
	br *bufio.Reader

	// These fields belong to the reading goroutine. Send also reads version. That is safe, because version is set only
	// when CONNECTED is read, before the caller sends further frames.
	version        string
	heartbeatCount int
}

// Dial opens a TCP connection to addr without sending CONNECT.
func Dial(addr string) (*Conn, error) {
	nc, err := net.DialTimeout("tcp", addr, 10*time.Second)
	if err != nil {
		return nil, err
	}
	return NewConn(nc), nil
}

// NewConn returns a Conn that takes ownership of the open connection nc.
func NewConn(nc net.Conn) *Conn {
	return &Conn{nc: nc, br: bufio.NewReader(nc)}
}

// NetConn returns the underlying connection, for example to set socket options.
func (c *Conn) NetConn() net.Conn { return c.nc }

// Version returns the negotiated STOMP version, or "" if CONNECTED has not been read yet.
func (c *Conn) Version() string { return c.version }

// Connect sends CONNECT and returns the CONNECTED frame. It omits the accept-version header if acceptVersion is empty.
// headerPairs holds extra headers as alternating names and values. Any other response, or none within 10 s, is an
// error.
func (c *Conn) Connect(acceptVersion string, headerPairs ...string) (Frame, error) {
	f := New("CONNECT", headerPairs...)
	if acceptVersion != "" {
		f.Headers = append(f.Headers, Header{"accept-version", acceptVersion})
	}
	if err := c.Send(f); err != nil {
		return Frame{}, err
	}
	return c.Expect("CONNECTED", 10*time.Second)
}

// Send encodes f for the connection's STOMP version and sends it in one write.
func (c *Conn) Send(f Frame) error { return c.Write(f.Encode(c.version)) }

// Write sends raw bytes in one write, with a timeout of 10 s.
func (c *Conn) Write(p []byte) error {
	if err := c.nc.SetWriteDeadline(time.Now().Add(10 * time.Second)); err != nil {
		return err
	}
	_, err := c.nc.Write(p)
	return err
}

// Confirm sends f with a receipt header and waits for the RECEIPT. It returns an error if any other frame arrives
// first.
func (c *Conn) Confirm(f Frame, timeout time.Duration) error {
	f.Headers = append(f.Headers[:len(f.Headers):len(f.Headers)], Header{"receipt", "confirmed"})
	if err := c.Send(f); err != nil {
		return fmt.Errorf("sending %s: %w", f, err)
	}
	got, err := c.Expect("RECEIPT", timeout)
	if err == nil && got.Get("receipt-id") != "confirmed" {
		err = fmt.Errorf("got %s", got)
	}
	if err != nil {
		return fmt.Errorf("want the receipt of %s: %w", f, err)
	}
	return nil
}

// Expect reads the next frame, which must have the given command. If the command differs, Expect returns both the frame
// and an error.
func (c *Conn) Expect(command string, timeout time.Duration) (Frame, error) {
	f, err := c.Read(timeout)
	switch {
	case err != nil:
		err = fmt.Errorf("want %s: %w", command, err)
	case f.Command != command:
		err = fmt.Errorf("got %s, want %s", f, command)
	}
	return f, err
}

// Read returns the next frame, which must be complete within the timeout, and counts the heart-beats before it. The
// error wraps [os.ErrDeadlineExceeded] on a timeout and [ErrInvalidFrame] on a malformed frame. The error is [io.EOF]
// only if the server closed the connection between frames.
func (c *Conn) Read(timeout time.Duration) (Frame, error) {
	// Setting a deadline fails on a net.Pipe whose other end is closed. Ignore that, because the read then returns
	// io.EOF.
	if err := c.nc.SetReadDeadline(time.Now().Add(timeout)); err != nil && !errors.Is(err, io.ErrClosedPipe) {
		return Frame{}, err
	}
	for {
		b, err := c.br.ReadByte()
		if err != nil {
			return Frame{}, err
		}
		if b == '\n' {
			c.heartbeatCount++
			continue
		}
		if err := c.br.UnreadByte(); err != nil {
			return Frame{}, err
		}
		f, err := readFrame(c.br, c.version)
		if err == nil && f.Command == "CONNECTED" {
			c.version = f.Get("version")
		}
		return f, err
	}
}

// ReadHeartbeat waits for one heart-beat. It returns an error if a frame arrives, the connection closes or the timeout
// expires.
func (c *Conn) ReadHeartbeat(timeout time.Duration) error {
	if err := c.nc.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	b, err := c.br.ReadByte()
	if err != nil {
		return err
	}
	if b != '\n' {
		return fmt.Errorf("got byte %q, want a heart-beat", b)
	}
	c.heartbeatCount++
	return nil
}

// Buffered returns the number of bytes that have been received but not read yet.
func (c *Conn) Buffered() int { return c.br.Buffered() }

// HeartbeatCount returns the number of heart-beats read so far. The line feed that follows each frame does not count.
func (c *Conn) HeartbeatCount() int { return c.heartbeatCount }

// ExpectClose waits until the server closes or resets the connection. It returns an error if a frame arrives or the
// timeout expires.
func (c *Conn) ExpectClose(timeout time.Duration) error {
	f, err := c.Read(timeout)
	var netErr net.Error
	switch {
	case err == nil:
		return fmt.Errorf("got %s, want the connection to close", f)
	case errors.Is(err, io.EOF):
		return nil
	case errors.As(err, &netErr) && netErr.Timeout(), errors.Is(err, ErrInvalidFrame):
		return fmt.Errorf("waiting for the connection to close: %w", err)
	default:
		return nil
	}
}

// Close closes the socket without DISCONNECT.
func (c *Conn) Close() error { return c.nc.Close() }

// Reset closes the socket so that the server sees a TCP reset instead of an orderly close. On other transports it is
// the same as Close.
func (c *Conn) Reset() error {
	if tcp, ok := c.nc.(*net.TCPConn); ok {
		if err := tcp.SetLinger(0); err != nil {
			return err
		}
	}
	return c.nc.Close()
}
