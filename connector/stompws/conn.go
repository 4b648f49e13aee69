package stompws

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/gobwas/ws"
)

const (
	// closeTimeout bounds the closing handshake.
	closeTimeout = time.Second
	// maxCloseReasonLen is the maximum length of a close frame's reason, in bytes (RFC 6455, 5.5).
	maxCloseReasonLen = 123
)

// Conn is a WebSocket connection that carries STOMP frames. It is safe for concurrent use.
type Conn struct {
	// These fields do not change after construction.
	socket       net.Conn
	side         ws.State // ws.StateServerSide or ws.StateClientSide
	maxFrameSize int      // see Options.MaxFrameSize
	codec        Codec    // see Options.Codec
	isByteStream bool     // see Options.IsByteStream

	isClosed atomic.Bool    // Close has been called
	flushers sync.WaitGroup // the goroutines that write queued frames

	readMu sync.Mutex
	in     input // guarded by readMu

	writeMu      sync.Mutex // held while the socket is written; acquired before mu
	partialFrame *[]byte    // guarded by writeMu; a pooled buffer with an incomplete STOMP frame, or nil
	writeErr     error      // guarded by writeMu; the error of the write that failed

	// mu guards the fields below. It is never held during a read or a write.
	mu               sync.Mutex
	queuedPongs      []byte // encoded pongs that wait to be written
	queuedFrames     []byte // other encoded frames that wait to be written
	isFlushScheduled bool   // a goroutine is about to take the queued frames
	isClosing        bool   // the close frame has been queued, so nothing more may be sent
	writeDeadline    time.Time
	peerCloseCode    ws.StatusCode
	peerCloseReason  string
}

var _ net.Conn = (*Conn)(nil)

// Options configures a server's connection. The zero value is valid.
type Options struct {
	// MaxFrameSize is the maximum payload of an outgoing WebSocket data frame in bytes. A larger message is fragmented.
	// 0 means no limit.
	MaxFrameSize int
	// Codec translates the messages. If it is nil, they contain plain STOMP.
	Codec Codec
	// IsByteStream is for a protocol other than STOMP. Writes then become binary messages with arbitrary boundaries.
	IsByteStream bool
}

// Codec translates between STOMP and the messages of a protocol that runs on top of WebSocket, such as SockJS. Decode
// and Encode may run at the same time, but neither is called concurrently with itself.
type Codec interface {
	// Decode appends the STOMP bytes in the next part of an incoming message to dst. isLast is true for the last part,
	// which may be empty. An error ends the connection with close code 1007, and its text becomes the reason.
	Decode(dst, part []byte, isLast bool) ([]byte, error)
	// Encode converts one STOMP frame into one text message, which it passes to emit in one or more parts.
	Encode(frame []byte, emit func(part []byte, isLast bool) error) error
}

// newConn returns the connection for a socket whose handshake is complete. handshakeReader, which may be nil, holds the
// bytes that were read along with the handshake. The connection copies them, so that the reader can be freed.
func newConn(socket net.Conn, handshakeReader *bufio.Reader, side ws.State, opts Options) *Conn {
	c := &Conn{socket: socket, side: side, maxFrameSize: opts.MaxFrameSize, codec: opts.Codec, isByteStream: opts.IsByteStream}
	if handshakeReader != nil && handshakeReader.Buffered() > 0 {
		early, _ := handshakeReader.Peek(handshakeReader.Buffered()) // Cannot fail, because the bytes are buffered.
		c.in.early = bytes.Clone(early)
	}
	return c
}

// PeerCloseReason returns the code and the reason of the peer's close frame. The code is 0 if no close frame has
// arrived, and 1005 if the frame had no code.
func (c *Conn) PeerCloseReason() (code int, reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return int(c.peerCloseCode), c.peerCloseReason
}

// SendCloseFrame starts the closing handshake with the given code and reason, truncating the reason to fit. It does
// nothing if the handshake has already started, and it does not block. Read keeps working, but Write fails afterwards.
func (c *Conn) SendCloseFrame(code int, reason string) {
	for len(reason) > maxCloseReasonLen || !utf8.ValidString(reason) {
		reason = reason[:min(len(reason), maxCloseReasonLen+1)-1]
	}
	c.queue(ws.OpClose, ws.NewCloseFrameBody(ws.StatusCode(code), reason))
}

// Close implements net.Conn. It waits up to a second for the peer to complete the closing handshake, and then closes
// the socket. It may be called more than once, and always returns nil.
func (c *Conn) Close() error {
	c.isClosed.Store(true)
	c.SendCloseFrame(int(ws.StatusNormalClosure), "")
	abortTimer := time.AfterFunc(closeTimeout, func() { _ = c.Abort() })
	defer abortTimer.Stop()
	c.flushers.Wait()
	c.discardInput()
	_ = c.socket.Close() // Fails only if the socket is already closed, or if the peer is gone and gets no TLS alert.
	return nil
}

// discardInput reads until the peer has sent its close frame or has closed the socket. Closing a socket with unread
// input sends a TCP reset, which could keep the peer from reading our last frames.
func (c *Conn) discardInput() {
	_ = c.socket.SetReadDeadline(time.Time{})
	c.readMu.Lock()
	defer c.readMu.Unlock()
	buf := make([]byte, 1<<10)
	for err := error(nil); err == nil; {
		_, err = c.read(buf)
	}
	if !c.in.isInvalid {
		return
	}
	// The input cannot be parsed any more, so the peer's close frame would go unnoticed. Get the peer to close the
	// socket instead.
	if halfCloser, ok := c.socket.(interface{ CloseWrite() error }); ok {
		_ = halfCloser.CloseWrite() // Fails only if the peer is gone.
	}
	_, _ = io.Copy(io.Discard, c.socket)
}

// Abort closes the socket immediately, without the closing handshake. The caller must still call Close.
func (c *Conn) Abort() error { return AbortSocket(c.socket) }

// AbortSocket closes a plain or TLS socket immediately. It bypasses tls.Conn.Close, which would first send a TLS alert
// and block for up to 5 s if the peer is not reading. A socket that is already closed is not an error.
func AbortSocket(socket net.Conn) error {
	if tlsConn, ok := socket.(*tls.Conn); ok {
		socket = tlsConn.NetConn()
	}
	if err := socket.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// Secure reports whether the WebSocket runs over TLS.
func (c *Conn) Secure() bool {
	_, ok := c.socket.(*tls.Conn)
	return ok
}

// NetConn returns the underlying connection. Do not read from it or write to it.
func (c *Conn) NetConn() net.Conn { return c.socket }

// LocalAddr implements net.Conn.
func (c *Conn) LocalAddr() net.Addr { return c.socket.LocalAddr() }

// RemoteAddr implements net.Conn.
func (c *Conn) RemoteAddr() net.Addr { return c.socket.RemoteAddr() }

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetReadDeadline implements net.Conn. The connection stays usable after a read times out, even in the middle of a
// frame. SetReadDeadline returns nil even if the connection is closed, and the next Read then returns an error.
func (c *Conn) SetReadDeadline(t time.Time) error {
	_ = c.socket.SetReadDeadline(t)
	return nil
}

// SetWriteDeadline implements net.Conn. After a write has timed out, all later writes fail too. SetWriteDeadline
// returns nil even if the connection is closed, and the next Write then returns an error.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writeDeadline = t
	_ = c.socket.SetWriteDeadline(t)
	return nil
}
