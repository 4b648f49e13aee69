package stompws_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/natstomp/natstomp/connector/stompws"
)

// The parts of a frame's first byte (RFC 6455, 5.2).
const (
	fin            = 0x80
	opContinuation = 0x0
	opText         = 0x1
	opBinary       = 0x2
	opClose        = 0x8
	opPing         = 0x9
	opPong         = 0xa
)

const maskKey = "\x11\x82\x33\xc4"

// clientFrame encodes a masked frame.
func clientFrame(firstByte byte, payload string) string {
	b := []byte{firstByte}
	switch n := len(payload); {
	case n < 126:
		b = append(b, 0x80|byte(n))
	case n < 1<<16:
		b = binary.BigEndian.AppendUint16(append(b, 0x80|126), uint16(n))
	default:
		b = binary.BigEndian.AppendUint64(append(b, 0x80|127), uint64(n))
	}
	return string(b) + maskKey + applyMask(payload, maskKey)
}

func applyMask(payload, key string) string {
	b := []byte(payload)
	for i := range b {
		b[i] ^= key[i%4]
	}
	return string(b)
}

func closeFrame(code uint16, reason string) string {
	return clientFrame(fin|opClose, string(binary.BigEndian.AppendUint16(nil, code))+reason)
}

// scriptedSocket delivers its input in reads of at most readSize bytes, with a timeout before each, and then io.EOF.
type scriptedSocket struct {
	net.Conn
	input       string
	readSize    int
	hasTimedOut bool
	output      bytes.Buffer
}

func (s *scriptedSocket) Read(p []byte) (int, error) {
	if s.input == "" {
		return 0, io.EOF
	}
	s.hasTimedOut = !s.hasTimedOut
	if s.hasTimedOut {
		return 0, os.ErrDeadlineExceeded
	}
	n := copy(p[:min(len(p), s.readSize)], s.input)
	s.input = s.input[n:]
	return n, nil
}

func (s *scriptedSocket) Write(p []byte) (int, error)     { return s.output.Write(p) }
func (s *scriptedSocket) SetReadDeadline(time.Time) error { return nil }
func (s *scriptedSocket) Close() error                    { return nil }

// outcome is the effect of a client's input on the server.
type outcome struct {
	data      string // what Read returned
	pongs     string // the payloads of the pongs, each followed by a semicolon
	closeCode int    // the code of the server's close frame, which is 1005 if it has none
}

// serveInput reads input through a server connection, with a buffer of bufferSize bytes, and then closes the
// connection. The socket delivers at most readSize bytes at a time, and the read deadline passes before each read.
func serveInput(t *testing.T, input string, readSize, bufferSize int) (got outcome) {
	t.Helper()
	socket := &scriptedSocket{input: input, readSize: readSize}
	conn := stompws.NewServerConn(socket)
	var data []byte
	for buf := make([]byte, bufferSize); ; {
		n, err := conn.Read(buf)
		data = append(data, buf[:n]...)
		if errors.Is(err, io.EOF) {
			break
		}
		if n == 0 && !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("Read returned no data and %v", err)
		}
	}
	got.data = string(data)
	_ = conn.Close()
	for rest := socket.output.Bytes(); len(rest) > 0; rest = rest[2+rest[1]:] {
		switch payload := rest[2 : 2+rest[1]]; {
		case got.closeCode != 0:
			t.Fatalf("got %q after the close frame", rest)
		case rest[0] == fin|opPong:
			got.pongs += string(payload) + ";"
		case rest[0] != fin|opClose:
			t.Fatalf("got the unexpected frame %q", rest)
		case len(payload) == 0:
			got.closeCode = 1005
		default:
			got.closeCode = int(binary.BigEndian.Uint16(payload))
		}
	}
	return got
}

type inputCase struct {
	name, input string
	want        outcome
}

