package stream

import (
	"sync"
	"time"
)

const (
	// maxWindowMessages and maxWindowBytes limit the publishes of this node that wait for one stream's PubAcks.
	// JetStream rejects publishes when more than 100,000 messages or 128 MiB are queued.
	maxWindowMessages = 4_000
	maxWindowBytes    = 32 << 20
)

// Window limits the messages and bytes in flight to one stream, and so applies backpressure to publishers. It also
// counts the node's subscriptions to the stream.
//
// The window makes it safe to delete a stream. CloseIfUnused blocks new publishers and subscribers, and Drain waits for
// the publishes in flight. Then either Open lets the blocked callers continue, or the window is marked as deleted and
// they must look the stream up again. Its methods are safe for concurrent use.
type Window struct {
	maxMessages, maxBytes int

	mu              sync.Mutex
	changed         sync.Cond
	messages, bytes int  // guarded by mu; currently in flight
	subscriptions   int  // guarded by mu
	closed          bool // guarded by mu
	deleted         bool // guarded by mu; natstomp has deleted the stream
}

func newWindow(messages, bytes int) *Window {
	w := &Window{maxMessages: messages, maxBytes: bytes}
	w.changed.L = &w.mu
	return w
}

// Acquire blocks until the window is open and has room, and then reserves the messages and bytes. An empty window
// accepts any size. Every reservation is released within the publish timeout. Acquire returns false if the stream was
// deleted.
func (w *Window) Acquire(messages, bytes int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for !w.deleted && (w.closed || w.messages > 0 && (w.messages+messages > w.maxMessages || w.bytes+bytes > w.maxBytes)) {
		w.changed.Wait()
	}
	if w.deleted {
		return false
	}
	w.messages += messages
	w.bytes += bytes
	return true
}

// Release frees space that was reserved with Acquire.
func (w *Window) Release(messages, bytes int) {
	w.mu.Lock()
	w.messages -= messages
	w.bytes -= bytes
	w.mu.Unlock()
	w.changed.Broadcast()
}

// AddSubscription counts a new subscription. It blocks while the window is closed, and returns false if the stream was
// deleted.
func (w *Window) AddSubscription() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.closed && !w.deleted {
		w.changed.Wait()
	}
	if w.deleted {
		return false
	}
	w.subscriptions++
	return true
}

// RemoveSubscription undoes AddSubscription.
func (w *Window) RemoveSubscription() {
	w.mu.Lock()
	w.subscriptions--
	w.mu.Unlock()
}

// IsUnused reports whether this node has no subscription to the stream.
func (w *Window) IsUnused() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.subscriptions == 0
}

// CloseIfUnused closes the window and returns true, unless it has subscriptions, is already closed or is marked as
// deleted.
func (w *Window) CloseIfUnused() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || w.deleted || w.subscriptions > 0 {
		return false
	}
	w.closed = true
	return true
}

// Drain waits until no messages are in flight. It returns false if that takes longer than timeout.
func (w *Window) Drain(timeout time.Duration) bool {
	timedOut := false
	timer := time.AfterFunc(timeout, func() {
		w.mu.Lock()
		timedOut = true
		w.mu.Unlock()
		w.changed.Broadcast()
	})
	defer timer.Stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.messages > 0 && !timedOut {
		w.changed.Wait()
	}
	return w.messages == 0
}

// Open reopens a closed window and wakes the blocked callers.
func (w *Window) Open() {
	w.mu.Lock()
	w.closed = false
	w.mu.Unlock()
	w.changed.Broadcast()
}

// markDeleted makes all current and future calls of Acquire and AddSubscription return false.
func (w *Window) markDeleted() {
	w.mu.Lock()
	w.deleted = true
	w.mu.Unlock()
	w.changed.Broadcast()
}

// MarkDeletedIfUnused marks the stream as deleted and returns true, unless the window is closed or has subscriptions or
// messages in flight.
func (w *Window) MarkDeletedIfUnused() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || w.subscriptions > 0 || w.messages > 0 {
		return false
	}
	w.deleted = true
	return true
}
