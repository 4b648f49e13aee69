package listen

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"
)

// maxStreamingResponseBytes is the number of bytes after which a streaming response ends and the client sends a new
// request. The limit is needed because browsers keep the whole response in memory.
const maxStreamingResponseBytes = 128 << 10

// httpTransport describes how a SockJS transport writes frames into an HTTP response.
type httpTransport struct {
	contentType              string
	responsePrelude          string
	framePrefix, frameSuffix string // written around each frame
	// maxResponseSize is the number of bytes after which the response ends. A frame that crosses this limit is still
	// written in full.
	maxResponseSize int
}

// httpTransports maps the last element of a request path to its transport.
var httpTransports = map[string]*httpTransport{
	"xhr":           {"application/javascript; charset=UTF-8", "", "", "\n", 1},
	"xhr_streaming": {"application/javascript; charset=UTF-8", strings.Repeat(heartbeatFrame, 2048) + "\n", "", "\n", maxStreamingResponseBytes},
	"eventsource":   {"text/event-stream; charset=UTF-8", "\r\n", "data: ", "\r\n\r\n", maxStreamingResponseBytes},
}

// frameWriter writes SockJS frames into an HTTP response.
type frameWriter struct {
	w              http.ResponseWriter
	controller     *http.ResponseController
	transport      *httpTransport
	remainingBytes int  // bytes until the response ends
	isMidFrame     bool // a frame is partly written
}

// write writes a chunk, and flushes the response at the end of a frame.
func (fw *frameWriter) write(p frameChunk) error {
	if !fw.isMidFrame {
		_, _ = io.WriteString(fw.w, fw.transport.framePrefix) // If this fails, the next write fails too.
	}
	fw.isMidFrame, fw.remainingBytes = !p.isLast, fw.remainingBytes-len(p.data)
	if _, err := fw.w.Write(p.data); err != nil || !p.isLast {
		return err
	}
	if _, err := io.WriteString(fw.w, fw.transport.frameSuffix); err != nil {
		return err
	}
	if err := fw.controller.Flush(); !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	// The ResponseWriter does not support Flush, so end the response in order to deliver the frame.
	fw.remainingBytes = 0
	return nil
}

func wholeFrameChunk(frame string) frameChunk { return frameChunk{data: []byte(frame), isLast: true} }

// serveReceivingRequest handles a polling or streaming request by writing the session's outgoing frames into the
// response.
func (c *httpSession) serveReceivingRequest(w http.ResponseWriter, r *http.Request, transport *httpTransport) {
	fw := &frameWriter{w: w, controller: http.NewResponseController(w), transport: transport, remainingBytes: transport.maxResponseSize}
	w.Header().Set("Content-Type", transport.contentType)
	w.Header().Set("X-Accel-Buffering", "no") // Disables response buffering in nginx.
	isFirstRequest, refusalFrame := c.attachReceivingRequest(fw.controller)
	_, _ = io.WriteString(w, transport.responsePrelude) // If this fails, the next write fails too.
	if refusalFrame != "" {
		_ = fw.write(wholeFrameChunk(refusalFrame)) // Fails only if the client is gone.
		return
	}
	c.sockets.use(receivingSocket, r)
	keepSession := false
	defer func() { c.detachReceivingRequest(keepSession) }()
	if !isFirstRequest || fw.write(wholeFrameChunk(openFrame)) == nil {
		keepSession = c.streamFrames(r.Context(), fw)
	}
}

// attachReceivingRequest registers a polling or streaming request, whose response will carry the session's frames to
// the client. isFirstRequest reports whether this is the session's first such request.
//
// The request is refused if the session has ended or already has such a request open. refusalFrame is then the SockJS
// close frame to respond with.
func (c *httpSession) attachReceivingRequest(controller *http.ResponseController) (isFirstRequest bool, refusalFrame string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	deadline := time.Now().Add(c.stallTimeout)
	switch {
	case c.hasEnded():
		refusalFrame = c.queuedCloseFrame
	case c.receivingRequest != nil:
		refusalFrame = closeFrame(2010, "Another connection still open")
	default:
		// Clear the write deadline, so that the WriteTimeout of the host application's HTTP server does not cut off a
		// streaming response.
		isFirstRequest, deadline = !c.hadReceivingRequest, time.Time{}
		c.receivingRequest, c.hadReceivingRequest = controller, true
		c.setWaitingForClientLocked(true)
	}
	// The error is ignored, because not every HTTP server supports deadlines.
	_ = controller.SetWriteDeadline(deadline)
	return isFirstRequest, refusalFrame
}

