package operator

import (
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/router"
)

// This file is the part of a watch that runs on every node. The node buffers its events, and filters them when the
// node of the operator polls for them (see watch.go).

const (
	// watchLease is how long a node keeps a watch that is not polled.
	watchLease = 10 * time.Second
	// maxRememberedMatches limits the unacked messages for which a node remembers that they match a watch's filter.
	maxRememberedMatches = 100_000
)

// watchRequest starts, polls or ends a watch.
type watchRequest struct {
	ID, Queue string
	Filter    admin.MessageFilter
	Hidden    router.HiddenDeadLetters `json:",omitempty"`
	// Matches holds the sequences of matching messages that may have been delivered before the watch began.
	Matches []uint64 `json:",omitempty"`
	IsEnd   bool     `json:",omitempty"`
}

// watchResponse holds a node's events since the previous request.
type watchResponse struct {
	Events    []watchEvent
	LostCount int
	IsNew     bool // the node did not know the watch
}

// watchEvent is an event without its ID.
type watchEvent struct {
	adminapi.QueueEvent
	StoredAt time.Time `json:"stored_at,omitzero"` // zero for a session queue
}

// localWatches holds the watches that poll this node, by ID. The zero value is ready to use.
type localWatches struct {
	mu   sync.Mutex
	byID map[string]*localWatch
}

// localWatch is the state of one watch on this node. Requests are handled one at a time, so it needs no lock.
type localWatch struct {
	buffer *queue.Watch
	filter *messageFilter
	// matches holds the sequences of the unacked messages that match. An ack has no content that could be filtered.
	matches map[uint64]bool
	expiry  *time.Timer
}

// pollLocalWatch handles a watchRequest.
func (o *Operator) pollLocalWatch(r *watchRequest) (response watchResponse) {
	if !o.cfg.Node.IsStarted() {
		return response
	}
	if r.IsEnd {
		o.closeLocalWatch(r.ID)
		return response
	}
	w, isNew := o.openLocalWatch(r)
	if w == nil {
		return response
	}
	events, lostCount := w.buffer.Take()
	response = watchResponse{LostCount: lostCount, IsNew: isNew}
	for i := range events {
		if event, isMatch := o.filterEvent(w, r.Queue, &events[i]); isMatch {
			response.Events = append(response.Events, event)
		}
	}
	return response
}

// openLocalWatch renews or creates the watch of r. It returns nil if the filter is invalid.
func (o *Operator) openLocalWatch(r *watchRequest) (w *localWatch, isNew bool) {
	o.watches.mu.Lock()
	defer o.watches.mu.Unlock()
	if w = o.watches.byID[r.ID]; w != nil {
		w.expiry.Reset(watchLease)
		return w, false
	}
	filter, err := newMessageFilter(r.Filter)
	if err != nil {
		return nil, false
	}
	filter.hidden = r.Hidden
	w = &localWatch{buffer: o.bridge.Queues.Watches.Open(r.Queue), filter: filter, matches: map[uint64]bool{}}
	for _, sequence := range r.Matches {
		w.matches[sequence] = true
	}
	w.expiry = time.AfterFunc(watchLease, func() { o.closeLocalWatch(r.ID) })
	if o.watches.byID == nil {
		o.watches.byID = map[string]*localWatch{}
	}
	o.watches.byID[r.ID] = w
	return w, true
}

func (o *Operator) closeLocalWatch(id string) {
	o.watches.mu.Lock()
	defer o.watches.mu.Unlock()
	if w := o.watches.byID[id]; w != nil {
		w.expiry.Stop()
		o.bridge.Queues.Watches.Close(w.buffer)
		delete(o.watches.byID, id)
	}
}

// filterEvent returns the JSON form of an event of the queue channel, if its message matches the watch's filter.
func (o *Operator) filterEvent(w *localWatch, channel string, e *queue.Event) (event watchEvent, isMatch bool) {
	info, _ := message.ParseAckSubject(e.Delivery.Reply)
	sequence := e.Delivery.Sequence
	if e.Copy != nil {
		opts := o.peekOptions(queueDestination(channel))
		meta := message.Metadata{Sequence: sequence, Timestamp: info.StoredAt.UnixMilli()}
		e.FrameTail, e.Version = message.AppendFrameTail(nil, &opts, opts.Destination, e.Copy, &meta), frame.V12
	}
	hasMessage := e.FrameTail != nil && w.filter.load(e.FrameTail, e.Version) == nil
	if e.Kind == queue.Delivered {
		delete(w.matches, sequence) // A recreated queue reuses its sequences.
	}
	if !w.filter.isEmpty() && !w.matches[sequence] && (!hasMessage || !w.filter.matches(channel, sequence, info.StoredAt.UnixMilli())) {
		return event, false
	}
	switch {
	case w.filter.isEmpty() || e.Kind == queue.Nacked:
	case e.Kind != queue.Delivered:
		delete(w.matches, sequence)
	case len(w.matches) >= maxRememberedMatches: // The acks of the others were lost.
		w.matches = map[uint64]bool{sequence: true}
	default:
		w.matches[sequence] = true
	}
	event = watchEvent{StoredAt: info.StoredAt, QueueEvent: adminapi.QueueEvent{
		At: e.At.UTC(), Kind: string(e.Kind), Sequence: sequence, Consumer: o.describeConsumer(e.Consumer), Reason: e.Reason, Target: e.Target,
	}}
	if hasMessage {
		event.Message = new(w.filter.message())
		event.BodyBytes = admin.TruncateBody(event.Message)
	}
	return event, true
}
