package socket

import (
	"cmp"
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/internal/listen"
)

// StallGuard sets the write deadlines that keep a client that does not read from holding up the close of its
// connection. Its methods may be called concurrently, but only one Write may run at a time.
type StallGuard struct {
	transportHasTimeout bool        // the connection detects stalled writes itself, so no deadlines are needed
	unwritten           net.Buffers // used only by Write; a local variable would be allocated in each call

	mu      sync.Mutex
	timeout time.Duration // guarded by mu; 0 means no limit
	stopped bool          // guarded by mu
}

// NewStallGuard returns a guard for nc. The guard has no timeout until ShortenTimeout is called.
func NewStallGuard(nc net.Conn) StallGuard {
	return StallGuard{transportHasTimeout: listen.HasStallTimeout(nc)}
}

// Write writes all of buffers to nc. It returns os.ErrDeadlineExceeded if the socket accepts no data for the guard's
// timeout, and net.ErrClosed after Stop.
func (g *StallGuard) Write(nc net.Conn, buffers net.Buffers) error {
	g.unwritten = buffers
	defer func() { g.unwritten = nil }()
	var grace listen.DeadlineGrace
	var deadlineExtension time.Duration
	for {
		deadline, err := g.setNextDeadline(nc, deadlineExtension)
		if err != nil {
			return err
		}
		n, err := writeBuffers(nc, &g.unwritten)
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return err
		case n > 0:
			grace, deadlineExtension = listen.DeadlineGrace{}, 0
		default:
			if deadlineExtension = grace.Extension(deadline); deadlineExtension == 0 {
				return err
			}
		}
	}
}

// writeBuffers writes buffers to nc with as few system calls as the transport allows. It removes the bytes that are
// known to have been written from buffers, and returns their number.
func writeBuffers(nc net.Conn, buffers *net.Buffers) (int64, error) {
	if webSocket, ok := nc.(interface{ WriteBuffers(net.Buffers) error }); ok {
		return 0, webSocket.WriteBuffers(*buffers) // After an error, the WebSocket fails all further writes.
	}
	return buffers.WriteTo(nc)
}

// setNextDeadline sets and returns the deadline for the next write. A non-zero timeoutOverride replaces the usual
// timeout. setNextDeadline returns net.ErrClosed after Stop.
func (g *StallGuard) setNextDeadline(nc net.Conn, timeoutOverride time.Duration) (deadline time.Time, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.stopped {
		return deadline, net.ErrClosed
	}
	if g.timeout == 0 || g.transportHasTimeout {
		return deadline, nil
	}
	deadline = time.Now().Add(cmp.Or(timeoutOverride, g.timeout))
	return deadline, nc.SetWriteDeadline(deadline)
}

// ShortenTimeout sets or lowers the write timeout. It also applies to a write that is in progress. It does not block.
func (g *StallGuard) ShortenTimeout(nc net.Conn, timeout time.Duration) {
	if g.transportHasTimeout {
		listen.ShortenStallTimeout(nc, timeout)
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.stopped && (g.timeout == 0 || g.timeout > timeout) {
		g.timeout = timeout
		_ = nc.SetWriteDeadline(time.Now().Add(timeout)) // The error is ignored; it only means that the socket is closed.
	}
}

// Stop makes the current write and all later writes fail.
func (g *StallGuard) Stop(nc net.Conn) {
	g.mu.Lock()
	g.stopped = true
	_ = nc.SetWriteDeadline(time.Unix(1, 0)) // A deadline in the past interrupts a blocked write.
	g.mu.Unlock()
}
