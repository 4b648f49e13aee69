package operator

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/monitor"
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/router"
)

// newMonitor makes what looks at the queues on NATS.
func (o *Operator) newMonitor() (*monitor.Monitor, error) {
	cfg := monitor.Config{
		Broker: o.broker, Router: o.cfg.Env.Router, Subjects: o.cfg.Destinations.Subjects.Queue + ">", Stream: bridge.QueueStream,
	}
	for _, b := range o.cfg.Destinations.Bindings {
		if b.Consumer == "" {
			continue // No consumer, no queue: it is sent to only.
		}
		route, err := o.cfg.Env.Router.Parse(b.Destination, router.Send)
		if err != nil {
			return nil, err
		}
		if route.Pattern == router.Queues {
			cfg.Bound = append(cfg.Bound, route)
		}
	}
	return monitor.New(cfg), nil
}

// queueUse is what the STOMP clients of a node do with a queue.
type queueUse struct {
	Consumers int `json:"consumers"`
	Unacked   int `json:"unacked"`
}

// queueUse returns that of this node by channel.
func (o *Operator) queueUse() map[string]queueUse {
	use := make(map[string]queueUse)
	for _, c := range o.cfg.Sessions.Connections() {
		for _, s := range c.Subscriptions {
			if s.Pattern == router.Queues.String() && !s.Browser {
				u := use[s.Channel]
				use[s.Channel] = queueUse{u.Consumers + 1, u.Unacked + s.Unacked}
			}
		}
	}
	return use
}

// Queues implements admin.Server.
func (o *Operator) Queues(ctx context.Context) (admin.QueueList, error) {
	uses, silent, err := askAll[map[string]queueUse](ctx, o, askQueues, nil)
	if err != nil {
		return admin.QueueList{}, err
	}
	found, err := o.monitor.Queues(ctx)
	if err != nil {
		return admin.QueueList{}, err
	}
	messages := make(map[string]uint64, len(found))
	for _, q := range found {
		messages[q.Channel] = q.Messages
	}
	list := admin.QueueList{Queues: make([]admin.Queue, 0, len(found)), SilentNodes: silent, AbsentServers: append([]string{}, monitor.AbsentServers(found)...)}
	for _, q := range found {
		shown := admin.Queue{
			Name: q.Channel, Destination: queueDestination(q.Channel), Stream: q.Stream, Consumer: q.Consumer, Bound: q.Bound,
			Messages: q.Messages, Bytes: q.Bytes, MaxBytes: q.MaxBytes, In: q.InRate, Out: q.OutRate,
		}
		if route := (router.Route{Pattern: router.Queues, Channel: q.Channel}); !redo.IsDLQ(route) {
			shown.DeadLetters = messages[redo.DLQChannel(route)]
		}
		if !q.Oldest.IsZero() {
			shown.OldestAt = &q.Oldest
		}
		for _, use := range uses {
			shown.Consumers += use[q.Channel].Consumers
			shown.Unacked += use[q.Channel].Unacked
		}
		shown.Remark = remarkOn(&shown)
		list.Queues = append(list.Queues, shown)
	}
	return list, nil
}

const (
	// nearlyFull is the part of its size from which a queue is called so, as by the alert NatstompQueueNearlyFull.
	nearlyFull = 0.8
	// heldLong is how old the first message of a queue may be while clients hold some and none goes.
	heldLong = 30 * time.Second
)

// remarkOn says in a few words why somebody should look at a queue, or nothing.
func remarkOn(q *admin.Queue) string {
	switch {
	case q.Messages == 0:
	case q.MaxBytes > 0 && float64(q.Bytes) > nearlyFull*float64(q.MaxBytes):
		return "nearly full"
	case q.Consumers == 0 && redo.IsDLQ(router.Route{Pattern: router.Queues, Channel: q.Name}):
		return "dead letters"
	case q.Out > 0:
	case q.Consumers == 0:
		return "nobody reads it"
	case q.Unacked > 0 && q.OldestAt != nil && time.Since(*q.OldestAt) > heldLong:
		return "not acknowledged"
	}
	return ""
}

func queueDestination(channel string) string {
	return router.Route{Pattern: router.Queues}.Prefix() + strings.ReplaceAll(channel, ".", "/")
}

