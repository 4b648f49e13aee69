package listen

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"time"

	"github.com/coder/websocket"
)

// httpSession is a session of SockJS without WebSocket, as a net.Conn. It has no goroutine and no queue: Read takes from the request that
// sends, Write waits for the one that receives. So what waits for a client is in the outbox of its connection, under the limits of that.
type httpSession struct {
	// Immutable.
	here, there   net.Addr      // of the first request
	local, remote net.Conn      // incoming octets: requests write into local, Read reads from remote
	sending       chan struct{} // has a token while a request sends
	pieces        chan piece    // from Write to the request that receives
	flushed       chan struct{} // from that to Write: a frame has left
	closing       chan struct{} // closed when last is set
	ended         chan struct{} // closed when nothing more is carried
	end           func()        // closes it
	closed        func()        // tells the SockJS

	in      unquoter // owned by who has the token of sending
	partial []byte   // owned by the writer: a frame whose end is not written yet

	mu       sync.Mutex
	receiver *http.ResponseController // guarded by mu; of the request that receives, nil: there is none
	sender   *http.ResponseController // guarded by mu; of the one that sends
	opened   bool                     // guarded by mu; there was a receiver
	heard    bool                     // guarded by mu; there was a sender
	request  *http.Request            // guarded by mu; of the first sender, until it is taken
	tls      *tls.ConnectionState     // guarded by mu; of the same
	last     string                   // guarded by mu; the close frame
	stall    time.Duration            // guarded by mu
	due      time.Time                // guarded by mu; until when the client is waited for, zero: it is not
	timer    *time.Timer              // guarded by mu; calls overdue then
	extra    Overtime                 // guarded by mu
	stalled  bool                     // guarded by mu; the session has ended because a receiver accepted nothing
}

// piece is a part of a frame.
type piece struct {
	data []byte
	last bool
}

var _ net.Conn = (*httpSession)(nil)

func newHTTPSession(r *http.Request, stall time.Duration, closed func()) *httpSession {
	from, _ := netip.ParseAddrPort(r.RemoteAddr) // Not valid for a listener of the program without addresses.
	c := &httpSession{
		here: &net.TCPAddr{}, there: net.TCPAddrFromAddrPort(from), stall: stall, closed: sync.OnceFunc(closed),
		sending: make(chan struct{}, 1), pieces: make(chan piece), flushed: make(chan struct{}, 1),
		closing: make(chan struct{}), ended: make(chan struct{}),
	}
	if here, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok {
		c.here = here
	}
	c.end = sync.OnceFunc(func() { close(c.ended) })
	c.local, c.remote = net.Pipe()
	c.in.to = c.local
	return c
}

// Read implements net.Conn. The end of the session, however it came, is io.EOF.
func (c *httpSession) Read(p []byte) (int, error) { return c.remote.Read(p) }

// Write implements net.Conn. It is for one goroutine at a time, and returns when the frames are in a socket. One that p does not
// end is kept until it ends. The error of a stall is os.ErrDeadlineExceeded.
func (c *httpSession) Write(p []byte) (int, error) {
	all, whole := p, 0
	if len(c.partial) > 0 {
		c.partial = append(c.partial, p...)
		all = c.partial
	}
	for n := 1; n > 0 && whole < len(all); whole += n {
		n = frameEnd(all[whole:])
	}
	c.partial = nil
	if whole > 0 {
		if err := quote(all[:whole], c.hand); err != nil {
			return 0, err
		}
	}
	c.partial = append(c.partial, all[whole:]...)
	return len(p), nil
}

// hand passes a piece to the request that receives.
func (c *httpSession) hand(data []byte, last bool) error {
	select {
	case c.pieces <- piece{data, last}:
		if !last {
			return nil
		}
	case <-c.ended:
	}
	select {
	case <-c.flushed:
		return nil
	case <-c.ended:
	}
	select {
	case <-c.flushed: // The client has left as soon as it had that.
		return nil
	default:
	}
	if c.hasStalled() {
		return os.ErrDeadlineExceeded
	}
	return net.ErrClosed
}

