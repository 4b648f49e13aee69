package frame

import "strconv"

const headerContentLength = "content-length"

// Representable reports whether a header can be encoded in version v so that the receiver decodes the same bytes. The
// following cannot be represented:
//   - in all versions, an empty name or a NUL byte;
//   - in STOMP 1.0 and 1.1, a CR;
//   - in STOMP 1.0, an LF, or a colon in a name.
//
// The zero Version follows the rules of [V10]. Pass V10 for the headers of CONNECT, STOMP and CONNECTED, which are
// never escaped. See [Dialect.Encoding] for the rules of other brokers.
func Representable[N, V ~string | ~[]byte](v Version, name N, value V) bool {
	nameEscapes, valueEscapes := v.escapeTables()
	return len(name) > 0 && canEncode(nameEscapes, name) && canEncode(valueEscapes, value)
}

// AppendHeader appends one header line, escaped for version v and terminated by LF, and returns the extended slice.
// Pass [V10] for the headers of CONNECT, STOMP and CONNECTED, which are never escaped. If the header is not
// [Representable], AppendHeader returns dst unchanged.
func AppendHeader[N, V ~string | ~[]byte](dst []byte, v Version, name N, value V) []byte {
	if len(name) == 0 {
		return dst
	}
	nameEscapes, valueEscapes := v.escapeTables()
	origLen := len(dst)
	dst, ok := appendEscaped(dst, nameEscapes, name)
	if !ok {
		return dst[:origLen]
	}
	dst = append(dst, ':')
	if dst, ok = appendEscaped(dst, valueEscapes, value); !ok {
		return dst[:origLen]
	}
	return append(dst, '\n')
}

// AppendBody completes a frame whose command and other headers are already in dst, and returns the extended slice. It
// appends the content-length header, the blank line, the body, a NUL and an LF.
func AppendBody(dst, body []byte) []byte {
	dst = append(dst, headerContentLength+":"...)
	dst = strconv.AppendInt(dst, int64(len(body)), 10)
	dst = append(dst, '\n', '\n')
	dst = append(dst, body...)
	return append(dst, 0, '\n')
}

// Append appends the encoding of f in version v to dst and returns the extended slice. It does not retain f. The frame
// ends with a NUL and exactly one LF. If the command is [Unknown], Append returns dst unchanged.
//
// Headers that are not [Representable] are omitted. The headers of CONNECT, STOMP and CONNECTED are not escaped.
//
// Append ignores any content-length header in f and computes its own: always for MESSAGE and ERROR, and for SEND if the
// body is not empty. The body of any other command is omitted.
func Append(dst []byte, v Version, f *Frame) []byte {
	c := f.Command
	if c == Unknown || int(c) >= len(commandNames) {
		return dst
	}
	if c.hasRawHeaders() {
		v = V10
	}
	dst = append(dst, commandNames[c]...)
	dst = append(dst, '\n')
	for i := range f.Headers {
		h := &f.Headers[i]
		if string(h.Name) != headerContentLength {
			dst = AppendHeader(dst, v, h.Name, h.Value)
		}
	}
	if c == Message || c == Error || (c == Send && len(f.Body) > 0) {
		return AppendBody(dst, f.Body)
	}
	return append(dst, '\n', 0, '\n')
}
