package connector

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"runtime/debug"
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/internal/listen"
)

// writeLoop writes the outbox to the socket until it is closed and empty, or the socket fails.
func (c *conn) writeLoop() {
	defer func() {
		if p := recover(); p != nil {
			c.log.Error("panic in a writer", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			c.abort()
		}
	}()
	var burst []chunk
	var vectors net.Buffers
	last := time.Now()
	for {
		c.mu.Lock()
		burst = c.out.take(burst[:0])
		closed := c.out.closed
		beat := c.beat
		c.mu.Unlock()
		if len(burst) == 0 {
			if closed || !c.idle(beat, &last) {
				return
			}
			continue
		}
		vectors = vectors[:0]
		for _, b := range burst {
			vectors = append(vectors, b.data)
		}
		if err := c.write(vectors); err != nil {
			c.writeFailed(err)
			return
		}
		last = time.Now()
		c.wrote(burst, last)
		clear(burst)
	}
}

// idle waits for work. When nothing was written for half the heart-beat interval it sends an EOL (STOMP 1.2,
// Heart-beating). false: the socket failed.
func (c *conn) idle(beat time.Duration, last *time.Time) bool {
	if beat == 0 {
		<-c.wake
		// Whoever fills the outbox goes first: one write then carries many messages instead of one or two.
		runtime.Gosched()
		return true
	}
	timer := time.NewTimer(time.Until(last.Add(beat / 2)))
	defer timer.Stop()
	select {
	case <-c.wake:
		runtime.Gosched() // See above.
		return true
	case <-timer.C:
	}
	if err := c.write(net.Buffers{{'\n'}}); err != nil {
		c.writeFailed(err)
		return false
	}
	c.traffic.octetsOut.Add(1)
	*last = time.Now()
	return true
}

// write writes all of buffers; a socket that accepts nothing for limits.write_stall is an error.
func (c *conn) write(buffers net.Buffers) error {
	var extra listen.Overtime
	var more time.Duration
	for {
		deadline, err := c.stall.arm(c.net, more)
		if err != nil {
			return err
		}
		n, err := buffers.WriteTo(c.net)
		switch {
		case err == nil:
			return nil
		case !errors.Is(err, os.ErrDeadlineExceeded):
			return err
		case n > 0:
			extra, more = listen.Overtime{}, 0
		default:
			if more = extra.After(deadline); more == 0 {
				return err
			}
		}
	}
}

// writeFailed ends the writer. A peer that only does not read is cut; one that is gone may have left frames in the
// socket that still count, so the reader goes on to their end.
func (c *conn) writeFailed(err error) {
	if errors.Is(err, os.ErrDeadlineExceeded) && !c.failed.Load() {
		c.cutSlow()
		return
	}
	c.mu.Lock()
	c.mute()
	c.mu.Unlock()
}

// cutSlow ends the session of a client that accepts nothing, which reader and writer may both notice.
func (c *conn) cutSlow() {
	c.mu.Lock()
	first, session := c.fault == nil, c.shown.session
	if first {
		c.fault = errCut
	}
	c.mu.Unlock()
	c.drop()
	if first && !c.srv.stopping.Load() { // Then it had less time.
		c.audit.Warn("client.slow", "session", session, "reason", "limits.write_stall")
	}
}

// wrote settles what a burst has delivered and lets the pulls go on.
func (c *conn) wrote(burst []chunk, at time.Time) {
	c.traffic.wrote(burst)
	c.mu.Lock()
	settled := c.out.done(burst, at)
	for _, a := range settled {
		a.sub.unacked--
		c.unacked--
		c.unackedBytes -= a.d.Size
	}
	c.mu.Unlock()
	for _, a := range settled {
		if err := c.srv.backend.Ack(a.d); err != nil {
			c.log.Debug("ack not sent, the message may come again", "err", err)
		}
	}
	if c.queueSubs.Load() > 0 {
		c.wakePulls()
	}
}

// pulls are the queue subscriptions of this connection.
func (c *conn) pulls() []pull {
	c.mu.Lock()
	defer c.mu.Unlock()
	pulls := make([]pull, 0, len(c.queues))
	for s := range c.queues {
		pulls = append(pulls, s.pull)
	}
	return pulls
}

// wakePulls tells every pull of this connection that there may be room.
func (c *conn) wakePulls() {
	c.mu.Lock()
	for s := range c.queues {
		s.pull.Wake()
	}
	c.mu.Unlock()
}

// stallGuard arms the deadline of writes until it is stopped.
type stallGuard struct {
	below bool // what the connection runs on does it: see listen.Stall

	mu      sync.Mutex
	stall   time.Duration // guarded by mu; 0: none
	stopped bool          // guarded by mu
}

// arm sets the deadline of the next write, after another time than usual if one is given.
func (g *stallGuard) arm(nc net.Conn, after time.Duration) (deadline time.Time, err error) {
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

// hasten leaves the peer less time from now on, also for the write that is under way.
func (g *stallGuard) hasten(nc net.Conn, stall time.Duration) {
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

// stop ends the write that is under way and all further ones.
func (g *stallGuard) stop(nc net.Conn) {
	g.mu.Lock()
	g.stopped = true
	_ = nc.SetWriteDeadline(time.Unix(1, 0)) // Fails only on a closed socket.
	g.mu.Unlock()
}
