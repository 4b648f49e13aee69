package socket

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/memlimit"
)

const (
	// baseBufferSize is the buffer size that a decoder starts with. It does not count against the memory budget.
	baseBufferSize = 4 << 10
	// idleDelay is the time without input after which the decoder releases its buffer. It is short, so that clients
	// that connect at the same time do not all hold a buffer at once.
	idleDelay = 100 * time.Millisecond
	// bufferShrinkDelay replaces idleDelay for a buffer that has grown, which is more expensive to replace.
	bufferShrinkDelay = time.Second
	// closeWatchDelay postpones the read of WatchForClose, so that a short wait needs none.
	closeWatchDelay = 5 * time.Millisecond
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
	idle            idleState

	mu               sync.Mutex
	interrupted      bool // guarded by mu
	isDoneChanClosed bool // guarded by mu
}

// idleState is the state of Reader.WaitForInput and Reader.WatchForClose.
type idleState struct {
	resume     func()
	buffer     [30]byte
	start, end uint8 // buffer[start:end] has been read from the socket, but not returned by Read
	err        error // the error that ended the wait; Read returns it after the bytes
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
	case size <= memlimit.LargeReservationBytes:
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

// WaitForInput returns at once, and calls resume on a new goroutine when Read has something other than heart-beats to
// return. That includes errors, such as the heart-beat timeout. Call it after the decoder has returned frame.ErrIdle.
//
// The new goroutine takes over as the connection's reader, so the caller must not use r afterwards. The purpose is to
// let the caller's goroutine exit, because its stack has grown while it handled frames.
func (r *Reader) WaitForInput(resume func()) {
	r.idle.resume = resume
	go r.waitForInput()
}

// waitForInput and the functions that it calls must have small stack frames. A goroutine keeps its initial stack of 2
// KiB only if it uses about half of that, and new goroutines get a larger stack if the average goroutine uses more.
func (r *Reader) waitForInput() {
	r.readWhileIdle()
	if r.hasOnlyHeartbeats() {
		go r.waitForInput() // Reading may have grown this stack, for example to decrypt.
		return
	}
	r.idle.resume()
}

// readWhileIdle reads from the socket into r.idle.
func (r *Reader) readWhileIdle() {
	defer r.recoverWhileIdle()
	r.idle.start, r.idle.end = 0, 0
	n, err := r.readWithDeadline(r.idle.buffer[:], false)
	r.recordRead(n)
	r.idle.end, r.idle.err = uint8(n), err // n is at most the size of the buffer.
}

// recoverWhileIdle turns a panic of the transport into a read error, which closes only this connection.
func (r *Reader) recoverWhileIdle() {
	if p := recover(); p != nil {
		r.idle.err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
	}
}

// WatchForClose calls onClose, on another goroutine, if the client closes the connection without sending anything but
// heart-beats. Other input ends the watch, and is kept for Read. The caller must call stop before it uses r again.
func (r *Reader) WatchForClose(onClose func()) (stop func()) {
	if r.idle.start < r.idle.end || r.idle.err != nil {
		return func() {}
	}
	_ = r.conn.SetReadDeadline(time.Time{}) // This fails only on a closed socket, which the read reports.
	done := make(chan struct{})
	timer := time.AfterFunc(closeWatchDelay, func() {
		defer close(done)
		defer r.recoverWhileIdle()
		for isWatching := true; isWatching; isWatching = r.hasOnlyHeartbeats() {
			n, err := r.conn.Read(r.idle.buffer[:])
			r.recordRead(n)
			r.idle.start, r.idle.end = 0, uint8(n) // n is at most the size of the buffer.
			if n == 0 && err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
				r.idle.err = err
				onClose()
			}
		}
	})
	return func() {
		if !timer.Stop() {
			_ = r.conn.SetReadDeadline(time.Unix(1, 0)) // A deadline in the past interrupts a blocked read.
			<-done
		}
	}
}

