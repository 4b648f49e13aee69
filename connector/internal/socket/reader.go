package socket

import (
	"errors"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/pressure"
)

const (
	// baseBufferSize is the buffer size that a decoder always has. It does not count against the memory budget.
	baseBufferSize = 4 << 10
	// bufferShrinkDelay is the time without input after which the decoder frees its spare buffer capacity.
	bufferShrinkDelay = time.Second
)

// Reader reads from a client's socket and enforces the connect timeout and the heart-beat timeout. Only Interrupt,
// IsInterrupted and MarkDone may be called from other goroutines than the connection's reader.
type Reader struct {
	conn    net.Conn
	bytesIn *atomic.Uint64
	memory  *Memory
	Done    chan struct{} // closed when the connection stops reading

	// Owned by the reader goroutine.
	ConnectDeadline time.Time     // the deadline for CONNECT; zero afterwards
	IdleTimeout     time.Duration // the maximum time without input; 0 means no limit
	BufferSize      int           // the size of the decoder's buffer in bytes
	waitingSince    time.Time     // when the current wait for input began; zero if there is none
	FrameComplete   bool          // a frame was completed since the last read
	deadlineGrace   listen.DeadlineGrace
	postponed       func() // see RunBeforeNextRead; nil if there is none

	mu               sync.Mutex
	interrupted      bool // guarded by mu
	isDoneChanClosed bool // guarded by mu
}

var _ frame.MemoryLimiter = (*Reader)(nil)

// NewReader returns a reader for nc. The reader adds the number of bytes read to bytesIn. It accounts for large frames
// in the given Memory. The deadline is the time limit for CONNECT, and applies until the caller clears
// Reader.ConnectDeadline.
func NewReader(nc net.Conn, bytesIn *atomic.Uint64, memory *Memory, deadline time.Time) Reader {
	return Reader{conn: nc, bytesIn: bytesIn, memory: memory, ConnectDeadline: deadline, Done: make(chan struct{})}
}

// Reserve implements frame.MemoryLimiter. It charges the decoder's buffer to the memory budget, and may wait for room.
// The size parameter is the buffer's size in bytes, and frameSize is how many of those bytes the current frame needs.
func (r *Reader) Reserve(size, frameSize int) error {
	r.BufferSize = size
	switch {
	case frameSize == 0:
		frameSize = min(size, baseBufferSize+r.memory.incompleteFrameBytes())
	case size <= pressure.LargeReservationBytes:
		frameSize = size
	}
	return r.memory.reserveFrame(frameSize-baseBufferSize, r.Done)
}

// RunBeforeNextRead postpones f until the frames that have already been read are handled. If another function is still
// postponed, that one runs now. f may be nil.
func (r *Reader) RunBeforeNextRead(f func()) {
	if r.postponed != nil {
		r.postponed()
	}
	r.postponed = f
}

// Read implements io.Reader.
func (r *Reader) Read(p []byte) (int, error) {
	r.RunBeforeNextRead(nil)
	n, err := r.readWithDeadline(p)
	if errors.Is(err, frame.ErrIdle) {
		return 0, err
	}
	r.waitingSince = time.Time{}
	if r.ConnectDeadline.IsZero() {
		r.deadlineGrace = listen.DeadlineGrace{}
	} else if r.memory.AddBeforeLogin != nil {
		r.memory.AddBeforeLogin(2 * n) // The decoder's buffer grows by doubling.
	}
	r.bytesIn.Add(uint64(n))
	r.memory.recordRead(n, r.FrameComplete)
	r.FrameComplete = false
	return n, err
}

// readWithDeadline reads until input arrives or the deadline passes. It returns frame.ErrIdle when the decoder should
// shrink its buffer.
func (r *Reader) readWithDeadline(p []byte) (int, error) {
	for {
		deadline, isBufferShrinkDeadline, err := r.setDeadline()
		if err != nil {
			return 0, err
		}
		r.memory.WaitingForClient.Store(true)
		n, err := r.conn.Read(p)
		r.memory.WaitingForClient.Store(false)
		switch {
		case n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) || r.IsInterrupted():
			return n, err
		case isBufferShrinkDeadline:
			return 0, frame.ErrIdle
		case !r.extendDeadline(deadline):
			return 0, err
		}
	}
}

// extendDeadline is called when a read deadline has passed. It gives the client more time, in case the cause was a
// suspension of this process. It returns false if the client has already had its extra time.
func (r *Reader) extendDeadline(deadline time.Time) bool {
	extension := r.deadlineGrace.Extension(deadline)
	newDeadline := time.Now().Add(extension)
	if r.ConnectDeadline.IsZero() {
		r.waitingSince = newDeadline.Add(-r.IdleTimeout)
	} else {
		r.ConnectDeadline = newDeadline
	}
	return extension > 0
}

// setDeadline sets the deadline for the next read. If isBufferShrinkDeadline is true, that deadline is not a timeout.
// It only signals that the decoder should shrink its buffer.
func (r *Reader) setDeadline() (deadline time.Time, isBufferShrinkDeadline bool, err error) {
	now := time.Now()
	isNewWait := r.waitingSince.IsZero()
	if isNewWait {
		r.waitingSince = now
	}
	deadline = r.ConnectDeadline
	if deadline.IsZero() && r.IdleTimeout > 0 {
		deadline = r.waitingSince.Add(r.IdleTimeout)
	}
	shrinkBufferAt := now.Add(bufferShrinkDelay)
	if isNewWait && r.BufferSize > baseBufferSize && (deadline.IsZero() || shrinkBufferAt.Before(deadline)) {
		isBufferShrinkDeadline, deadline = true, shrinkBufferAt
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.interrupted {
		return deadline, false, os.ErrDeadlineExceeded
	}
	return deadline, isBufferShrinkDeadline, r.conn.SetReadDeadline(deadline)
}

// Interrupt makes the current read and all later reads fail.
func (r *Reader) Interrupt() {
	r.MarkDone()
	r.mu.Lock()
	r.interrupted = true
	_ = r.conn.SetReadDeadline(time.Unix(1, 0)) // A deadline in the past interrupts a blocked read.
	r.mu.Unlock()
}

// MarkDone closes Done, which cancels any wait for memory. It may be called more than once.
func (r *Reader) MarkDone() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isDoneChanClosed {
		r.isDoneChanClosed = true
		close(r.Done)
	}
}

// IsInterrupted reports whether Interrupt has been called.
func (r *Reader) IsInterrupted() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.interrupted
}