// queueRoute reads the name of a queue: its channel, or its destination.
func (o *Operator) queueRoute(name string) (router.Route, error) {
	if !o.cfg.Node.IsStarted() {
		return router.Route{}, ErrNotStarted
	}
	route, err := resolve.QueueRoute(o.cfg.Env.Router, name)
	if err != nil {
		return route, &admin.StatusError{Status: http.StatusBadRequest, Text: err.Error()}
	}
	return route, nil
}

// queueFault is how an error of the monitor about a queue is answered.
func queueFault(name string, err error) error {
	if errors.Is(err, monitor.ErrNoQueue) {
		return &admin.StatusError{Status: http.StatusNotFound, Text: fmt.Sprintf("there is no queue %q", name)}
	}
	return err
}

// Queue implements admin.Server.
func (o *Operator) Queue(ctx context.Context, name string) (admin.QueueDetail, error) {
	route, err := o.queueRoute(name)
	if err != nil {
		return admin.QueueDetail{}, err
	}
	list, err := o.Queues(ctx)
	if err != nil {
		return admin.QueueDetail{}, err
	}
	at, found := slices.BinarySearchFunc(list.Queues, route.Channel, func(q admin.Queue, channel string) int { return cmp.Compare(q.Name, channel) })
	if !found {
		return admin.QueueDetail{}, queueFault(name, monitor.ErrNoQueue)
	}
	const most = 1_000
	page, err := o.Connections(ctx, admin.ConnectionQuery{Cluster: true, Queue: route.Channel, Sort: "unacked", Limit: most})
	if err != nil {
		return admin.QueueDetail{}, err
	}
	d := admin.QueueDetail{Queue: list.Queues[at], Readers: []admin.Reader{}, SilentNodes: page.SilentNodes}
	for i := range page.Connections {
		d.Readers = append(d.Readers, page.Connections[i].Readers(route.Channel)...)
	}
	slices.SortStableFunc(d.Readers, func(a, b admin.Reader) int { return cmp.Compare(b.Unacked, a.Unacked) })
	return d, nil
}

// PurgeQueue implements admin.Server.
func (o *Operator) PurgeQueue(ctx context.Context, name string) (uint64, error) {
	route, err := o.ownQueue(name)
	if err != nil {
		return 0, err
	}
	n, err := o.monitor.Purge(ctx, route)
	if err != nil {
		return 0, queueFault(name, err)
	}
	o.cfg.Env.Logs.Audit.Info("queue.purged", "by", admin.CallerOf(ctx), "queue", route.Channel, "messages", n)
	return n, nil
}

// DeleteQueue implements admin.Server. A queue that somebody reads from would be made anew at once, so it is not deleted.
func (o *Operator) DeleteQueue(ctx context.Context, name string) (uint64, error) {
	route, err := o.ownQueue(name)
	if err != nil {
		return 0, err
	}
	if o.cfg.Env.DeclaredQueues[route.Channel] {
		return 0, conflict("%q is in queues.declare, which makes it again: purge it, or take it out there first", name)
	}
	q, err := o.Queue(ctx, name)
	if err != nil {
		return 0, err
	}
	if q.Consumers > 0 {
		return 0, conflict("%q has consumers, which would make it anew: end them first, or purge it", name)
	}
	total := uint64(0)
	for range 5 {
		n, err := o.monitor.Purge(ctx, route)
		if err != nil {
			return total, queueFault(name, err)
		}
		total += n
		err = o.bridge.DeleteQueue(route)
		if err == nil {
			o.cfg.Env.Logs.Audit.Info("queue.deleted", "by", admin.CallerOf(ctx), "queue", route.Channel, "messages", total)
			return total, nil
		}
		if !errors.Is(err, bridge.ErrInUse) {
			return total, fmt.Errorf("the queue is empty now, but was not deleted: %w", err)
		}
	}
	return total, conflict("%q is empty now, but somebody uses it, here or on NATS, so it was not deleted", name)
}

