package frame

import (
	"runtime"
	"sync"
)

// largeBufferBytes is the size above which newBuffer waits for a slot in largeBufferTurns. It is also the number of
// bytes that newBuffer writes in one step.
const largeBufferBytes = 256 << 10

// largeBufferTurns limits how many large buffers are initialized at the same time. It is global, because it protects
// the processors of the whole process.
var largeBufferTurns = make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1))

// Buffers from maxSmallFrameBufferSize to maxPooledBufferSize have a capacity that is a multiple of bufferSizeStep, and
// are reused. A decoder's buffer grows and shrinks for each large frame, which would keep the garbage collector busy.
const (
	bufferSizeStep      = 8 << 10
	maxPooledBufferSize = 1<<20 + bufferSizeStep
)

// bufferPools holds buffers of type *[]byte. The index is their capacity in units of bufferSizeStep.
var bufferPools [maxPooledBufferSize/bufferSizeStep + 1]sync.Pool

func isPooledSize(size int) bool {
	return maxSmallFrameBufferSize <= size && size <= maxPooledBufferSize
}

// freeBuffer takes a buffer from newBuffer that is no longer in use.
func freeBuffer(buf []byte) {
	if isPooledSize(len(buf)) {
		bufferPools[cap(buf)/bufferSizeStep].Put(new(buf))
	}
}

// newBuffer returns a buffer of size bytes that starts with a copy of content.
//
// The first write to megabytes of new memory takes milliseconds and cannot be preempted, so a few connections with
// large frames could keep all other goroutines from running. newBuffer therefore writes all of a large buffer itself,
// in small steps, and uses at most half of the processors for that.
func newBuffer(size int, content []byte) []byte {
	capacity := size
	if isPooledSize(size) {
		steps := (size + bufferSizeStep - 1) / bufferSizeStep
		if buf, ok := bufferPools[steps].Get().(*[]byte); ok {
			copy((*buf)[:size], content)
			return (*buf)[:size]
		}
		capacity = steps * bufferSizeStep
	}
	if size <= largeBufferBytes {
		buf := make([]byte, size, capacity)
		copy(buf, content)
		return buf
	}
	largeBufferTurns <- struct{}{}
	defer func() { <-largeBufferTurns }()
	buf := make([]byte, size, capacity)
	for start := 0; start < size; start += largeBufferBytes {
		step := buf[start:min(start+largeBufferBytes, size)]
		copiedBytes := copy(step, content[min(start, len(content)):])
		clear(step[copiedBytes:])
	}
	return buf
}
