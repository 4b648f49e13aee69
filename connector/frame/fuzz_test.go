package frame_test

import (
	"errors"
	"io"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode"

	"github.com/natstomp/natstomp/connector/frame"
)

// FuzzDecode checks that the result does not depend on read boundaries, that error messages are safe to send to a
// client, and that decoded frames survive a round trip through Append.
func FuzzDecode(f *testing.F) {
	for _, s := range []string{
		"CONNECT\r\naccept-version:1.2\r\npasscode:a\\tb\r\n\r\n\x00\r\n",
		"SEND\ndestination:/queue/a\ncontent-length:5\nx:a\\cb\\\\\\n\\r\n\na\x00b\x00c\x00\n\nSEND\n\nbody\n\x00",
		"SEND\ncontent-length:6\n\nhello\x00",
		"SEND\ncontent-length:1\ncontent-length:2\n\nx\x00\x00",
		"\x00\nSEND\ncontent-length: +1\t\n\nx\x00\x00\r\n\x00ACK\n\n\x00",
		"SEND\nx:c\\d\n\n\x00",
		"SEND\nx:a\r\nb:\r\n\r\n\x00",
		"ACK\nmessage-id:m-1\ncontent-length:5\n\n\x00\rACK\n\n\x00",
		"DISCONNECT\nreceipt:r1\n\x00\n",
		"MESSAGE\na:1\na:2\n:\nb\n\n\x00",
		"GET / HTTP/1.1\r\nHost: x\r\n\r\n",
		"\x16\x03\x01\x02\x00\x01\x00",
		"\r\n\r\n\x00\r\nQUIT\n",
		"ERROR\nmessage:\xff\xfe\n\n\x80\x00",
		strings.Repeat("SEND\nheader:value\n\nbody\x00", 8),
		strings.Repeat("STOMP\npasscode:0123456789012345678901234567890123456789\n", 3),
	} {
		for v := range byte(4) {
			f.Add([]byte(s), v, v%2 == 0, uint64(len(s)))
		}
	}
	f.Fuzz(func(t *testing.T, input []byte, version byte, hasLimits bool, seed uint64) {
		v := frame.Version(version % 4)
		var limits frame.Limits
		if hasLimits {
			limits = frame.Limits{Headers: 3, HeaderLine: 20, HeaderBytes: 30, Body: 40, Frame: 100}
		}
		got := decodeAll(v, limits, [][]byte{input})
		for _, chunks := range [][][]byte{splitIntoBytes(input), splitRandomly(rand.New(rand.NewPCG(seed, 0)), input)} {
			if chunkedResult := decodeAll(v, limits, chunks); chunkedResult.String() != got.String() {
				t.Errorf("in chunks: got %v, want the result of a single read: %v", chunkedResult, got)
			}
		}
		checkDecodeError(t, got.err, hasLimits)
		for _, f := range got.clonedFrames {
			want := expectedRoundTrip(v, f)
			roundTripResult := decodeAll(v, frame.Limits{}, [][]byte{frame.Append(nil, v, &f)})
			if !errors.Is(roundTripResult.err, io.EOF) || !slices.Equal(roundTripResult.frames, []string{formatFrame(&want)}) {
				t.Errorf("round trip: got %v, want %s", roundTripResult, formatFrame(&want))
			}
		}
	})
}

// checkDecodeError checks that err is a documented error of Decode and that its message is safe to send to a client.
func checkDecodeError(t *testing.T, err error, hasLimits bool) {
	t.Helper()
	var syntaxErr *frame.SyntaxError
	var limitErr *frame.LimitError
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
	case errors.As(err, &syntaxErr):
		isUnsafe := func(r rune) bool { return r != ' ' && (!unicode.IsPrint(r) || r == unicode.ReplacementChar) }
		if syntaxErr.Text == "" || len(syntaxErr.Text) > 400 || strings.ContainsFunc(syntaxErr.Text, isUnsafe) {
			t.Errorf("got text %q, want one that is safe and short", syntaxErr.Text)
		}
	case errors.As(err, &limitErr):
		if !hasLimits || limitErr.Max <= 0 || (limitErr.Got != 0 && limitErr.Got <= limitErr.Max) {
			t.Errorf("got %+v, limited %t, want a limit that was set and exceeded", limitErr, hasLimits)
		}
	default:
		t.Errorf("got %v, want one of the package's errors", err)
	}
}

