package socket

import (
	"cmp"
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/memlimit"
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

const (
	// minOutboxBytesToClose is how many unwritten bytes a client must have before it may be closed to free memory.
	minOutboxBytesToClose = 64 << 10
	// stallTimeout is how long a client may be inactive before it can be closed to free memory. A client is inactive if
	// it does not read its output, or if it does not continue an unfinished frame or transaction.
	stallTimeout = 3 * time.Second
	// workerStallTimeout replaces stallTimeout for a client that is behind only on stored messages.
	workerStallTimeout = 10 * time.Second
	// When memory is nearly exhausted, a topic subscriber is closed sooner than after stallTimeout, because its backlog
	// can grow very fast. It is closed if it has urgentBacklogBytes of unread output and has not read for
	// urgentStallTimeout.
	urgentBacklogBytes, urgentStallTimeout = 1 << 20, 100 * time.Millisecond
)

// StallDetector finds out whether a client holds memory without making progress. The zero value is ready to use. It is
// not safe for concurrent use.
type StallDetector struct {
	writeTimer          stallTimer // how long the client has not read any output
	readTimer           stallTimer // how long the client has not sent any data
	ackTimer            stallTimer // how long the client has not acked a message
	bytesWrittenAtPause uint64     // Output.BytesWritten when publishers were last paused
}

// Output describes the frames that a connection has to write.
type Output struct {
	PendingBytes int    // queued and not written yet
	HeldBytes    int    // the part of PendingBytes that waits for the client's acks
	PulledBytes  int    // the part of PendingBytes that comes from queues and other stored destinations
	BytesWritten uint64 // since the connection was accepted
	LastWrite    time.Time
	HasPulls     bool // the connection has subscriptions that fetch from JetStream
}

// RecordPauseStart records how many bytes had been written to the client when memory_limit paused the publishers.
func (d *StallDetector) RecordPauseStart(bytesWritten uint64) { d.bytesWrittenAtPause = bytesWritten }

// IsSlow reports whether more bytes are pending than the client has read since publishers were paused.
func (d *StallDetector) IsSlow(bytesWritten uint64, pendingBytes int) bool {
	return bytesWritten-d.bytesWrittenAtPause < uint64(pendingBytes)
}

// HasWorkerStalled reports whether the client of nc has read nothing for 10 s. Call it only while output is pending.
func (d *StallDetector) HasWorkerStalled(nc net.Conn, now time.Time, bytesWritten uint64) bool {
	return d.TimeSinceRead(nc, now, bytesWritten) >= workerStallTimeout
}

// TimeSinceRead returns how long the client of nc has not accepted any output.
func (d *StallDetector) TimeSinceRead(nc net.Conn, now time.Time, bytesWritten uint64) time.Duration {
	return d.writeTimer.observe(bytesWritten-uint64(listen.UnackedTCPBytes(nc)), now)
}

// TimeSinceAck returns how long the number of the client's acks has been ackCount.
func (d *StallDetector) TimeSinceAck(now time.Time, ackCount uint64) time.Duration {
	return d.ackTimer.observe(ackCount, now)
}

// StalledOutputBytes returns out.PendingBytes if the client of nc has stopped reading, and otherwise 0. It returns 0
// for a client that is behind only on stored messages, which is normal for a busy worker.
//
// With memlimit.ReasonLongPause, a client also counts as stopped if it is slow, or if many bytes are still waiting for
// its acks.
func (d *StallDetector) StalledOutputBytes(nc net.Conn, now time.Time, reason memlimit.ShedReason, out Output) int {
	if out.PendingBytes-out.PulledBytes < minOutboxBytesToClose {
		return 0
	}
	isStalled := d.TimeSinceRead(nc, now, out.BytesWritten) >= stallTimeout
	switch reason {
	case memlimit.ReasonNearLimit:
		isStalled = isStalled || out.PendingBytes >= urgentBacklogBytes && !out.HasPulls &&
			now.Sub(out.LastWrite) >= urgentStallTimeout
	case memlimit.ReasonLongPause:
		isStalled = isStalled || d.IsSlow(out.BytesWritten, out.PendingBytes) || out.HeldBytes >= minOutboxBytesToClose
	}
	if !isStalled {
		return 0
	}
	return out.PendingBytes
}

// StalledInputBytes returns the bytes that m holds for an incomplete frame and open transactions. It returns 0 unless
// the client has made no progress for 3 s.
func (d *StallDetector) StalledInputBytes(m *Memory, now time.Time) int {
	if d.readTimer.observe(m.progressCount.Load(), now) < stallTimeout || !m.WaitingForClient.Load() {
		return 0
	}
	return m.TotalBytes()
}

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
