package listen

import (
	"bufio"
	"errors"
	"io"
	"strconv"
	"strings"
	"sync"
	"unicode/utf16"
	"unicode/utf8"
)

var (
	// errNoPayload means that the client sent an empty payload.
	errNoPayload = errors.New("payload expected")
	// errBrokenJSON means that the payload is neither a JSON string nor an array of strings.
	errBrokenJSON = errors.New("broken JSON")
)

// payloadDecoder decodes the JSON strings in a SockJS payload as a stream. Unlike encoding/json, it never holds a whole
// string in memory. Payloads therefore need no size limit of their own; the limits on STOMP frames are enough. It is
// not safe for concurrent use.
type payloadDecoder struct {
	out         io.Writer
	wroteOutput bool // whether any of the current payload has been written to out
	// highSurrogate is the first half of a UTF-16 surrogate pair whose second half has not arrived yet, or 0. It is
	// kept between payloads, because clients may split a pair across messages.
	highSurrogate rune
}

// Write implements io.Writer. It writes the decoded bytes p to d.out and sets d.wroteOutput. If the payload later turns
// out to be invalid, that flag shows that a part of the payload has already been passed on. Write is called only by the
// bufio.Writer that the decode method uses.
func (d *payloadDecoder) Write(p []byte) (int, error) {
	d.wroteOutput = true
	return d.out.Write(p)
}

// payloadBuffers is a pool of I/O buffers for payloadDecoder.decode. With the pool, an idle session holds no buffers.
var payloadBuffers = sync.Pool{New: func() any { return bufio.NewReadWriter(bufio.NewReader(nil), bufio.NewWriter(nil)) }}

// decode reads one payload to its end and writes the decoded bytes to d.out. It returns errNoPayload for an empty
// payload, and errBrokenJSON for an invalid or truncated one. Any other error comes from d.out.
func (d *payloadDecoder) decode(payload io.Reader) error {
	buf := payloadBuffers.Get().(*bufio.ReadWriter)
	buf.Reader.Reset(payload)
	buf.Writer.Reset(d)
	defer func() {
		buf.Reader.Reset(nil)
		buf.Writer.Reset(nil)
		payloadBuffers.Put(buf)
	}()
	d.wroteOutput = false
	firstByte, err := nextNonSpace(buf)
	switch {
	case errors.Is(err, io.EOF):
		return errNoPayload
	case firstByte == '"':
		err = d.decodeString(buf)
	case firstByte == '[':
		err = d.decodeArray(buf)
	default:
		err = errBrokenJSON
	}
	if err != nil {
		return err
	}
	if _, err := nextNonSpace(buf); !errors.Is(err, io.EOF) {
		return errBrokenJSON
	}
	return buf.Flush()
}

// nextNonSpace returns the next byte that is not white space, or 0 and an error.
func nextNonSpace(buf *bufio.ReadWriter) (byte, error) {
	for {
		if c, err := buf.ReadByte(); c != ' ' && c != '\t' && c != '\r' && c != '\n' {
			return c, err
		}
	}
}

// decodeArray decodes an array of strings after its opening bracket.
func (d *payloadDecoder) decodeArray(buf *bufio.ReadWriter) error {
	for isFirstElement := true; ; isFirstElement = false {
		// The error needs no check. After a read error c is 0, which the code below rejects as broken JSON.
		c, _ := nextNonSpace(buf)
		if c == ']' {
			return nil
		}
		if !isFirstElement {
			if c != ',' {
				return errBrokenJSON
			}
			c, _ = nextNonSpace(buf)
		}
		if c != '"' {
			return errBrokenJSON
		}
		if err := d.decodeString(buf); err != nil {
			return err
		}
	}
}

// decodeString decodes a string after its opening quote.
func (d *payloadDecoder) decodeString(buf *bufio.ReadWriter) error {
	for {
		r, _, err := buf.ReadRune()
		switch {
		case err != nil, r < ' ':
			return errBrokenJSON
		case r == '"':
			return nil
		case r == '\\':
			if r, err = decodeEscape(buf); err != nil {
				return errBrokenJSON
			}
		}
		if err := d.writeRune(buf, r); err != nil {
			return err
		}
	}
}

// decodeEscape decodes an escape sequence after its backslash (RFC 8259, 7).
func decodeEscape(buf *bufio.ReadWriter) (rune, error) {
	// The error needs no check. After a read error c is 0, which the code below rejects as an invalid escape.
	c, _ := buf.ReadByte()
	if i := strings.IndexByte(`"\/bfnrt`, c); i >= 0 {
		return rune("\"\\/\b\f\n\r\t"[i]), nil
	}
	digits, err := buf.Peek(4)
	if c != 'u' || err != nil {
		return 0, errBrokenJSON
	}
	n, err := strconv.ParseUint(string(digits), 16, 16)
	_, _ = buf.Discard(len(digits)) // Discard cannot fail, because Peek has buffered these bytes.
	return rune(n), err
}

// writeRune writes r to buf as UTF-8. It combines the two halves of a UTF-16 surrogate pair into one character, and
// replaces an unpaired half with U+FFFD. A browser makes the same replacement when it computes content-length, so that
// header stays correct.
func (d *payloadDecoder) writeRune(buf *bufio.ReadWriter, r rune) error {
	if highSurrogate := d.highSurrogate; highSurrogate != 0 {
		d.highSurrogate = 0
		combinedRune := utf16.DecodeRune(highSurrogate, r)
		if _, err := buf.WriteRune(combinedRune); err != nil || combinedRune != utf8.RuneError {
			return err
		}
	}
	if 0xd800 <= r && r < 0xdc00 {
		d.highSurrogate = r
		return nil
	}
	_, err := buf.WriteRune(r)
	return err
}
