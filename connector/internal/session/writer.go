package session

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/outbox"
)

// writeLoop writes the outbox to the socket until it is closed and empty, or the socket fails.
func (c *Conn) writeLoop() {
	defer func() {
		if p := recover(); p != nil {
			c.log.Error("panic in a writer", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			c.Abort()
		}
	}()
	var burst []outbox.Chunk
	var vectors net.Buffers
	last := time.Now()
	for {
		c.mu.Lock()
		burst = c.out.TakeBurst(burst[:0])
		closed := c.out.Closed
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
			vectors = append(vectors, b.Data)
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
func (c *Conn) idle(beat time.Duration, last *time.Time) bool {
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
	c.traffic.BytesOut.Add(1)
	*last = time.Now()
	return true
}

// write writes all of buffers; a socket that accepts nothing for limits.write_stall is an error.
func (c *Conn) write(buffers net.Buffers) error {
	var extra listen.Overtime
	var more time.Duration
	for {
		deadline, err := c.stall.Arm(c.net, more)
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
func (c *Conn) writeFailed(err error) {
	if errors.Is(err, os.ErrDeadlineExceeded) && !c.failed.Load() {
		c.cutSlow()
		return
	}
	c.mu.Lock()
	c.mute()
	c.mu.Unlock()
}

// cutSlow ends the session of a client that accepts nothing, which reader and writer may both notice.
func (c *Conn) cutSlow() {
	c.mu.Lock()
	first, session := c.fault == nil, c.shown.session
	if first {
		c.fault = ErrAborted
	}
	c.mu.Unlock()
	c.drop()
	if first && !c.env.Stopping.Load() { // Then it had less time.
		c.audit.Warn("client.slow", "session", session, "reason", "limits.write_stall")
	}
}

// wrote settles what a burst has delivered and lets the pulls go on.
func (c *Conn) wrote(burst []outbox.Chunk, at time.Time) {
	c.traffic.CountWritten(outbox.Totals(burst))
	c.mu.Lock()
	settled := c.out.MarkWritten(burst, at)
	for _, a := range settled {
		a.Sub.unacked--
		c.unacked--
		c.unackedBytes -= a.Delivery.Size
	}
	c.mu.Unlock()
	for _, a := range settled {
		if err := c.env.Backend.Ack(a.Delivery); err != nil {
			c.log.Debug("ack not sent, the message may come again", "err", err)
		}
	}
	if c.queueSubs.Load() > 0 {
		c.wakePulls()
	}
}

// Pulls are the queue subscriptions of this connection.
func (c *Conn) Pulls() []backend.Pull {
	c.mu.Lock()
	defer c.mu.Unlock()
	pulls := make([]backend.Pull, 0, len(c.queues))
	for s := range c.queues {
		pulls = append(pulls, s.pull)
	}
	return pulls
}

// wakePulls tells every pull of this connection that there may be room.
func (c *Conn) wakePulls() {
	c.mu.Lock()
	for s := range c.queues {
		s.pull.Wake()
	}
	c.mu.Unlock()
}

// autoAck is an ack:auto delivery in the outbox, with the subscription that it belongs to.
type autoAck = outbox.AutoAck[*subscription]
