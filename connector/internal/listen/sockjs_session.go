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

	"github.com/natstomp/natstomp/connector/bufferpool"
	"github.com/natstomp/natstomp/connector/stompws"
)

// closeTimeout is how long a closing session waits for its client.
const closeTimeout = time.Second

// httpSession is a SockJS session on an HTTP transport, presented as a net.Conn. The client sends data in the bodies of
// "sending" requests (xhr_send). It gets data in the responses to "receiving" requests (polling or streaming).
//
// The session has no goroutine and no queue. Read takes data directly from the sending request, and Write blocks until
// the receiving request has written the data. Pending output therefore stays in the caller's write queue, which has its
// own limits.
type httpSession struct {
	// These fields do not change after construction.
	localAddr, remoteAddr net.Addr // taken from the HTTP request that created the session
	// pipeWriter and pipeReader are the ends of the pipe that carries the client's data from its HTTP requests to Read.
	pipeWriter, pipeReader net.Conn
	// sendRequestSemaphore lets only one HTTP request at a time forward the client's data.
	sendRequestSemaphore chan struct{}
	// outgoingChunks passes encoded output from Write to the HTTP request whose response delivers it to the client.
	outgoingChunks   chan frameChunk
	frameFlushed     chan struct{} // signals to Write that its frame has been flushed to the client
	closeFrameQueued chan struct{} // closed once the SockJS close frame has been queued in queuedCloseFrame
	sessionEnded     chan struct{} // closed when the session has ended and transfers no more data
	markEnded        func()        // closes the sessionEnded channel; safe to call more than once
	onClose          func()        // tells the SockJS server that the session is closed; runs only once

	// decoder decodes the client's request bodies. A request must hold sendRequestSemaphore to use it.
	decoder      payloadDecoder
	partialFrame []byte // an incomplete STOMP frame; used only by WriteBuffers
	sockets      sessionSockets

	mu                  sync.Mutex
	receivingRequest    *http.ResponseController // guarded by mu; the open polling or streaming request, or nil
	sendingRequest      *http.ResponseController // guarded by mu; the xhr_send request being read, or nil
	hadReceivingRequest bool                     // guarded by mu
	hadSendingRequest   bool                     // guarded by mu
	firstSendRequest    *http.Request            // guarded by mu; the first xhr_send request; see TakeFirstSendRequest
	tlsState            *tls.ConnectionState     // guarded by mu; TLS state of the first xhr_send request
	queuedCloseFrame    string                   // guarded by mu; the SockJS close frame to send, or ""
	stallTimeout        time.Duration            // guarded by mu
	stallDeadline       time.Time                // guarded by mu; when to stop waiting for the client, or zero
	stallTimer          *time.Timer              // guarded by mu; calls handleStallTimer at stallDeadline
	deadlineGrace       DeadlineGrace            // guarded by mu
	endedByStall        bool                     // guarded by mu; true if aborted because the client stopped reading
}

// frameChunk is a part of an encoded SockJS frame.
type frameChunk struct {
	data   []byte
	isLast bool
	buffer *encodeBuffer // holds data, or is nil; the receiver of the chunk returns it to encodeBuffers
}

var _ net.Conn = (*httpSession)(nil)

func newHTTPSession(r *http.Request, stallTimeout time.Duration, onClose func()) *httpSession {
	// The host application's listener may not use IP addresses. Parsing then fails, and clientAddr stays zero.
	clientAddr, _ := netip.ParseAddrPort(r.RemoteAddr)
	c := &httpSession{
		localAddr: &net.TCPAddr{}, remoteAddr: net.TCPAddrFromAddrPort(clientAddr), stallTimeout: stallTimeout, onClose: sync.OnceFunc(onClose),
		sendRequestSemaphore: make(chan struct{}, 1), outgoingChunks: make(chan frameChunk), frameFlushed: make(chan struct{}, 1),
		closeFrameQueued: make(chan struct{}), sessionEnded: make(chan struct{}),
	}
	if localAddr, ok := r.Context().Value(http.LocalAddrContextKey).(net.Addr); ok {
		c.localAddr = localAddr
	}
	c.markEnded = sync.OnceFunc(func() { close(c.sessionEnded) })
	c.pipeWriter, c.pipeReader = net.Pipe()
	c.decoder.out = c.pipeWriter
	return c
}