// expect begins or ends a wait for the client: to come with a request that receives, or to accept what is written to that.
func (c *httpSession) expect(waits bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.arm(waits)
}

// arm is expect for who holds c.mu.
func (c *httpSession) arm(waits bool) {
	c.due, c.extra = time.Time{}, Overtime{}
	if c.timer != nil {
		c.timer.Stop()
	}
	if waits && !c.over() {
		c.due, c.timer = time.Now().Add(c.stall), time.AfterFunc(c.stall, c.overdue)
	}
}

// overdue ends the session of a client that has had its time.
func (c *httpSession) overdue() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.due.IsZero() || time.Now().Before(c.due) {
		return // It has just come.
	}
	if more := c.extra.After(c.due); more > 0 {
		c.due = time.Now().Add(more)
		c.timer.Reset(more)
		return
	}
	c.stalled = c.receiver != nil
	c.abort()
}

func (c *httpSession) hasten(stall time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stall > stall {
		c.stall = stall
		c.arm(!c.due.IsZero())
	}
}

func (c *httpSession) hasStalled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stalled
}

func (c *httpSession) over() bool {
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

// CloseReason has the client told of the end, with the code and the text. Read goes on until it has been.
func (c *httpSession) CloseReason(code int, text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closeWith(code, text)
}

// closeWith sets the close frame, unless there is one. c.mu is held.
func (c *httpSession) closeWith(code int, text string) {
	if c.last == "" {
		c.last = closeFrame(code, text)
		close(c.closing)
	}
}

// Close implements net.Conn: it waits up to a second for the client to fetch the close frame.
func (c *httpSession) Close() error {
	_ = c.local.Close() // Who sends must not wait for a session that reads no more.
	c.mu.Lock()
	waits := c.opened && c.last == "" // After CloseReason it has had its time, unless it is being told right now.
	waits = waits || c.receiver != nil
	c.closeWith(int(websocket.StatusNormalClosure), "")
	c.mu.Unlock()
	if waits {
		select {
		case <-c.ended:
		case <-time.After(closeTime):
		}
	}
	defer c.closed()
	_ = TakeRequest(c) // What is remembered of a session is small.
	return c.Abort()
}

// Abort ends the session at once. Close must follow all the same.
func (c *httpSession) Abort() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.abort()
	return nil
}

// abort is Abort for who holds c.mu. Requests that wait for their sockets are interrupted, where their server can do that; one
// that sends a little later, since its client would not read its last frames after a failure.
func (c *httpSession) abort() {
	if c.over() {
		return
	}
	c.closeWith(int(websocket.StatusProtocolError), "Connection interrupted")
	c.end()
	_ = c.local.Close() // A pipe's close does not fail.
	if c.receiver != nil && !c.due.IsZero() {
		_ = c.receiver.SetWriteDeadline(time.Now())
	}
	if c.sender != nil {
		_ = c.sender.SetReadDeadline(time.Now().Add(closeTime))
	}
	c.arm(false)
}

// LocalAddr implements net.Conn.
func (c *httpSession) LocalAddr() net.Addr { return c.here }

// RemoteAddr implements net.Conn.
func (c *httpSession) RemoteAddr() net.Addr { return c.there }

// SetDeadline implements net.Conn, for reads.
func (c *httpSession) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

// SetReadDeadline implements net.Conn. That the session has ended is for Read to say.
func (c *httpSession) SetReadDeadline(t time.Time) error {
	if err := c.remote.SetReadDeadline(t); !errors.Is(err, io.ErrClosedPipe) {
		return err
	}
	return nil
}

// SetWriteDeadline implements net.Conn. Writes have none: Stalls is true.
func (c *httpSession) SetWriteDeadline(time.Time) error { return os.ErrNoDeadline }
