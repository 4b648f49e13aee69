package socket

import (
	"cmp"
	"net"
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/internal/listen"
)

// StallGuard arms the deadline of writes until it is stopped.
type StallGuard struct {
	below bool // what the connection runs on does it: see listen.Stall

	mu      sync.Mutex
	stall   time.Duration // guarded by mu; 0: none
	stopped bool          // guarded by mu
}

// Arm sets the deadline of the next write, after another time than usual if one is given.
func (g *StallGuard) Arm(nc net.Conn, after time.Duration) (deadline time.Time, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.stopped {
		return deadline, net.ErrClosed
	}
	if g.stall == 0 || g.below {
		return deadline, nil
	}
	deadline = time.Now().Add(cmp.Or(after, g.stall))
	return deadline, nc.SetWriteDeadline(deadline)
}

// Shorten leaves the peer less time from now on, also for the write that is under way.
func (g *StallGuard) Shorten(nc net.Conn, stall time.Duration) {
	if g.below {
		listen.Hasten(nc, stall)
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.stopped && (g.stall == 0 || g.stall > stall) {
		g.stall = stall
		_ = nc.SetWriteDeadline(time.Now().Add(stall)) // Fails only on a closed socket.
	}
}

// Stop ends the write that is under way and all further ones.
func (g *StallGuard) Stop(nc net.Conn) {
	g.mu.Lock()
	g.stopped = true
	_ = nc.SetWriteDeadline(time.Unix(1, 0)) // Fails only on a closed socket.
	g.mu.Unlock()
}

// NewStallGuard returns a guard for nc that fails a write after timeout without progress. A timeout of 0 means no limit.
func NewStallGuard(nc net.Conn, timeout time.Duration) StallGuard {
	return StallGuard{below: listen.Stalls(nc), stall: timeout}
}
