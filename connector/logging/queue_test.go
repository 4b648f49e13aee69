package logging_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/connector/logging"
)

// faultyWriter is a writer that a test can block or make fail.
type faultyWriter struct {
	bytes.Buffer

	unblock    chan struct{} // if not nil, Write blocks until it is closed
	failWrites atomic.Bool
}

func (w *faultyWriter) Write(line []byte) (int, error) {
	if w.unblock != nil {
		<-w.unblock
	}
	if w.failWrites.Load() {
		return 0, errors.New("broken pipe")
	}
	return w.Buffer.Write(line)
}

// textHandler returns a text handler that omits timestamps.
func textHandler(w *faultyWriter) slog.Handler {
	return slog.NewTextHandler(w, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}})
}

// TestRecordsKeepOrder checks that the output is the same with and without the queue.
func TestRecordsKeepOrder(t *testing.T) {
	var directOutput, queuedOutput faultyWriter
	h := logging.NewQueue(textHandler(&queuedOutput))
	for _, handler := range []slog.Handler{textHandler(&directOutput), h} {
		log := slog.New(handler)
		for i := range 1000 {
			log.With("of", i).WithGroup("g").Info("line", "n", i)
		}
		log.Debug("not enabled")
	}
	if !h.Flush(time.Minute) {
		t.Fatal("not flushed")
	}
	if queuedOutput.String() != directOutput.String() || strings.Count(directOutput.String(), "\n") != 1000 {
		t.Errorf("got\n%swant\n%s", &queuedOutput.Buffer, &directOutput.Buffer)
	}
	if n := h.Dropped(); n != 0 {
		t.Errorf("%d records were dropped", n)
	}
}

// TestBlockedWriter checks that logging does not wait for a blocked writer, and that the dropped records are counted
// and reported once it resumes.
func TestBlockedWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := faultyWriter{unblock: make(chan struct{})}
		h := logging.NewQueue(textHandler(&out))
		log := slog.New(h)
		const lineCount = 40_000
		for i := range lineCount {
			log.Info("line", "n", i)
			if i == 0 {
				// Wait until the writer goroutine has taken the first record and blocked. The test expects one
				// contiguous range of dropped records. A writer that started late could empty the full queue and split
				// that range in two.
				synctest.Wait()
			}
		}
		if h.Flush(time.Second) {
			t.Error("flushed though nothing was written")
		}
		droppedCount := int(h.Dropped())
		if droppedCount == 0 || droppedCount == lineCount {
			t.Errorf("%d of %d records were dropped", droppedCount, lineCount)
		}
		close(out.unblock)
		if !h.Flush(time.Second) {
			t.Error("not flushed though everything was written")
		}
		log.Info("after")
		h.Flush(time.Second)
		var want strings.Builder
		for i := range lineCount - droppedCount {
			fmt.Fprintf(&want, "level=INFO msg=line n=%d\n", i)
		}
		fmt.Fprintf(&want, "level=WARN msg=\"dropped log records because the log output was too slow or failed\" dropped=%d\nlevel=INFO msg=after\n", droppedCount)
		if got := out.String(); got != want.String() {
			t.Errorf("the output ends with\n%s", got[max(0, len(got)-300):])
		}
	})
}

// TestBurst checks that the queue holds 10,000 records without dropping any while the writer is blocked. That is one
// record per client at the default connection limit.
func TestBurst(t *testing.T) {
	out := faultyWriter{unblock: make(chan struct{})}
	h := logging.NewQueue(textHandler(&out))
	const clientCount = 10_000
	for range clientCount {
		slog.New(h).Info("client.disconnected")
	}
	close(out.unblock)
	if !h.Flush(time.Minute) {
		t.Fatal("not flushed")
	}
	if n, droppedCount := strings.Count(out.String(), "client.disconnected"), h.Dropped(); n != clientCount || droppedCount != 0 {
		t.Errorf("got %d lines of %d, %d were dropped", n, clientCount, droppedCount)
	}
}

// TestFailingWriter checks that write errors drop only the affected records and that the drops are reported.
func TestFailingWriter(t *testing.T) {
	var out faultyWriter
	h := logging.NewQueue(textHandler(&out))
	log := slog.New(h).With("a", "b")
	out.failWrites.Store(true)
	for range 3 {
		log.Info("lost")
		h.Flush(time.Minute)
	}
	if n := h.Dropped(); n != 3 {
		t.Errorf("%d records were dropped, want 3", n)
	}
	out.failWrites.Store(false)
	log.Info("taken")
	h.Flush(time.Minute)
	want := "level=INFO msg=taken a=b\nlevel=WARN msg=\"dropped log records because the log output was too slow or failed\" dropped=3\n"
	if got := out.String(); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

// panickingHandler is a slog.Handler whose Handle method panics.
type panickingHandler struct{ slog.Handler }

func (panickingHandler) Enabled(context.Context, slog.Level) bool  { return true }
func (panickingHandler) Handle(context.Context, slog.Record) error { panic("of the handler") }

func TestHandlerPanicDropsRecord(t *testing.T) {
	h := logging.NewQueue(panickingHandler{})
	slog.New(h).Info("line")
	h.Flush(time.Minute)
	if n := h.Dropped(); n != 1 {
		t.Errorf("%d records were dropped, want 1", n)
	}
}

func TestNewDoesNotWrapTwice(t *testing.T) {
	h := logging.NewQueue(slog.DiscardHandler)
	if rewrappedHandler := logging.NewQueue(h); rewrappedHandler != h {
		t.Error("New wrapped a Handler in a second queue")
	}
}