// specEscapesByVersion lists the escape sequences that each version of the specification defines.
var specEscapesByVersion = map[frame.Version]map[string]string{
	frame.V10: {},
	frame.V11: {`\n`: "\n", `\c`: ":", `\\`: `\`},
	frame.V12: {`\r`: "\r", `\n`: "\n", `\c`: ":", `\\`: `\`},
}

var escapePattern = regexp.MustCompile(`(?s)\\.?`)

// referenceUnescape is a simple, slow implementation of unescaping against which the decoder is compared.
func referenceUnescape(v frame.Version, s string) (string, bool) {
	ok := true
	if v == frame.V10 {
		return s, true
	}
	unescaped := escapePattern.ReplaceAllStringFunc(s, func(p string) string {
		c, found := specEscapesByVersion[v][p]
		ok = ok && found
		return c
	})
	return unescaped, ok
}

// trimForVersion removes the leading spaces of a header value if v is STOMP 1.0, as the decoder does.
func trimForVersion(v frame.Version, value string) string {
	if v == frame.V10 {
		return strings.TrimLeft(value, " ")
	}
	return value
}

// FuzzEscape checks the escaping of headers. A header that the STOMP version can represent must be unchanged after
// encoding and decoding, and any other header must be omitted. The decoder must also unescape values exactly as
// referenceUnescape does.
func FuzzEscape(f *testing.F) {
	for _, s := range []string{"plain", `\\`, `\n\c\r`, `\`, `a\`, `\d`, `\\n`, "a:b", "a\nb", "a\rb", "\x00", "\\\xff", `c\\d\c\\\n`, "é\\c"} {
		f.Add(s, "value")
		f.Add("name", s)
	}
	f.Fuzz(func(t *testing.T, name, value string) {
		for _, v := range allVersions {
			line := frame.AppendHeader(nil, v, name, value)
			isRepresentable := name != "" && !strings.Contains(name+value, "\x00") &&
				(v == frame.V12 || !strings.Contains(name+value, "\r")) &&
				(v != frame.V10 || !strings.Contains(name, ":") && !strings.Contains(name+value, "\n"))
			if got := frame.Representable(v, name, value); got != isRepresentable || (len(line) > 0) != isRepresentable {
				t.Errorf("%v: got Representable %t and line %q, want %t", v, got, line, isRepresentable)
			}
			if isRepresentable {
				want := decodeResult{frames: []string{"RECEIPT{" + strconv.Quote(name) + ":" + strconv.Quote(trimForVersion(v, value)) + `}""`}, partialFrame: `unknown{}""`, err: io.EOF}
				if got := decodeAll(v, frame.Limits{}, [][]byte{[]byte("RECEIPT\n"), line, []byte("\n\x00")}); got.String() != want.String() {
					t.Errorf("%v: got %v, want %v", v, got, want)
				}
			}
			if raw := "x:" + value; !strings.ContainsAny(value, "\x00\n\r") {
				unescaped, ok := referenceUnescape(v, trimForVersion(v, value))
				d := frame.NewDecoder(strings.NewReader("RECEIPT\n"+raw+"\n\n\x00"), frame.Limits{})
				d.SetVersion(v)
				var f frame.Frame
				err := d.Decode(&f)
				if (err == nil) != ok || (ok && f.Get("x") != unescaped) {
					t.Errorf("%v: line %q: got %q, %v, want %q, %t", v, raw, f.Get("x"), err, unescaped, ok)
				}
			}
		}
	})
}

var heartbeatPattern = regexp.MustCompile(`^[ \t]*([0-9]{1,10})[ \t]*,[ \t]*([0-9]{1,10})[ \t]*$`)

// FuzzHeartbeat compares ParseHeartbeat with an implementation based on a regular expression.
func FuzzHeartbeat(f *testing.F) {
	for _, c := range heartbeatCases {
		f.Add(c.value)
	}
	f.Fuzz(func(t *testing.T, value string) {
		var want frame.Heartbeat
		if m := heartbeatPattern.FindStringSubmatch(value); m != nil {
			out, outIntervalErr := strconv.ParseInt(m[1], 10, 32)
			in, inIntervalErr := strconv.ParseInt(m[2], 10, 32)
			if outIntervalErr == nil && inIntervalErr == nil {
				want = frame.Heartbeat{Out: int(out), In: int(in)}
			}
		}
		if got := frame.ParseHeartbeat(value); got != want {
			t.Errorf("%q: got %v, want %v", value, got, want)
		}
	})
}

// FuzzNegotiate compares Negotiate with an implementation based on regular expressions.
func FuzzNegotiate(f *testing.F) {
	for _, c := range negotiateCases {
		f.Add(c.value)
	}
	emptyListPattern := regexp.MustCompile(`^[ \t,]*$`)
	versionPatterns := map[frame.Version]*regexp.Regexp{}
	for _, v := range allVersions {
		versionPatterns[v] = regexp.MustCompile(`(^|,)[ \t]*` + regexp.QuoteMeta(v.String()) + `[ \t]*(,|$)`)
	}
	f.Fuzz(func(t *testing.T, value string) {
		want := noVersion
		for _, v := range allVersions {
			if versionPatterns[v].MatchString(value) {
				want = v
			}
		}
		if emptyListPattern.MatchString(value) {
			want = frame.V10
		}
		if got, ok := frame.Negotiate(value); got != want || ok != (want != noVersion) {
			t.Errorf("%q: got %v, %t, want %v", value, got, ok, want)
		}
	})
}
