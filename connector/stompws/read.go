package stompws

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"

	"github.com/gobwas/ws"

	"github.com/natstomp/natstomp/connector/bufferpool"
)

var (
	errInvalidUTF8       = errors.New("a text message is not valid UTF-8; send binary data in a binary message")
	errShortClosePayload = errors.New("a close frame has an incomplete status code")
)

// input is the state of the incoming byte stream. A read may end at any byte, and the next one continues there.
type input struct {
	early  []byte // bytes that arrived with the handshake and have not been parsed yet
	unread []byte // output of the Codec that did not fit into the caller's buffer

	headerBytes  [ws.MaxHeaderSize]byte // the start of the next frame's header
	headerLen    int                    // the number of bytes in headerBytes
	headerReader bytes.Reader           // passes headerBytes to the library without an allocation
	scratch      [ws.MaxHeaderSize]byte // working memory for the library

	isInFrame      bool      // the header is complete, and the payload is not
	header         ws.Header // the header of the current frame
	payloadRead    int64     // how much of the current frame's payload has arrived
	controlPayload []byte    // the payload of the current control frame so far

	isFragmented bool // a message has begun, and its last frame has not
	isText       bool // the current message is text
	text         utf8Validator

	hasEnded  bool // the peer has sent a close frame, has closed the socket or has violated the protocol
	isInvalid bool // the peer has violated the protocol
}

// Read implements net.Conn. It returns the bytes of all incoming messages as one stream, and responds to pings and
// close frames. Frames without data do not make Read return or extend the deadline. Read accepts a buffer of any size,
// and never allocates memory based on a frame's declared length.
//
// Read returns io.EOF when the peer is gone, with or without a closing handshake. It also returns io.EOF if the peer
// violates the protocol; the peer then gets a close frame with code 1002, or 1007 for invalid text.
func (c *Conn) Read(p []byte) (n int, err error) {
	c.readMu.Lock()
	defer c.readMu.Unlock()
	if !c.isClosed.Load() {
		n, err = c.read(p)
	}
	if c.isClosed.Load() {
		return 0, net.ErrClosed
	}
	return n, err
}

// read is Read for a caller that holds c.readMu. An idle connection blocks here, so keep its stack frame small.
func (c *Conn) read(p []byte) (n int, err error) {
	for n == 0 && len(p) > 0 {
		switch {
		case c.in.unread != nil:
			return takeBytes(p, &c.in.unread), nil
		case c.in.hasEnded:
			return 0, io.EOF
		case err != nil:
			return 0, err
		case c.in.early != nil:
			n = takeBytes(p, &c.in.early)
		default:
			n, err = c.socket.Read(p)
		}
		n = c.unwrap(p, n, err)
	}
	return n, nil
}

// takeBytes moves bytes from *src to dst and returns their number. It sets *src to nil when nothing is left.
func takeBytes(dst []byte, src *[]byte) int {
	n := copy(dst, *src)
	*src = (*src)[n:]
	if len(*src) == 0 {
		*src = nil
	}
	return n
}

// unwrap handles a read from the socket that returned p[:n] and readErr. It replaces the bytes in p with the STOMP
// bytes that they contain, and returns the number of those.
func (c *Conn) unwrap(p []byte, n int, readErr error) int {
	if c.codec == nil {
		n = len(c.parse(p[:0], p[:n])) // The output never overtakes the input, so both can share p.
	} else {
		buf := bufferpool.Get()
		*buf = c.parse(*buf, p[:n])
		n = copy(p, *buf)
		if n < len(*buf) {
			c.in.unread = bytes.Clone((*buf)[n:])
		}
		bufferpool.Put(buf)
	}
	if readErr != nil && !errors.Is(readErr, os.ErrDeadlineExceeded) {
		c.in.hasEnded = true
	}
	return n
}

