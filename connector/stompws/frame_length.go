package stompws

import "bytes"

// contentLengthPrefix is the start of a content-length header line.
const contentLengthPrefix = "content-length:"

// FirstFrameLen returns the length of the first STOMP frame in b, including its trailing newline, or 0 if the frame is
// incomplete. b must not be empty. The function only parses frames as natstomp writes them: lines end in LF, and one LF
// follows the NUL. A leading newline is a heart-beat and counts as a frame of its own.
func FirstFrameLen(b []byte) int {
	if b[0] == '\n' {
		return 1
	}
	var contentLength []byte // the value of the first such header, with its LF
	end := 0
	for lineLen := 0; lineLen != 1; end += lineLen {
		if lineLen = bytes.IndexByte(b[end:], '\n') + 1; lineLen == 0 {
			return 0
		}
		if line := b[end : end+lineLen]; line[0] == 'c' && contentLength == nil && bytes.HasPrefix(line, []byte(contentLengthPrefix)) {
			contentLength = line[len(contentLengthPrefix):]
		}
	}
	if contentLength != nil {
		length := 0
		for _, c := range contentLength {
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
