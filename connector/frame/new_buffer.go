package frame

import (
	"runtime"

	"github.com/natstomp/natstomp/connector/bufferpool"
)

// largeBufferBytes is the number of bytes of a large buffer that newBuffer writes in one step.
const largeBufferBytes = 256 << 10

// largeBufferTurns limits how many large buffers are initialized at the same time. It is global, because it protects
// the processors of the whole process.
var largeBufferTurns = make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1))

// isPooledSize reports whether buffers of this size are reused. A decoder's buffer grows and shrinks for each large
// frame, which would keep the garbage collector busy.
func isPooledSize(size int) bool {
	return maxSmallFrameBufferSize <= size && size <= bufferpool.MaxBytes
}

// freeBuffer takes a buffer from newBuffer that is no longer in use.
func freeBuffer(buf []byte) {
	if isPooledSize(len(buf)) {
		bufferpool.PutSized(buf)
	}
}

// newBuffer returns a buffer of size bytes that starts with a copy of content.
//
// The first write to megabytes of new memory takes milliseconds and cannot be preempted, so a few connections with
// large frames could keep all other goroutines from running. If a buffer is too large to be reused, newBuffer
// therefore writes all of it, in small steps, and uses at most half of the processors for that.
func newBuffer(size int, content []byte) []byte {
	if isPooledSize(size) {
		return append(bufferpool.GetSized(size), content...)[:size]
	}
	if size < maxSmallFrameBufferSize {
		return append(make([]byte, 0, size), content...)[:size]
	}
	largeBufferTurns <- struct{}{}
	defer func() { <-largeBufferTurns }()
	buf := make([]byte, size)
	for start := 0; start < size; start += largeBufferBytes {
		step := buf[start:min(start+largeBufferBytes, size)]
		copiedBytes := copy(step, content[min(start, len(content)):])
		clear(step[copiedBytes:])
	}
	return buf
}