// hasOnlyHeartbeats reports whether readWhileIdle has read nothing but line ends. It returns false if they fill the
// buffer, because the decoder skips a flood of them with fewer reads.
func (r *Reader) hasOnlyHeartbeats() bool {
	input := r.idle.buffer[:r.idle.end]
	if r.idle.err != nil || len(input) == 0 || len(input) == len(r.idle.buffer) {
		return false
	}
	return bytes.Count(input, []byte("\n"))+bytes.Count(input, []byte("\r\n")) == len(input)
}

// Read implements io.Reader. It returns frame.ErrIdle once for each pause in the input.
func (r *Reader) Read(p []byte) (int, error) {
	r.RunBeforeNextRead(nil)
	if r.idle.start < r.idle.end {
		n := copy(p, r.idle.buffer[r.idle.start:r.idle.end])
		r.idle.start += uint8(n) // n is at most the size of the buffer.
		return n, nil
	}
	if r.idle.err != nil {
		return 0, r.idle.err
	}
	n, err := r.readWithDeadline(p, true)
	if !errors.Is(err, frame.ErrIdle) {
		r.recordRead(n)
	}
	return n, err
}

// recordRead ends the current wait for input, and counts n bytes.
func (r *Reader) recordRead(n int) {
	r.waitingSince = time.Time{}
	if r.ConnectDeadline.IsZero() {
		r.deadlineGrace = listen.DeadlineGrace{}
	} else if r.memory.AddBeforeLogin != nil {
		r.memory.AddBeforeLogin(2 * n) // The decoder's buffer grows by doubling.
	}
	r.bytesIn.Add(uint64(n))
	r.memory.recordRead(n, r.FrameComplete)
	r.FrameComplete = false
}

// readWithDeadline reads until input arrives or the deadline passes. If reportsIdle is true, it returns frame.ErrIdle
// when the decoder should release memory.
func (r *Reader) readWithDeadline(p []byte, reportsIdle bool) (int, error) {
	for {
		deadline, isIdleDeadline, err := r.setDeadline(reportsIdle)
		if err != nil {
			return 0, err
		}
		r.memory.WaitingForClient.Store(true)
		n, err := r.conn.Read(p)
		r.memory.WaitingForClient.Store(false)
		switch {
		case n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) || r.IsInterrupted():
			return n, err
		case isIdleDeadline:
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

// setDeadline sets the deadline for the next read. If isIdleDeadline is true, that deadline is not a timeout. It only
// signals that the decoder should release memory.
func (r *Reader) setDeadline(reportsIdle bool) (deadline time.Time, isIdleDeadline bool, err error) {
	deadline, isIdleDeadline = r.nextDeadline(reportsIdle)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.interrupted {
		return deadline, false, os.ErrDeadlineExceeded
	}
	return deadline, isIdleDeadline, r.conn.SetReadDeadline(deadline)
}

// nextDeadline computes the deadline that setDeadline sets. It also sets r.waitingSince, unless a wait is in progress.
func (r *Reader) nextDeadline(reportsIdle bool) (deadline time.Time, isIdleDeadline bool) {
	isNewWait := r.waitingSince.IsZero()
	if isNewWait {
		r.waitingSince = time.Now()
	}
	deadline = r.ConnectDeadline
	if deadline.IsZero() && r.IdleTimeout > 0 {
		deadline = r.waitingSince.Add(r.IdleTimeout)
	}
	delay := idleDelay
	switch {
	case !isNewWait || !reportsIdle:
		return deadline, false
	case r.BufferSize > baseBufferSize:
		delay = bufferShrinkDelay
	case !r.ConnectDeadline.IsZero():
		return deadline, false // The read may include a TLS handshake, which does not survive an expired deadline.
	}
	if idleAt := r.waitingSince.Add(delay); deadline.IsZero() || idleAt.Before(deadline) {
		return idleAt, true
	}
	return deadline, false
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

// RemoteIP returns the IP address of the peer. The result is the zero Addr for a connection without one, such as a
// pipe.
func RemoteIP(nc net.Conn) netip.Addr {
	remote, err := netip.ParseAddrPort(nc.RemoteAddr().String())
	if err != nil {
		return netip.Addr{}
	}
	return remote.Addr()
}
