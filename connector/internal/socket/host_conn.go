package socket

import (
	"errors"
	"io"
	"net"
	"time"
)

// HostConn is the server's end of a session without a socket, which the host program has. It gets what any client gets,
// by the same way: destinations, headers, acknowledgement and faults mean the same for both. A pipe has no room: so that
// the two ends never wait for each other, each direction has its own, and the session closes the one that it reads no
// more.
type HostConn struct {
	net.Conn          // to write to
	in       net.Conn // to read from
}

// Read implements net.Conn.
func (l *HostConn) Read(p []byte) (int, error) {
	n, err := l.in.Read(p)
	if errors.Is(err, io.ErrClosedPipe) {
		err = net.ErrClosed
	}
	return n, err
}

// SetReadDeadline implements net.Conn. That the program has closed its end is for Read to say.
func (l *HostConn) SetReadDeadline(t time.Time) error {
	if err := l.in.SetReadDeadline(t); !errors.Is(err, io.ErrClosedPipe) {
		return err
	}
	return nil
}

// SetWriteDeadline heeds a time that has passed only, which ends a write: limits.write_stall finds sockets that nobody
// reads, but a listener may take its time.
func (l *HostConn) SetWriteDeadline(t time.Time) error {
	if t.After(time.Now()) {
		return nil
	}
	return l.Conn.SetWriteDeadline(t)
}

// Close implements net.Conn.
func (l *HostConn) Close() error { return errors.Join(l.in.Close(), l.Conn.Close()) }

// CloseRead ends every write of the program, which then reads why.
func (l *HostConn) CloseRead() { _ = l.in.Close() } // A pipe's close does not fail.

// NewHostConn returns a connection that reads from in and writes to out.
func NewHostConn(in, out net.Conn) *HostConn { return &HostConn{Conn: out, in: in} }
