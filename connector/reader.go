package connector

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

// reader reads from the socket under the deadline that the session's state asks for.
type reader struct {
	conn       net.Conn
	octets     *atomic.Uint64
	unfinished *unfinished
	over       chan struct{} // closed when nothing more will be read

	// Owned by the reader goroutine.
	until   time.Time     // an absolute deadline, until CONNECT
	silence time.Duration // the longest silence, 0: none
	buffer  int           // octets that the decoder has for what is read
	since   time.Time     // when the wait for the client began; zero: it does not wait
	whole   bool          // a frame was whole since the last read
	extra   listen.Overtime

	mu      sync.Mutex
	stopped bool // guarded by mu
	ended   bool // guarded by mu; over is closed
}

var _ frame.Memory = (*reader)(nil)

// Take implements frame.Memory. What a frame does not need, the decoder gives back when the client is idle.
func (r *reader) Take(size, frame int) error {
	r.buffer = size
	switch {
	case frame == 0:
		frame = min(size, smallBuffer+r.unfinished.incoming())
	case size <= pressure.Large:
		frame = size
	}
	return r.unfinished.take(frame-smallBuffer, r.over)
}

// Read implements io.Reader.
func (r *reader) Read(p []byte) (int, error) {
	n, err := r.await(p)
	if errors.Is(err, frame.ErrIdle) {
		return 0, err
	}
	r.since = time.Time{}
	if r.until.IsZero() {
		r.extra = listen.Overtime{}
	}
	r.octets.Add(uint64(n))
	r.unfinished.came(n, r.whole)
	r.whole = false
	return n, err
}

// await reads once the client has sent something, or its time is over.
func (r *reader) await(p []byte) (int, error) {
	for {
		deadline, brief, err := r.arm()
		if err != nil {
			return 0, err
		}
		r.unfinished.waits.Store(true)
		n, err := r.conn.Read(p)
		r.unfinished.waits.Store(false)
		switch {
		case n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) || r.interrupted():
			return n, err
		case brief:
			return 0, frame.ErrIdle
		case !r.extend(deadline):
			return 0, err
		}
	}
}

// extend waits once more for a client whose deadline has passed. false: it has had its time.
func (r *reader) extend(deadline time.Time) bool {
	extra := r.extra.After(deadline)
	until := time.Now().Add(extra)
	if r.until.IsZero() {
		r.since = until.Add(-r.silence)
	} else {
		r.until = until
	}
	return extra > 0
}

// arm sets the deadline of a read. brief: it is only that after which the decoder gives back memory.
func (r *reader) arm() (deadline time.Time, brief bool, err error) {
	now := time.Now()
	first := r.since.IsZero()
	if first {
		r.since = now
	}
	deadline = r.until
	if deadline.IsZero() && r.silence > 0 {
		deadline = r.since.Add(r.silence)
	}
	if idle := now.Add(idleAfter); first && r.buffer > smallBuffer && (deadline.IsZero() || idle.Before(deadline)) {
		brief, deadline = true, idle
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped {
		return deadline, false, os.ErrDeadlineExceeded
	}
	return deadline, brief, r.conn.SetReadDeadline(deadline)
}

// interrupt ends the read that is under way and all further ones.
func (r *reader) interrupt() {
	r.end()
	r.mu.Lock()
	r.stopped = true
	_ = r.conn.SetReadDeadline(time.Unix(1, 0)) // Fails only on a closed socket.
	r.mu.Unlock()
}

// end lets a read that waits for memory go on.
func (r *reader) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.ended {
		r.ended = true
		close(r.over)
	}
}

func (r *reader) interrupted() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.stopped
}
