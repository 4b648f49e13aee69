package stompws

import "bytes"

// contentLengthPrefix is the start of a content-length header line, including the preceding newline.
var contentLengthPrefix = []byte("\ncontent-length:")

// FirstFrameLen returns the length of the first STOMP frame in b, including its trailing newline, or 0 if the frame is
// incomplete. b must not be empty. The function only parses frames as natstomp writes them: lines end in LF, and one LF
// follows the NUL. A leading newline is a heart-beat and counts as a frame of its own.
func FirstFrameLen(b []byte) int {
	if b[0] == '\n' {
		return 1
	}
	headerEnd := bytes.Index(b, []byte("\n\n"))
	if headerEnd < 0 {
		return 0
	}
	end := headerEnd + 2
	if i := bytes.Index(b[:headerEnd+1], contentLengthPrefix); i >= 0 {
		length := 0
		for _, c := range b[i+len(contentLengthPrefix):] {
			if c < '0' || c > '9' {
				break
			}
			length = length*10 + int(c-'0')
		}
		end += length
	} else if n := bytes.IndexByte(b[end:], 0); n >= 0 {
		end += n
	} else {
		return 0
	}
	end += 2 // Include the NUL and the newline that end the frame.
	if end > len(b) {
		return 0
	}
	return end
}
