package connector

import (
	"io"
	"sync"

	"github.com/natstomp/natstomp/connector/bufferpool"
	"github.com/natstomp/natstomp/connector/frame"
)

// maxQueuedAckBytes is the size of the unwritten frames at which an ackWriter makes its caller wait.
const maxQueuedAckBytes = 64 << 10

// ackWriter writes the frames of a Subscription in the background, in order. A write to a pipe waits for the reader, so
// it would otherwise cost two goroutine switches for each message. Its methods must not be called concurrently.
//
// It ignores errors. A failed write means that the session has ended, and the Subscription reads the reason.
type ackWriter struct {
	pipe   io.Writer
	writer sync.WaitGroup

	mu        sync.Mutex
	queued    []byte // guarded by mu
	isWriting bool   // guarded by mu; writeQueued is running
}

// send starts to write f, together with the frames that follow before the write begins.
func (w *ackWriter) send(f *frame.Frame) {
	w.mu.Lock()
	w.queued = frame.Append(w.queued, frame.V12, f)
	isFull := len(w.queued) >= maxQueuedAckBytes
	if !w.isWriting {
		w.isWriting = true
		w.writer.Go(w.writeQueued)
	}
	w.mu.Unlock()
	if isFull {
		w.wait()
	}
}

// wait returns when all frames have been written, or have failed.
func (w *ackWriter) wait() { w.writer.Wait() }

func (w *ackWriter) writeQueued() {
	buf := bufferpool.Get()
	defer bufferpool.Put(buf)
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.queued) > 0 {
		*buf = append((*buf)[:0], w.queued...)
		w.queued = w.queued[:0]
		w.mu.Unlock()
		_, _ = w.pipe.Write(*buf)
		w.mu.Lock()
	}
	w.isWriting = false
}
