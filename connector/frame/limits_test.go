package frame_test

import (
	"bytes"
	"errors"
	"io"
	"math"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

func TestLimits(t *testing.T) {
	padding := func(n int) string { return strings.Repeat("x", n) }
	for _, test := range []struct {
		name    string
		version frame.Version
		limits  frame.Limits
		in      string
		want    *frame.LimitError // If nil, io.EOF is expected.
	}{
		{"headers at the limit", frame.V12, frame.Limits{Headers: 2}, "SEND\na:1\na:2\n\n\x00", nil},
		{"headers above", frame.V12, frame.Limits{Headers: 2}, "SEND\na:1\na:2\na:3\n\n\x00", &frame.LimitError{Name: "headers", Max: 2, Got: 3}},
		{"header line at the limit", frame.V10, frame.Limits{HeaderLine: 9}, "SEND\nnam:" + padding(5) + "\n\n\x00", nil},
		{"header line above", frame.V10, frame.Limits{HeaderLine: 9}, "SEND\nnam:" + padding(6) + "\n\n\x00", &frame.LimitError{Name: "header_line", Max: 9}},
		{"header line without an end", frame.V10, frame.Limits{HeaderLine: 9}, "SEND\n" + padding(10), &frame.LimitError{Name: "header_line", Max: 9}},
		{"header line above, with a NUL after the limit", frame.V10, frame.Limits{HeaderLine: 9}, "SEND\n" + padding(10) + "\x00\n", &frame.LimitError{Name: "header_line", Max: 9}},
		{"the CR of a CRLF does not count", frame.V12, frame.Limits{HeaderLine: 9}, "SEND\r\nnam:" + padding(5) + "\r\n\r\n\x00", nil},
		{"a CR that is data counts", frame.V11, frame.Limits{HeaderLine: 9}, "SEND\nnam:" + padding(4) + "\r.\n\n\x00", &frame.LimitError{Name: "header_line", Max: 9}},
		{"a CR without LF counts", frame.V12, frame.Limits{HeaderLine: 9}, "SEND\nnam:" + padding(5) + "\rx", &frame.LimitError{Name: "header_line", Max: 9}},
		{"escapes count with their wire length", frame.V12, frame.Limits{HeaderLine: 9}, "SEND\nnam:" + `\c\c\c` + "\n\n\x00", &frame.LimitError{Name: "header_line", Max: 9}},
		{"maximum limits", frame.V12, frame.Limits{Headers: math.MaxInt, HeaderLine: math.MaxInt, HeaderBytes: math.MaxInt, Body: math.MaxInt, Frame: math.MaxInt}, "CONNECT\npasscode:1\n\n\x00SEND\ncontent-length:1\n\nx\x00", nil},
		{"every line", frame.V12, frame.Limits{HeaderLine: 9}, "SEND\na:1\nb:" + padding(7) + "\nc:" + padding(8) + "\n\n\x00", &frame.LimitError{Name: "header_line", Max: 9}},
		{"header lines at the total limit", frame.V12, frame.Limits{HeaderBytes: 9}, "SEND\r\na:1\r\nnam:56\r\n\r\n\x00", nil},
		{"header lines above the total limit", frame.V12, frame.Limits{HeaderBytes: 9}, "SEND\na:1\nnam:567\n\n\x00", &frame.LimitError{Name: "header_bytes", Max: 9}},
		{"header lines above the total limit without an end", frame.V12, frame.Limits{HeaderLine: 8, HeaderBytes: 9}, "SEND\na:1\nb:34567", &frame.LimitError{Name: "header_bytes", Max: 9}},
		{"one more header line", frame.V12, frame.Limits{HeaderBytes: 3}, "SEND\na:1\nb", &frame.LimitError{Name: "header_bytes", Max: 3}},
		{"a header line above its own limit first", frame.V12, frame.Limits{HeaderLine: 5, HeaderBytes: 9}, "SEND\na:1\nb:3456", &frame.LimitError{Name: "header_line", Max: 5}},
		{"sized body at the limit", frame.V12, frame.Limits{Body: 5}, "SEND\ncontent-length:5\n\n12345\x00", nil},
		{"sized body above, without the body", frame.V12, frame.Limits{Body: 5}, "SEND\ncontent-length:6\n\n", &frame.LimitError{Name: "body", Max: 5, Got: 6}},
		{"1e8 bytes", frame.V12, frame.Limits{Body: 5}, "SEND\ncontent-length:100000000\n\n", &frame.LimitError{Name: "body", Max: 5, Got: 1e8}},
		{"2^63 bytes", frame.V12, frame.Limits{Body: 5}, "SEND\ncontent-length:9223372036854775808\n\n", &frame.LimitError{Name: "body", Max: 5}},
		{"body at the limit", frame.V12, frame.Limits{Body: 5}, "SEND\n\n12345\x00", nil},
		{"body above", frame.V12, frame.Limits{Body: 5}, "SEND\n\n123456\x00", &frame.LimitError{Name: "body", Max: 5}},
		{"body without an end", frame.V12, frame.Limits{Body: 5}, "SEND\n\n123456", &frame.LimitError{Name: "body", Max: 5}},
		{"body of MESSAGE", frame.V12, frame.Limits{Body: 5}, "MESSAGE\n\n123456", &frame.LimitError{Name: "body", Max: 5}},
		{"dropped bytes at the limit", frame.V12, frame.Limits{HeaderLine: 5, Body: 9}, "ACK\n\n12345\x00", nil},
		{"dropped bytes above", frame.V12, frame.Limits{HeaderLine: 5, Body: 9}, "ACK\n\n123456\x00", &frame.LimitError{Name: "header_line", Max: 5, Bodiless: frame.Ack}},
		{"frame at the limit", noVersion, frame.Limits{Frame: 14}, "\n\nSEND\na:1\n\n123\x00", nil},
		{"frame above", noVersion, frame.Limits{Frame: 14}, "SEND\na:1\n\n1234\x00", &frame.LimitError{Name: "frame_before_connect", Max: 14}},
		{"frame without an end", noVersion, frame.Limits{Frame: 14}, "SEND\na:12345678", &frame.LimitError{Name: "frame_before_connect", Max: 14}},
		{"frame without an end that fills the limit", noVersion, frame.Limits{Frame: 14}, "SEND\na:1234567", &frame.LimitError{Name: "frame_before_connect", Max: 14}},
		{"frame full of headers", noVersion, frame.Limits{Frame: 14}, "SEND\n" + strings.Repeat("a:1\n", 9), &frame.LimitError{Name: "frame_before_connect", Max: 14}},
		{"frame of a sized body, without the body", noVersion, frame.Limits{Frame: 40}, "SEND\ncontent-length:17\n\n", &frame.LimitError{Name: "frame_before_connect", Max: 40, Got: 42}},
		{"frame of a sized body, one byte above", noVersion, frame.Limits{Frame: 40}, "SEND\ncontent-length:16\n\n", &frame.LimitError{Name: "frame_before_connect", Max: 40, Got: 41}},
		{"frame of a sized body at the limit", noVersion, frame.Limits{Frame: 40}, "SEND\ncontent-length:15\n\n" + padding(15) + "\x00", nil},
		{"line ends between frames do not count", noVersion, frame.Limits{Frame: 14}, strings.Repeat("\n", 99) + "SEND\n\n\x00" + strings.Repeat("\r\n", 99), nil},
	} {
		t.Run(test.name, func(t *testing.T) {
			got := checkChunkedDecoding(t, test.version, test.limits, []byte(test.in))
			if test.want == nil {
				if !errors.Is(got.err, io.EOF) {
					t.Errorf("got %v, want no error", got.err)
				}
				return
			}
			var limitErr *frame.LimitError
			if !errors.As(got.err, &limitErr) || *limitErr != *test.want {
				t.Errorf("got %v, want %v", got.err, test.want)
			}
		})
	}
}

func TestLimitErrorText(t *testing.T) {
	for _, test := range []struct {
		err  frame.LimitError
		want string
	}{
		{frame.LimitError{Name: "headers", Max: 64, Got: 65}, "limit headers exceeded: 65 headers, at most 64 are allowed"},
		{frame.LimitError{Name: "body", Max: 10, Got: 11}, "limit body exceeded: 11 bytes, at most 10 are allowed"},
		{frame.LimitError{Name: "header_line", Max: 10}, "limit header_line exceeded: at most 10 bytes are allowed"},
	} {
		if got := test.err.Error(); got != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
	}
}

// TestLimitsCountPerFrame checks that limits apply to each frame separately and not to the stream as a whole.
func TestLimitsCountPerFrame(t *testing.T) {
	singleFrame := "SEND\naa:1\nbb:2\n\n12345\x00\n"
	l := frame.Limits{Headers: 2, HeaderLine: 4, HeaderBytes: 8, Body: 5, Frame: len(singleFrame) - 1}
	got := decodeAll(frame.V12, l, splitIntoBytes([]byte(strings.Repeat(singleFrame, 100))))
	if !errors.Is(got.err, io.EOF) || len(got.frames) != 100 {
		t.Errorf("got %d frames and %v, want 100 and %v", len(got.frames), got.err, io.EOF)
	}
}

func TestSetLimitsBetweenFrames(t *testing.T) {
	d := frame.NewDecoder(strings.NewReader("CONNECT\na:1\n\n\x00SEND\na:1\n\n12345\x00SEND\na:1\n\n12345\x00"), frame.Limits{Frame: 14})
	var f frame.Frame
	if err := d.Decode(&f); err != nil {
		t.Fatal(err)
	}
	d.SetLimits(frame.Limits{Body: 5})
	if err := d.Decode(&f); err != nil {
		t.Fatal(err)
	}
	d.SetLimits(frame.Limits{Body: 4})
	var limitErr *frame.LimitError
	if err := d.Decode(&f); !errors.As(err, &limitErr) || limitErr.Name != "body" {
		t.Errorf("got %v, want the body limit", err)
	}
}

// countingReader counts the bytes read from r and returns at most maxReadSize bytes per Read.
type countingReader struct {
	r           io.Reader
	maxReadSize int
	bytesRead   int
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p[:min(len(p), c.maxReadSize)])
	c.bytesRead += n
	return n, err
}

