package socket

import (
	"net"
	"time"

	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/quota"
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

// StallDetector finds out whether a client holds memory without making progress. The zero value is ready to use. It is
// not safe for concurrent use.
type StallDetector struct {
	writeTimer          stallTimer // how long the client has not read any output
	readTimer           stallTimer // how long the client has not sent any data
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

// StalledOutputBytes returns out.PendingBytes if the client of nc has stopped reading, and otherwise 0. It returns 0
// for a client that is behind only on stored messages, which is normal for a busy worker.
//
// With quota.ReasonLongPause, a client also counts as stopped if it is slow, or if many bytes are still waiting for
// its acks.
func (d *StallDetector) StalledOutputBytes(nc net.Conn, now time.Time, reason quota.ShedReason, out Output) int {
	if out.PendingBytes-out.PulledBytes < minOutboxBytesToClose {
		return 0
	}
	isStalled := d.writeTimer.observe(out.BytesWritten-uint64(listen.UnackedTCPBytes(nc)), now) >= stallTimeout
	switch reason {
	case quota.ReasonNearLimit:
		isStalled = isStalled || out.PendingBytes >= urgentBacklogBytes && !out.HasPulls &&
			now.Sub(out.LastWrite) >= urgentStallTimeout
	case quota.ReasonLongPause:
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
	if d.readTimer.observe(m.ProgressCount.Load(), now) < stallTimeout || !m.WaitingForClient.Load() {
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
