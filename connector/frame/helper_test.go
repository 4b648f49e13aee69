package frame_test

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/frame"
)

// noVersion is the version of a connection before negotiation.
const noVersion = frame.Version(0)

var allVersions = []frame.Version{frame.V10, frame.V11, frame.V12}

// headers builds a header list from alternating names and values.
func headers(namesAndValues ...string) []frame.Header {
	var h []frame.Header
	for i := 0; i < len(namesAndValues); i += 2 {
		h = append(h, frame.Header{Name: []byte(namesAndValues[i]), Value: []byte(namesAndValues[i+1])})
	}
	return h
}

// chunkReader returns at most one chunk per Read, and err after the last chunk.
type chunkReader struct {
	chunks [][]byte
	err    error
}

func (p *chunkReader) Read(b []byte) (int, error) {
	if len(p.chunks) == 0 {
		return 0, p.err
	}
	n := copy(b, p.chunks[0])
	if p.chunks[0] = p.chunks[0][n:]; len(p.chunks[0]) == 0 {
		p.chunks = p.chunks[1:]
	}
	return n, nil
}

// splitIntoBytes splits data into chunks of one byte.
func splitIntoBytes(data []byte) [][]byte {
	return slices.Collect(slices.Chunk(data, 1))
}

// decodeResult is the result of decoding a whole input stream.
type decodeResult struct {
	frames       []string // The decoded frames, formatted by formatFrame.
	clonedFrames []frame.Frame
	partialFrame string // The contents of the frame when Decode returned err.
	err          error
}

func (r decodeResult) String() string {
	return fmt.Sprintf("%s, then %s and %v", strings.Join(r.frames, " "), r.partialFrame, r.err)
}

// decodeAll decodes frames from chunks until Decode returns an error.
func decodeAll(v frame.Version, l frame.Limits, chunks [][]byte) decodeResult {
	d := frame.NewDecoder(&chunkReader{chunks: chunks, err: io.EOF}, l)
	if v != noVersion {
		d.SetVersion(v)
	}
	var result decodeResult
	var f frame.Frame
	for {
		if result.err = d.Decode(&f); result.err != nil {
			result.partialFrame = formatFrame(&f)
			return result
		}
		result.frames = append(result.frames, formatFrame(&f))
		result.clonedFrames = append(result.clonedFrames, f.Clone())
	}
}

// formatFrame formats a frame as SEND{"name":"value"}"body".
func formatFrame(f *frame.Frame) string {
	var b strings.Builder
	b.WriteString(f.Command.String())
	b.WriteByte('{')
	for i, h := range f.Headers {
		if i > 0 {
			b.WriteByte(' ')
		}
		fmt.Fprintf(&b, "%q:%q", h.Name, h.Value)
	}
	fmt.Fprintf(&b, "}%q", f.Body)
	return b.String()
}

// checkChunkedDecoding decodes input in three ways: in a single read, byte by byte, and split in two at every offset.
// It checks that all results are equal and returns the common result.
func checkChunkedDecoding(t *testing.T, v frame.Version, l frame.Limits, input []byte) decodeResult {
	t.Helper()
	want := decodeAll(v, l, [][]byte{input})
	checkSameResult := func(description string, chunks [][]byte) {
		t.Helper()
		if got := decodeAll(v, l, chunks); got.String() != want.String() {
			t.Errorf("%s: got %v, want the result of a single read: %v", description, got, want)
		}
	}
	checkSameResult("byte by byte", splitIntoBytes(input))
	for i := 1; i < len(input); i++ {
		checkSameResult(fmt.Sprintf("cut at %d", i), [][]byte{input[:i], input[i:]})
	}
	return want
}
