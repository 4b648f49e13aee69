package frame_test

import (
	"errors"
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/frame"
)

const kib = 1 << 10

// encodeSendFrame returns the bytes of a SEND frame with a content-length header and a body of n bytes.
func encodeSendFrame(n int) []byte {
	return []byte("SEND\ncontent-length:" + strconv.Itoa(n) + "\n\n" + strings.Repeat("b", n) + "\x00\n")
}

// appendableReader is a chunkReader to which a test can add chunks while decoding.
type appendableReader struct{ chunkReader }

func (s *appendableReader) add(chunk []byte) { s.chunks = append(s.chunks, chunk) }

func decodeNext(t *testing.T, d *frame.Decoder, f *frame.Frame, wantBodyLen int) {
	t.Helper()
	if err := d.Decode(f); err != nil {
		t.Fatal(err)
	}
	if len(f.Body) != wantBodyLen {
		t.Fatalf("got a body of %d bytes, want %d", len(f.Body), wantBodyLen)
	}
}

func TestBufferGrowsForBulkAndShrinksWhenIdle(t *testing.T) {
	s := &appendableReader{}
	d := frame.NewDecoder(s, frame.Limits{})
	var f frame.Frame
	if got := d.BufferSize(); got != 4*kib {
		t.Errorf("at the start: got %d bytes, want %d", got, 4*kib)
	}
	s.add([]byte(strings.Repeat(string(encodeSendFrame(100)), 3000)))
	for range 3000 {
		decodeNext(t, d, &f, 100)
	}
	if got := d.BufferSize(); got != 64*kib {
		t.Errorf("after 400 KiB in full reads: got %d bytes, want %d", got, 64*kib)
	}
	for i := range 20 {
		s.add(encodeSendFrame(10))
		decodeNext(t, d, &f, 10)
		if got := d.BufferSize(); i < 5 && got != 64*kib {
			t.Errorf("after %d small reads: got %d bytes, want still %d", i+1, got, 64*kib)
		}
	}
	if got := d.BufferSize(); got != 4*kib {
		t.Errorf("after 20 small reads: got %d bytes, want %d", got, 4*kib)
	}
}

func TestBufferStaysSmallForSmallReads(t *testing.T) {
	s := &appendableReader{}
	d := frame.NewDecoder(s, frame.Limits{})
	var f frame.Frame
	for range 1000 {
		s.add(encodeSendFrame(3000))
		decodeNext(t, d, &f, 3000)
	}
	if got := d.BufferSize(); got != 4*kib {
		t.Errorf("got %d bytes, want %d", got, 4*kib)
	}
}

func TestBufferShrinksAfterALargeFrame(t *testing.T) {
	s := &appendableReader{}
	d := frame.NewDecoder(s, frame.Limits{})
	var f frame.Frame
	for _, bodyLen := range []int{100 * kib, 1 << 20, 3_333_333} {
		s.add(encodeSendFrame(bodyLen))
		decodeNext(t, d, &f, bodyLen)
		if got := d.BufferSize(); got < bodyLen || got > bodyLen+8*kib {
			t.Errorf("with a frame of %d: got %d bytes, want little more than the frame", bodyLen, got)
		}
		s.add(encodeSendFrame(10))
		decodeNext(t, d, &f, 10)
		if got := d.BufferSize(); got > 64*kib {
			t.Errorf("after a frame of %d: got %d bytes, want at most %d", bodyLen, got, 64*kib)
		}
	}
	for range 10 {
		s.add([]byte("\n"))
	}
	s.add(encodeSendFrame(10))
	decodeNext(t, d, &f, 10)
	if got := d.BufferSize(); got != 4*kib {
		t.Errorf("after heart-beats: got %d bytes, want %d", got, 4*kib)
	}
}

// TestBufferShrinksBeforeNextRead checks that the decoder releases the memory of a large frame before it blocks to read
// the next frame.
func TestBufferShrinksBeforeNextRead(t *testing.T) {
	s := &appendableReader{}
	s.err = io.EOF
	s.add(encodeSendFrame(1 << 20))
	freeBytes := 0
	d := frame.NewDecoder(readerFunc(func(p []byte) (int, error) {
		freeBytes = len(p)
		return s.Read(p)
	}), frame.Limits{})
	var f frame.Frame
	decodeNext(t, d, &f, 1<<20)
	if err := d.Decode(&f); !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	if freeBytes > 64*kib || d.BufferSize() > 64*kib {
		t.Errorf("waits with %d bytes, %d of them free, want at most %d", d.BufferSize(), freeBytes, 64*kib)
	}
}

type readerFunc func(p []byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestHeaderCapacityIsReleased(t *testing.T) {
	s := &appendableReader{}
	d := frame.NewDecoder(s, frame.Limits{})
	var f frame.Frame
	s.add([]byte("SEND\n" + strings.Repeat("a:1\n", 5000) + "\n\x00"))
	decodeNext(t, d, &f, 0)
	if got := len(f.Headers); got != 5000 {
		t.Fatalf("got %d headers, want 5000", got)
	}
	s.add(encodeSendFrame(1))
	decodeNext(t, d, &f, 1)
	if got := d.HeaderCapacity(); got > 64 {
		t.Errorf("after 5000 headers: got capacity %d, want at most 64", got)
	}
}
