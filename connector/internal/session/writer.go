package session

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime/debug"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/listen"
)

// heartbeat is what the server sends as a heart-beat. It must not be modified.
var heartbeat = []byte{'\n'}

// writeOutbox is the task of c.writer. It writes the outbox to the socket until the outbox is empty. It returns true if
// nothing more will be written, because the outbox is closed or the socket has failed.
func (c *Conn) writeOutbox() (isFinished bool) {
	defer func() {
		if p := recover(); p != nil {
			c.log.Error("panic while writing to a connection", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			c.Abort()
			isFinished = true
		}
	}()
	for {
		c.mu.Lock()
		c.refillOutbox()
		burst, closed, heartbeatInterval := c.outbox.takeBurst(), c.outbox.closed, c.heartbeatInterval
		if burst != nil {
			c.cutExpiredFrames(burst)
		}
		c.mu.Unlock()
		if burst == nil {
			return closed || !c.keepAlive(heartbeatInterval)
		}
		if len(burst.buffers) > 0 && !c.write(burst.buffers) {
			return true
		}
		c.afterWrite(burst, c.lastWriteAt)
	}
}

// keepAlive sends a heart-beat after half the heart-beat interval without a write (STOMP 1.2, Heart-beating), and
// schedules the writer for the next one. It returns false if the write failed.
func (c *Conn) keepAlive(heartbeatInterval time.Duration) bool {
	if heartbeatInterval == 0 {
		return true
	}
	if time.Since(c.lastWriteAt) >= heartbeatInterval/2 {
		c.heartbeatBuffers[0] = heartbeat
		if !c.write(c.heartbeatBuffers[:]) {
			return false
		}
		c.traffic.bytesOut.Add(1)
	}
	c.writer.wakeAfter(heartbeatInterval/2 - time.Since(c.lastWriteAt))
	return true
}

// write writes buffers to the socket and reports whether that succeeded.
func (c *Conn) write(buffers net.Buffers) bool {
	err := listen.BatchTLSRecords(c.netConn, func() error { return c.writeStallGuard.Write(c.netConn, buffers) })
	if err != nil {
		c.handleWriteError(err)
		return false
	}
	c.lastWriteAt = time.Now()
	return true
}

// handleWriteError aborts the connection if the write timed out (see startWriteTimeout). After any other error, it only
// discards the outbox. The reader can then still handle the client's last frames.
func (c *Conn) handleWriteError(err error) {
	if errors.Is(err, os.ErrDeadlineExceeded) && !c.closing.Load() {
		c.abortStalledConn()
		return
	}
	c.mu.Lock()
	c.discardOutbox()
	c.mu.Unlock()
}

// abortStalledConn aborts the connection of a client that has stopped reading. Both the reader and the writer may call
// it.
func (c *Conn) abortStalledConn() {
	c.mu.Lock()
	isFirstCause, sessionID := c.closeErr == nil, c.identity.sessionID
	if isFirstCause {
		c.closeErr = clienterr.ErrAborted
	}
	c.mu.Unlock()
	c.closeNow()
	// Do not log the client as slow during a shutdown. The write timeout is much shorter then, so even a healthy client
	// may exceed it.
	if isFirstCause && !c.env.Stopping.Load() {
		c.auditLog.Warn("client.slow", "session", sessionID, "reason", "limits.write_stall")
	}
}

// afterWrite runs after a batch of frames has been written. It updates the traffic counters, acks the ack:auto
// deliveries in the batch and wakes the pull subscriptions.
func (c *Conn) afterWrite(burst *burst, writtenAt time.Time) {
	c.traffic.countWritten(burst)
	c.mu.Lock()
	autoAcks := c.outbox.markWritten(burst, writtenAt)
	for _, a := range autoAcks {
		a.sub.releaseCredit(a.delivery)
		*a.sub.lastAckTime() = writtenAt
	}
	c.mu.Unlock()
	for _, a := range autoAcks {
		a.sub.recordEvent(queue.Acked, "", a.delivery)
		if err := c.env.Backend.Ack(a.delivery); err != nil {
			c.log.Debug("failed to send ack, the message may be redelivered", "err", err)
		}
	}
	if c.credit.hasPulls() {
		c.mu.Lock()
		c.credit.wakePullsAfterWrite()
		c.mu.Unlock()
	}
}