// inputCases returns inputs whose outcome does not depend on how they are split into reads.
func inputCases() []inputCase {
	before, after := clientFrame(fin|opText, "a"), clientFrame(fin|opText, "z")
	invalid := func(name, input string, closeCode int) inputCase {
		return inputCase{name, before + input + after, outcome{data: "a", closeCode: closeCode}}
	}
	cases := []inputCase{
		{"masked example of RFC 6455", "\x81\x85\x37\xfa\x21\x3d\x7f\x9f\x4d\x51\x58", outcome{"Hello", "", 1000}},
		{"zero mask", "\x81\x82\x00\x00\x00\x00hi", outcome{"hi", "", 1000}},
		{"empty messages", clientFrame(fin|opText, "") + clientFrame(fin|opBinary, "") + after, outcome{"z", "", 1000}},
		{
			"fragments",
			clientFrame(opText, "") + clientFrame(opContinuation, "abc") + clientFrame(opContinuation, "") +
				clientFrame(opContinuation, "de") + clientFrame(fin|opContinuation, "") + after,
			outcome{"abcdez", "", 1000},
		},
		{
			"control frames inside a character",
			clientFrame(opText, "\xf0\x9f") + clientFrame(fin|opPing, "\xff1") + clientFrame(fin|opPong, "unsolicited") +
				clientFrame(opContinuation, "\x98") + clientFrame(fin|opPing, "") + clientFrame(fin|opContinuation, "\x80"),
			outcome{"\U0001f600", "\xff1;;", 1000},
		},
		{"longest ping", clientFrame(fin|opPing, strings.Repeat("p", 125)), outcome{"", strings.Repeat("p", 125) + ";", 1000}},
		{"binary is not text", before + clientFrame(opBinary, "\xff") + clientFrame(fin|opContinuation, "\xc3"), outcome{"a\xff\xc3", "", 1000}},
		{"close between fragments", clientFrame(opText, "a") + closeFrame(1001, "bye") + clientFrame(fin|opContinuation, "z"), outcome{"a", "", 1001}},
		{"close without a code", clientFrame(fin|opClose, "") + clientFrame(fin|opPing, "late"), outcome{"", "", 1005}},
		{"truncated header", before + "\x81\xfe\x01", outcome{"a", "", 1000}},
		{"largest length", "\x82\xff\x7f\xff\xff\xff\xff\xff\xff\xff" + maskKey + applyMask("abcde", maskKey), outcome{"abcde", "", 1000}},
		{"message inside a message", clientFrame(opText, "a") + after, outcome{"a", "", 1002}},
		invalid("unmasked", "\x81\x01x", 1002),
		invalid("unmasked ping", "\x89\x00", 1002),
		invalid("continuation without a start", clientFrame(fin|opContinuation, "x"), 1002),
		invalid("fragmented ping", clientFrame(opPing, "x"), 1002),
		invalid("long ping", clientFrame(fin|opPing, strings.Repeat("p", 126)), 1002),
		invalid("ping of a terabyte", "\x89\xff\x00\x00\x01\x00\x00\x00\x00\x00"+maskKey, 1002),
		invalid("negative length", "\x82\xff\x80\x00\x00\x00\x00\x00\x00\x01"+maskKey, 1002),
		invalid("half a close code", clientFrame(fin|opClose, "\x03"), 1002),
		invalid("invalid close reason", closeFrame(1000, "\xff"), 1007),
	}
	for _, size := range []int{125, 126, 1<<16 - 1, 1 << 16} {
		payload := strings.Repeat("0123456", size)[:size]
		cases = append(cases, inputCase{fmt.Sprint("length ", size), clientFrame(fin|opText, payload) + after, outcome{payload + "z", "", 1000}})
	}
	for _, bits := range []byte{0x40 | opText, 0x20 | opText, 0x10 | opText, 0x40 | opPing, 3, 4, 5, 6, 7, 11, 12, 13, 14, 15} {
		cases = append(cases, invalid(fmt.Sprintf("reserved %#x", bits), clientFrame(fin|bits, "x"), 1002))
	}
	for _, code := range []uint16{0, 999, 1004, 1005, 1006, 1015, 1016, 2999, 5000, 65535} {
		cases = append(cases, invalid(fmt.Sprint("close code ", code), closeFrame(code, ""), 1002))
	}
	for _, code := range []uint16{1000, 1003, 1007, 1011, 1014, 3000, 4999} {
		cases = append(cases, inputCase{fmt.Sprint("close code ", code), closeFrame(code, "\u00e4") + after, outcome{closeCode: int(code)}})
	}
	return cases
}

// TestInput checks valid and invalid frames, with read deadlines that pass at every byte.
func TestInput(t *testing.T) {
	t.Parallel()
	for _, tt := range inputCases() {
		for _, size := range []struct{ read, buffer int }{{1, 4096}, {4096, 1}, {5, 32}, {4096, 4096}} {
			if got := serveInput(t, tt.input, size.read, size.buffer); got != tt.want {
				t.Errorf("%s, sizes %v: got %.80q, pongs %q and code %d, want %.80q, %q and %d", tt.name, size,
					got.data, got.pongs, got.closeCode, tt.want.data, tt.want.pongs, tt.want.closeCode)
			}
		}
	}
}

// TestTextMustBeUTF8 splits each text into three fragments in every possible way.
func TestTextMustBeUTF8(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"a\u00e4\u4e16\U0010ffff", "\ufffd\x00",
		"\x80", "a\xffb", "\xc0\x80", "\xe0\x9f\xbf", "\xed\xa0\x80", "\xf4\x90\x80\x80", "\xe4\xb8a", "\xe4\xe4\xb8\x96", "a\xf0\x9f\x98",
	} {
		for i := range len(text) + 1 {
			for j := i; j <= len(text); j++ {
				input := clientFrame(opText, text[:i]) + clientFrame(opContinuation, text[i:j]) +
					clientFrame(fin|opContinuation, text[j:]) + clientFrame(fin|opText, "z")
				for _, readSize := range []int{1, len(input)} {
					got := serveInput(t, input, readSize, 64)
					isAccepted := got == outcome{data: text + "z", closeCode: 1000}
					isRefused := got.closeCode == 1007 && strings.HasPrefix(text, got.data)
					if utf8.ValidString(text) && !isAccepted || !utf8.ValidString(text) && !isRefused {
						t.Errorf("%q split at %d and %d, reads of %d: got %q and code %d", text, i, j, readSize, got.data, got.closeCode)
					}
				}
			}
		}
	}
}

