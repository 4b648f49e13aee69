package frame_test

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/connector/frame"
)

// expectedRoundTrip returns the frame that results from encoding and decoding f in version v. Unrepresentable headers
// are omitted, content-length is recomputed, and the body is omitted if the command does not allow it.
func expectedRoundTrip(v frame.Version, f frame.Frame) frame.Frame {
	trimsSpaces := v < frame.V11
	switch f.Command {
	case frame.Connect, frame.Stomp, frame.Connected:
		v = frame.V10
	}
	want := frame.Frame{Command: f.Command}
	for _, h := range f.Headers {
		if string(h.Name) != "content-length" && frame.Representable(v, h.Name, h.Value) {
			if trimsSpaces {
				h.Value = bytes.TrimLeft(h.Value, " ")
			}
			want.Headers = append(want.Headers, h)
		}
	}
	switch {
	case f.Command == frame.Message, f.Command == frame.Error, f.Command == frame.Send && len(f.Body) > 0:
		want.Headers = append(want.Headers, headers("content-length", strconv.Itoa(len(f.Body)))...)
		want.Body = f.Body
	}
	return want
}

// randomBytes returns up to maxLen random bytes, biased towards bytes that have a special meaning in STOMP.
func randomBytes(rng *rand.Rand, maxLen int) []byte {
	const specialBytes = "\\\\\\nrc::\n\r\x00 \t\xff\xc3"
	b := make([]byte, rng.IntN(maxLen+1))
	lettersOnly := rng.IntN(2) == 0
	for i := range b {
		switch {
		case lettersOnly:
			b[i] = 'a' + byte(rng.IntN(26))
		case rng.IntN(3) == 0:
			b[i] = byte(rng.IntN(256))
		default:
			b[i] = specialBytes[rng.IntN(len(specialBytes))]
		}
	}
	return b
}

func randomFrame(rng *rand.Rand) frame.Frame {
	f := frame.Frame{Command: frame.Connect + frame.Command(rng.IntN(int(frame.Error)))}
	for range rng.IntN(6) {
		f.Headers = append(f.Headers, frame.Header{Name: randomBytes(rng, 8), Value: randomBytes(rng, 20)})
	}
	f.Body = randomBytes(rng, 50)
	if rng.IntN(50) == 0 {
		f.Body = randomBytes(rng, 200_000)
	}
	return f
}

// splitRandomly splits data into chunks of random length.
func splitRandomly(rng *rand.Rand, data []byte) [][]byte {
	var chunks [][]byte
	for len(data) > 0 {
		n := 1 + rng.IntN(min(len(data), 1<<rng.IntN(18)))
		chunks = append(chunks, data[:n])
		data = data[n:]
	}
	return chunks
}

func TestAppendDecodeRoundTrip(t *testing.T) {
	for _, v := range append([]frame.Version{noVersion}, allVersions...) {
		t.Run(v.String(), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(uint64(v), 2026))
			generatedHeaderCount, encodedHeaderCount := 0, 0
			for range 300 {
				var encoded []byte
				var want []string
				for range 1 + rng.IntN(10) {
					f := randomFrame(rng)
					encoded = frame.Append(encoded, v, &f)
					expected := expectedRoundTrip(v, f)
					want = append(want, formatFrame(&expected))
					generatedHeaderCount += len(f.Headers)
					encodedHeaderCount += len(expected.Headers)
				}
				got := decodeAll(v, frame.Limits{}, splitRandomly(rng, encoded))
				if !errors.Is(got.err, io.EOF) || len(got.frames) != len(want) {
					t.Fatalf("got %d frames and %v, want %d and %v, of %q", len(got.frames), got.err, len(want), io.EOF, encoded)
				}
				for i := range want {
					if got.frames[i] != want[i] {
						t.Fatalf("got %s, want %s", got.frames[i], want[i])
					}
				}
			}
			if encodedHeaderCount < generatedHeaderCount/4 {
				t.Errorf("%d of %d headers were written, want enough for the test to be meaningful", encodedHeaderCount, generatedHeaderCount)
			}
		})
	}
}
