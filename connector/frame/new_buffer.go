package frame

import "runtime"

// largeBufferBytes is the size above which newBuffer waits for a slot in largeBufferTurns. It is also the number of
// bytes that newBuffer writes in one step.
const largeBufferBytes = 256 << 10

// largeBufferTurns limits how many large buffers are initialized at the same time. It is global, because it protects
// the processors of the whole process.
var largeBufferTurns = make(chan struct{}, max(runtime.GOMAXPROCS(0)/2, 1))

// newBuffer returns a buffer of size bytes that starts with a copy of content.
//
// The first write to megabytes of new memory takes milliseconds and cannot be preempted, so a few connections with
// large frames could keep all other goroutines from running. newBuffer therefore writes all of a large buffer itself,
// in small steps, and uses at most half of the processors for that.
func newBuffer(size int, content []byte) []byte {
	if size <= largeBufferBytes {
		buf := make([]byte, size)
		copy(buf, content)
		return buf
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
