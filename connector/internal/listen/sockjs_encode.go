package listen

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/bits"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/natstomp/natstomp/connector/stompws"
)

// These are the two SockJS frames that have no payload. The other two kinds are message frames, written as
// a["message",...], and close frames, written as c[code,"reason"].
const (
	openFrame      = "o"
	heartbeatFrame = "h"
)

// SockJS close frames use the status codes of WebSocket (RFC 6455, 7.4.1).
const (
	closeCodeNormal        = 1000
	closeCodeProtocolError = 1002
)

const (
	// heartbeatInterval is the time between SockJS heartbeats. They keep proxies from closing an idle connection when
	// the client does not use STOMP heart-beats.
	heartbeatInterval = 25 * time.Second
	// encodedChunkBytes is the approximate size of the chunks in which a frame is encoded. Chunking bounds memory use,
	// because JSON escaping can turn one byte into six.
	encodedChunkBytes = 32 << 10
)

// closeFrame returns the SockJS frame that closes a session.
func closeFrame(code int, reason string) string {
	quotedReason, _ := json.Marshal(reason) // Never fails for a string.
	return fmt.Sprintf("c[%d,%s]", code, quotedReason)
}

// encodeBuffer has room for a chunk, and for the escape sequence and the punctuation that may follow it.
type encodeBuffer [encodedChunkBytes + 16]byte

var encodeBuffers = sync.Pool{New: func() any { return new(encodeBuffer) }}

// encodeMessages encodes a sequence of complete STOMP frames as a single SockJS message frame. That frame is a JSON
// array with one string for each STOMP frame. encodeMessages passes the result to emit in chunks, which emit must not
// retain. firstFrameLen is the length of the first frame.
func encodeMessages(frames []byte, firstFrameLen int, emit func(chunk []byte, isLast bool) error) error {
	buf := encodeBuffers.Get().(*encodeBuffer)
	defer encodeBuffers.Put(buf)
	b := append(buf[:0], `a["`...)
	for n := firstFrameLen; ; n = stompws.FirstFrameLen(frames) {
		for text := toTextFrame(frames[:n]); len(text) > 0; {
			size := plainPrefixLen(text[:min(len(text), max(encodedChunkBytes-len(b), 0))])
			b = append(b, text[:size]...)
			if text = text[size:]; len(text) > 0 {
				r, size := utf8.DecodeRune(text)
				b = appendQuoted(b, r)
				text = text[size:]
			}
			if len(b) >= encodedChunkBytes {
				if err := emit(b, false); err != nil {
					return err
				}
				b = b[:0]
			}
		}
		if frames = frames[n:]; len(frames) == 0 {
			return emit(append(b, `"]`...), true)
		}
		b = append(b, `","`...)
	}
}

// plainPrefixLen returns the number of leading bytes of text that are ASCII and that appendQuoted does not escape. It
// examines eight bytes at a time, and may leave out up to seven at the end of text.
func plainPrefixLen(text []byte) (n int) {
	const ones = 0x0101010101010101
	for ; n+8 <= len(text); n += 8 {
		// A subtraction sets the high bit of each ASCII byte that is too small. Its borrow affects only later bytes.
		word := binary.LittleEndian.Uint64(text[n:])
		special := word | (word - ' '*ones) | ((word ^ '"'*ones) - ones) | ((word ^ '\\'*ones) - ones) | ((word ^ '%'*ones) - ones)
		if special &= 0x80 * ones; special != 0 {
			return n + bits.TrailingZeros64(special)/8
		}
	}
	return n
}

// appendQuoted appends r to b as a character of a JSON string. Beyond what JSON requires, it escapes the characters
// that some browsers drop, as SockJS demands. It also escapes "%", which the eventsource client treats as a URL escape.
func appendQuoted(b []byte, r rune) []byte {
	const hex = "0123456789abcdef"
	switch {
	case r == '\n':
		return append(b, `\n`...)
	case r == '"', r == '\\':
		return append(b, '\\', byte(r))
	case r < ' ', r == '%', 0x200c <= r && r <= 0x200f, 0x2028 <= r && r <= 0x202f, 0x2060 <= r && r <= 0x206f, 0xfff0 <= r && r <= 0xffff:
		return append(b, '\\', 'u', hex[r>>12], hex[r>>8&15], hex[r>>4&15], hex[r&15])
	}
	return utf8.AppendRune(b, r)
}

// toTextFrame makes a STOMP frame safe for SockJS, which carries only text. A body that is not valid UTF-8 is encoded
// as base64 and marked with a content-transfer-encoding header. Treating such a body as an error would let one
// publisher disconnect all SockJS subscribers with a binary message.
func toTextFrame(frame []byte) []byte {
	const frameTerminator, lengthHeaderPrefix, encodingHeaderPrefix = "\x00\n", "content-length:", "content-transfer-encoding:"
	if utf8.Valid(frame) { // This is faster than finding the body.
		return frame
	}
	commandAndHeaders, body, _ := bytes.Cut(frame, []byte("\n\n"))
	if utf8.Valid(body) {
		return frame
	}
	body = body[:len(body)-len(frameTerminator)]
	var b []byte
	for line := range bytes.Lines(frame[:len(commandAndHeaders)+1]) {
		if !bytes.HasPrefix(line, []byte(lengthHeaderPrefix)) && !bytes.HasPrefix(line, []byte(encodingHeaderPrefix)) {
			b = append(b, line...)
		}
	}
	b = fmt.Appendf(b, "%sbase64\n%s%d\n\n", encodingHeaderPrefix, lengthHeaderPrefix, base64.StdEncoding.EncodedLen(len(body)))
	return append(base64.StdEncoding.AppendEncode(b, body), frameTerminator...)
}
