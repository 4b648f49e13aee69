package listen

import (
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

// payloadChunkBytes is the size of the chunks in which payloadDecoder reads and writes.
const payloadChunkBytes = 4 << 10

// payloadDecoder decodes the payloads of a session's HTTP requests. It is not safe for concurrent use.
type payloadDecoder struct {
	out io.Writer
	// wroteOutput is true if any of the current payload has been written to out. For an invalid payload, this means
	// that a part has already been passed on.
	wroteOutput bool
	parser      payloadParser
}

// payloadBuffer is the working memory of payloadDecoder.decode.
type payloadBuffer struct {
	input  [payloadChunkBytes]byte
	output []byte
}

// payloadBuffers is a pool of *payloadBuffer. With the pool, an idle session holds no buffers.
var payloadBuffers = sync.Pool{New: func() any { return new(payloadBuffer) }}

// decode reads one payload to its end and writes the decoded bytes to d.out. It returns errNoPayload for an empty
// payload, and errBrokenJSON for an invalid or truncated one. Any other error comes from d.out.
func (d *payloadDecoder) decode(payload io.Reader) error {
	buf := payloadBuffers.Get().(*payloadBuffer)
	defer payloadBuffers.Put(buf)
	buf.output, d.wroteOutput = buf.output[:0], false
	d.parser.reset()
	for isAtEnd := false; !isAtEnd; {
		n, err := payload.Read(buf.input[:])
		isAtEnd = errors.Is(err, io.EOF)
		if err != nil && !isAtEnd {
			return errBrokenJSON
		}
		buf.output, err = d.parser.parse(buf.output, buf.input[:n])
		if err == nil && isAtEnd {
			err = d.parser.finish()
		}
		if err != nil {
			return err
		}
		if len(buf.output) > payloadChunkBytes || isAtEnd && len(buf.output) > 0 {
			d.wroteOutput = true
			if _, err := d.out.Write(buf.output); err != nil {
				return err
			}
			buf.output = buf.output[:0]
		}
	}
	return nil
}

// payloadPosition says where a payloadParser is in the syntax of a payload.
type payloadPosition uint8

const (
	atPayloadStart payloadPosition = iota
	afterOpeningBracket
	afterComma
	inArrayElement
	afterArrayElement
	inSingleString // the payload is a string, not an array
	atPayloadEnd
)

// payloadParser decodes the JSON strings in SockJS payloads, which may arrive in parts of any size. Unlike
// encoding/json, it never holds a whole string in memory. Payloads therefore need no size limit of their own; the
// limits on STOMP frames are enough. The zero value is ready to use.
type payloadParser struct {
	position   payloadPosition
	partial    [len(`\u0000`)]byte // the start of the character or escape sequence in which the previous part ended
	partialLen int
	// highSurrogate is the first half of a UTF-16 surrogate pair whose second half has not arrived yet, or 0. It is
	// kept between payloads, because clients may split a pair across messages.
	highSurrogate rune
}

// parse appends the decoded bytes of the next part of a payload to dst. It returns errBrokenJSON if they are invalid.
func (p *payloadParser) parse(dst, part []byte) (_ []byte, err error) {
	for len(part) > 0 && err == nil {
		switch c := part[0]; {
		case p.position != inArrayElement && p.position != inSingleString:
			part, err = part[1:], p.parseDelimiter(c)
		case p.partialLen > 0:
			dst, part, err = p.parseChar(dst, part)
		case c == '"':
			part, err = part[1:], p.parseDelimiter(c)
		case ' ' <= c && c < utf8.RuneSelf && c != '\\' && p.highSurrogate == 0: // a shortcut for plain ASCII
			size := 1 + plainPrefixLen(part[1:])
			dst = append(dst, part[:size]...)
			part = part[size:]
		default:
			dst, part, err = p.parseChar(dst, part)
		}
	}
	return dst, err
}

// finish ends a payload. It returns errNoPayload if the payload was empty, and errBrokenJSON if it is incomplete.
func (p *payloadParser) finish() error {
	defer p.reset()
	switch p.position {
	case atPayloadStart:
		return errNoPayload
	case atPayloadEnd:
		return nil
	}
	return errBrokenJSON
}

// reset prepares the parser for a new payload.
func (p *payloadParser) reset() { p.position, p.partialLen = atPayloadStart, 0 }

// parseDelimiter handles a byte that is not part of a string's content.
func (p *payloadParser) parseDelimiter(c byte) error {
	switch at := p.position; {
	case c == ' ', c == '\t', c == '\r', c == '\n':
	case c == '"' && at == atPayloadStart:
		p.position = inSingleString
	case c == '[' && at == atPayloadStart:
		p.position = afterOpeningBracket
	case c == '"' && (at == afterOpeningBracket || at == afterComma):
		p.position = inArrayElement
	case c == '"' && at == inArrayElement:
		p.position = afterArrayElement
	case c == ',' && at == afterArrayElement:
		p.position = afterComma
	case c == '"' && at == inSingleString, c == ']' && (at == afterOpeningBracket || at == afterArrayElement):
		p.position = atPayloadEnd
	default:
		return errBrokenJSON
	}
	return nil
}

// parseChar decodes the character that starts in p.partial or else in part, and appends it to dst. It returns dst and
// the rest of part. If the character is incomplete, it stays in p.partial.
func (p *payloadParser) parseChar(dst, part []byte) (_, rest []byte, err error) {
	available := p.partialLen + copy(p.partial[p.partialLen:], part)
	r, size, err := decodeChar(p.partial[:available])
	switch {
	case size == 0:
		p.partialLen = available
		return dst, nil, err
	case size < p.partialLen: // The first of several bytes has turned out to be invalid UTF-8.
		p.partialLen = copy(p.partial[:], p.partial[size:p.partialLen])
	default:
		part, p.partialLen = part[size-p.partialLen:], 0
	}
	return p.appendRune(dst, r), part, nil
}

// decodeChar decodes the character or escape sequence (RFC 8259, 7) at the start of b. The size is 0 if that is
// incomplete, and after an error. A byte that is not valid UTF-8 is decoded as U+FFFD.
func decodeChar(b []byte) (r rune, size int, err error) {
	const unicodeEscapeLen = len(`\u0000`)
	switch {
	case b[0] < ' ':
		return 0, 0, errBrokenJSON
	case b[0] != '\\' && utf8.FullRune(b):
		r, size = utf8.DecodeRune(b)
		return r, size, nil
	case b[0] != '\\', len(b) == 1, b[1] == 'u' && len(b) < unicodeEscapeLen:
		return 0, 0, nil
	case b[1] == 'u':
		n, err := strconv.ParseUint(string(b[2:unicodeEscapeLen]), 16, 16)
		if err != nil {
			return 0, 0, errBrokenJSON
		}
		return rune(n), unicodeEscapeLen, nil
	}
	if i := strings.IndexByte(`"\/bfnrt`, b[1]); i >= 0 {
		return rune("\"\\/\b\f\n\r\t"[i]), 2, nil
	}
	return 0, 0, errBrokenJSON
}

// appendRune appends r to dst as UTF-8. It combines the two halves of a UTF-16 surrogate pair into one character, and
// replaces an unpaired half with U+FFFD. A browser makes the same replacement when it computes content-length, so that
// header stays correct.
func (p *payloadParser) appendRune(dst []byte, r rune) []byte {
	if highSurrogate := p.highSurrogate; highSurrogate != 0 {
		p.highSurrogate = 0
		combinedRune := utf16.DecodeRune(highSurrogate, r)
		dst = utf8.AppendRune(dst, combinedRune)
		if combinedRune != utf8.RuneError {
			return dst
		}
	}
	if 0xd800 <= r && r < 0xdc00 {
		p.highSurrogate = r
		return dst
	}
	return utf8.AppendRune(dst, r)
}
