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
	// smallBuffer is what a decoder always has.
	smallBuffer = 4 << 10
	// idleAfter is how long a client sends nothing until the decoder gives back what it took for more.
	idleAfter = time.Second
)

// Reader reads from the socket under the deadline that the session's state asks for.
type Reader struct {
	conn       net.Conn
	octets     *atomic.Uint64
	unfinished *Memory
	Done       chan struct{} // closed when nothing more will be read

	// Owned by the reader goroutine.
	Deadline      time.Time     // an absolute deadline, until CONNECT
	IdleTimeout   time.Duration // the longest silence, 0: none
	BufferSize    int           // octets that the decoder has for what is read
	since         time.Time     // when the wait for the client began; zero: it does not wait
	FrameComplete bool          // a frame was whole since the last read
	extra         listen.Overtime

	mu      sync.Mutex
	stopped bool // guarded by mu
	ended   bool // guarded by mu; over is closed
}

var _ frame.Memory = (*Reader)(nil)

// Take implements frame.Memory. What a frame does not need, the decoder gives back when the client is idle.
func (r *Reader) Take(size, frame int) error {
	r.BufferSize = size
	switch {
	case frame == 0:
		frame = min(size, smallBuffer+r.unfinished.incoming())
	case size <= pressure.Large:
		frame = size
	}
	return r.unfinished.take(frame-smallBuffer, r.Done)
}

// Read implements io.Reader.
func (r *Reader) Read(p []byte) (int, error) {
	n, err := r.await(p)
	if errors.Is(err, frame.ErrIdle) {
		return 0, err
	}
	r.since = time.Time{}
	if r.Deadline.IsZero() {
		r.extra = listen.Overtime{}
	}
	r.octets.Add(uint64(n))
	r.unfinished.came(n, r.FrameComplete)
	r.FrameComplete = false
	return n, err
}

// await reads once the client has sent something, or its time is over.
func (r *Reader) await(p []byte) (int, error) {
	for {
		deadline, brief, err := r.arm()
		if err != nil {
			return 0, err
		}
		r.unfinished.WaitingForClient.Store(true)
		n, err := r.conn.Read(p)
		r.unfinished.WaitingForClient.Store(false)
		switch {
		case n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) || r.IsInterrupted():
			return n, err
		case brief:
			return 0, frame.ErrIdle
		case !r.extend(deadline):
			return 0, err
		}
	}
}

// extend waits once more for a client whose deadline has passed. false: it has had its time.
func (r *Reader) extend(deadline time.Time) bool {
	extra := r.extra.After(deadline)
	until := time.Now().Add(extra)
	if r.Deadline.IsZero() {
		r.since = until.Add(-r.IdleTimeout)
	} else {
		r.Deadline = until
	}
	return extra > 0
}

// arm sets the deadline of a read. brief: it is only that after which the decoder gives back memory.
func (r *Reader) arm() (deadline time.Time, brief bool, err error) {
	now := time.Now()
	first := r.since.IsZero()
	if first {
		r.since = now
	}
	deadline = r.Deadline
	if deadline.IsZero() && r.IdleTimeout > 0 {
		deadline = r.since.Add(r.IdleTimeout)
	}
	if idle := now.Add(idleAfter); first && r.BufferSize > smallBuffer && (deadline.IsZero() || idle.Before(deadline)) {
		brief, deadline = true, idle
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped {
		return deadline, false, os.ErrDeadlineExceeded
	}
	return deadline, brief, r.conn.SetReadDeadline(deadline)
}

// Interrupt ends the read that is under way and all further ones.
func (r *Reader) Interrupt() {
	r.MarkDone()
	r.mu.Lock()
	r.stopped = true
	_ = r.conn.SetReadDeadline(time.Unix(1, 0)) // Fails only on a closed socket.
	r.mu.Unlock()
}

// MarkDone lets a read that waits for memory go on.
func (r *Reader) MarkDone() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ended {
		r.ended = true
		close(r.Done)
	}
}

func (r *Reader) IsInterrupted() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stopped
}

// NewReader returns a reader for nc that adds the bytes it reads to bytesIn and charges large frames to memory. Reads
// fail after deadline until the caller clears Deadline.
func NewReader(nc net.Conn, bytesIn *atomic.Uint64, memory *Memory, deadline time.Time) Reader {
	return Reader{conn: nc, octets: bytesIn, unfinished: memory, Deadline: deadline, Done: make(chan struct{})}
}
