package listen

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"
)

// streamSize is after how many octets a streaming answer ends, and the client asks again: browsers keep all of one in memory.
const streamSize = 128 << 10

// receiver is how a transport writes frames into the answer to a request.
type receiver struct {
	contentType   string
	prelude       string
	before, after string // each frame
	size          int    // the answer ends with the frame that reaches it
}

// receivers are the transports by the last part of their paths.
var receivers = map[string]*receiver{
	"xhr":           {"application/javascript; charset=UTF-8", "", "", "\n", 1},
	"xhr_streaming": {"application/javascript; charset=UTF-8", strings.Repeat(beatFrame, 2048) + "\n", "", "\n", streamSize},
	"eventsource":   {"text/event-stream; charset=UTF-8", "\r\n", "data: ", "\r\n\r\n", streamSize},
}

// response is the answer to a request that receives.
type response struct {
	w       http.ResponseWriter
	control *http.ResponseController
	kind    *receiver
	left    int  // octets until it ends
	within  bool // a frame is begun
}

// write writes a piece, and flushes at the end of a frame.
func (a *response) write(p piece) error {
	if !a.within {
		_, _ = io.WriteString(a.w, a.kind.before) // The next write fails too.
	}
	a.within, a.left = !p.last, a.left-len(p.data)
	if _, err := a.w.Write(p.data); err != nil || !p.last {
		return err
	}
	if _, err := io.WriteString(a.w, a.kind.after); err != nil {
		return err
	}
	if err := a.control.Flush(); !errors.Is(err, http.ErrNotSupported) {
		return err
	}
	a.left = 0 // Behind such middleware only its end sends an answer.
	return nil
}

func wholeFrame(frame string) piece { return piece{[]byte(frame), true} }

// serveReceive answers a request with what is written to the session.
func (c *httpSession) serveReceive(w http.ResponseWriter, r *http.Request, kind *receiver) {
	a := &response{w: w, control: http.NewResponseController(w), kind: kind, left: kind.size}
	w.Header().Set("Content-Type", kind.contentType)
	w.Header().Set("X-Accel-Buffering", "no") // For nginx.
	first, refusal := c.attach(a.control)
	_, _ = io.WriteString(w, kind.prelude) // The next write fails too.
	if refusal != "" {
		_ = a.write(wholeFrame(refusal)) // The client is gone.
		return
	}
	goesOn := false
	defer func() { c.detach(goesOn) }()
	if !first || a.write(wholeFrame(openFrame)) == nil {
		goesOn = c.carry(r.Context(), a)
	}
}

// attach makes a request the one that receives, or returns the frame that refuses it.
func (c *httpSession) attach(control *http.ResponseController) (first bool, refusal string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	deadline := time.Now().Add(c.stall)
	switch {
	case c.over():
		refusal = c.last
	case c.receiver != nil:
		refusal = closeFrame(2010, "Another connection still open")
	default:
		first, deadline = !c.opened, time.Time{} // The WriteTimeout of a host program is not meant for a stream.
		c.receiver, c.opened = control, true
		c.arm(true)
	}
	_ = control.SetWriteDeadline(deadline) // Not every server can.
	return first, refusal
}

// detach undoes attach, before the client sees the end of the answer.
func (c *httpSession) detach(goesOn bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	_ = c.receiver.SetWriteDeadline(time.Now().Add(c.stall)) // For that end.
	c.receiver = nil
	if !goesOn {
		c.abort()
	}
	c.arm(goesOn)
}

// carry writes frames until the answer is long enough. false: the session ends, also with a request that was given up, since nobody
// knows what of its answer has arrived.
func (c *httpSession) carry(ctx context.Context, a *response) bool {
	beat := time.NewTicker(beatInterval)
	defer beat.Stop()
	for a.left > 0 || a.within {
		c.expect(false)
		beats, closing := beat.C, c.closing
		if a.within {
			beats, closing = nil, c.ended
		}
		select {
		case p := <-c.pieces:
			if !c.put(a, p) {
				return false
			}
			if p.last {
				c.flushed <- struct{}{}
			}
		case <-beats:
			if !c.put(a, wholeFrame(beatFrame)) {
				return false
			}
		case <-closing:
			if !a.within {
				c.put(a, wholeFrame(c.last)) // It does not change any more.
			}
			return false
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// put writes a piece, for which the client has its time. false: it did not take it, or the session was over.
func (c *httpSession) put(a *response, p piece) bool {
	c.expect(true)
	return !c.over() && a.write(p) == nil
}

// serveSend passes on the messages of a request, and answers when the session has read them. What comes for one that has ended is
// dropped as on a socket: after a failure the client would not read its last frames.
func (c *httpSession) serveSend(w http.ResponseWriter, r *http.Request) {
	control := http.NewResponseController(w)
	var err error
	select {
	case c.sending <- struct{}{}:
		err = c.take(r, control)
		<-c.sending
	case <-c.ended:
	case <-r.Context().Done():
		_ = c.Abort() // Nothing may follow what is missing.
	}
	c.mu.Lock()
	_ = control.SetWriteDeadline(time.Now().Add(c.stall)) // Not every server can.
	c.mu.Unlock()
	switch {
	case errors.Is(err, errNoPayload):
		http.Error(w, "Payload expected.", http.StatusInternalServerError)
	case errors.Is(err, errBrokenJSON):
		http.Error(w, "Broken JSON encoding.", http.StatusInternalServerError)
	default:
		_, _ = io.Copy(io.Discard, r.Body) // Ends at the deadline.
		w.WriteHeader(http.StatusNoContent)
	}
}

// take passes on the body of the request whose turn it is. That has as long as the session gives a frame.
func (c *httpSession) take(r *http.Request, control *http.ResponseController) error {
	c.mu.Lock()
	if c.over() {
		c.mu.Unlock()
		return nil
	}
	if !c.heard {
		c.heard, c.tls, c.request = true, r.TLS, r.WithContext(r.Context())
		c.request.Body = http.NoBody
	}
	c.sender = control
	_ = control.SetReadDeadline(time.Time{}) // Not every server can.
	c.mu.Unlock()

	err := c.in.unquote(r.Body)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.sender = nil
	if err != nil {
		_ = control.SetReadDeadline(time.Now().Add(closeTime)) // For the rest of the body.
	}
	if errors.Is(err, errBrokenJSON) && c.in.passed {
		c.abort() // Nothing may follow what is missing.
	}
	return err
}
