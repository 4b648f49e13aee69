package redo

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// abandoned is from what age on a record of another node is finished by this one.
	abandoned = 5 * time.Second
	// aloneRest is how long a record stays when its work is done, and its markers after that: by then JetStream has removed what was acknowledged. It is
	// less than half of abandoned.
	aloneRest = 2 * time.Second
	// markerRest is how long markers stay after a record that another node may be at work on, longer than that has for it.
	markerRest = time.Minute
	// lookInterval is how often this node looks for what is to be removed, and in every fifth round for records.
	lookInterval = time.Second
)

// trace is what is left of work that is done.
type trace struct {
	id      string // of its record; empty: that is gone
	markers []marker
	made    time.Time // when the record was
	since   time.Time // it is as it is now
	alone   bool      // no other node has begun with it
}

// sight is a record that nobody seems to work on.
type sight struct {
	since time.Time
	told  bool // the log has why it cannot be finished
}

// watch looks for records that nobody works on, and removes what is left of others, until Stop.
func (r *Redo) watch() {
	for round := range stream.Ticks(r.life, lookInterval) {
		r.sweep(time.Now())
		if round%int(abandoned/lookInterval) != 0 {
			continue
		}
		ctx, cancel := r.cfg.Bridge.Within(r.cfg.Timeout)
		if err := r.finishAll(ctx, abandoned); err != nil {
			r.cfg.Logger.Debug("transactions of others could not be looked at", "err", err)
		}
		cancel()
	}
}

// finishAll does what records say that this node does not work on and has known for so long.
func (r *Redo) finishAll(ctx context.Context, age time.Duration) error {
	from, err := r.cfg.JS.Stream(ctx, streamName)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	info, err := from.Info(ctx, jetstream.WithSubjectFilter(recordRoot+">"))
	if err != nil {
		return err
	}
	parts := make(map[string]int)
	for subject := range info.State.Subjects {
		parts[recordOf(subject)]++
	}
	for _, id := range r.left(parts, age) {
		rec, err := r.load(ctx, from, id, parts[id])
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			continue // Somebody has finished it.
		}
		var markers []marker
		if err == nil {
			markers, err = r.apply(ctx, rec, true)
		}
		if err != nil {
			r.tell(id, err)
			continue
		}
		r.begin(id)
		r.keep(rec, markers, false)
		r.cfg.Logger.Info("a transaction was finished that was cut off", "id", id)
	}
	return nil
}

// tell logs, once, why a record cannot be finished.
func (r *Redo) tell(id string, err error) {
	r.mu.Lock()
	s := r.seen[id]
	told := s.told
	s.told = true
	r.seen[id] = s
	r.mu.Unlock()
	if !told {
		r.cfg.Logger.Warn("a transaction waits to be finished", "id", id, "err", err)
	}
}

// left are the records that nobody seems to work on, the oldest first.
func (r *Redo) left(parts map[string]int, age time.Duration) []string {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.seen, func(id string, _ sight) bool { return parts[id] == 0 })
	var left []string
	for id := range parts {
		if r.working[id] {
			continue
		}
		if _, known := r.seen[id]; !known {
			r.seen[id] = sight{since: now}
		}
		if now.Sub(r.seen[id].since) >= age {
			left = append(left, id)
		}
	}
	slices.SortFunc(left, func(a, b string) int { return r.seen[a].since.Compare(r.seen[b].since) })
	return left
}

// keep notes that the work of a record is done.
func (r *Redo) keep(rec *record, markers []marker, alone bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.done = append(r.done, trace{id: rec.id, markers: markers, made: rec.at, since: time.Now(), alone: alone})
}

// sweep removes records that have rested, and markers that have rested since theirs was removed.
func (r *Redo) sweep(now time.Time) {
	r.mu.Lock()
	all := r.done
	r.done = nil
	r.mu.Unlock()
	// A record must not leave the disk before the inputs that it settles, nor a marker before its record.
	synced := sync.OnceValue(r.cfg.Sync)
	var rest []trace
	for _, t := range all {
		wait := aloneRest
		if t.id == "" && !t.alone {
			wait = markerRest
		}
		switch {
		case now.Sub(t.since) < wait || synced() != nil:
			rest = append(rest, t)
		case t.id == "":
			for _, m := range t.markers {
				if err := r.purge(m.stream, m.subject); err != nil {
					r.cfg.Logger.Debug("the marker of a transaction stays until it expires", "stream", m.stream, "err", err)
				}
			}
		default:
			if err := r.purge(streamName, recordRoot+t.id+".>"); err != nil {
				rest = append(rest, t) // It would be done again.
				continue
			}
			r.end(t.id)
			rest = append(rest, trace{markers: t.markers, since: now, alone: t.alone && now.Sub(t.made) < abandoned})
		}
	}
	r.mu.Lock()
	r.done = append(rest, r.done...)
	r.mu.Unlock()
}

// tidy removes the markers that a process has left in the streams of the embedded server when it was killed. Nobody works on anything yet.
func (r *Redo) tidy(ctx context.Context) error {
	r.mu.Lock()
	open := len(r.done) + len(r.seen)
	r.mu.Unlock()
	if open > 0 {
		return nil // They have markers that are needed. The others expire, or go after the next kill.
	}
	var marked []string
	list := r.cfg.JS.ListStreams(ctx, jetstream.WithStreamListSubject(stream.Markers))
	for info := range list.Info() {
		if info.Config.Name != streamName && info.State.NumSubjects > 0 && info.State.Msgs > 0 {
			marked = append(marked, info.Config.Name)
		}
	}
	for _, name := range marked {
		if err := r.purge(name, stream.Markers); err != nil {
			return err
		}
	}
	return errors.Join(list.Err(), r.purge(streamName, r.records.Marker(topicsSent+">")))
}
