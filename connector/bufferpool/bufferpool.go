// Package bufferpool reuses byte buffers, so that a large message needs no new one and an idle connection keeps none.
// Its functions are safe for concurrent use.
package bufferpool

import "sync"

const (
	// MaxBytes is the largest capacity that is reused. It has room for a body of 1 MiB with its headers.
	MaxBytes = 1<<20 + 2*sizeStep
	// sizeStep divides the capacity of each buffer that GetSized returns.
	sizeStep = 8 << 10
)

// The pools hold values of type *[]byte. The index of a sized pool is its capacity in units of sizeStep.
var (
	growingPool = sync.Pool{New: func() any { return new([]byte) }}
	sizedPools  [MaxBytes/sizeStep + 1]sync.Pool
)

// Get returns an empty buffer to append to. Pass it to Put after use.
func Get() *[]byte { return growingPool.Get().(*[]byte) }

// Put takes back a buffer from Get.
func Put(buf *[]byte) {
	if cap(*buf) <= 2*MaxBytes { // Appending allocates more than it needs.
		*buf = (*buf)[:0]
		growingPool.Put(buf)
	}
}

// GetSized returns an empty buffer that has room for size bytes, and at most 8 KiB more. Pass it to PutSized after use.
// Its spare capacity can hold the bytes of an earlier user.
func GetSized(size int) []byte {
	if size > MaxBytes {
		return make([]byte, 0, size)
	}
	steps := (size + sizeStep - 1) / sizeStep
	if buf, ok := sizedPools[steps].Get().(*[]byte); ok {
		return *buf
	}
	return make([]byte, 0, steps*sizeStep)
}

// PutSized takes back a buffer from GetSized.
func PutSized(buf []byte) {
	if cap(buf) <= MaxBytes {
		sizedPools[cap(buf)/sizeStep].Put(new(buf[:0]))
	}
}
