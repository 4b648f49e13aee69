package frame

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// SyntaxError reports that the input is not a valid STOMP frame.
type SyntaxError struct {
	// Text describes the problem and names the command and header concerned. It is safe to send to a client: quoted
	// input is truncated and contains no control characters, colons or backslashes.
	Text string
}

// Error returns e.Text.
func (e *SyntaxError) Error() string { return e.Text }

func syntaxErrorf(format string, args ...any) *SyntaxError {
	return &SyntaxError{Text: fmt.Sprintf(format, args...)}
}

// maxQuotedLength is the maximum number of input bytes that an error message quotes.
const maxQuotedLength = 32

// quoteInput formats client input for an error message. It returns b in quotes, truncated to maxQuotedLength bytes,
// with "?" in place of invalid UTF-8 and unprintable characters. Colons and backslashes are replaced too. They would be
// escaped in the header of the ERROR frame, and many clients display that header without unescaping it.
func quoteInput(b []byte) string {
	isTruncated := len(b) > maxQuotedLength
	if isTruncated {
		b = b[:maxQuotedLength]
	}
	text := strings.Map(func(r rune) rune {
		if r == ':' || r == '\\' || r == utf8.RuneError || !strconv.IsPrint(r) {
			return '?'
		}
		return r
	}, string(b))
	if isTruncated {
		text += "..."
	}
	return `"` + text + `"`
}

// wrongProtocolHint returns a suffix for an error message if line looks like the start of a TLS, PROXY or HTTP
// connection, and "" otherwise.
func wrongProtocolHint(line []byte) string {
	switch {
	case len(line) > 1 && line[0] == 0x16 && line[1] == 3:
		return "; this looks like a TLS handshake on a listener without TLS"
	// A PROXY version 2 header starts with line ends and a NUL. The decoder skips those and then sees the line QUIT.
	case bytes.HasPrefix(line, []byte("PROXY ")), string(line) == "QUIT":
		return "; this looks like a PROXY protocol header, which the listener does not expect from this address"
	}
	for _, method := range []string{"GET ", "HEAD ", "POST ", "PUT ", "OPTIONS ", "CONNECT ", "DELETE ", "PATCH ", "PRI "} {
		if bytes.HasPrefix(line, []byte(method)) {
			return "; this looks like an HTTP request, but this listener expects STOMP over TCP"
		}
	}
	return ""
}
