package bufferpool_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector/bufferpool"
)

func TestGetReturnsEmptyAndBoundedBuffers(t *testing.T) {
	for _, size := range []int{1, bufferpool.MaxBytes, 30 << 20, 1} {
		buf := bufferpool.Get()
		if len(*buf) != 0 || cap(*buf) > 2*bufferpool.MaxBytes {
			t.Errorf("got the length %d and the capacity %d", len(*buf), cap(*buf))
		}
		*buf = append(*buf, make([]byte, size)...)
		bufferpool.Put(buf)
	}
}

func TestGetSizedHasRoom(t *testing.T) {
	for _, size := range []int{1, 8 << 10, 8<<10 + 1, 9000, bufferpool.MaxBytes, bufferpool.MaxBytes + 1, bufferpool.MaxBytes} {
		buf := bufferpool.GetSized(size)
		if len(buf) != 0 || cap(buf) < size || cap(buf) > size+8<<10 {
			t.Fatalf("size %d: got the length %d and the capacity %d", size, len(buf), cap(buf))
		}
		bufferpool.PutSized(buf[:size])
	}
}