// Read implements net.Conn. It returns io.EOF when the session has ended, for whatever reason.
func (c *httpSession) Read(p []byte) (int, error) { return c.pipeReader.Read(p) }

// Write implements net.Conn. See WriteBuffers.
func (c *httpSession) Write(p []byte) (int, error) {
	if err := c.WriteBuffers(net.Buffers{p}); err != nil {
		return 0, err
	}
	return len(p), nil
}

// WriteBuffers blocks until the complete STOMP frames in buffers are written to a socket, as one SockJS frame. It keeps
// an incomplete frame until the rest arrives. If the client stops reading for stallTimeout, WriteBuffers returns
// os.ErrDeadlineExceeded. It must not be called concurrently.
func (c *httpSession) WriteBuffers(buffers net.Buffers) error {
	buf := bufferpool.Get()
	defer bufferpool.Put(buf)
	data := append(*buf, c.partialFrame...)
	for _, p := range buffers {
		data = append(data, p...)
	}
	*buf = data
	completeFramesLen := 0
	for n := 1; n > 0 && completeFramesLen < len(data); completeFramesLen += n {
		n = stompws.FirstFrameLen(data[completeFramesLen:])
	}
	c.partialFrame = append([]byte(nil), data[completeFramesLen:]...)
	if completeFramesLen == 0 {
		return nil
	}
	return encodeMessages(data[:completeFramesLen], stompws.FirstFrameLen(data), c.sendChunk)
}

// sendChunk passes a chunk to the HTTP request that writes the session's output to the client. For the last chunk of a
// frame, sendChunk also waits until the frame has been flushed.
func (c *httpSession) sendChunk(data []byte, isLast bool) error {
	buf := encodeBuffers.Get().(*encodeBuffer)
	select {
	case c.outgoingChunks <- frameChunk{append(buf[:0], data...), isLast, buf}:
		if !isLast {
			return nil
		}
	case <-c.sessionEnded:
	}
	select {
	case <-c.frameFlushed:
		return nil
	case <-c.sessionEnded:
	}
	select {
	// The session has ended. If the frame was flushed just before that, the write still counts as successful.
	case <-c.frameFlushed:
		return nil
	default:
	}
	if c.hasStalled() {
		return os.ErrDeadlineExceeded
	}
	return net.ErrClosed
}

// setWaitingForClient starts or stops stallTimer, which aborts the session of an unresponsive client. The timer runs
// while the session waits for the client to read a response, or to send its next polling or streaming request.
func (c *httpSession) setWaitingForClient(isWaiting bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.setWaitingForClientLocked(isWaiting)
}

// setWaitingForClientLocked is setWaitingForClient for a caller that holds c.mu.
func (c *httpSession) setWaitingForClientLocked(isWaiting bool) {
	c.stallDeadline, c.deadlineGrace = time.Time{}, DeadlineGrace{}
	if c.stallTimer != nil {
		c.stallTimer.Stop()
	}
	if isWaiting && !c.hasEnded() {
		c.stallDeadline, c.stallTimer = time.Now().Add(c.stallTimeout), time.AfterFunc(c.stallTimeout, c.handleStallTimer)
	}
}

// handleStallTimer aborts the session if the client has made no progress by stallDeadline. It first extends the
// deadline to make up for any pause of this process (see DeadlineGrace).
func (c *httpSession) handleStallTimer() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stallDeadline.IsZero() || time.Now().Before(c.stallDeadline) {
		return // The client made progress just as the timer fired.
	}
	if extension := c.deadlineGrace.Extension(c.stallDeadline); extension > 0 {
		c.stallDeadline = time.Now().Add(extension)
		c.stallTimer.Reset(extension)
		return
	}
	c.endedByStall = c.receivingRequest != nil
	c.abortLocked()
}

