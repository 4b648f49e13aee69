package listen

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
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

// encodeMessages encodes a sequence of complete STOMP frames as a single SockJS message frame. That frame is a JSON
// array with one string for each STOMP frame. encodeMessages passes the result to emit in chunks, which emit may
// retain.
func encodeMessages(frames []byte, emit func(chunk []byte, isLast bool) error) error {
	b := append(make([]byte, 0, min(len(frames), encodedChunkBytes)+64), `a["`...)
	for {
		n := stompws.FirstFrameLen(frames)
		for text := toTextFrame(frames[:n]); len(text) > 0; {
			r, size := utf8.DecodeRune(text)
			b, text = appendQuoted(b, r), text[size:]
			if len(b) >= encodedChunkBytes {
				if err := emit(b, false); err != nil {
					return err
				}
				b = make([]byte, 0, cap(b))
			}
		}
		if frames = frames[n:]; len(frames) == 0 {
			return emit(append(b, `"]`...), true)
		}
		b = append(b, `","`...)
	}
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
