package broker

import (
	"net"
	"runtime"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// maxReadAheadBytes limits the unread bytes in a readAheadConn. Beyond that, the server's writes block as on a full
// socket.
const maxReadAheadBytes = 128 << 10

// minUnyieldingReadBytes is the size from which a chunk is worth reading at once.
const minUnyieldingReadBytes = 4 << 10

// readAheadProvider creates in-process connections to the embedded server that buffer the incoming data. A plain
// in-process connection is an unbuffered pipe, to which the server writes 512 bytes at a time. Without the buffer, the
// goroutines that receive messages would wake up for every one or two messages.
type readAheadProvider struct{ srv *server.Server }

// InProcessConn implements nats.InProcessConnProvider.
func (p readAheadProvider) InProcessConn() (net.Conn, error) {
	nc, err := p.srv.InProcessConn()
	if err != nil {
		return nil, err
	}
	return newReadAheadConn(nc), nil
}

// newReadAheadConn wraps nc and starts a goroutine that reads from it into a buffer. Close stops that goroutine and
// waits for it.
func newReadAheadConn(nc net.Conn) net.Conn {
	c := &readAheadConn{Conn: nc}
	c.stateChanged.L = &c.mu
	c.wg.Go(c.readLoop)
	return c
}

type readAheadConn struct {
	net.Conn
	wg            sync.WaitGroup
	writeDeadline time.Time // only accessed by the goroutine that writes, so it needs no lock

	mu           sync.Mutex
	stateChanged sync.Cond
	buf          []byte // guarded by mu
	readOffset   int    // guarded by mu; start of the unread bytes in buf
	err          error  // guarded by mu
}

func (c *readAheadConn) readLoop() {
	chunk := make([]byte, 32<<10)
	for {
		n, err := c.Conn.Read(chunk)
		if !c.appendChunk(chunk[:n], err) {
			return
		}
	}
}

// appendChunk waits for space in the buffer and appends chunk. It returns false if the connection has failed or is
// closed.
func (c *readAheadConn) appendChunk(chunk []byte, err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.buf)-c.readOffset > maxReadAheadBytes && c.err == nil {
		c.stateChanged.Wait()
	}
	if c.readOffset > maxReadAheadBytes || c.readOffset == len(c.buf) {
		c.buf = c.buf[:copy(c.buf, c.buf[c.readOffset:])]
		c.readOffset = 0
	}
	c.buf = append(c.buf, chunk...)
	if c.err == nil {
		c.err = err
	}
	c.stateChanged.Broadcast()
	return c.err == nil
}

// Read implements net.Conn. It returns all buffered data before it returns an error.
func (c *readAheadConn) Read(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.readOffset == len(c.buf) {
		for c.readOffset == len(c.buf) && c.err == nil {
			c.stateChanged.Wait()
		}
		// Let the server's goroutine run and write more, so that this Read returns a larger chunk. On a busy node, a
		// yield takes so long that large messages would arrive more slowly than they are stored.
		if len(c.buf)-c.readOffset < minUnyieldingReadBytes {
			c.mu.Unlock()
			runtime.Gosched()
			c.mu.Lock()
		}
	}
	if c.readOffset == len(c.buf) {
		return 0, c.err
	}
	n := copy(p, c.buf[c.readOffset:])
	c.readOffset += n
	c.stateChanged.Broadcast()
	return n, nil
}

// SetWriteDeadline moves the write deadline forward, never back. nats.go calls it before each write, and the underlying
// pipe creates a timer for each new deadline. To avoid that cost, SetWriteDeadline adds one second to t and ignores the
// calls that the extended deadline already covers.
func (c *readAheadConn) SetWriteDeadline(t time.Time) error {
	if !t.After(c.writeDeadline) {
		return nil
	}
	c.writeDeadline = t.Add(time.Second)
	return c.Conn.SetWriteDeadline(c.writeDeadline)
}

// Close implements net.Conn.
func (c *readAheadConn) Close() error {
	err := c.Conn.Close()
	c.mu.Lock()
	if c.err == nil {
		c.err = net.ErrClosed
	}
	c.stateChanged.Broadcast()
	c.mu.Unlock()
	c.wg.Wait()
	return err
}