// Redrive implements admin.Server.
func (o *Operator) Redrive(ctx context.Context, name string) (admin.RedriveResult, error) {
	route, err := o.ownQueue(name)
	if err != nil {
		return admin.RedriveResult{}, err
	}
	begin, cancel := context.WithTimeout(ctx, redriveTime)
	defer cancel()
	letters := redo.DLQChannel(route)
	done, err := o.redo.Redrive(begin, letters)
	if errors.Is(err, redo.ErrNoDLQ) {
		return admin.RedriveResult{}, queueFault(name, o.monitor.CheckExists(ctx, route)) // It has none, if it is there.
	}
	if done.Moved > 0 {
		o.cfg.Env.Logs.Audit.Info("queue.redriven", "by", admin.CallerOf(ctx), "queue", letters, "messages", done.Moved)
	}
	return admin.RedriveResult{Messages: done.Moved, Stayed: done.Skipped, More: done.More}, err
}

// redriveTime is how long one request moves dead letters.
const redriveTime = 3 * time.Second

func conflict(format string, args ...any) error {
	return &admin.StatusError{Status: http.StatusConflict, Text: fmt.Sprintf(format, args...)}
}

// ownQueue is queueRoute for what is to be changed.
func (o *Operator) ownQueue(name string) (router.Route, error) {
	route, err := o.queueRoute(name)
	if err == nil && route.Binding != nil {
		err = conflict("%q is bound to the stream %s, which is not natstomp's: use the nats tool", name, route.Binding.Stream)
	}
	return route, err
}

// Messages implements admin.Server.
func (o *Operator) Messages(ctx context.Context, name string, limit int) (admin.MessageList, error) {
	route, err := o.queueRoute(name)
	if err != nil {
		return admin.MessageList{}, err
	}
	if route.Binding == nil {
		if err := o.monitor.CheckExists(ctx, route); err != nil {
			return admin.MessageList{}, queueFault(name, err)
		}
	}
	p := &peek{limit: limit, ended: make(chan error, 1), list: admin.MessageList{Messages: []admin.Message{}}}
	reader, err := o.bridge.BrowseQueue(route, 0, 0, message.View{Version: frame.V12, Destination: queueDestination(route.Channel)}, p)
	if err != nil {
		return admin.MessageList{}, err
	}
	defer reader.Stop(nil)
	select {
	case err = <-p.ended:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err != nil {
		return admin.MessageList{}, err
	}
	return p.list, nil
}

// peekOctets is how many octets of messages a look takes; the last may pass it.
const peekOctets = 8 << 20

// peek takes the first messages of a queue. It belongs to the reader until ended says something.
type peek struct {
	limit  int
	octets int
	list   admin.MessageList
	ended  chan error
}

// Room implements browse.Receiver.
func (p *peek) Room() int { return max(peekOctets-p.octets, 1) }

// DeliverBrowsed implements browse.Receiver.
func (p *peek) DeliverBrowsed(tail []byte) bool {
	var f frame.Frame
	d := frame.NewDecoder(bytes.NewReader(append([]byte("MESSAGE\n"), tail...)), frame.Limits{})
	d.SetVersion(frame.V12)
	if err := d.Decode(&f); err != nil {
		p.ended <- err
		return false
	}
	if _, stored := f.Lookup("x-seq"); !stored { // The end.
		p.ended <- nil
		return false
	}
	if len(p.list.Messages) >= p.limit || p.octets > peekOctets {
		p.list.More = true
		p.ended <- nil
		return false
	}
	p.octets += len(tail)
	headers := make(map[string]string, len(f.Headers))
	for _, h := range f.Headers {
		if name := string(h.Name); name != "destination" {
			headers[name] = string(h.Value)
		}
	}
	p.list.Messages = append(p.list.Messages, shownMessage(f.Get("destination"), headers, bytes.Clone(f.Body)))
	return true
}

// shownMessage is a message as operators see it, which keeps headers and body.
func shownMessage(destination string, headers map[string]string, body []byte) admin.Message {
	m := admin.Message{Destination: destination, Headers: headers}
	if utf8.Valid(body) {
		text := string(body)
		m.Body = &text
	} else {
		m.BinaryBody = body
	}
	return m
}

// Lost implements browse.Receiver.
func (p *peek) Lost(err error) { p.ended <- err }
