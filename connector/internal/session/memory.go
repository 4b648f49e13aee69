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
	// minOutboxBytesToClose is how many unwritten bytes a client must have before it may be closed to free memory.
	minOutboxBytesToClose = 64 << 10
	// stallTimeout is how long a client may be inactive before it can be closed to free memory. A client is inactive if
	// it does not read its output, or if it does not continue an unfinished frame or transaction.
	stallTimeout = 3 * time.Second
	// When memory is nearly exhausted, a topic subscriber is closed sooner than after stallTimeout, because its backlog
	// can grow very fast. It is closed if it has urgentBacklogBytes of unread output and has not read for
	// urgentStallTimeout.
	urgentBacklogBytes, urgentStallTimeout = 1 << 20, 100 * time.Millisecond
)

// stallTimer detects a lack of progress. It measures how long a counter has kept the same value.
type stallTimer struct {
	lastProgressValue uint64
	unchangedSince    time.Time
}

// observe records the counter's value and returns how long it has been unchanged.
func (s *stallTimer) observe(progressValue uint64, now time.Time) time.Duration {
	if progressValue != s.lastProgressValue || s.unchangedSince.IsZero() {
		s.lastProgressValue, s.unchangedSince = progressValue, now
	}
	return now.Sub(s.unchangedSince)
}

// RecordPauseStart is called when memory_limit pauses the publishers. It records how much the client has read and sent
// so far, so that later checks can tell whether the client has stalled.
func (c *Conn) RecordPauseStart() {
	now := time.Now()
	c.mu.Lock()
	c.bytesWrittenAtPause = c.outbox.BytesWritten
	c.mu.Unlock()
	c.StalledOutboxBytes(now, pressure.ReasonIneffectivePause)
	c.StalledInputBytes(now)
}

// StalledOutboxBytes returns the size of the outbox in bytes if the client has stopped reading, and otherwise 0.
//
// With pressure.ReasonLongPause, a slow client also counts as stopped. A client is slow if its outbox holds more bytes
// than it has read since publishers were paused.
func (c *Conn) StalledOutboxBytes(now time.Time, reason pressure.ShedReason) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	pendingBytes := c.outbox.PendingBytes()
	if pendingBytes < minOutboxBytesToClose {
		return 0
	}
	isStalled := c.writeStallTimer.observe(c.outbox.BytesWritten-uint64(listen.UnackedTCPBytes(c.netConn)), now) >= stallTimeout
	switch reason {
	case pressure.ReasonNearLimit:
		isStalled = isStalled || pendingBytes >= urgentBacklogBytes && c.pullSubCount.Load() == 0 &&
			now.Sub(c.outbox.LastWrite) >= urgentStallTimeout
	case pressure.ReasonLongPause:
		isStalled = isStalled || c.outbox.BytesWritten-c.bytesWrittenAtPause < uint64(pendingBytes)
	}
	if !isStalled {
		return 0
	}
	return pendingBytes
}

// StalledInputBytes returns the bytes held by the client's incomplete frame and open transactions. It returns 0 unless
// the client has made no progress for stallTimeout.
func (c *Conn) StalledInputBytes(now time.Time) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readStallTimer.observe(c.heldMemory.ProgressCount.Load(), now) < stallTimeout || !c.heldMemory.WaitingForClient.Load() {
		return 0
	}
	return c.heldMemory.TotalBytes()
}

// waitForMemory delays a SEND or a large COMMIT while publishers are paused because of memory_limit. It returns false
// if the connection closed during the wait.
//
// Finishing a large frame or a transaction frees memory, so those do not wait for the end of the pause. A large SEND or
// COMMIT is only slowed down, and a SEND in an open transaction is not delayed at all.
func (c *Conn) waitForMemory(f *frame.Frame) bool {
	switch {
	case c.transport == traffic.InProcess:
		return true
	case f.Command == frame.Commit && c.txBytes >= pressure.LargeReservationBytes:
		return c.env.MemoryGuard.Throttle(c.txBytes, c.reader.Done)
	case f.Command != frame.Send:
		return true
	case c.reader.BufferSize > pressure.LargeReservationBytes:
		c.heldMemory.ReleaseFrame()
		return c.env.MemoryGuard.Throttle(len(f.Body), c.reader.Done)
	case !c.env.MemoryGuard.Paused():
		return true
	}
	if _, inTransaction := f.Lookup("transaction"); inTransaction && c.txBytes > 0 {
		return true
	}
	// Setting WaitingForClient lets the server close this connection to free the memory of its open transactions.
	// Otherwise that memory would stay in use for as long as publishers are paused.
	c.heldMemory.WaitingForClient.Store(c.txBytes > 0)
	defer c.heldMemory.WaitingForClient.Store(false)
	return c.env.MemoryGuard.Wait(c.reader.Done)
}

// CloseForMemory aborts the connection of a client that does not read, to free the memory of its outbox.
func (c *Conn) CloseForMemory() {
	c.env.Stats.ConnsClosedForMemory.Add(1)
	c.mu.Lock()
	sessionID, pendingBytes := c.loginInfo.sessionID, c.outbox.PendingBytes()
	c.mu.Unlock()
	c.auditLog.Warn("client.slow", "session", sessionID, "reason", "memory_limit", "pending", pendingBytes)
	c.Abort()
}

// Memory returns the memory that the client holds in an incomplete frame and in open transactions.
func (c *Conn) Memory() *socket.Memory { return &c.heldMemory }
