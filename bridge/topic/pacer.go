package topic

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"
)

// This file keeps topic publishers from outrunning the node's own NATS connections.
//
// NATS sends a node one copy of a message for each matching subscription, and closes a connection for which it has to
// buffer too much. A client with overlapping subscriptions can make the copies arrive much faster than the node reads
// them. A [Pacer] therefore limits the bytes that have been published but not yet followed by a round trip to the
// server. The server's response comes after the copies, so it proves that the node has read them.

const (
	// Messages below minLargeMessageBytes have a window of their own, so that they never wait behind large messages.
	minLargeMessageBytes               = 64 << 10
	smallWindowBytes, largeWindowBytes = 2 << 20, 4 << 20
	// messageOverheadBytes is an estimate of what the NATS protocol adds to a message.
	messageOverheadBytes = 64
)

// pacedConn is a NATS connection that receives topic messages.
type pacedConn interface {
	IsConnected() bool
	// FlushAsync calls done after a round trip to the server, or after it has given up.
	FlushAsync(done func(error))
}

// Pacer limits the topic messages that a node has in flight. Its methods are safe for concurrent use.
type Pacer struct {
	conns        []pacedConn
	small, large pacerWindow
}

// pacerWindow holds the room for messages of one size class.
type pacerWindow struct {
	size int64
	room *semaphore.Weighted

	mu             sync.Mutex
	unflushedBytes int64 // guarded by mu; published since the last round trip began
}

// newPacer returns a Pacer that makes its round trips on each of conns in turn. The first one must carry the publishes.
func newPacer(conns ...pacedConn) *Pacer {
	return &Pacer{
		conns: conns,
		small: pacerWindow{size: smallWindowBytes, room: semaphore.NewWeighted(smallWindowBytes)},
		large: pacerWindow{size: largeWindowBytes, room: semaphore.NewWeighted(largeWindowBytes)},
	}
}

// Do waits until there is room for a message of byteCount bytes, and then calls publish. Callers get room in the order
// of their calls, so publish must not wait for anything but the connection. Do does not wait while NATS is unavailable.
func (p *Pacer) Do(byteCount int, publish func()) {
	w := &p.small
	if byteCount >= minLargeMessageBytes {
		w = &p.large
	}
	// Just under flushBytes can stay in use without triggering a round trip. A message must therefore fit into the rest
	// of the window.
	flushBytes := w.size / 4
	weight := min(int64(byteCount+messageOverheadBytes), w.size-flushBytes)
	if !w.room.TryAcquire(weight) {
		if !p.conns[0].IsConnected() {
			publish()
			return
		}
		_ = w.room.Acquire(context.Background(), weight) // This fails only if the context ends.
	}
	defer p.recordPublish(w, weight, flushBytes)
	publish()
}

// recordPublish starts a round trip once flushBytes have been published. The round trip frees their room.
func (p *Pacer) recordPublish(w *pacerWindow, weight, flushBytes int64) {
	w.mu.Lock()
	w.unflushedBytes += weight
	if w.unflushedBytes < flushBytes {
		w.mu.Unlock()
		return
	}
	byteCount := w.unflushedBytes
	w.unflushedBytes = 0
	w.mu.Unlock()
	flushAll(p.conns, func() { w.room.Release(byteCount) })
}

// flushAll makes a round trip on each connection that is up, one after the other, and then calls done.
func flushAll(conns []pacedConn, done func()) {
	switch {
	case len(conns) == 0:
		done()
	case conns[0].IsConnected():
		// An error is ignored, because the publishers learn about an outage from their own messages.
		conns[0].FlushAsync(func(error) { flushAll(conns[1:], done) })
	default:
		flushAll(conns[1:], done)
	}
}
