package listen

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"time"
	"unicode/utf8"
)

// The frames of SockJS 0.3.3 that are always the same. The others are a["message",...] and c[code,"reason"].
const (
	openFrame = "o"
	beatFrame = "h"
)

const (
	// beatInterval keeps proxies from closing a connection on which STOMP has no heart-beats.
	beatInterval = 25 * time.Second
	// pieceSize is about how much of a frame is encoded at a time: JSON has up to six octets for one.
	pieceSize = 32 << 10
)

// closeFrame is the last frame of a session.
func closeFrame(code int, text string) string {
	quoted, _ := json.Marshal(text) // Never fails for a string.
	return fmt.Sprintf("c[%d,%s]", code, quoted)
}

// quote makes one frame of SockJS of whole STOMP frames, each a message, and passes it on in pieces, which emit may keep.
func quote(frames []byte, emit func(piece []byte, last bool) error) error {
	b := append(make([]byte, 0, min(len(frames), pieceSize)+64), `a["`...)
	for {
		n := frameEnd(frames)
		for text := asText(frames[:n]); len(text) > 0; {
			r, size := utf8.DecodeRune(text)
			b, text = appendQuoted(b, r), text[size:]
			if len(b) >= pieceSize {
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

// appendQuoted appends a character of a JSON string. The protocol has those escaped too that some browsers drop; and the client
// of eventsource takes % for the escape of a URL.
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

// asText returns a STOMP frame whose body SockJS can carry, which has text only: one that is not UTF-8 goes as base64, and a header
// says so. To end the session instead would let one publisher end those of all subscribers.
func asText(frame []byte) []byte {
	const end, encoding = "\x00\n", "content-transfer-encoding:"
	head, body, _ := bytes.Cut(frame, []byte("\n\n"))
	if utf8.Valid(body) {
		return frame
	}
	body = body[:len(body)-len(end)]
	var b []byte
	for line := range bytes.Lines(frame[:len(head)+1]) {
		if !bytes.HasPrefix(line, lengthHeader[1:]) && !bytes.HasPrefix(line, []byte(encoding)) {
			b = append(b, line...)
		}
	}
	b = fmt.Appendf(b, "%sbase64%s%d\n\n", encoding, lengthHeader, base64.StdEncoding.EncodedLen(len(body)))
	return append(base64.StdEncoding.AppendEncode(b, body), end...)
}