// FuzzInput compares the server with a simple parser that sees the whole input at once.
func FuzzInput(f *testing.F) {
	for _, tt := range inputCases() {
		if len(tt.input) < 1_000 {
			f.Add(tt.input, uint8(2), uint8(31))
		}
	}
	f.Fuzz(func(t *testing.T, input string, readSize, bufferSize uint8) {
		got, want := serveInput(t, input, int(readSize)+1, int(bufferSize)+1), expectedOutcome(input)
		if want.closeCode == 1007 && strings.HasPrefix(want.data, got.data) {
			want.data = got.data // How much of an invalid text is read depends on the size of the reads.
		}
		if len(want.pongs) > 256 && strings.HasSuffix(got.pongs, want.pongs[strings.LastIndex(want.pongs[:len(want.pongs)-1], ";")+1:]) {
			want.pongs = got.pongs // Of many pings, only the last is sure to get a pong.
		}
		if got != want {
			t.Errorf("got %#v, want %#v", got, want)
		}
	})
}

// parsedFrame is a frame whose header is complete. Its payload is shorter than length if the input ends early.
type parsedFrame struct {
	firstByte byte
	isMasked  bool
	length    uint64
	payload   string
}

// cutFrame removes the first frame from input. It returns false if the header is incomplete.
func cutFrame(input *string) (f parsedFrame, ok bool) {
	s := *input
	if len(s) < 2 {
		return f, false
	}
	f = parsedFrame{firstByte: s[0], isMasked: s[1] >= 0x80, length: uint64(s[1] & 0x7f)}
	lengthEnd := 2 + map[uint64]int{126: 2, 127: 8}[f.length]
	headerLen := lengthEnd + 4*int(s[1]>>7)
	if len(s) < headerLen {
		return f, false
	}
	if lengthEnd > 2 {
		f.length = binary.BigEndian.Uint64([]byte(strings.Repeat("\x00", 10-lengthEnd) + s[2:lengthEnd]))
	}
	end := headerLen + int(min(f.length, uint64(len(s)-headerLen)))
	if f.isMasked {
		f.payload = applyMask(s[headerLen:end], s[lengthEnd:headerLen])
	}
	*input = s[end:]
	return f, true
}

// expectedOutcome applies the rules of RFC 6455 to a client's input.
func expectedOutcome(input string) outcome {
	want := outcome{closeCode: 1000}
	message, isText, isFragmented := "", false, false
	for f, ok := cutFrame(&input); ok; f, ok = cutFrame(&input) {
		op, isFinal, isComplete := f.firstByte&^fin, f.firstByte >= fin, uint64(len(f.payload)) == f.length
		isValidData := op <= opBinary && isFragmented == (op == opContinuation)
		isValidControl := opClose <= op && op <= opPong && isFinal && f.length <= 125
		switch {
		case !f.isMasked, f.length >= 1<<63, !isValidData && !isValidControl:
			want.closeCode = 1002
			return want
		case isValidData:
			if !isFragmented {
				message, isText = "", op == opText
			}
			message, want.data, isFragmented = message+f.payload, want.data+f.payload, !isFinal
			if isText && !isUTF8(message, isFinal && isComplete) {
				want.closeCode = 1007
				return want
			}
		case isComplete && op == opPing:
			want.pongs += f.payload + ";"
		case isComplete && op == opClose:
			want.closeCode = expectedCloseCode(f.payload)
			return want
		}
	}
	return want
}

// isUTF8 reports whether s is valid UTF-8. Unless isComplete is true, s may end inside a character.
func isUTF8(s string, isComplete bool) bool {
	for utf8.FullRuneInString(s) {
		r, size := utf8.DecodeRuneInString(s)
		if r == utf8.RuneError && size == 1 {
			return false
		}
		s = s[size:]
	}
	return s == "" || !isComplete
}

// expectedCloseCode returns the code of the response to a close frame.
func expectedCloseCode(payload string) int {
	if len(payload) < 2 {
		return []int{1005, 1002}[len(payload)]
	}
	switch code := int(payload[0])<<8 | int(payload[1]); {
	case code < 1000, 1004 <= code && code <= 1006, 1015 <= code && code < 3000, code >= 5000:
		return 1002
	case !utf8.ValidString(payload[2:]):
		return 1007
	default:
		return code
	}
}
