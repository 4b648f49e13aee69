package broker

import (
	"net"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// maxWriteBehindBytes holds the acks of about 100,000 messages. Beyond that, a write blocks as on a full socket.
const maxWriteBehindBytes = 8 << 20

// writeBehindConn buffers what the control connection sends to the embedded server.
//
// nats.go holds its lock while it writes, and a write to the pipe waits until the server has read it. On a saturated
// node, all sessions would queue for that lock, and send one ack each in turn. An ack could then wait in its socket
// for longer than the ack wait, and the server would load another queue's block for each one.
type writeBehindConn struct {
	net.Conn
	wg sync.WaitGroup

	mu           sync.Mutex
	stateChanged sync.Cond
	pending      []byte // guarded by mu
	err          error  // guarded by mu
}

// newWriteBehindConn wraps nc and starts a goroutine that writes to it. Close stops that goroutine.
func newWriteBehindConn(nc net.Conn) *writeBehindConn {
	c := &writeBehindConn{Conn: nc}
	c.stateChanged.L = &c.mu
	c.wg.Go(c.writeLoop)
	return c
}

// Write implements net.Conn.
func (c *writeBehindConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.pending) >= maxWriteBehindBytes && c.err == nil {
		c.stateChanged.Wait()
	}
	if c.err != nil {
		return 0, c.err
	}
	c.pending = append(c.pending, p...)
	c.stateChanged.Broadcast()
	return len(p), nil
}

// SetWriteDeadline implements net.Conn, and does nothing. writeLoop has its own deadlines.
func (c *writeBehindConn) SetWriteDeadline(time.Time) error { return nil }

// Close implements net.Conn. It first writes the buffered bytes.
func (c *writeBehindConn) Close() error {
	c.refuseWrites(net.ErrClosed)
	c.wg.Wait()
	return nil
}

// writeLoop closes the underlying connection when it ends, so that the reader notices a failed write.
func (c *writeBehindConn) writeLoop() {
	defer c.Conn.Close()
	for chunk := c.takePending(nil); len(chunk) > 0; chunk = c.takePending(chunk) {
		_ = c.Conn.SetWriteDeadline(time.Now().Add(nats.DefaultFlusherTimeout)) // Write reports a closed pipe.
		if _, err := c.Conn.Write(chunk); err != nil {
			c.refuseWrites(err)
			return
		}
	}
}

// takePending waits for bytes to write, and returns none if the connection is closed. It may reuse written.
func (c *writeBehindConn) takePending(written []byte) (chunk []byte) {
	if cap(written) > writeBufferSize {
		written = nil // The burst is over, or costs little beside this allocation.
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.pending) == 0 && c.err == nil {
		c.stateChanged.Wait()
	}
	chunk, c.pending = c.pending, written[:0]
	c.stateChanged.Broadcast()
	return chunk
}

func (c *writeBehindConn) refuseWrites(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = err
	c.stateChanged.Broadcast()
}
