package admin

import (
	"runtime"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// TestTailLineDoesNotRetainTheWholeBody checks that a buffered line of a live tail keeps only the part of the body that
// it shows. It measures the heap, so it does not run in parallel with other tests.
func TestTailLineDoesNotRetainTheWholeBody(t *testing.T) {
	const bodyBytes, lineCount = 1 << 20, 16
	heapBytes := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	for name, newMessage := range map[string]func() adminapi.Message{
		"text":   func() adminapi.Message { body := strings.Repeat("x", bodyBytes); return adminapi.Message{Body: &body} },
		"binary": func() adminapi.Message { return adminapi.Message{BinaryBody: make([]byte, bodyBytes)} },
	} {
		before := heapBytes()
		var lines []tailResponseLine
		for range lineCount {
			lines = append(lines, newTailResponseLine(newMessage()))
		}
		if got := (heapBytes() - before) / lineCount; got > bodyBytes/4 {
			t.Errorf("%s: a line retains %d bytes, want about %d", name, got, maxTailBodyBytes)
		}
		runtime.KeepAlive(lines)
	}
}