// parse consumes src, which it modifies, and appends the STOMP bytes in it to dst.
func (c *Conn) parse(dst, src []byte) []byte {
	in := &c.in
	for len(src) > 0 && !in.hasEnded {
		if !in.isInFrame {
			src = c.parseHeader(src)
			if !in.isInFrame {
				break
			}
		}
		part := src[:min(int64(len(src)), in.header.Length-in.payloadRead)]
		src = src[len(part):]
		if in.header.Masked {
			ws.Cipher(part, in.header.Mask, int(in.payloadRead%4))
		}
		in.payloadRead += int64(len(part))
		in.isInFrame = in.payloadRead < in.header.Length
		if !in.header.OpCode.IsControl() {
			dst = c.appendData(dst, part, in.header.Fin && !in.isInFrame)
			continue
		}
		in.controlPayload = append(in.controlPayload, part...)
		if !in.isInFrame {
			c.handleControlFrame(in.header.OpCode, in.controlPayload)
			in.controlPayload = nil
		}
	}
	return dst
}

// parseHeader consumes header bytes from src and returns the rest. If they complete a valid header, it starts the
// frame.
func (c *Conn) parseHeader(src []byte) []byte {
	in := &c.in
	previousLen := in.headerLen
	in.headerLen += copy(in.headerBytes[previousLen:], src)
	in.headerReader.Reset(in.headerBytes[:in.headerLen])
	h, err := ws.ReadHeaderBuffer(&in.headerReader, in.scratch[:])
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil // The header is incomplete, and headerBytes holds all of src.
	}
	if err == nil {
		state := c.side
		if in.isFragmented {
			state = state.Set(ws.StateFragmented)
		}
		err = ws.CheckHeader(h, state)
	}
	if err != nil {
		c.fail(ws.StatusProtocolError, err)
		return nil
	}
	src = src[in.headerLen-in.headerReader.Len()-previousLen:]
	in.header, in.headerLen, in.payloadRead, in.isInFrame = h, 0, 0, true
	if !h.OpCode.IsControl() {
		in.isFragmented = !h.Fin
		if h.OpCode != ws.OpContinuation {
			in.isText = h.OpCode == ws.OpText
		}
	}
	return src
}

// appendData appends the STOMP bytes in the next part of a message to dst. It appends nothing if the part is invalid.
func (c *Conn) appendData(dst, part []byte, isLast bool) []byte {
	// A client accepts any text, because RabbitMQ sends binary bodies in text messages by default.
	if c.in.isText && c.side.ServerSide() && !c.in.text.isValid(part, isLast) {
		c.fail(ws.StatusInvalidFramePayloadData, errInvalidUTF8)
		return dst
	}
	if c.codec == nil {
		return append(dst, part...)
	}
	decoded, err := c.codec.Decode(dst, part, isLast)
	if err != nil {
		c.fail(ws.StatusInvalidFramePayloadData, err)
		return dst
	}
	return decoded
}

// handleControlFrame responds to a ping or a close frame (RFC 6455, 5.5). It ignores a pong.
func (c *Conn) handleControlFrame(op ws.OpCode, payload []byte) {
	if op == ws.OpPing {
		c.queue(ws.OpPong, payload)
	}
	if op != ws.OpClose {
		return
	}
	code, reason := ws.ParseCloseFrameData(payload)
	var err error
	switch len(payload) {
	case 0:
		code = ws.StatusNoStatusRcvd
	case 1:
		err = errShortClosePayload
	default:
		err = ws.CheckCloseFrameData(code, reason)
	}
	switch {
	case errors.Is(err, ws.ErrProtocolInvalidUTF8):
		c.fail(ws.StatusInvalidFramePayloadData, err)
	case err != nil:
		c.fail(ws.StatusProtocolError, err)
	default:
		c.mu.Lock()
		c.peerCloseCode, c.peerCloseReason = code, reason
		c.mu.Unlock()
		c.in.hasEnded = true
		c.queue(ws.OpClose, payload)
	}
}

// fail ends the input because the peer has violated the protocol, and tells the peer why (RFC 6455, 7.1.7).
func (c *Conn) fail(code ws.StatusCode, err error) {
	c.in.hasEnded, c.in.isInvalid = true, true
	c.SendCloseFrame(int(code), err.Error())
}
