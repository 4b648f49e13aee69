package broker

import (
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/internal/natsfields"
)

// maxReadAheadBytes limits the unread bytes in a readAheadConn. Beyond that, the server's writes block as on a full
// socket.
const maxReadAheadBytes = 128 << 10

// minUnyieldingReadBytes is the size from which a chunk is worth reading at once.
const minUnyieldingReadBytes = 4 << 10

// readAheadProvider creates in-process connections to the embedded server that buffer the incoming data. A plain
// in-process connection is an unbuffered pipe, to which the server writes 512 bytes at a time. Without the buffer, the
// goroutines that receive messages would wake up for every one or two messages.
type readAheadProvider struct {
	srv           *server.Server
	buffersWrites bool // see writeBehindConn
	latest        atomic.Pointer[readAheadConn]
}

// InProcessConn implements nats.InProcessConnProvider.
func (p *readAheadProvider) InProcessConn() (net.Conn, error) {
	nc, err := p.srv.InProcessConn()
	if err != nil {
		return nil, err
	}
	c := newReadAheadConn(nc)
	p.latest.Store(c)
	if p.buffersWrites {
		return newWriteBehindConn(c), nil
	}
	return c, nil
}

// bypassPipe gives the server a bufferWriter for nc, the provider's only connection. The server must be verified.
func (p *readAheadProvider) bypassPipe(nc *nats.Conn) {
	reader := p.latest.Load()
	if id, err := nc.GetClientID(); err == nil && p.latest.Load() == reader { // Otherwise nc has just reconnected.
		natsfields.WrapClientConn(p.srv, id, func(pipe net.Conn) net.Conn { return &bufferWriter{Conn: pipe, reader: reader} })
	}
}

// bufferWriter is the server's end of a readAheadConn. Each write to the pipe costs two goroutine switches, so it
// appends to the reader's buffer itself while that has room. The server makes one write at a time.
type bufferWriter struct {
	net.Conn
	reader        *readAheadConn
	writeDeadline time.Time
	isPipeEmpty   bool // all earlier bytes are in the buffer
}

// Write implements net.Conn.
func (w *bufferWriter) Write(p []byte) (int, error) {
	if w.isPipeEmpty && w.reader.tryAppend(p) {
		return len(p), nil
	}
	w.isPipeEmpty = false
	if err := w.Conn.SetWriteDeadline(w.writeDeadline); err != nil {
		return 0, err
	}
	n, err := w.Conn.Write(p)
	if err == nil {
		_, err = w.Conn.Write(nil) // This waits for the next read, before which readLoop appends p.
		w.isPipeEmpty = err == nil
	}
	return n, err
}

// SetWriteDeadline implements net.Conn, for later writes only. The pipe would create a timer for each deadline.
func (w *bufferWriter) SetWriteDeadline(t time.Time) error {
	w.writeDeadline = t
	return nil
}

// newReadAheadConn wraps nc and starts a goroutine that reads from it into a buffer. Close stops that goroutine and
// waits for it.
func newReadAheadConn(nc net.Conn) *readAheadConn {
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
	c.appendLocked(chunk)
	if c.err == nil {
		c.err = err
	}
	return c.err == nil
}

// tryAppend appends chunk, unless the buffer is full or the connection has ended.
func (c *readAheadConn) tryAppend(chunk []byte) (isAppended bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.buf)-c.readOffset > maxReadAheadBytes || c.err != nil {
		return false
	}
	c.appendLocked(chunk)
	return true
}

func (c *readAheadConn) appendLocked(chunk []byte) {
	if c.readOffset > maxReadAheadBytes || c.readOffset == len(c.buf) {
		c.buf = c.buf[:copy(c.buf, c.buf[c.readOffset:])]
		c.readOffset = 0
	}
	c.buf = append(c.buf, chunk...)
	c.stateChanged.Broadcast()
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
