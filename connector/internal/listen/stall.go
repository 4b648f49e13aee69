package listen

import (
	"cmp"
	"errors"
	"net"
	"os"
	"sync"
	"time"
)

// WithStallTimeout returns a listener whose connections close themselves when a write makes no progress for timeout. It
// takes ownership of l.
//
// Apply it to the TCP listener, below TLS and WebSocket. An ordinary write deadline in those layers cannot replace it,
// for two reasons. A deadline also breaks the connection of a peer that reads slowly but steadily. And it does not
// cover the writes that TLS makes on its own.
func WithStallTimeout(l net.Listener, timeout time.Duration) net.Listener {
	return &stallTimeoutListener{l, timeout}
}

type stallTimeoutListener struct {
	net.Listener
	timeout time.Duration
}

// Accept implements net.Listener.
func (l *stallTimeoutListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &stallTimeoutConn{Conn: nc, timeout: l.timeout}, nil
}

// stallTimeoutConn is a connection that closes itself when a write makes no progress for timeout.
type stallTimeoutConn struct {
	net.Conn

	writeMu sync.Mutex // held during a write; acquired before mu
	batch   *[]byte    // guarded by writeMu; nil outside of BatchTLSRecords

	mu            sync.Mutex
	timeout       time.Duration // guarded by mu; 0 means no limit
	isClosing     bool          // guarded by mu; ShortenStallTimeout has been called
	writeDeadline time.Time     // guarded by mu; the caller's write deadline, or zero
	closedByStall bool          // guarded by mu; true if the connection was closed because the peer stopped reading
}

// stallDetector is a connection that closes itself when its peer stops reading.
type stallDetector interface {
	shortenStallTimeout(timeout time.Duration)
	hasStalled() bool
}

// HasStallTimeout reports whether nc, or the connection it wraps, closes itself when its peer stops reading.
func HasStallTimeout(nc net.Conn) bool {
	_, ok := findLayer[stallDetector](nc)
	return ok
}

// WasClosedByStall reports whether nc was closed because its peer stopped reading. Write detects that condition, but
// closing the connection also makes a concurrent Read fail. The reading goroutine can call WasClosedByStall to learn
// the reason without waiting for Write to return.
func WasClosedByStall(nc net.Conn) bool {
	c, ok := findLayer[stallDetector](nc)
	return ok && c.hasStalled()
}

func (c *stallTimeoutConn) hasStalled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.closedByStall
}

// SuspendStallTimeout lets writes to nc block without a time limit, until ShortenStallTimeout is called. It does
// nothing after that call. A SockJS session on an HTTP transport keeps its timeout, because it has no socket of its own
// that could tell a busy client from one that has left.
func SuspendStallTimeout(nc net.Conn) {
	c, ok := findLayer[*stallTimeoutConn](nc)
	if !ok {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isClosing {
		c.timeout = 0
	}
}

// ShortenStallTimeout lowers the time after which nc closes itself if its peer stops reading. Call it when nc begins to
// close. The new timeout also applies to a write in progress. A timeout that is already lower stays in effect.
func ShortenStallTimeout(nc net.Conn, timeout time.Duration) {
	if c, ok := findLayer[stallDetector](nc); ok {
		c.shortenStallTimeout(timeout)
	}
}

func (c *stallTimeoutConn) shortenStallTimeout(timeout time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isClosing = true
	if c.timeout == 0 || c.timeout > timeout {
		c.timeout = timeout
		_ = c.Conn.SetWriteDeadline(time.Now().Add(timeout)) // Fails only on a closed socket.
	}
}

// writeSocket is Write without a batch. The caller holds c.writeMu.
func (c *stallTimeoutConn) writeSocket(p []byte) (written int, err error) {
	var grace DeadlineGrace
	var deadlineExtension time.Duration
	for {
		deadline, err := c.setNextWriteDeadline(deadlineExtension)
		if err != nil {
			return written, err
		}
		n, err := c.Conn.Write(p[written:])
		written += n
		switch {
		case err == nil || !errors.Is(err, os.ErrDeadlineExceeded) || c.isPastCallerDeadline():
			return written, err
		case n > 0:
			grace, deadlineExtension = DeadlineGrace{}, 0
			continue
		}
		if deadlineExtension = grace.Extension(deadline); deadlineExtension == 0 {
			c.mu.Lock()
			c.closedByStall = true
			c.mu.Unlock()
			_ = c.Close()
			return written, err
		}
	}
}

// setNextWriteDeadline sets the socket's deadline for the next write, and returns it. The deadline is normally
// c.timeout from now. If extension is not zero, it is used instead of c.timeout. If the caller has set an earlier
// deadline with SetWriteDeadline, or if there is no timeout, the caller's deadline is used.
func (c *stallTimeoutConn) setNextWriteDeadline(extension time.Duration) (deadline time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	deadline = time.Now().Add(cmp.Or(extension, c.timeout))
	if c.timeout == 0 || !c.writeDeadline.IsZero() && c.writeDeadline.Before(deadline) {
		deadline = c.writeDeadline
	}
	return deadline, c.Conn.SetWriteDeadline(deadline)
}

// isPastCallerDeadline reports whether the deadline set with SetWriteDeadline has passed.
func (c *stallTimeoutConn) isPastCallerDeadline() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.writeDeadline.IsZero() && !time.Now().Before(c.writeDeadline)
}

// SetDeadline implements net.Conn.
func (c *stallTimeoutConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetWriteDeadline implements net.Conn.
func (c *stallTimeoutConn) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writeDeadline = t
	if t.IsZero() {
		// The caller is clearing its own deadline. Do not clear the socket's deadline, because a Write in progress
		// relies on it to detect a peer that has stopped reading.
		return nil
	}
	return c.Conn.SetWriteDeadline(t)
}

// CloseWrite shuts down the writing side, if the underlying connection supports that.
func (c *stallTimeoutConn) CloseWrite() error {
	if halfCloser, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return halfCloser.CloseWrite()
	}
	return nil
}

// NetConn returns the underlying connection. Use it only for socket options.
func (c *stallTimeoutConn) NetConn() net.Conn { return c.Conn }
