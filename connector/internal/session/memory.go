package session

import (
	"time"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/memlimit"
	"github.com/natstomp/natstomp/connector/internal/socket"
)

// RecordPauseStart is called when memory_limit pauses the publishers. It records how much the client has read and sent
// so far, so that later checks can tell whether the client has stalled.
func (c *Conn) RecordPauseStart() {
	now := time.Now()
	c.mu.Lock()
	c.stalls.RecordPauseStart(c.outbox.bytesWritten)
	c.mu.Unlock()
	c.StalledOutboxBytes(now, memlimit.ReasonIneffectivePause)
	c.StalledInputBytes(now)
}

// StalledOutboxBytes returns the size of the outbox in bytes if the client has stopped reading, and otherwise 0.
func (c *Conn) StalledOutboxBytes(now time.Time, reason memlimit.ShedReason) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stalls.StalledOutputBytes(c.netConn, now, reason, socket.Output{
		PendingBytes: c.outbox.bufferedBytes() + c.outbox.keptBytes, BytesWritten: c.outbox.bytesWritten, LastWrite: c.outbox.lastWrite,
		HeldBytes: c.outbox.heldBytes + c.outbox.keptBytes, PulledBytes: c.outbox.pulledBytes, HasPulls: c.credit.hasPulls(),
	})
}

// PulledBytes returns the size of the stored messages in the outbox.
func (c *Conn) PulledBytes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outbox.pulledBytes
}

// StalledPulledBytes returns PulledBytes if the client has stopped reading, and otherwise 0.
func (c *Conn) StalledPulledBytes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.outbox.pulledBytes == 0 || !c.stalls.HasWorkerStalled(c.netConn, time.Now(), c.outbox.bytesWritten) {
		return 0
	}
	return c.outbox.pulledBytes
}

// SlowPulledBytes returns the size of the stored messages in the outbox if the client has read less than that since
// publishers were paused, and otherwise 0.
func (c *Conn) SlowPulledBytes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.stalls.IsSlow(c.outbox.bytesWritten, c.outbox.pulledBytes) {
		return 0
	}
	return c.outbox.pulledBytes
}

// StalledInputBytes returns the bytes held by the client's incomplete frame and open transactions if the client has
// stopped sending, and otherwise 0.
func (c *Conn) StalledInputBytes(now time.Time) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stalls.StalledInputBytes(&c.heldMemory, now)
}

// waitForMemory delays a SEND or a large COMMIT while publishers are paused because of memory_limit. It returns false
// if the connection closed during the wait.
//
// Finishing a large frame or a transaction frees memory, so those do not wait for the end of the pause. A large SEND or
// COMMIT is only slowed down, and a SEND in an open transaction is not delayed at all.
func (c *Conn) waitForMemory(f *frame.Frame) bool {
	switch {
	case c.transport == InProcess:
		return true
	case f.Command == frame.Commit && c.heldMemory.TransactionBytes() >= memlimit.LargeReservationBytes:
		return c.env.MemoryGuard.Throttle(c.heldMemory.TransactionBytes(), c.reader.Done)
	case f.Command != frame.Send:
		return true
	case c.reader.BufferSize > memlimit.LargeReservationBytes:
		c.heldMemory.ReleaseFrame()
		return c.env.MemoryGuard.Throttle(len(f.Body), c.reader.Done)
	case !c.env.MemoryGuard.Paused():
		return true
	}
	if _, inTransaction := f.Lookup("transaction"); inTransaction && c.heldMemory.TransactionBytes() > 0 {
		return true
	}
	// Setting WaitingForClient lets the server close this connection to free the memory of its open transactions.
	// Otherwise that memory would stay in use for as long as publishers are paused.
	c.heldMemory.WaitingForClient.Store(c.heldMemory.TransactionBytes() > 0)
	defer c.heldMemory.WaitingForClient.Store(false)
	return c.env.MemoryGuard.Wait(c.reader.Done)
}

// CloseForMemory aborts the connection of a client that does not read, to free the memory of its outbox.
func (c *Conn) CloseForMemory() {
	c.env.Stats.ConnsClosedForMemory.Add(1)
	c.mu.Lock()
	sessionID, pendingBytes := c.identity.sessionID, c.outbox.bufferedBytes()
	c.mu.Unlock()
	c.auditLog.Warn("client.slow", "session", sessionID, "reason", "memory_limit", "pending", pendingBytes)
	c.Abort()
}

// Memory returns the memory that the client holds in an incomplete frame and in open transactions.
func (c *Conn) Memory() *socket.Memory { return &c.heldMemory }
