package queue

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
)

const (
	// maxWatchBytes limits the events that one Watch buffers. The last event may exceed it.
	maxWatchBytes = 8 << 20
	// eventOverheadBytes is an estimate of the memory of an Event without its message.
	eventOverheadBytes = 400
)

// EventKind says what has happened to a message.
type EventKind string

// The kinds of events. Nacked is followed by Requeued, DeadLettered or Discarded.
const (
	Stored       EventKind = "stored"
	Delivered    EventKind = "delivered"
	Acked        EventKind = "acked"
	Nacked       EventKind = "nacked"
	Requeued     EventKind = "requeued"
	DeadLettered EventKind = "dead-lettered"
	Discarded    EventKind = "discarded" // in place of DeadLettered, in a session queue
	Moved        EventKind = "moved"     // by an operator
)

// Consumer identifies the subscription of a client.
type Consumer struct{ ConnectionID, Node, Username, ConnectClientID, RemoteAddr, SubscriptionID string }

// Event is something that has happened to a message of a queue on this node.
type Event struct {
	Kind     EventKind
	At       time.Time // set by Record
	Delivery stream.Delivery
	Consumer *Consumer // nil for DeadLettered and Moved
	// Reason is set for Requeued, DeadLettered and Discarded.
	Reason string
	// FrameTail is set for Delivered. It is the MESSAGE frame from the destination header onward, encoded in Version.
	FrameTail []byte
	Version   frame.Version
	// Target and Copy are set for DeadLettered and Moved: the channel of the other queue, and the message stored there.
	Target string
	Copy   *nats.Msg
}

// Watches passes events to the operators who watch a queue. The zero value is ready to use, and its methods are safe
// for concurrent use.
type Watches struct {
	mu   sync.Mutex               // serializes the changes of open
	open atomic.Pointer[[]*Watch] // the slice is never modified
}

// Watch buffers the events of one queue. Its methods are safe for concurrent use.
type Watch struct {
	channel string

	mu        sync.Mutex
	events    []Event
	bytes     int
	lostCount int
}

// Open starts to buffer the events of the queue channel. The caller must pass the result to Close.
func (ws *Watches) Open(channel string) *Watch {
	w := &Watch{channel: channel}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.open.Store(new(append(slices.Clone(ws.list()), w)))
	return w
}

// Close ends a watch.
func (ws *Watches) Close(w *Watch) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.open.Store(new(slices.DeleteFunc(slices.Clone(ws.list()), func(other *Watch) bool { return other == w })))
}

func (ws *Watches) list() []*Watch {
	if ws == nil || ws.open.Load() == nil {
		return nil
	}
	return *ws.open.Load()
}

// IsWatched reports whether the queue channel has a watch. It takes no lock, so call it before building an Event.
// A nil *Watches has no watches.
func (ws *Watches) IsWatched(channel string) bool {
	for _, w := range ws.list() {
		if w.channel == channel {
			return true
		}
	}
	return false
}

// Record passes e to the watches of the queue channel. A watch whose buffer is full only counts it. Record copies
// e.FrameTail and retains e.Copy. It does not block.
func (ws *Watches) Record(channel string, e Event) {
	e.At = time.Now()
	for _, w := range ws.list() {
		if w.channel == channel {
			w.add(e)
		}
	}
}

func (w *Watch) add(e Event) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.bytes >= maxWatchBytes {
		w.lostCount++
		return
	}
	if w.bytes += eventOverheadBytes + len(e.FrameTail); e.Copy != nil {
		w.bytes += message.MemorySize(e.Copy)
	}
	e.FrameTail = bytes.Clone(e.FrameTail)
	w.events = append(w.events, e)
}

// Take empties the buffer. It returns the events, oldest first, and the number of later events that did not fit.
func (w *Watch) Take() (events []Event, lostCount int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	events, lostCount = w.events, w.lostCount
	w.events, w.bytes, w.lostCount = nil, 0, 0
	return events, lostCount
}