func (c *httpSession) shortenStallTimeout(timeout time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stallTimeout > timeout {
		c.stallTimeout = timeout
		c.setWaitingForClientLocked(!c.stallDeadline.IsZero())
	}
}

func (c *httpSession) hasStalled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.endedByStall
}

func (c *httpSession) hasEnded() bool {
	select {
	case <-c.sessionEnded:
		return true
	default:
		return false
	}
}

// SendCloseFrame queues a close frame with the given code and reason. Read keeps working until the frame has been sent.
func (c *httpSession) SendCloseFrame(code int, reason string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queueCloseFrame(code, reason)
}

// queueCloseFrame sets the close frame, unless it is already set. The caller holds c.mu.
func (c *httpSession) queueCloseFrame(code int, reason string) {
	if c.queuedCloseFrame == "" {
		c.queuedCloseFrame = closeFrame(code, reason)
		close(c.closeFrameQueued)
	}
}

// Close implements net.Conn. It waits up to a second for the client to fetch the close frame.
func (c *httpSession) Close() error {
	// A request may be blocked writing the client's data to the pipe. Read is not called after Close, so close the pipe
	// to unblock that request.
	_ = c.pipeWriter.Close()
	c.mu.Lock()
	// Wait for the client to fetch the close frame in two cases. Either the client has a polling or streaming request
	// open now. Or it had one earlier, and this call is the first to queue a close frame.
	shouldWaitForClient := c.hadReceivingRequest && c.queuedCloseFrame == ""
	shouldWaitForClient = shouldWaitForClient || c.receivingRequest != nil
	c.queueCloseFrame(closeCodeNormal, "")
	c.mu.Unlock()
	if shouldWaitForClient {
		select {
		case <-c.sessionEnded:
		case <-time.After(closeTimeout):
		}
	}
	defer c.onClose()
	defer c.sockets.setLoggedIn(false)
	// Call TakeFirstSendRequest only to release the HTTP request that the session stores. The server remembers a closed
	// session for a few seconds, which would keep that request in memory.
	_ = TakeFirstSendRequest(c)
	return c.Abort()
}

// Abort ends the session immediately. The caller must still call Close.
func (c *httpSession) Abort() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.abortLocked()
	return nil
}

// abortLocked is Abort for a caller that holds c.mu. It interrupts HTTP requests that are blocked on their sockets, if
// the HTTP server supports deadlines.
//
// A request in which the client is sending data gets closeTimeout to finish. If that request failed, the client would
// give up without reading the session's last frames.
func (c *httpSession) abortLocked() {
	if c.hasEnded() {
		return
	}
	c.queueCloseFrame(closeCodeProtocolError, "Connection interrupted")
	c.markEnded()
	_ = c.pipeWriter.Close() // Closing a pipe never fails.
	if c.receivingRequest != nil && !c.stallDeadline.IsZero() {
		_ = c.receivingRequest.SetWriteDeadline(time.Now())
	}
	if c.sendingRequest != nil {
		_ = c.sendingRequest.SetReadDeadline(time.Now().Add(closeTimeout))
	}
	c.setWaitingForClientLocked(false)
}

// LocalAddr implements net.Conn.
func (c *httpSession) LocalAddr() net.Addr { return c.localAddr }

// RemoteAddr implements net.Conn.
func (c *httpSession) RemoteAddr() net.Addr { return c.remoteAddr }

// SetDeadline implements net.Conn. It affects only reads.
func (c *httpSession) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

// SetReadDeadline implements net.Conn. It returns nil even if the session has ended, and the next Read then returns
// io.EOF.
func (c *httpSession) SetReadDeadline(t time.Time) error {
	if err := c.pipeReader.SetReadDeadline(t); !errors.Is(err, io.ErrClosedPipe) {
		return err
	}
	return nil
}

// SetWriteDeadline implements net.Conn, but always returns os.ErrNoDeadline. Writes need no deadline, because the
// session is aborted if the client stops reading for stallTimeout.
func (c *httpSession) SetWriteDeadline(time.Time) error { return os.ErrNoDeadline }
