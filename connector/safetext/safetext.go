// Package safetext keeps text that a client chose from acting as anything but text: on a terminal, in JSON and in a
// suggested shell command.
//
// This package is not a supported API and may change in any release.
package safetext

import (
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// ForTerminal replaces with "?" each character that could control a terminal or reorder a line. It keeps tabs, line
// ends and the joiners that emoji and some scripts need. Invalid UTF-8 becomes U+FFFD.
func ForTerminal(text string) string {
	return strings.Map(func(r rune) rune {
		if r != '\t' && r != '\n' && unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp) {
			return '?'
		}
		return r
	}, strings.ReplaceAll(text, "\r\n", "\n"))
}

// JSONWriter escapes the control and format characters that encoding/json and log/slog leave in strings. The decoded
// values stay the same. Each write must consist of whole characters of encoded JSON, and causes one write to Out.
type JSONWriter struct{ Out io.Writer }

// NewJSONEncoder returns an encoder that writes through a [JSONWriter].
func NewJSONEncoder(w io.Writer) *json.Encoder { return json.NewEncoder(JSONWriter{Out: w}) }

// Write implements io.Writer.
func (w JSONWriter) Write(encoded []byte) (int, error) {
	var escaped []byte
	start := 0 // of the part that is not in escaped yet
	for i, size := 0, 0; i < len(encoded); i += size {
		var r rune
		r, size = utf8.DecodeRune(encoded[i:])
		if r > '~' && (r == utf8.RuneError || unicode.In(r, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp)) {
			escaped = append(escaped, encoded[start:i]...)
			for _, unit := range utf16.AppendRune(nil, r) {
				escaped = fmt.Appendf(escaped, `\u%04x`, unit)
			}
			start = i + size
		}
	}
	output := encoded
	if start > 0 {
		output = append(escaped, encoded[start:]...)
	}
	if _, err := w.Out.Write(output); err != nil {
		return 0, err
	}
	return len(encoded), nil
}

var plainShellWord = regexp.MustCompile(`^[\w./:@+,-]+$`)

// QuoteForShell returns text as one word of a POSIX shell, for a suggested command. It adds quotes only if needed.
func QuoteForShell(text string) string {
	if plainShellWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// QuoteArguments returns the positional arguments at the end of a suggested command, quoted for a POSIX shell. It puts
// "--" before them if one looks like a flag.
func QuoteArguments(arguments ...string) string {
	var words []string
	if slices.ContainsFunc(arguments, func(a string) bool { return strings.HasPrefix(a, "-") }) {
		words = append(words, "--")
	}
	for _, argument := range arguments {
		words = append(words, QuoteForShell(argument))
	}
	return strings.Join(words, " ")
}
