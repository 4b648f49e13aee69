package listen

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/coder/websocket"
)

// subprotocols are the supported WebSocket subprotocols, in order of preference.
var subprotocols = []string{"v12.stomp", "v11.stomp", "v10.stomp"}

const (
	// closeTimeout bounds the closing handshake.
	closeTimeout = time.Second
	// maxCloseReasonLen is the maximum length of a close frame's reason, in bytes (RFC 6455, 5.5).
	maxCloseReasonLen = 123
)

// Upgrade completes a WebSocket handshake and returns the connection as a net.Conn, which the caller must close. On
// error, Upgrade has already written the HTTP response.
//
// Read returns the bytes of all incoming messages as one stream. Write sends each STOMP frame as one message: as text
// if the frame is valid UTF-8, and as binary otherwise. Messages larger than maxFrameSize bytes are fragmented; 0 means
// no limit.
func Upgrade(w http.ResponseWriter, r *http.Request, origins Origins, maxFrameSize int) (net.Conn, error) {
	if !origins.IsAllowed(r) {
		return nil, refuseOrigin(w)
	}
	return upgrade(w, r, maxFrameSize, false)
}

// refuseOrigin responds with 403 and returns an error for the log.
func refuseOrigin(w http.ResponseWriter) error {
	http.Error(w, "origin not allowed: see listeners.ws.origins", http.StatusForbidden)
	return errors.New("origin not allowed")
}

// upgrade is Upgrade without the origin check. If isSockJS is true, the messages are SockJS frames.
func upgrade(w http.ResponseWriter, r *http.Request, maxFrameSize int, isSockJS bool) (net.Conn, error) {
	hijackRecorder := &hijacker{ResponseWriter: w}
	ws, err := websocket.Accept(hijackRecorder, r, &websocket.AcceptOptions{
		Subprotocols:       subprotocols,
		InsecureSkipVerify: true, // Turn off the library's origin check; the caller has already checked the origin.
		CompressionMode:    websocket.CompressionDisabled,
	})
	if err != nil {
		return nil, err
	}
	ws.SetReadLimit(-1) // Turn off the limit on WebSocket messages. The STOMP frames in them have their own limits.
	return newWebSocket(ws, hijackRecorder.conn, maxFrameSize, isSockJS), nil
}

// hijacker records the connection that the WebSocket handshake hijacks.
type hijacker struct {
	http.ResponseWriter
	conn net.Conn
}

// Hijack implements http.Hijacker.
func (h *hijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, rw, err := http.NewResponseController(h.ResponseWriter).Hijack()
	h.conn = conn
	return conn, rw, err
}

// webSocket presents a WebSocket as a net.Conn. A separate goroutine reads the messages and passes them to Read through
// a pipe. An expired read deadline therefore fails only the Read call. The WebSocket library itself would close the
// connection after a read timeout.
type webSocket struct {
	ws           *websocket.Conn
	socket       net.Conn // the underlying connection
	maxFrameSize int      // maximum size of an outgoing WebSocket frame in bytes; 0 means no limit
	// pipeWriter and pipeReader are the ends of the pipe that carries incoming data from readLoop to Read.
	pipeWriter, pipeReader net.Conn
	sockJSDecoder          *payloadDecoder // nil for plain STOMP over WebSocket
	wg                     sync.WaitGroup
	closeOnce              sync.Once

	mu             sync.Mutex
	writeDeadline  time.Time            // guarded by mu
	peerCloseFrame websocket.CloseError // guarded by mu; the peer's close frame
	partialFrame   []byte               // an incomplete STOMP frame; used only by Write
}

var _ net.Conn = (*webSocket)(nil)

func newWebSocket(ws *websocket.Conn, raw net.Conn, maxFrameSize int, isSockJS bool) *webSocket {
	c := &webSocket{ws: ws, socket: raw, maxFrameSize: maxFrameSize}
	c.pipeWriter, c.pipeReader = net.Pipe()
	if isSockJS {
		c.startSockJS()
	} else {
		c.wg.Go(c.readLoop)
	}
	return c
}

// readLoop copies incoming messages into the pipe until the connection is closed.
func (c *webSocket) readLoop() {
	defer c.pipeWriter.Close() // Closing a pipe never fails.
	buf := make([]byte, 4<<10)
	for {
		if err := c.forwardMessage(buf); err != nil {
			c.mu.Lock()
			// Record the peer's close frame if err contains one. Otherwise peerCloseFrame stays zero.
			errors.As(err, &c.peerCloseFrame)
			c.mu.Unlock()
			return
		}
	}
}

// forwardMessage copies the next message into the pipe.
func (c *webSocket) forwardMessage(buf []byte) error {
	_, message, err := c.ws.Reader(context.Background())
	if err != nil {
		return err
	}
	if c.sockJSDecoder != nil {
		return c.forwardSockJSMessage(message)
	}
	_, err = io.CopyBuffer(onlyWriter{c.pipeWriter}, onlyReader{message}, buf)
	return err
}

// onlyReader and onlyWriter hide the WriteTo and ReadFrom methods of the values that they wrap. io.CopyBuffer would
// otherwise call those methods and ignore the buffer that it is given.
type (
	onlyReader struct{ io.Reader }
	onlyWriter struct{ io.Writer }
)

// Read implements net.Conn. It returns io.EOF when the peer is gone, with or without a closing handshake.
func (c *webSocket) Read(p []byte) (int, error) {
	n, err := c.pipeReader.Read(p)
	if errors.Is(err, io.ErrClosedPipe) {
		err = net.ErrClosed
	}
	return n, err
}