// TestEndlessFrameIsRejectedEarly feeds the decoder frames that never end. It checks that the decoder gives up after
// reading and buffering at most 4 KiB more than the size limit allows.
func TestEndlessFrameIsRejectedEarly(t *testing.T) {
	limits := frame.Limits{Headers: 64, HeaderLine: 8 << 10, HeaderBytes: 60 << 10, Body: 1 << 20}
	preConnectLimits := limits
	preConnectLimits.Frame = 32 << 10
	for _, test := range []struct {
		name          string
		limits        frame.Limits
		prefix        string
		repeatedText  string
		limitBytes    int
		wantLimitName string
	}{
		{"command", limits, "", "A", 0, ""},
		{"header line", limits, "SEND\na:", "A", 8 << 10, "header_line"},
		{"headers", limits, "SEND\n", "a:1\n", 64 * 4, "headers"},
		{"long headers", limits, "SEND\n", "a:" + strings.Repeat("1", 8000) + "\n", 60 << 10, "header_bytes"},
		{"long headers before CONNECT", preConnectLimits, "CONNECT\n", "a:" + strings.Repeat("1", 8000) + "\n", 32 << 10, "frame_before_connect"},
		{"body", limits, "SEND\n\n", "A", 1 << 20, "body"},
		{"body before CONNECT", preConnectLimits, "CONNECT\n\n", "A", 8 << 10, "header_line"},
		{"body of SEND before CONNECT", preConnectLimits, "SEND\n\n", "A", 32 << 10, "frame_before_connect"},
		{"dropped body", limits, "ACK\n\n", "A", 8 << 10, "header_line"},
		{"declared gigabyte", limits, "SEND\ncontent-length:1000000000\n\n", "A", 0, "body"},
	} {
		for _, readSize := range []int{1, 1000, 1 << 30} {
			if readSize == 1 && test.limitBytes > 64<<10 {
				// Reading a large frame one byte at a time is slow and covers no additional code, so skip that
				// combination.
				continue
			}
			r := &countingReader{r: io.MultiReader(strings.NewReader(test.prefix), &repeatReader{data: []byte(test.repeatedText)}), maxReadSize: readSize}
			d := frame.NewDecoder(r, test.limits)
			var f frame.Frame
			err := d.Decode(&f)
			var limitErr *frame.LimitError
			var syntaxErr *frame.SyntaxError
			if test.wantLimitName == "" && !errors.As(err, &syntaxErr) {
				t.Errorf("%s: got %v, want a SyntaxError", test.name, err)
			}
			if test.wantLimitName != "" && (!errors.As(err, &limitErr) || limitErr.Name != test.wantLimitName) {
				t.Errorf("%s: got %v, want limit %q", test.name, err, test.wantLimitName)
			}
			maxBytes := max(test.limitBytes, len(test.prefix)) + 4<<10
			if r.bytesRead > maxBytes {
				t.Errorf("%s in reads of %d: read %d bytes, want at most %d", test.name, readSize, r.bytesRead, maxBytes)
			}
			if d.BufferSize() > maxBytes {
				t.Errorf("%s in reads of %d: holds %d bytes, want at most %d", test.name, readSize, d.BufferSize(), maxBytes)
			}
		}
	}
}

