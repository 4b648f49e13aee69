package frame

import "bytes"

// unrepresentable marks a byte in an escapeTable that the version cannot encode.
const unrepresentable = 0xff

// escapeTable describes how a STOMP version encodes each byte of a header name or value. The entry for a byte is one
// of:
//   - 0, if the byte is written unchanged;
//   - the constant unrepresentable, if the byte cannot be written;
//   - the letter of the byte's escape sequence, such as 'n' for an LF.
type escapeTable [256]byte

// These are the escape tables of STOMP 1.0, which has no escape sequences. It cannot represent an LF, or a colon in a
// name. It cannot represent a CR either, because a CR at the end of a value would be read as part of the line end.
var (
	nameEscapesV10  = escapeTable{0: unrepresentable, '\n': unrepresentable, '\r': unrepresentable, ':': unrepresentable}
	valueEscapesV10 = escapeTable{0: unrepresentable, '\n': unrepresentable, '\r': unrepresentable}
)

// STOMP 1.1 defines \n, \c and \\ (see "Value Encoding"). A CR has no escape and is never written unescaped.
var escapesV11 = escapeTable{0: unrepresentable, '\r': unrepresentable, '\n': 'n', ':': 'c', '\\': '\\'}

// STOMP 1.2 defines \r, \n, \c and \\ (see "Value Encoding"). NUL has no escape, and many receivers would treat an
// unescaped NUL as the end of the frame.
var escapesV12 = escapeTable{0: unrepresentable, '\r': 'r', '\n': 'n', ':': 'c', '\\': '\\'}

// ActiveMQ writes a CR unescaped before STOMP 1.2. In STOMP 1.0 it does the same with an LF, which lets a sender forge
// headers. These tables escape the LF instead.
var (
	nameEscapesActiveMQV10  = escapeTable{0: unrepresentable, '\n': 'n', ':': 'c'}
	valueEscapesActiveMQV10 = escapeTable{0: unrepresentable, '\n': 'n'}
	escapesActiveMQV11      = escapeTable{0: unrepresentable, '\n': 'n', ':': 'c', '\\': '\\'}
)

// escapeTables returns the tables for header names and values in version v. The zero Version uses the tables of V10.
func (v Version) escapeTables() (nameEscapes, valueEscapes *escapeTable) {
	switch v {
	case V11:
		return &escapesV11, &escapesV11
	case V12:
		return &escapesV12, &escapesV12
	case V10 | activeMQVariant:
		return &nameEscapesActiveMQV10, &valueEscapesActiveMQV10
	case V11 | activeMQVariant:
		return &escapesActiveMQV11, &escapesActiveMQV11
	default:
		return &nameEscapesV10, &valueEscapesV10
	}
}

// appendEscaped appends s, escaped according to t. If s is not representable, it returns false and may have appended a
// prefix of s.
func appendEscaped[T ~string | ~[]byte](dst []byte, t *escapeTable, s T) ([]byte, bool) {
	copyStart := 0
	for i := range len(s) {
		c := t[s[i]]
		if c == 0 {
			continue
		}
		if c == unrepresentable {
			return dst, false
		}
		dst = append(dst, s[copyStart:i]...)
		dst = append(dst, '\\', c)
		copyStart = i + 1
	}
	return append(dst, s[copyStart:]...), true
}

func canEncode[T ~string | ~[]byte](t *escapeTable, s T) bool {
	for i := range len(s) {
		if t[s[i]] == unrepresentable {
			return false
		}
	}
	return true
}

// unescapeLetter returns the byte that the escape sequence backslash + letter stands for, and whether version v defines
// that sequence. The version must be V11 or V12.
func (v Version) unescapeLetter(letter byte) (byte, bool) {
	switch letter {
	case '\\':
		return '\\', true
	case 'n':
		return '\n', true
	case 'c':
		return ':', true
	case 'r':
		return '\r', v == V12
	default:
		return 0, false
	}
}

// findUndefinedEscape returns the first escape sequence in b that v does not define, or nil if there is none. The
// result is a backslash and the next byte, or only the backslash if it is the last byte of b.
func findUndefinedEscape(b []byte, v Version) []byte {
	for i := 0; i < len(b); i++ {
		if b[i] != '\\' {
			continue
		}
		if i+1 == len(b) {
			return b[i:]
		}
		if _, ok := v.unescapeLetter(b[i+1]); !ok {
			return b[i : i+2]
		}
		i++
	}
	return nil
}

// unescape unescapes b in place and returns the new length. An escape sequence that v does not define stays as it is.
func unescape(b []byte, v Version) int {
	firstBackslash := bytes.IndexByte(b, '\\')
	if firstBackslash < 0 {
		return len(b)
	}
	writePos := firstBackslash
	for readPos := firstBackslash; readPos < len(b); readPos++ {
		c := b[readPos]
		if c == '\\' && readPos+1 < len(b) {
			if unescaped, ok := v.unescapeLetter(b[readPos+1]); ok {
				c = unescaped
				readPos++
			}
		}
		b[writePos] = c
		writePos++
	}
	return writePos
}
