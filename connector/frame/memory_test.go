package frame_test

import (
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/frame"
)

// memoryLimitingReader is an appendableReader that implements MemoryLimiter. When its chunks run out, it returns
// ErrIdle once and io.EOF after that.
type memoryLimitingReader struct {
	appendableReader
	reportedIdle bool
	reservations [][2]int // The arguments of each call to Reserve.
	reserveErr   error
}

func (r *memoryLimitingReader) Read(p []byte) (int, error) {
	if len(r.chunks) == 0 && !r.reportedIdle {
		r.reportedIdle = true
		return 0, frame.ErrIdle
	}
	r.err = io.EOF
	return r.appendableReader.Read(p)
}

func (r *memoryLimitingReader) Reserve(size, frameSize int) error {
	r.reservations = append(r.reservations, [2]int{size, frameSize})
	return r.reserveErr
}

func TestDecoderReservesMemory(t *testing.T) {
	const bodyLen = 100 * kib
	reader := &memoryLimitingReader{}
	d := frame.NewDecoder(reader, frame.Limits{})
	var f frame.Frame
	reader.add(encodeSendFrame(bodyLen))
	decodeNext(t, d, &f, bodyLen)
	if len(reader.reservations) == 0 {
		t.Fatal("the decoder reserved no memory")
	}
	for i, reservation := range reader.reservations {
		if size, frameSize := reservation[0], reservation[1]; frameSize < bodyLen || frameSize > bodyLen+3*kib || size != min(8*kib<<i, frameSize) {
			t.Errorf("got a buffer of %d bytes for a frame of %d, want twice as much each time, for little more than %d", size, frameSize, bodyLen)
		}
	}
	reader.reservations = nil
	reader.add(encodeSendFrame(10))
	decodeNext(t, d, &f, 10)
	if want := [][2]int{{64 * kib, 0}}; !slices.Equal(reader.reservations, want) {
		t.Errorf("after a large frame: got %v, want %v", reader.reservations, want)
	}
	reader.reserveErr = errors.New("no memory")
	reader.add(encodeSendFrame(bodyLen))
	if err := d.Decode(&f); !errors.Is(err, reader.reserveErr) {
		t.Errorf("got %v, want %v", err, reader.reserveErr)
	}
}

func TestBufferSizeWhenIdle(t *testing.T) {
	for _, test := range []struct {
		name            string
		partialFrameLen int // The number of bytes of the next frame that arrive before the reader is idle.
		wantReservation [2]int
	}{
		{"small partial frame", 1 * kib, [2]int{4 * kib, 0}},
		{"large partial frame", 10 * kib, [2]int{64 * kib, 64 * kib}},
	} {
		t.Run(test.name, func(t *testing.T) {
			reader := &memoryLimitingReader{}
			reader.add([]byte(strings.Repeat(string(encodeSendFrame(100)), 3000)))
			d := frame.NewDecoder(reader, frame.Limits{})
			var f frame.Frame
			for range 3000 {
				decodeNext(t, d, &f, 100)
			}
			reader.reservations = nil
			reader.add(encodeSendFrame(20 * kib)[:test.partialFrameLen])
			if err := d.Decode(&f); !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Fatal(err)
			}
			if want := [][2]int{test.wantReservation}; !slices.Equal(reader.reservations, want) || d.BufferSize() != test.wantReservation[0] {
				t.Errorf("got %v and a buffer of %d bytes, want %v", reader.reservations, d.BufferSize(), want)
			}
		})
	}
}

func TestIdleBetweenFramesReleasesTheBuffer(t *testing.T) {
	for bodyLen, wantReservations := range map[int][][2]int{10: nil, 20 * kib: {{4 * kib, 0}}} {
		reader := &memoryLimitingReader{}
		d := frame.NewDecoder(reader, frame.Limits{Body: 20 * kib})
		d.SetVersion(frame.V12)
		var f frame.Frame
		reader.add(encodeSendFrame(bodyLen))
		decodeNext(t, d, &f, bodyLen)
		reader.reservations = nil
		if err := d.Decode(&f); !errors.Is(err, frame.ErrIdle) {
			t.Fatalf("got %v, want %v", err, frame.ErrIdle)
		}
		if d.BufferSize() != 0 || d.HeaderCapacity() != 0 || f.Headers != nil || f.Body != nil {
			t.Errorf("kept a buffer of %d bytes, room for %d headers and the frame %v", d.BufferSize(), d.HeaderCapacity(), f)
		}
		if !slices.Equal(reader.reservations, wantReservations) {
			t.Errorf("got the reservations %v, want %v", reader.reservations, wantReservations)
		}
		// The version and the limits still apply.
		reader.add([]byte("SEND\na:\\c\n\n\x00"))
		decodeNext(t, d, &f, 0)
		if got := f.Get("a"); got != ":" {
			t.Errorf("got the header value %q, want a colon", got)
		}
		reader.add(encodeSendFrame(20*kib + 1))
		if err := d.Decode(&f); !errors.As(err, new(*frame.LimitError)) {
			t.Errorf("got %v, want a LimitError", err)
		}
	}
}

// TestIdlePreservesPartialFrame checks that a frame is decoded correctly if the reader becomes idle in the middle of it
// and the buffer shrinks.
func TestIdlePreservesPartialFrame(t *testing.T) {
	manySmallFrames := []byte(strings.Repeat(string(encodeSendFrame(100)), 3000))
	followingFrames := append(encodeSendFrame(3000), encodeSendFrame(500)...)
	for cut := 1; cut < len(followingFrames); cut += 61 {
		reader := &memoryLimitingReader{}
		reader.add(manySmallFrames)
		r := readerFunc(func(p []byte) (int, error) {
			n, err := reader.Read(p)
			if errors.Is(err, frame.ErrIdle) {
				reader.add(followingFrames[cut:])
			}
			return n, err
		})
		d := frame.NewDecoder(r, frame.Limits{})
		var f frame.Frame
		for range 3000 {
			decodeNext(t, d, &f, 100)
		}
		reader.add(followingFrames[:cut])
		decodeNext(t, d, &f, 3000)
		if string(f.Body) != strings.Repeat("b", 3000) {
			t.Fatalf("cut after %d bytes: got the wrong body", cut)
		}
		decodeNext(t, d, &f, 500)
	}
}
