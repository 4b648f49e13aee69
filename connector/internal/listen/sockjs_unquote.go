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
	// errNoPayload says that a client sent nothing in place of messages.
	errNoPayload = errors.New("payload expected")
	// errBrokenJSON says that it sent neither a list of strings nor a string.
	errBrokenJSON = errors.New("broken JSON")
)

// unquoter passes on the octets of a SockJS client's messages while they come. So a message needs no limit of its own, and no memory
// beside what the limits of STOMP frames allow: encoding/json would hold each string as a whole. It is for one goroutine at a time.
type unquoter struct {
	to     io.Writer
	passed bool // some of the latest payload was passed on
	half   rune // the first of a pair of surrogates, 0: none. Clients cut large frames into messages anywhere.
}

// Write implements io.Writer, for the buffer of a payload.
func (u *unquoter) Write(p []byte) (int, error) {
	u.passed = true
	return u.to.Write(p)
}

// payloads are the buffers of unquote, which idle sessions do without.
var payloads = sync.Pool{New: func() any { return bufio.NewReadWriter(bufio.NewReader(nil), bufio.NewWriter(nil)) }}

// unquote passes on one payload, to its end. The error is errNoPayload, errBrokenJSON, also for one that was cut off, or that of the writer.
func (u *unquoter) unquote(payload io.Reader) error {
	p := payloads.Get().(*bufio.ReadWriter)
	p.Reader.Reset(payload)
	p.Writer.Reset(u)
	defer func() {
		p.Reader.Reset(nil)
		p.Writer.Reset(nil)
		payloads.Put(p)
	}()
	u.passed = false
	first, err := token(p)
	switch {
	case errors.Is(err, io.EOF):
		return errNoPayload
	case first == '"':
		err = u.text(p)
	case first == '[':
		err = u.list(p)
	default:
		err = errBrokenJSON
	}
	if err != nil {
		return err
	}
	if _, err := token(p); !errors.Is(err, io.EOF) {
		return errBrokenJSON
	}
	return p.Flush()
}

// token is the next octet that is no white space; 0 with an error.
func token(p *bufio.ReadWriter) (byte, error) {
	for {
		if c, err := p.ReadByte(); c != ' ' && c != '\t' && c != '\r' && c != '\n' {
			return c, err
		}
	}
}

// list reads what follows an opening bracket.
func (u *unquoter) list(p *bufio.ReadWriter) error {
	for first := true; ; first = false {
		c, _ := token(p) // The end is none of what may come.
		if c == ']' {
			return nil
		}
		if !first {
			if c != ',' {
				return errBrokenJSON
			}
			c, _ = token(p) // See above.
		}
		if c != '"' {
			return errBrokenJSON
		}
		if err := u.text(p); err != nil {
			return err
		}
	}
}

// text reads what follows an opening quote.
func (u *unquoter) text(p *bufio.ReadWriter) error {
	for {
		r, _, err := p.ReadRune()
		switch {
		case err != nil, r < ' ':
			return errBrokenJSON
		case r == '"':
			return nil
		case r == '\\':
			if r, err = escaped(p); err != nil {
				return errBrokenJSON
			}
		}
		if err := u.put(p, r); err != nil {
			return err
		}
	}
}

// escaped reads what follows a backslash (RFC 8259, 7).
func escaped(p *bufio.ReadWriter) (rune, error) {
	c, _ := p.ReadByte() // The end is none of what may come.
	if i := strings.IndexByte(`"\/bfnrt`, c); i >= 0 {
		return rune("\"\\/\b\f\n\r\t"[i]), nil
	}
	digits, err := p.Peek(4)
	if c != 'u' || err != nil {
		return 0, errBrokenJSON
	}
	n, err := strconv.ParseUint(string(digits), 16, 16)
	_, _ = p.Discard(len(digits)) // They are in the buffer.
	return rune(n), err
}

// put writes a character, or half of one. A half that stays alone is U+FFFD, as a browser counts it for content-length.
func (u *unquoter) put(p *bufio.ReadWriter, r rune) error {
	if half := u.half; half != 0 {
		u.half = 0
		pair := utf16.DecodeRune(half, r)
		if _, err := p.WriteRune(pair); err != nil || pair != utf8.RuneError {
			return err
		}
	}
	if 0xd800 <= r && r < 0xdc00 {
		u.half = r
		return nil
	}
	_, err := p.WriteRune(r)
	return err
}
