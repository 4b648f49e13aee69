package session

import (
	"time"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/pressure"
	"github.com/natstomp/natstomp/connector/internal/socket"
	"github.com/natstomp/natstomp/connector/internal/traffic"
)

const (
	// worthClosing is the least that must wait to be written to a connection that is closed for memory.
	worthClosing = 64 << 10
	// stillness is how long a client takes nothing of what is sent to it, or sends nothing of what it has begun, until it has to go
	// while memory is short.
	stillness = 3 * time.Second
	// topics have no end: a subscriber who is behind by lag, and has taken nothing for a blink, goes at once when memory grows.
	lag, blink = 1 << 20, 100 * time.Millisecond
)

// still tells for how long something has not changed, as far as somebody has looked.
type still struct {
	mark  uint64
	since time.Time
}

func (s *still) look(mark uint64, now time.Time) time.Duration {
	if mark != s.mark || s.since.IsZero() {
		s.mark, s.since = mark, now
	}
	return now.Sub(s.since)
}

// RecordPauseStart notes what the client has taken and sent so far.
func (c *Conn) RecordPauseStart() {
	now := time.Now()
	c.mu.Lock()
	c.atPause = c.out.BytesWritten
	c.mu.Unlock()
	c.UnreadBytes(now, pressure.Lasting)
	c.StalledBytes(now)
}

// UnreadBytes returns the octets that wait to be written to a client that does not read; if it is late, or not fast enough to be
// through with them in the time that the pause has lasted.
func (c *Conn) UnreadBytes(now time.Time, need pressure.Need) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	pending := c.out.Pending()
	if pending < worthClosing {
		return 0
	}
	still := c.deaf.look(c.out.BytesWritten-uint64(listen.Unacknowledged(c.net)), now) >= stillness
	switch need {
	case pressure.Urgent:
		still = still || pending >= lag && c.queueSubs.Load() == 0 && now.Sub(c.out.LastWrite) >= blink
	case pressure.Late:
		still = still || c.out.BytesWritten-c.atPause < uint64(pending)
	}
	if !still {
		return 0
	}
	return pending
}

// StalledBytes returns what the client holds if it does not go on with it.
func (c *Conn) StalledBytes(now time.Time) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stalled.look(c.unfinished.Progress.Load(), now) < stillness || !c.unfinished.WaitingForClient.Load() {
		return 0
	}
	return c.unfinished.Total()
}

// admit has a frame wait that brings something in while memory is short. What a client has begun goes on, since that frees
// memory: a large frame, which had its turn before it came, and a transaction. false: the session is over.
func (c *Conn) admit(f *frame.Frame) bool {
	switch {
	case c.via == traffic.Local:
		return true
	case f.Command == frame.Commit && c.txBytes >= pressure.Large:
		return c.env.MemoryGuard.Pass(c.txBytes, c.read.Done)
	case f.Command != frame.Send:
		return true
	case c.read.BufferSize > pressure.Large:
		c.unfinished.ReleaseFrame()
		return c.env.MemoryGuard.Pass(len(f.Body), c.read.Done)
	case !c.env.MemoryGuard.Paused():
		return true
	}
	if _, transacted := f.Lookup("transaction"); transacted && c.txBytes > 0 {
		return true
	}
	c.unfinished.WaitingForClient.Store(c.txBytes > 0) // See take.
	defer c.unfinished.WaitingForClient.Store(false)
	return c.env.MemoryGuard.Wait(c.read.Done)
}

// CloseForMemory aborts the connection of a client that does not read, to free the memory of its outbox.
func (c *Conn) CloseForMemory() {
	c.env.Stats.ClosedForMemory.Add(1)
	c.mu.Lock()
	session, pending := c.shown.session, c.out.Pending()
	c.mu.Unlock()
	c.audit.Warn("client.slow", "session", session, "reason", "memory_limit", "pending", pending)
	c.Abort()
}

// Memory returns the memory that the client holds in an incomplete frame and in open transactions.
func (c *Conn) Memory() *socket.Memory { return &c.unfinished }
