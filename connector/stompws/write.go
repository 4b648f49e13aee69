package stompws

import (
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/gobwas/ws"

	"github.com/natstomp/natstomp/connector/bufferpool"
)

const (
	// maxWriteBytes is the size at which the output is written without waiting for the end of the caller's data. It is
	// larger than a full burst of a session's writer with its framing.
	maxWriteBytes = 384 << 10
	// maxQueuedPongBytes limits the queued pongs, in case a peer sends pings faster than it reads.
	maxQueuedPongBytes = 1 << 10
	// queuedWriteTimeout replaces the caller's write deadline while queued frames are written.
	queuedWriteTimeout = 5 * time.Second
)

// Write implements net.Conn. See WriteBuffers.
func (c *Conn) Write(p []byte) (int, error) {
	if err := c.WriteBuffers(net.Buffers{p}); err != nil {
		return 0, err
	}
	return len(p), nil
}

// WriteBuffers sends each STOMP frame and each heart-beat in buffers as one message: as text if it is valid UTF-8, and
// as binary otherwise. Up to 384 KiB of messages take one write to the socket. Frames must have the form that
// FirstFrameLen describes. They may span buffers, and an incomplete frame at the end waits for the next call.
//
// WriteBuffers neither modifies nor retains buffers. It returns net.ErrClosed once the closing handshake has started.
// After an error it is unknown how much was sent, and all later calls fail.
func (c *Conn) WriteBuffers(buffers net.Buffers) error {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	out := bufferpool.Get()
	defer bufferpool.Put(out)
	c.mu.Lock()
	isClosing := c.isClosing
	if !isClosing {
		*out = c.takeQueuedFrames(*out)
	}
	c.mu.Unlock()
	if isClosing {
		return net.ErrClosed
	}
	for _, data := range buffers {
		if !c.isByteStream {
			c.addMessages(out, data)
		} else if len(data) > 0 {
			c.addFragments(out, ws.OpBinary, data, true)
		}
	}
	c.flush(out)
	return c.writeErr
}

// addMessages adds a message to out for each STOMP frame that data completes. The caller holds c.writeMu.
func (c *Conn) addMessages(out *[]byte, data []byte) {
	if c.partialFrame != nil {
		*c.partialFrame = append(*c.partialFrame, data...)
		data = *c.partialFrame
	}
	for len(data) > 0 {
		n := FirstFrameLen(data)
		if n == 0 {
			break
		}
		switch frame := data[:n]; {
		case c.codec != nil:
			c.addEncodedMessage(out, frame)
		case utf8.Valid(frame):
			c.addFragments(out, ws.OpText, frame, true)
		default:
			c.addFragments(out, ws.OpBinary, frame, true)
		}
		data = data[n:]
	}
	switch {
	case len(data) > 0:
		if c.partialFrame == nil {
			c.partialFrame = bufferpool.Get()
		}
		*c.partialFrame = append((*c.partialFrame)[:0], data...)
	case c.partialFrame != nil:
		bufferpool.Put(c.partialFrame)
		c.partialFrame = nil
	}
}

// addEncodedMessage adds the message that the Codec makes of a STOMP frame. The caller holds c.writeMu.
func (c *Conn) addEncodedMessage(out *[]byte, frame []byte) {
	op := ws.OpText
	c.writeErr = c.codec.Encode(frame, func(part []byte, isLast bool) error {
		c.addFragments(out, op, part, isLast)
		op = ws.OpContinuation
		return c.writeErr
	})
}

// addFragments adds a part of a message to out, in WebSocket frames of at most maxFrameSize bytes. A fragment may end
// inside a UTF-8 character (RFC 6455, 5.6). The caller holds c.writeMu.
func (c *Conn) addFragments(out *[]byte, op ws.OpCode, part []byte, isLast bool) {
	for c.maxFrameSize > 0 && len(part) > c.maxFrameSize {
		c.addFrame(out, op, part[:c.maxFrameSize], false)
		op, part = ws.OpContinuation, part[c.maxFrameSize:]
	}
	c.addFrame(out, op, part, isLast)
}

