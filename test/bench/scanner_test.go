package bench_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/iotest"
)

// readSplitters lists ways to split the same input into reads of different sizes.
var readSplitters = []struct {
	name       string
	wrapReader func(io.Reader) io.Reader
}{
	{"at once", func(r io.Reader) io.Reader { return r }},
	{"byte by byte", iotest.OneByteReader},
	{"in halves", iotest.HalfReader},
	{"random sizes", func(r io.Reader) io.Reader { return &randomChunkReader{r, rand.New(rand.NewPCG(1, 2))} }},
}

// randomChunkReader reads a random number of bytes, from 1 to 700, at a time.
type randomChunkReader struct {
	r   io.Reader
	rnd *rand.Rand
}

func (r *randomChunkReader) Read(p []byte) (int, error) {
	return r.r.Read(p[:min(len(p), 1+r.rnd.IntN(700))])
}

// messageFrame returns an encoded MESSAGE frame like the ones natstomp sends.
func messageFrame(messageNumber int, headers, body string) string {
	return fmt.Sprintf("MESSAGE\nsubscription:0\nmessage-id:1-%d\nack:1-%d\ndestination:/topic/a\n%scontent-length:%d\n\n%s\x00\n",
		messageNumber, messageNumber, headers, len(body), body)
}

// TestSTOMPScanner checks that the scanner finds every frame however the input is split into reads, even if a body
// looks like a frame.
func TestSTOMPScanner(t *testing.T) {
	plainBody := strings.Repeat("x", bodySize)
	frameLikeBody := "\x00\nMESSAGE\ncontent-length:256\n\n\x00"
	var input strings.Builder
	var ids []string
	const rounds = 1_100
	for n := range rounds {
		input.WriteString(messageFrame(3*n, "", plainBody))
		input.WriteString("RECEIPT\nreceipt-id:1\n\n\x00\n\n\n") // The frame is followed by heart-beats.
		input.WriteString(messageFrame(3*n+1, "x:content-length\n", frameLikeBody))
		input.WriteString(messageFrame(3*n+2, "", ""))
		ids = append(ids, fmt.Sprintf("1-%d", 3*n), fmt.Sprintf("1-%d", 3*n+1), fmt.Sprintf("1-%d", 3*n+2))
	}
	for _, c := range readSplitters {
		t.Run(c.name, func(t *testing.T) {
			scanner := newSTOMPScanner()
			var got []string
			scanner.onMessage = func(head []byte) { got = append(got, string(headerValue(head, "\nack:"))) }
			r := c.wrapReader(strings.NewReader(input.String()))
			messages, receipts := 0, 0
			for {
				m, n, err := scanner.scan(r)
				messages, receipts = messages+m, receipts+n
				if errors.Is(err, io.EOF) {
					break
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			if messages != 3*rounds || receipts != rounds {
				t.Errorf("got %d messages and %d receipts, want %d and %d", messages, receipts, 3*rounds, rounds)
			}
			for i := range min(len(got), len(ids)) {
				if got[i] != ids[i] {
					t.Fatalf("message %d: got ack %q, want %q", i, got[i], ids[i])
				}
			}
		})
	}
}

// TestSTOMPScannerErrors checks that the scanner rejects ERROR frames and malformed or oversized MESSAGE frames.
func TestSTOMPScannerErrors(t *testing.T) {
	validFrame := messageFrame(1, "", "body")
	for _, tt := range []struct{ name, input string }{
		{"error", validFrame + "ERROR\nmessage:no\ncontent-length:0\n\n\x00\n"},
		{"length too small", validFrame + strings.Replace(validFrame, "content-length:4", "content-length:3", 1)},
		{"length not a number", validFrame + strings.Replace(validFrame, "content-length:4", "content-length:-", 1)},
		{"no length", validFrame + strings.Replace(validFrame, "content-length:4\n", "", 1)},
		{"too large", validFrame + messageFrame(2, "", strings.Repeat("x", readBufferSize))},
	} {
		scanner := newSTOMPScanner()
		r := strings.NewReader(tt.input)
		messages, err := 0, error(nil)
		for err == nil {
			var m int
			m, _, err = scanner.scan(r)
			messages += m
		}
		if messages != 1 || errors.Is(err, io.EOF) {
			t.Errorf("%s: got %d messages and %v, want 1 and an error", tt.name, messages, err)
		}
	}
}

// TestNATSScanner checks that the scanner counts MSG, PING and PONG however the input is split into reads, and that it
// rejects -ERR.
func TestNATSScanner(t *testing.T) {
	plainBody := strings.Repeat("x", bodySize)
	protocolLikeBody := "\r\nMSG a 1 256\r\nPING\r\n"
	var input strings.Builder
	input.WriteString("INFO {\"x\":1}\r\n")
	const rounds = 1_100
	for n := range rounds {
		fmt.Fprintf(&input, "MSG a 1 %d\r\n%s\r\n", len(plainBody), plainBody)
		fmt.Fprintf(&input, "MSG a 1 %d\r\n%s\r\n", len(plainBody), plainBody)
		input.WriteString("PING\r\n")
		fmt.Fprintf(&input, "MSG a.%d 1 _INBOX.1 %d\r\n%s\r\n", n, len(protocolLikeBody), protocolLikeBody)
		input.WriteString("MSG a 1 0\r\n\r\nPONG\r\n")
	}
	want := natsMessageCounts{messages: 4 * rounds, pings: rounds, pongs: rounds}
	for _, c := range readSplitters {
		t.Run(c.name, func(t *testing.T) {
			scanner := newNATSScanner()
			r := c.wrapReader(strings.NewReader(input.String()))
			var got natsMessageCounts
			for {
				n, err := scanner.scan(r)
				got.messages, got.pings, got.pongs = got.messages+n.messages, got.pings+n.pings, got.pongs+n.pongs
				if errors.Is(err, io.EOF) {
					break
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			if got != want {
				t.Errorf("got %+v, want %+v", got, want)
			}
		})
	}
	if _, err := newNATSScanner().scan(strings.NewReader("-ERR 'no'\r\n")); err == nil {
		t.Error("-ERR: got no error, want one")
	}
}

// TestSendFrames checks that encodeSendFrames returns the requested number of equally sized frames.
func TestSendFrames(t *testing.T) {
	frames := encodeSendFrames(3, "/topic/a", "receipt:1\n")
	if n := bytes.Count(frames, []byte("SEND\ndestination:/topic/a\nreceipt:1\ncontent-length:256\n\n")); n != 3 || len(frames)%3 != 0 {
		t.Errorf("got %d frames in %d bytes, want 3 of equal size", n, len(frames))
	}
}
