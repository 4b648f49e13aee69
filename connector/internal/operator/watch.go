package operator

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/admin"
)

// This file is the part of a watch that runs on the operator's node. It polls all nodes for their events (see
// watch_local.go), and adds the "stored" events by reading the end of the queue. Those therefore include the messages
// of native NATS clients, and a SEND needs no code for watches.

const (
	watchPollInterval = 100 * time.Millisecond
	// watchReadTimeout and maxStoredPerPoll limit how much of the queue one poll reads.
	watchReadTimeout, maxStoredPerPoll = 300 * time.Millisecond, 5_000
	// maxUnreadMessages is how far a watch may fall behind the end of the queue before it skips ahead.
	maxUnreadMessages = 20_000
)

var errNodeStopping = errors.New("the node is shutting down")

// watcher is the state of one call of WatchQueue.
type watcher struct {
	source  messageSource
	filter  *messageFilter
	request watchRequest
	nodes   map[string]bool // the nodes that responded to the previous poll
	nextSeq uint64          // the first message that has not been read from the queue
	// reported holds the sequences from nextSeq on that already have a "stored" event.
	reported        map[uint64]bool
	streamCreatedAt time.Time // zero while the queue does not exist
}

// WatchQueue implements admin.Server.
func (o *Operator) WatchQueue(ctx context.Context, name string, filter admin.MessageFilter, emit func([]adminapi.QueueEvent) error) error {
	w, err := o.newWatcher(ctx, name, filter)
	if err != nil {
		return err
	}
	o.cfg.Env.Logs.Audit.Info("queue.watched", "by", admin.CallerName(ctx), "queue", w.source.name)
	defer func() {
		// A node that misses this request ends the watch when its lease expires.
		_, _, _ = o.nodeGroup.RequestAll(context.WithoutCancel(ctx), watchRequestName, encodeJSON(watchRequest{ID: w.request.ID, IsEnd: true}))
	}()
	p := permissionsOf(ctx)
	for !o.cfg.Env.Stopping.Load() {
		events, err := o.pollWatch(ctx, w)
		if err = cmp.Or(p.checkQueue(authz.Read, w.source.name), err); err != nil { // The policy can change at any time.
			return err
		}
		if p.hiddenDeadLetters(w.source.route).HidesMoreThan(w.request.Hidden) {
			return forbiddenError("access denied, no permission to read the topic whose dead letters %q receives", name)
		}
		for i := range events {
			p.redactEvent(&events[i])
		}
		if err := emit(events); err != nil {
			return err
		}
		select {
		case <-time.After(watchPollInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return errNodeStopping
}

// newWatcher finds the end of the queue. With a filter, it also finds the matches among the oldest messages, which
// consumers may already hold.
func (o *Operator) newWatcher(ctx context.Context, name string, filter admin.MessageFilter) (_ *watcher, err error) {
	w := &watcher{reported: map[uint64]bool{}}
	if w.filter, err = newMessageFilter(filter); err != nil {
		return nil, err
	}
	source, isSessionQueue, err := o.openQueue(ctx, name)
	if err != nil {
		return nil, err
	}
	source.hasIDs = source.hasIDs && !isSessionQueue // Its deliveries lack the storage time, which is part of an ID.
	page := newPageReader(w.filter, maxStoredPerPoll, watchReadTimeout)
	if w.filter.isEmpty() && source.hidden == "" {
		page.maxMessages = 0
	}
	cursor, err := page.read(ctx, &source, pageCursor{})
	w.source, w.nextSeq, w.streamCreatedAt = source, cursor.LastSeq+1, page.streamCreatedAt
	w.request = watchRequest{ID: rand.Text(), Queue: source.name, Filter: filter, Hidden: source.hidden, Matches: page.sequences}
	return w, err
}

// pollWatch returns the events since the previous call, oldest first.
func (o *Operator) pollWatch(ctx context.Context, w *watcher) ([]adminapi.QueueEvent, error) {
	events, nextSeq, err := w.readStored(ctx)
	if err != nil {
		return nil, err
	}
	responses, unresponsiveNodes, err := requestByNode[watchResponse](ctx, o, watchRequestName, encodeJSON(w.request))
	if err != nil {
		return nil, err
	}
	for _, response := range responses {
		for _, e := range response.Events {
			if w.source.hasIDs {
				e.ID = stream.NewMessageID(w.source.name, e.Sequence, e.StoredAt.UnixMilli()).String()
			}
			// A message can leave the queue before readStored sees it.
			if e.Message != nil {
				events = w.appendStored(events, e.QueueEvent, cmp.Or(e.StoredAt, e.At))
			}
			events = append(events, e.QueueEvent)
		}
	}
	events = append(events, w.findLosses(responses, unresponsiveNodes)...)
	w.nextSeq, w.request.Matches = nextSeq, nil
	maps.DeleteFunc(w.reported, func(sequence uint64, _ bool) bool { return sequence < nextSeq })
	slices.SortStableFunc(events, func(a, b adminapi.QueueEvent) int { return a.At.Compare(b.At) })
	return events, nil
}

// readStored returns the events for the new messages in the queue, and the sequence at which to continue.
func (w *watcher) readStored(ctx context.Context) (events []adminapi.QueueEvent, nextSeq uint64, _ error) {
	page := newPageReader(w.filter, maxStoredPerPoll, watchReadTimeout)
	cursor, err := page.read(ctx, &w.source, pageCursor{NextSeq: w.nextSeq})
	if err != nil {
		return nil, 0, err
	}
	if !page.streamCreatedAt.Equal(w.streamCreatedAt) { // The queue was deleted, and its sequences start again.
		if !w.streamCreatedAt.IsZero() {
			clear(w.reported)
		}
		w.nextSeq, w.streamCreatedAt = 1, page.streamCreatedAt
		return nil, 1, nil
	}
	for i, m := range page.list.Messages {
		storedAtMillis, _ := strconv.ParseInt(m.Headers["timestamp"], 10, 64)
		e := adminapi.QueueEvent{Sequence: page.sequences[i], ID: m.ID, Message: &adminapi.Message{
			Destination: m.Destination, Headers: m.Headers, Body: m.Body, BinaryBody: m.BinaryBody,
		}}
		e.BodyBytes = admin.TruncateBody(e.Message)
		events = w.appendStored(events, e, time.UnixMilli(storedAtMillis))
	}
	switch unreadCount := cursor.LastSeq + 1 - cursor.NextSeq; {
	case !page.list.HasMore:
	case unreadCount > maxUnreadMessages && cursor.NextSeq > w.nextSeq:
		events = append(events, lostEvent(int(unreadCount), "messages arrived faster than the watch could read them"))
	default:
		return events, cursor.NextSeq, nil
	}
	return events, cursor.LastSeq + 1, nil
}

// appendStored appends the "stored" event for the message of e, unless it is older than the watch or already has one.
func (w *watcher) appendStored(events []adminapi.QueueEvent, e adminapi.QueueEvent, storedAt time.Time) []adminapi.QueueEvent {
	if e.Sequence < w.nextSeq || w.reported[e.Sequence] {
		return events
	}
	w.reported[e.Sequence] = true
	return append(events, adminapi.QueueEvent{
		// Peek shows milliseconds. Truncating all times alike keeps the messages of one millisecond in order.
		At: storedAt.Truncate(time.Millisecond).UTC(), Kind: string(queue.Stored), Sequence: e.Sequence, ID: e.ID, Message: e.Message, BodyBytes: e.BodyBytes,
	})
}

// findLosses returns an event for each node whose events are incomplete, and remembers which nodes have responded.
func (w *watcher) findLosses(responses map[string]watchResponse, unresponsiveNodes []string) (events []adminapi.QueueEvent) {
	awaited := slices.Collect(maps.Keys(w.nodes))
	if w.nodes == nil {
		awaited = unresponsiveNodes
	}
	for _, node := range awaited {
		if response, ok := responses[node]; !ok {
			events = append(events, lostEvent(0, "node "+node+" did not respond"))
		} else if response.IsNew {
			events = append(events, lostEvent(0, "node "+node+" has restarted the watch after a pause"))
		}
	}
	w.nodes = make(map[string]bool, len(responses))
	for node, response := range responses {
		if w.nodes[node] = true; response.LostCount > 0 {
			events = append(events, lostEvent(response.LostCount, "the watch could not keep up with node "+node))
		}
	}
	return events
}

func lostEvent(count int, reason string) adminapi.QueueEvent {
	return adminapi.QueueEvent{At: time.Now().UTC(), Kind: adminapi.EventsLost, LostCount: count, Reason: reason}
}