// addFrame adds one WebSocket frame to out, and flushes out if it is full. The caller holds c.writeMu.
func (c *Conn) addFrame(out *[]byte, op ws.OpCode, payload []byte, isLast bool) {
	if len(payload) >= maxWriteBytes && c.side.ServerSide() { // A second write costs less than copying this much.
		*out = appendHeader(*out, ws.Header{Fin: isLast, OpCode: op, Length: int64(len(payload))})
		c.flush(out)
		c.writeSocket(payload)
		return
	}
	*out = c.appendFrame(*out, op, payload, isLast)
	if len(*out) >= maxWriteBytes {
		c.flush(out)
	}
}

// appendFrame appends one WebSocket frame to dst. A client masks the payload (RFC 6455, 5.3).
func (c *Conn) appendFrame(dst []byte, op ws.OpCode, payload []byte, isLast bool) []byte {
	h := ws.Header{Fin: isLast, OpCode: op, Length: int64(len(payload)), Masked: c.side.ClientSide()}
	if h.Masked {
		h.Mask = ws.NewMask()
	}
	dst = append(appendHeader(dst, h), payload...)
	if h.Masked {
		ws.Cipher(dst[len(dst)-len(payload):], h.Mask, 0)
	}
	return dst
}

// appendHeader appends the header of a WebSocket frame to dst.
func appendHeader(dst []byte, h ws.Header) []byte {
	dst = slices.Grow(dst, ws.MaxHeaderSize)
	// The library encodes the header in the buffer that it is given, which is the spare capacity of dst. It fails only
	// if that buffer is too small.
	_ = ws.WriteHeaderBuffer(io.Discard, h, dst[len(dst):])
	return dst[:len(dst)+ws.HeaderSize(h)]
}

// flush writes out to the socket and empties it. The caller holds c.writeMu.
func (c *Conn) flush(out *[]byte) {
	c.writeSocket(*out)
	*out = (*out)[:0]
}

// writeSocket writes p, unless a write has failed before and may have left a frame incomplete. It stores its error in
// c.writeErr. The caller holds c.writeMu.
func (c *Conn) writeSocket(p []byte) {
	if c.writeErr == nil && len(p) > 0 {
		_, c.writeErr = c.socket.Write(p)
	}
}

// QueueText sends a short text message that bypasses the Codec and is never fragmented. It does not block; the message
// precedes those of later writes. It returns false and sends nothing once the closing handshake has started.
func (c *Conn) QueueText(message string) bool { return c.queue(ws.OpText, []byte(message)) }

// queue sends a frame in the background. It returns false if the close frame has been queued before.
func (c *Conn) queue(op ws.OpCode, payload []byte) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isClosing {
		return false
	}
	c.isClosing = op == ws.OpClose
	if op == ws.OpPong {
		if len(c.queuedPongs) >= maxQueuedPongBytes {
			c.queuedPongs = c.queuedPongs[:0] // It is enough to respond to the latest ping (RFC 6455, 5.5.3).
		}
		c.queuedPongs = c.appendFrame(c.queuedPongs, op, payload, true)
	} else {
		c.queuedFrames = c.appendFrame(c.queuedFrames, op, payload, true)
	}
	if !c.isFlushScheduled {
		c.isFlushScheduled = true
		c.flushers.Go(c.writeQueuedFrames)
	}
	return true
}

// takeQueuedFrames moves the queued frames to dst. The caller holds c.writeMu and c.mu.
func (c *Conn) takeQueuedFrames(dst []byte) []byte {
	dst = append(append(dst, c.queuedPongs...), c.queuedFrames...)
	c.queuedPongs, c.queuedFrames = nil, nil
	return dst
}

// writeQueuedFrames writes the queued frames. At most two goroutines run it: one that writes, and one that waits for
// c.writeMu.
func (c *Conn) writeQueuedFrames() {
	c.writeMu.Lock()
	defer c.writeMu.Unlock()
	c.mu.Lock()
	frames := c.takeQueuedFrames(nil)
	c.isFlushScheduled = false
	hasDeadline := !c.writeDeadline.IsZero()
	if hasDeadline { // The deadline was meant for the caller's last write, and may have passed long ago.
		_ = c.socket.SetWriteDeadline(time.Now().Add(queuedWriteTimeout))
	}
	c.mu.Unlock()
	c.writeSocket(frames)
	if errors.Is(c.writeErr, os.ErrDeadlineExceeded) {
		_ = c.Abort() // The error has no caller to go to, so end the connection.
	}
	if hasDeadline {
		c.mu.Lock()
		_ = c.socket.SetWriteDeadline(c.writeDeadline)
		c.mu.Unlock()
	}
}
