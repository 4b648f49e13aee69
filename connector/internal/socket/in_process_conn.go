package socket

import (
	"errors"
	"io"
	"net"
	"time"
)

// InProcessConn is the server's end of an in-process connection of the host application. The host application speaks
// STOMP over it like any other client, so destinations, headers, acks and errors work the same way.
//
// A net.Pipe has no buffer, so both ends could deadlock while writing to each other. InProcessConn therefore uses one
// pipe for each direction. When the session stops reading, it closes the incoming pipe, which unblocks the host
// application.
type InProcessConn struct {
	net.Conn          // the pipe for writing to the host application
	in       net.Conn // the pipe for reading from the host application
}

// NewInProcessConn returns a connection that reads from in and writes to out.
func NewInProcessConn(in, out net.Conn) *InProcessConn { return &InProcessConn{Conn: out, in: in} }

// Read implements net.Conn.
func (c *InProcessConn) Read(p []byte) (int, error) {
	n, err := c.in.Read(p)
	if errors.Is(err, io.ErrClosedPipe) {
		err = net.ErrClosed
	}
	return n, err
}

// SetReadDeadline implements net.Conn. It ignores a closed pipe, which the next Read reports.
func (c *InProcessConn) SetReadDeadline(t time.Time) error {
	if err := c.in.SetReadDeadline(t); !errors.Is(err, io.ErrClosedPipe) {
		return err
	}
	return nil
}

// SetWriteDeadline applies only a deadline in the past, which interrupts a write. Future deadlines are ignored, so that
// the host application is not disconnected when one of its message handlers is slow.
func (c *InProcessConn) SetWriteDeadline(t time.Time) error {
	if t.After(time.Now()) {
		return nil
	}
	return c.Conn.SetWriteDeadline(t)
}

// Close implements net.Conn.
func (c *InProcessConn) Close() error { return errors.Join(c.in.Close(), c.Conn.Close()) }

// CloseRead closes the incoming pipe. The host application's writes then fail, and it can read the final ERROR frame.
func (c *InProcessConn) CloseRead() { _ = c.in.Close() } // Closing a pipe never fails.
