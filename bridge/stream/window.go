package stream

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// This file tracks one node's use of a JetStream stream: its publishes in flight, the room that they need in the
// stream, and its subscriptions.

const (
	// maxMessagesInFlightPerStream and maxBytesInFlightPerStream limit how much this node may publish to one stream
	// without having received the PubAcks. They stay well below JetStream's own limits of 100,000 queued messages and
	// 128 MiB, above which it rejects publishes.
	maxMessagesInFlightPerStream = 4_000
	maxBytesInFlightPerStream    = 32 << 20
)

// PublishWindow limits the messages and bytes in flight to one stream, and so applies backpressure to publishers. It
// also counts the node's subscriptions to the stream. Its methods are safe for concurrent use.
//
// A PublishWindow also makes it safe to delete a stream. First, CloseIfUnused blocks new publishers and subscribers,
// and Drain waits for the publishes in flight. If the stream is kept after all, Open lets the blocked callers continue.
// If it is deleted, their calls return false and they must look the stream up again.
type PublishWindow struct {
	// Queue is used for FullError.Queue, and SizeLimit for FullError.Limit in place of MaxBytes. Set them before first
	// use.
	Queue, SizeLimit string

	streamInfo func() (*jetstream.StreamInfo, error)
	hurrySyncs func()
	timeout    time.Duration

	admission       chan struct{} // capacity 1; held by the call of Admit that is checking the stream's room
	claimCount      atomic.Int64
	claimedBytes    atomic.Int64
	lastMeasurement atomic.Pointer[roomMeasurement]
	lengthLimit     atomic.Pointer[lengthLimit]
	freeLength      Length       // guarded by admission; the room that this node may still use without asking the server
	freeLengthAt    time.Time    // guarded by admission; when the server was last asked
	freeLengthOf    *lengthLimit // guarded by admission; the limit for which it was asked

	mu                              sync.Mutex
	stateChanged                    sync.Cond
	messagesInFlight, bytesInFlight int   // guarded by mu
	releasedBytes                   int64 // guarded by mu; total of all calls of Release
	numSubscriptions                int   // guarded by mu
	closed                          bool  // guarded by mu
	streamDeleted                   bool  // guarded by mu; natstomp has deleted the stream
}

// newPublishWindow returns a PublishWindow. streamInfo asks the server for the stream's current state. hurrySyncs
// is called before each wait for publishes in flight. timeout limits how long Admit waits for other publishers.
func newPublishWindow(streamInfo func() (*jetstream.StreamInfo, error), hurrySyncs func(), timeout time.Duration) *PublishWindow {
	w := &PublishWindow{SizeLimit: MaxBytes, streamInfo: streamInfo, hurrySyncs: hurrySyncs, timeout: timeout, admission: make(chan struct{}, 1)}
	w.stateChanged.L = &w.mu
	return w
}

// Acquire reserves room for a publish of the given size, and returns false if the stream was deleted. It blocks while
// too much is in flight, or while natstomp is deciding whether to delete the stream. If no publish is in flight, any
// size is accepted. Each publish releases its room within the publish timeout.
func (w *PublishWindow) Acquire(messageCount, byteCount int) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for !w.streamDeleted && (w.closed || w.messagesInFlight > 0 && (w.messagesInFlight+messageCount > maxMessagesInFlightPerStream || w.bytesInFlight+byteCount > maxBytesInFlightPerStream)) {
		w.hurrySyncs()
		w.stateChanged.Wait()
	}
	if w.streamDeleted {
		return false
	}
	w.messagesInFlight += messageCount
	w.bytesInFlight += byteCount
	return true
}

// Release frees space that was reserved with Acquire.
func (w *PublishWindow) Release(messageCount, byteCount int) {
	w.mu.Lock()
	w.messagesInFlight -= messageCount
	w.bytesInFlight -= byteCount
	w.releasedBytes += int64(byteCount)
	w.mu.Unlock()
	w.stateChanged.Broadcast()
}

// AddSubscription counts a new subscription. It blocks while the window is closed, and returns false if the stream was
// deleted.
func (w *PublishWindow) AddSubscription() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.closed && !w.streamDeleted {
		w.stateChanged.Wait()
	}
	if w.streamDeleted {
		return false
	}
	w.numSubscriptions++
	return true
}

// RemoveSubscription undoes AddSubscription.
func (w *PublishWindow) RemoveSubscription() {
	w.mu.Lock()
	w.numSubscriptions--
	w.mu.Unlock()
}

// IsUnused reports whether this node has no subscription to the stream.
func (w *PublishWindow) IsUnused() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.numSubscriptions == 0
}

// CloseIfUnused blocks new publishers and subscribers, and reports whether it did so. It fails if the stream has
// subscriptions on this node, or if the window is already closed or marked as deleted.
func (w *PublishWindow) CloseIfUnused() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || w.streamDeleted || w.numSubscriptions > 0 {
		return false
	}
	w.closed = true
	return true
}

// Drain waits until no messages are in flight. It returns false if that takes longer than timeout.
func (w *PublishWindow) Drain(timeout time.Duration) bool {
	timedOut := false
	timer := time.AfterFunc(timeout, func() {
		w.mu.Lock()
		timedOut = true
		w.mu.Unlock()
		w.stateChanged.Broadcast()
	})
	defer timer.Stop()
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.messagesInFlight > 0 && !timedOut {
		w.hurrySyncs()
		w.stateChanged.Wait()
	}
	return w.messagesInFlight == 0
}

// Open undoes CloseIfUnused, so that blocked publishers and subscribers continue.
func (w *PublishWindow) Open() {
	w.mu.Lock()
	w.closed = false
	w.mu.Unlock()
	w.stateChanged.Broadcast()
}

// markDeleted makes all current and future calls of Acquire and AddSubscription return false.
func (w *PublishWindow) markDeleted() {
	w.mu.Lock()
	w.streamDeleted = true
	w.mu.Unlock()
	w.stateChanged.Broadcast()
}

// MarkDeletedIfUnused marks the stream as deleted if it has no subscriptions and no messages in flight, and reports
// whether it did so. It also returns false while the window is closed by CloseIfUnused.
func (w *PublishWindow) MarkDeletedIfUnused() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || w.numSubscriptions > 0 || w.messagesInFlight > 0 {
		return false
	}
	w.streamDeleted = true
	return true
}