// TestDeclaredLengthDoesNotAllocate checks that the buffer grows with the bytes received and not with a large
// content-length.
func TestDeclaredLengthDoesNotAllocate(t *testing.T) {
	for _, l := range []frame.Limits{{}, {Body: 1 << 30}} {
		for _, sent := range []int{0, 5000, 100_000} {
			in := io.MultiReader(strings.NewReader("SEND\ncontent-length:250000000\n\n"), bytes.NewReader(make([]byte, sent)))
			d := frame.NewDecoder(in, l)
			var f frame.Frame
			if err := d.Decode(&f); !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Fatalf("got %v, want %v", err, io.ErrUnexpectedEOF)
			}
			if got, maxBytes := d.BufferSize(), max(4<<10, 2*sent+4<<10); got > maxBytes {
				t.Errorf("%d bytes sent, %v: holds %d bytes, want at most %d", sent, l, got, maxBytes)
			}
		}
	}
}

// TestPreviousFrameIsReleased checks that Decode clears the previous frame's headers and body, even if the caller still
// holds the header slice. Stale references would keep the old read buffer from being garbage collected.
func TestPreviousFrameIsReleased(t *testing.T) {
	var in bytes.Buffer
	in.WriteString("SEND\na:b\n\nx\x00SEND\n\n" + strings.Repeat("x", 100_000))
	d := frame.NewDecoder(&in, frame.Limits{})
	var f frame.Frame
	if err := d.Decode(&f); err != nil {
		t.Fatal(err)
	}
	headers := f.Headers
	if err := d.Decode(&f); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatal(err)
	}
	if headers[0].Name != nil || headers[0].Value != nil || f.Body != nil {
		t.Errorf("%q and %q are still referenced", headers, f.Body)
	}
}

