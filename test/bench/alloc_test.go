//go:build !race

package bench_test

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
)

// repeatingReader returns the same bytes over and over and never reaches EOF.
type repeatingReader struct {
	data   []byte
	offset int
}

func (r *repeatingReader) Read(p []byte) (int, error) {
	n := copy(p, r.data[r.offset:])
	r.offset = (r.offset + n) % len(r.data)
	return n, nil
}

var _ io.Reader = (*repeatingReader)(nil)

// TestScanAlloc checks that the STOMP and NATS scanners do not allocate, which would slow down the benchmark clients.
func TestScanAlloc(t *testing.T) {
	stompInput := &repeatingReader{data: bytes.Repeat([]byte(messageFrame(7, "", string(payload))), 100)}
	stompScanner := newSTOMPScanner()
	natsInput := &repeatingReader{data: bytes.Repeat(fmt.Appendf(nil, "MSG a 1 %d\r\n%s\r\n", bodySize, payload), 100)}
	natsScanner := newNATSScanner()
	messageCount := 0
	allocations := testing.AllocsPerRun(1_000, func() {
		m, _, err := stompScanner.scan(stompInput)
		if err != nil {
			t.Fatal(err)
		}
		c, err := natsScanner.scan(natsInput)
		if err != nil {
			t.Fatal(err)
		}
		messageCount += m + c.messages
	})
	if allocations > 0 || messageCount < 1_000 {
		t.Errorf("got %v allocations per read and %d messages, want 0 and many", allocations, messageCount)
	}
	if strings.Count(string(stompInput.data), messagePrefix) != 100 {
		t.Error("the scanner modified its input")
	}
}