// detachReceivingRequest unregisters the polling or streaming request that attachReceivingRequest registered. It also
// aborts the session unless keepSession is set.
//
// It must run before the response ends. The client sends its next request as soon as it sees that end, and the new
// request would be refused if the old one were still registered.
func (c *httpSession) detachReceivingRequest(keepSession bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// net/http still writes the end of the response after the handler returns. Limit the time for that write.
	_ = c.receivingRequest.SetWriteDeadline(time.Now().Add(c.stallTimeout))
	c.receivingRequest = nil
	if !keepSession {
		c.abortLocked()
	}
	c.setWaitingForClientLocked(keepSession)
}

// streamFrames writes frames until the response reaches its size limit, and reports whether the session continues. A
// canceled request ends the session, because there is no way to know which frames the client received.
func (c *httpSession) streamFrames(ctx context.Context, fw *frameWriter) bool {
	ticker := time.NewTicker(heartbeatInterval)
	defer ticker.Stop()
	for fw.remainingBytes > 0 || fw.isMidFrame {
		c.setWaitingForClient(false)
		heartbeatTicks, closeSignal := ticker.C, c.closeFrameQueued
		if fw.isMidFrame {
			heartbeatTicks, closeSignal = nil, c.sessionEnded
		}
		select {
		case p := <-c.outgoingChunks:
			if !c.writeChunk(fw, p) {
				return false
			}
			encodeBuffers.Put(p.buffer)
			if p.isLast {
				c.frameFlushed <- struct{}{}
			}
		case <-heartbeatTicks:
			if !c.writeChunk(fw, wholeFrameChunk(heartbeatFrame)) {
				return false
			}
		case <-closeSignal:
			if !fw.isMidFrame {
				// Reading queuedCloseFrame needs no lock, because it never changes once it is set.
				c.writeChunk(fw, wholeFrameChunk(c.queuedCloseFrame))
			}
			return false
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// writeChunk writes part of a frame to the response. The session is aborted if the client does not read it within
// stallTimeout. writeChunk returns false if the write failed or the session has ended.
func (c *httpSession) writeChunk(fw *frameWriter, p frameChunk) bool {
	c.setWaitingForClient(true)
	return !c.hasEnded() && fw.write(p) == nil
}

// serveSendingRequest handles an xhr_send request, whose body carries the client's messages. It responds once the
// session has read them.
//
// If the session has ended, serveSendingRequest drops the messages but still responds with success. After an error
// response the client would give up without reading the session's last frames.
func (c *httpSession) serveSendingRequest(w http.ResponseWriter, r *http.Request) {
	controller := http.NewResponseController(w)
	var err error
	select {
	case c.sendRequestSemaphore <- struct{}{}:
		c.sockets.use(sendingSocket, r)
		err = c.forwardBody(r, controller)
		<-c.sendRequestSemaphore
	case <-c.sessionEnded:
	case <-r.Context().Done():
		// The request was canceled, so the data in its body is lost. Abort the session, because later requests would
		// continue the STOMP stream with bytes missing.
		_ = c.Abort()
	}
	c.mu.Lock()
	// The error is ignored, because not every HTTP server supports deadlines.
	_ = controller.SetWriteDeadline(time.Now().Add(c.stallTimeout))
	c.mu.Unlock()
	switch {
	case errors.Is(err, errNoPayload):
		http.Error(w, "Payload expected.", http.StatusInternalServerError)
	case errors.Is(err, errBrokenJSON):
		http.Error(w, "Broken JSON encoding.", http.StatusInternalServerError)
	default:
		// Discard any unread part of the body. The request's read deadline limits how long this can block.
		_, _ = io.Copy(io.Discard, r.Body)
		w.WriteHeader(http.StatusNoContent)
	}
}

// forwardBody decodes the request body and passes the data to the session's Read method through a pipe. The caller must
// hold c.sendRequestSemaphore. The body has no read deadline, because the STOMP session already limits how long a
// frame may take.
func (c *httpSession) forwardBody(r *http.Request, controller *http.ResponseController) error {
	c.mu.Lock()
	if c.hasEnded() {
		c.mu.Unlock()
		return nil
	}
	if !c.hadSendingRequest {
		c.hadSendingRequest, c.tlsState, c.firstSendRequest = true, r.TLS, r.WithContext(r.Context())
		c.firstSendRequest.Body = http.NoBody
	}
	c.sendingRequest = controller
	// The error is ignored, because not every HTTP server supports deadlines.
	_ = controller.SetReadDeadline(time.Time{})
	c.mu.Unlock()

	err := c.decoder.decode(r.Body)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.sendingRequest = nil
	if err != nil {
		// The rest of the request body will be read and discarded. Limit how long that may take.
		_ = controller.SetReadDeadline(time.Now().Add(closeTimeout))
	}
	if errors.Is(err, errBrokenJSON) && c.decoder.wroteOutput {
		// The session has already received the start of the invalid payload, and the rest is lost. Abort the session,
		// because later requests would continue the STOMP stream with bytes missing.
		c.abortLocked()
	}
	return err
}
