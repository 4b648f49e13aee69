package frame

import (
	"errors"
	"io"
)

const (
	minBufferSize           = 4 << 10  // The initial buffer size, and the size for a slow connection.
	maxSmallFrameBufferSize = 64 << 10 // The largest size to which a stream of small frames can grow the buffer.
	smallSizeThreshold      = 2 << 10  // A read or a frame of up to this many bytes counts as small.
	smallReadsBeforeShrink  = 8        // The buffer shrinks after this many consecutive small reads.
	// spareBufferBytes is the number of spare bytes that the buffer gets when it grows to the full size of a frame.
	spareBufferBytes = 2 << 10

	// maxEmptyReads is the number of consecutive reads without data after which the decoder gives up with
	// io.ErrNoProgress.
	maxEmptyReads = 100
)

// MemoryLimiter is an optional interface of the reader passed to [NewDecoder]. It lets the reader track and limit the
// size of the decoder's buffer.
type MemoryLimiter interface {
	// Reserve is called before the decoder resizes its buffer to size bytes. It is not called for the initial buffer of
	// 4 KiB.
	//
	// If the buffer grows to hold a partly received frame, frameSize is the largest buffer size in bytes that this
	// frame may need, as far as the decoder knows. Otherwise frameSize is 0.
	//
	// Reserve is also called after [ErrIdle] if a partly received frame keeps the buffer from shrinking. Both arguments
	// are then the current buffer size.
	//
	// Reserve may block. If it returns an error, Decode fails with that error, as it does for a read error.
	Reserve(size, frameSize int) error
}

// ErrIdle may be returned by the reader of a [Decoder] when no data has arrived for a while. Inside a frame, the
// decoder then releases spare buffer memory and reads again. Between frames, it releases its whole buffer, and Decode
// returns ErrIdle. The next call of Decode continues with a new buffer of 4 KiB.
var ErrIdle = errors.New("connection is idle")

// buffer holds the bytes that have been read but not yet decoded.
//
// The buffer doubles in two cases. If a read filled it and yielded complete frames, it grows up to
// maxSmallFrameBufferSize, so that the next read returns more frames. If a single frame fills it, it grows as far as
// that frame requires.
//
// A buffer that has grown beyond maxSmallFrameBufferSize shrinks back to that size at the first read after the large
// frame. The buffer shrinks to minBufferSize after smallReadsBeforeShrink consecutive small reads, such as heart-beats.
type buffer struct {
	r       io.Reader
	limiter MemoryLimiter // Nil if r does not implement MemoryLimiter.
	data    []byte

	start, end int // data[start:end] has not been decoded yet.

	lastReadFilledBuffer bool // The last read filled the buffer.
	framesSinceRead      int  // The number of frames decoded since the last read.
	smallReadCount       int  // The number of consecutive small reads into an empty buffer.
	// pendingErr is an error that the reader returned together with data. It is reported after that data has been
	// decoded.
	pendingErr error
}

// fill reads from the reader once and appends the bytes to the undecoded data. It may move that data within the buffer.
// maxFrameSize is the largest size in bytes that the current frame can have, as far as the decoder knows.
func (b *buffer) fill(maxFrameSize int) error {
	if b.pendingErr != nil {
		return b.pendingErr
	}
	if err := b.makeRoom(maxFrameSize); err != nil {
		return err
	}
	for range maxEmptyReads {
		n, err := b.r.Read(b.data[b.end:])
		if errors.Is(err, ErrIdle) {
			if isBetweenFrames := b.start == b.end; isBetweenFrames {
				return ErrIdle
			}
			if err = b.shrinkWhenIdle(); err != nil {
				return err
			}
		}
		if n == 0 && err == nil {
			continue
		}
		if n > smallSizeThreshold {
			b.smallReadCount = 0
		} else if b.end == 0 {
			b.smallReadCount++
		}
		b.end += n
		b.lastReadFilledBuffer = b.end == len(b.data)
		b.framesSinceRead = 0
		if n == 0 {
			return err
		}
		b.pendingErr = err // Report the error after the data has been decoded.
		return nil
	}
	return io.ErrNoProgress
}

// makeRoom compacts or resizes the buffer so that at least one byte is free after b.end.
func (b *buffer) makeRoom(maxFrameSize int) error {
	size := b.nextSize(maxFrameSize)
	if size == len(b.data) {
		if b.start > 0 {
			b.end = copy(b.data, b.data[b.start:b.end])
			b.start = 0
		}
		return nil
	}
	frameSize := 0
	if b.end-b.start == len(b.data) { // A single frame fills the buffer.
		frameSize = max(size, maxFrameSize+spareBufferBytes)
	}
	return b.resize(size, frameSize)
}

// shrinkWhenIdle shrinks the buffer to minBufferSize while no data is arriving. The buffer cannot shrink if it holds a
// large, partly received frame. In that case shrinkWhenIdle tells the MemoryLimiter that the frame occupies the whole
// buffer.
func (b *buffer) shrinkWhenIdle() error {
	switch {
	case len(b.data) == minBufferSize:
		return nil
	case b.end-b.start <= smallSizeThreshold:
		return b.resize(minBufferSize, 0)
	}
	return b.reserveMemory(len(b.data), len(b.data))
}

func (b *buffer) reserveMemory(size, frameSize int) error {
	if b.limiter == nil {
		return nil
	}
	return b.limiter.Reserve(size, frameSize)
}

func (b *buffer) resize(size, frameSize int) error {
	if err := b.reserveMemory(size, frameSize); err != nil {
		return err
	}
	old := b.data
	b.data, b.start, b.end = newBuffer(size, b.data[b.start:b.end]), 0, b.end-b.start
	freeBuffer(old)
	return nil
}

// nextSize returns the size in bytes that the buffer should have for the next read.
func (b *buffer) nextSize(maxFrameSize int) int {
	size, bufferedBytes := len(b.data), b.end-b.start
	switch {
	case bufferedBytes == size:
		// The current frame fills the buffer, so the buffer must grow. It grows by at most a factor of two per step.
		// Jumping to the frame's declared content-length would let a peer use up memory without sending the data.
		return max(min(2*size, maxFrameSize+spareBufferBytes), size+1)
	case size > maxSmallFrameBufferSize && bufferedBytes < maxSmallFrameBufferSize:
		return maxSmallFrameBufferSize
	case size < maxSmallFrameBufferSize && b.lastReadFilledBuffer && b.framesSinceRead > 0:
		return min(2*size, maxSmallFrameBufferSize)
	case size > minBufferSize && size <= maxSmallFrameBufferSize && b.smallReadCount >= smallReadsBeforeShrink && bufferedBytes <= smallSizeThreshold:
		return minBufferSize
	default:
		return size
	}
}

// consumeFrame advances b.start past a decoded frame of n bytes.
func (b *buffer) consumeFrame(n int) {
	b.start += n
	b.framesSinceRead++
	if n > smallSizeThreshold {
		b.smallReadCount = 0
	}
}

// skipPadding advances b.start past any buffered LF, CRLF and NUL. Any number of line ends may follow a frame, and
// heart-beats are line ends too (STOMP 1.2, "Augmented BNF"). Some clients also send a second NUL after a frame, which
// other servers skip.
func (b *buffer) skipPadding() {
	for b.start < b.end {
		switch {
		case b.data[b.start] == '\n', b.data[b.start] == 0:
			b.start++
		case b.data[b.start] == '\r' && b.start+1 < b.end && b.data[b.start+1] == '\n':
			b.start += 2
		default:
			return
		}
	}
}
