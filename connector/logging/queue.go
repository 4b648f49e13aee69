package logging

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

// maxQueuedRecords is the maximum number of records waiting in the queue, not counting the batch that is being written.
// The limit is high because a shutdown logs thousands of disconnects at once, faster than they can be written to a
// file. Each record takes less than 512 bytes.
const maxQueuedRecords = 16_384

// Queue is a slog.Handler that passes records to a target handler, in order, from a separate goroutine. A record is
// dropped and counted if the queue is full or the target returns an error. A warning with the count is logged as soon
// as the target accepts a record again. It is safe for concurrent use. Create it with NewQueue.
type Queue struct {
	// The fields in this group do not change after the Handler is created.
	queue             *recordQueue                    // shared with all handlers derived through WithAttrs and WithGroup
	parent            *Queue                          // the handler this one was derived from; nil if created by NewQueue
	applyAttrsOrGroup func(slog.Handler) slog.Handler // applies the WithAttrs or WithGroup call to the parent's target

	// next is the target handler that writes the records. Only the queue's writer goroutine accesses it. In a derived
	// Handler, next is created on first use.
	next slog.Handler
}

var _ slog.Handler = (*Queue)(nil)

// recordQueue holds the records that wait to be written. Its writer goroutine runs only while the queue is not empty.
type recordQueue struct {
	rootHandler slog.Handler // the handler passed to NewQueue

	mu              sync.Mutex
	pendingRecords  []queuedRecord
	writerDone      chan struct{} // guarded by mu; closed when the writer exits; nil if none is running
	droppedTotal    uint64        // guarded by mu
	unreportedDrops uint64        // guarded by mu; dropped records that no warning has reported yet
}

// queuedRecord is a log record that waits to be written, with the Handler that received the record.
type queuedRecord struct {
	handler *Queue
	record  slog.Record
}

// NewQueue returns a Queue that passes records to next. If next is already a *Queue, NewQueue returns it
// unchanged.
func NewQueue(next slog.Handler) *Queue {
	if h, ok := next.(*Queue); ok {
		return h
	}
	return &Queue{queue: &recordQueue{rootHandler: next}, next: next}
}

// Enabled implements slog.Handler.
func (h *Queue) Enabled(ctx context.Context, level slog.Level) bool {
	return h.queue.rootHandler.Enabled(ctx, level)
}

// WithAttrs implements slog.Handler.
func (h *Queue) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &Queue{queue: h.queue, parent: h, applyAttrsOrGroup: func(next slog.Handler) slog.Handler { return next.WithAttrs(attrs) }}
}

// WithGroup implements slog.Handler.
func (h *Queue) WithGroup(name string) slog.Handler {
	return &Queue{queue: h.queue, parent: h, applyAttrsOrGroup: func(next slog.Handler) slog.Handler { return next.WithGroup(name) }}
}

// targetHandler returns the wrapped handler that writes h's records, creating it on first use.
func (h *Queue) targetHandler() slog.Handler {
	if h.next == nil {
		h.next = h.applyAttrsOrGroup(h.parent.targetHandler())
	}
	return h.next
}

// Handle implements slog.Handler. It never blocks and always returns nil.
func (h *Queue) Handle(_ context.Context, r slog.Record) error {
	q := h.queue
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.pendingRecords) >= maxQueuedRecords {
		q.droppedTotal++
		q.unreportedDrops++
		return nil
	}
	q.pendingRecords = append(q.pendingRecords, queuedRecord{h, r.Clone()})
	if q.writerDone == nil {
		q.writerDone = make(chan struct{})
		go q.writeLoop()
	}
	return nil
}

// Dropped returns the number of records dropped so far.
func (h *Queue) Dropped() uint64 {
	h.queue.mu.Lock()
	defer h.queue.mu.Unlock()
	return h.queue.droppedTotal
}

// Flush waits up to timeout for the queue to drain and reports whether it did. Records that remain stay queued.
func (h *Queue) Flush(timeout time.Duration) bool {
	h.queue.mu.Lock()
	writerDone := h.queue.writerDone
	h.queue.mu.Unlock()
	if writerDone == nil {
		return true
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-writerDone:
		return true
	case <-timer.C:
		return false
	}
}

// writeLoop passes queued records to their target handlers and returns when the queue is empty.
func (q *recordQueue) writeLoop() {
	for {
		q.mu.Lock()
		batch, unreportedDrops := q.pendingRecords, q.unreportedDrops
		if len(batch) == 0 {
			close(q.writerDone)
			q.writerDone = nil
			q.mu.Unlock()
			return
		}
		// Take all queued records as one batch, along with the count of dropped records. Records are dropped when the
		// queue is full, so they are newer than this batch. The warning about them is therefore written after the
		// batch.
		q.pendingRecords, q.unreportedDrops = nil, 0
		q.mu.Unlock()
		failedWriteCount, lastWriteOK := uint64(0), false
		for _, e := range batch {
			if lastWriteOK = writeRecord(e.handler, e.record); !lastWriteOK {
				failedWriteCount++
			}
		}
		unreportedDrops += failedWriteCount
		if unreportedDrops > 0 && lastWriteOK {
			r := slog.NewRecord(time.Now(), slog.LevelWarn, "dropped log records because the log output was too slow or failed", 0)
			r.AddAttrs(slog.Uint64("dropped", unreportedDrops))
			if writeRecord(&Queue{next: q.rootHandler}, r) {
				unreportedDrops = 0
			}
		}
		q.mu.Lock()
		q.droppedTotal += failedWriteCount
		q.unreportedDrops += unreportedDrops
		q.mu.Unlock()
	}
}

// writeRecord passes a record to h's target and reports whether it succeeded. A panic in the target counts as a
// failure.
func writeRecord(h *Queue, r slog.Record) (ok bool) {
	defer func() {
		if recover() != nil {
			ok = false
		}
	}()
	return h.targetHandler().Handle(context.Background(), r) == nil
}