// Write implements net.Conn. It buffers an incomplete STOMP frame until the rest arrives. It must not be called
// concurrently.
func (c *webSocket) Write(p []byte) (int, error) {
	c.partialFrame = append(c.partialFrame, p...)
	unsentBytes := c.partialFrame
	for len(unsentBytes) > 0 {
		n := firstFrameLen(unsentBytes)
		if n == 0 {
			break
		}
		if err := c.writeFrame(unsentBytes[:n]); err != nil {
			return 0, err
		}
		unsentBytes = unsentBytes[n:]
	}
	c.partialFrame = append(c.partialFrame[:0], unsentBytes...)
	if len(c.partialFrame) == 0 && cap(c.partialFrame) > 64<<10 {
		c.partialFrame = nil
	}
	return len(p), nil
}

func (c *webSocket) writeFrame(frame []byte) error {
	ctx, cancel := c.writeContext()
	defer cancel()
	var err error
	switch {
	case c.sockJSDecoder != nil:
		err = c.writeSockJSMessage(ctx, frame)
	case utf8.Valid(frame):
		err = c.writeMessage(ctx, websocket.MessageText, frame)
	default:
		err = c.writeMessage(ctx, websocket.MessageBinary, frame)
	}
	if err != nil && ctx.Err() != nil {
		return os.ErrDeadlineExceeded
	}
	return err
}

// writeMessage sends one message, in fragments if it is larger than maxFrameSize. A fragment boundary may fall inside a
// UTF-8 character (RFC 6455, 5.6).
func (c *webSocket) writeMessage(ctx context.Context, messageType websocket.MessageType, data []byte) error {
	if c.maxFrameSize == 0 || len(data) <= c.maxFrameSize {
		return c.ws.Write(ctx, messageType, data)
	}
	w, err := c.ws.Writer(ctx, messageType)
	if err != nil {
		return err
	}
	for fragment := range slices.Chunk(data, c.maxFrameSize) {
		if _, err := w.Write(fragment); err != nil {
			return err
		}
	}
	return w.Close()
}

func (c *webSocket) writeContext() (context.Context, context.CancelFunc) {
	c.mu.Lock()
	deadline := c.writeDeadline
	c.mu.Unlock()
	if deadline.IsZero() {
		return context.WithCancel(context.Background())
	}
	return context.WithDeadline(context.Background(), deadline)
}

// PeerCloseReason returns the code and the reason of the peer's close frame. The code is 0 if the peer sent none.
func (c *webSocket) PeerCloseReason() (code int, reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return int(c.peerCloseFrame.Code), c.peerCloseFrame.Reason
}

// SendCloseFrame sends a close frame with the given code and reason, truncating the reason to fit. Read keeps working.
func (c *webSocket) SendCloseFrame(code int, reason string) {
	for len(reason) > maxCloseReasonLen || !utf8.ValidString(reason) {
		reason = reason[:min(len(reason), maxCloseReasonLen+1)-1]
	}
	c.startClose(websocket.StatusCode(code), reason)
}

// startClose starts the closing handshake, at most once. It does not wait for the peer.
func (c *webSocket) startClose(code websocket.StatusCode, reason string) {
	c.closeOnce.Do(func() {
		c.wg.Go(func() {
			if c.sockJSDecoder != nil {
				c.writeControlFrame(closeFrame(int(code), reason))
			}
			// ws.Close blocks until the peer responds, the socket is closed, or the WebSocket library times out.
			_ = c.ws.Close(code, reason)
		})
	})
}

// Close implements net.Conn. It waits up to a second for the peer to complete the closing handshake.
func (c *webSocket) Close() error {
	c.startClose(websocket.StatusNormalClosure, "")
	goroutinesDone := make(chan struct{})
	go func() {
		defer close(goroutinesDone)
		c.wg.Wait()
	}()
	pipeDrained := make(chan struct{})
	go func() { // Discard incoming data. The session no longer reads it, so readLoop would block on the pipe.
		defer close(pipeDrained)
		_ = c.pipeReader.SetReadDeadline(time.Time{})
		_, _ = io.Copy(io.Discard, c.pipeReader) // Returns when the pipe is closed.
	}()
	timer := time.NewTimer(closeTimeout)
	defer timer.Stop()
	select {
	case <-goroutinesDone:
	case <-timer.C:
	}
	err := c.Abort()
	<-goroutinesDone
	_ = c.pipeReader.Close() // Closing a pipe never fails.
	<-pipeDrained
	return err
}

// Abort closes the connection immediately, without the closing handshake. The caller must still call Close.
func (c *webSocket) Abort() error {
	err := Abort(c.socket)
	_ = c.pipeWriter.Close() // Closing a pipe never fails.
	return err
}

// Secure reports whether the WebSocket runs over TLS.
func (c *webSocket) Secure() bool {
	_, ok := c.socket.(*tls.Conn)
	return ok
}

// LocalAddr implements net.Conn.
func (c *webSocket) LocalAddr() net.Addr { return c.socket.LocalAddr() }

// RemoteAddr implements net.Conn.
func (c *webSocket) RemoteAddr() net.Addr { return c.socket.RemoteAddr() }

// NetConn returns the underlying connection. Use it only for socket options.
func (c *webSocket) NetConn() net.Conn { return c.socket }

// SetDeadline implements net.Conn.
func (c *webSocket) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

// SetReadDeadline implements net.Conn. The connection stays usable after a read times out. SetReadDeadline returns nil
// even if the connection is closed, and the next Read then returns an error.
func (c *webSocket) SetReadDeadline(t time.Time) error {
	if err := c.pipeReader.SetReadDeadline(t); !errors.Is(err, io.ErrClosedPipe) {
		return err
	}
	return nil
}

// SetWriteDeadline implements net.Conn. A write that times out closes the connection.
func (c *webSocket) SetWriteDeadline(t time.Time) error {
	c.mu.Lock()
	c.writeDeadline = t
	c.mu.Unlock()
	return nil
}
