package session

import (
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"runtime/debug"
	"time"

	"github.com/natstomp/natstomp/connector/internal/closecause"
	"github.com/natstomp/natstomp/connector/internal/outbox"
)

// autoAck is an ack:auto delivery in the outbox, with the subscription that it belongs to.
type autoAck = outbox.AutoAck[*subscription]

// writeLoop writes the outbox to the socket until it is closed and empty, or the socket fails.
func (c *Conn) writeLoop() {
	defer func() {
		if p := recover(); p != nil {
			c.log.Error("panic while writing to a connection", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			c.Abort()
		}
	}()
	var burst []outbox.Chunk
	var buffers net.Buffers
	lastWrite := time.Now()
	for {
		c.mu.Lock()
		burst = c.outbox.TakeBurst(burst[:0])
		closed := c.outbox.Closed
		heartbeatInterval := c.heartbeatInterval
		c.mu.Unlock()
		if len(burst) == 0 {
			if closed || !c.waitForOutput(heartbeatInterval, &lastWrite) {
				return
			}
			continue
		}
		buffers = buffers[:0]
		for _, b := range burst {
			buffers = append(buffers, b.Data)
		}
		if err := c.writeStallGuard.Write(c.netConn, buffers); err != nil {
			c.handleWriteError(err)
			return
		}
		lastWrite = time.Now()
		c.afterWrite(burst, lastWrite)
		clear(burst)
	}
}

// waitForOutput blocks until the writer is woken. After half the heart-beat interval without a write, it sends a
// heart-beat instead (STOMP 1.2, Heart-beating). It returns false if that write failed.
func (c *Conn) waitForOutput(heartbeatInterval time.Duration, lastWrite *time.Time) bool {
	if heartbeatInterval == 0 {
		<-c.writerWakeup
		// Yield so that other goroutines can add more messages to the outbox. One write then carries many messages.
		runtime.Gosched()
		return true
	}
	timer := time.NewTimer(time.Until(lastWrite.Add(heartbeatInterval / 2)))
	defer timer.Stop()
	select {
	case <-c.writerWakeup:
		// Yield so that other goroutines can add more messages to the outbox. One write then carries many messages.
		runtime.Gosched()
		return true
	case <-timer.C:
	}
	if err := c.writeStallGuard.Write(c.netConn, net.Buffers{{'\n'}}); err != nil {
		c.handleWriteError(err)
		return false
	}
	c.traffic.BytesOut.Add(1)
	*lastWrite = time.Now()
	return true
}

// handleWriteError aborts the connection if the write timed out, which means that the client has stopped reading. After
// any other error, it only discards the outbox. The reader can then still handle the client's last frames.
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
	isFirstCause, sessionID := c.closeErr == nil, c.loginInfo.sessionID
	if isFirstCause {
		c.closeErr = closecause.ErrAborted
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
func (c *Conn) afterWrite(burst []outbox.Chunk, writtenAt time.Time) {
	outbox.CountBurst(&c.traffic, burst)
	c.mu.Lock()
	autoAcks := c.outbox.MarkWritten(burst, writtenAt)
	for _, a := range autoAcks {
		a.Sub.unackedCount--
		c.unackedCount--
		c.unackedBytes -= a.Delivery.Size
	}
	c.mu.Unlock()
	for _, a := range autoAcks {
		if err := c.env.Backend.Ack(a.Delivery); err != nil {
			c.log.Debug("failed to send ack, the message may be redelivered", "err", err)
		}
	}
	if c.pullSubCount.Load() > 0 {
		c.wakePulls()
	}
}