// TestEndlessHeartbeats checks that a long series of heart-beats does not grow the buffer.
func TestEndlessHeartbeats(t *testing.T) {
	for _, eol := range []string{"\n", "\r\n"} {
		r := io.MultiReader(io.LimitReader(&repeatReader{data: []byte(eol)}, 1<<20), strings.NewReader("ACK\n\n\x00"))
		d := frame.NewDecoder(r, frame.Limits{Frame: 100})
		var f frame.Frame
		if err := d.Decode(&f); err != nil || f.Command != frame.Ack {
			t.Errorf("%q: got %s, %v, want the ACK after the heart-beats", eol, formatFrame(&f), err)
		}
		if got := d.BufferSize(); got != 4<<10 {
			t.Errorf("%q: holds %d bytes, want %d", eol, got, 4<<10)
		}
	}
}

// TestByteByByteIsLinear checks that decoding takes linear time when large frames arrive one byte at a time. A decoder
// that rescanned its buffer after every read would need minutes for these frames.
func TestByteByByteIsLinear(t *testing.T) {
	const bodyLen = 2 << 20
	var in bytes.Buffer
	in.WriteString("SEND\na:" + strings.Repeat("v", bodyLen) + "\n")
	in.WriteString(strings.Repeat("a:"+strings.Repeat("v", 100)+"\n", bodyLen/200))
	in.WriteString("\n" + strings.Repeat("b", bodyLen) + "\x00")
	in.WriteString("SEND\ncontent-length:" + strconv.Itoa(bodyLen) + "\n\n" + strings.Repeat("b", bodyLen) + "\x00")
	start := time.Now()
	d := frame.NewDecoder(&countingReader{r: &in, maxReadSize: 1}, frame.Limits{})
	var f frame.Frame
	for range 2 {
		if err := d.Decode(&f); err != nil || len(f.Body) != bodyLen {
			t.Fatalf("got %d bytes of body and %v, want %d", len(f.Body), err, bodyLen)
		}
	}
	if elapsed := time.Since(start); tier.IsLong() && elapsed > 30*time.Second {
		t.Errorf("took %v, want time linear in the input size", elapsed)
	}
}
