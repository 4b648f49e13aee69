package redo

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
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
	// lookGap is after what time one of those looks is missing, catchUpTime after what time they have finished all that the first has found.
	lookGap, catchUpTime = abandoned * 3 / 2, 2*abandoned + lookInterval
)

// trace is what is left of work that is done.
type trace struct {
	id      string // of its record; empty: that is gone
	markers []marker
	made    time.Time // when the record was
	since   time.Time // it is as it is now
	alone   bool      // no other node has begun with it
}

// sight is a record that this node has found: another one has written it, or this one has given it up.
type sight struct {
	since time.Time
	told  bool                              // owned by who finishes; the log has why it cannot be
	acks  atomic.Pointer[[]stream.Delivery] // its inputs; nil: it was not read for them
}

// watch looks for records that nobody works on, and removes what is left of others, until Stop.
func (r *Redo) watch() {
	for round := range stream.Ticks(r.life, lookInterval) {
		r.sweep(time.Now())
		if round%int(abandoned/lookInterval) != 0 {
			continue
		}
		ctx, cancel := r.cfg.Bridge.Streams.Within(r.cfg.Timeout)
		if err := r.finishAll(ctx, abandoned); err != nil {
			r.cfg.Logger.Debug("transactions of others could not be looked at", "err", err)
		} else {
			r.looked(catchUpTime)
		}
		cancel()
	}
}

// looked notes that the records were looked at. If the look before is long ago, it takes so much longer until all that was left is finished.
func (r *Redo) looked(behind time.Duration) {
	now := time.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.lastLook) > lookGap && now.Add(behind).After(r.keptUp) {
		r.keptUp = now.Add(behind)
	}
	r.lastLook = now
}

// fallBehind notes that a record may still have inputs which were not settled.
func (r *Redo) fallBehind() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.keptUp = time.Now().Add(catchUpTime)
}

// hasKeptUp says that, since a time, each record that was left has been finished before its inputs could come again.
func (r *Redo) hasKeptUp(since time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Since(r.lastLook) <= lookGap && !since.Before(r.keptUp)
}

// finishAll does what records say that this node does not work on and has known for so long, the oldest first.
func (r *Redo) finishAll(ctx context.Context, age time.Duration) error {
	from, parts, err := r.list(ctx)
	if err != nil {
		return err
	}
	sights := r.sights(parts)
	for _, id := range slices.SortedFunc(maps.Keys(sights), func(a, b string) int { return sights[a].since.Compare(sights[b].since) }) {
		s := sights[id]
		if time.Since(s.since) < age || r.works(id) {
			continue
		}
		if err := r.finish(ctx, from, id, parts[id]); err != nil && !s.told {
			s.told = true
			r.cfg.Logger.Warn("a transaction waits to be finished", "id", id, "err", err)
		}
	}
	return nil
}

// finish does what a record says, which is kept in so many parts.
func (r *Redo) finish(ctx context.Context, from jetstream.Stream, id string, parts int) error {
	rec, err := r.load(ctx, from, id, parts)
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return nil // Somebody has finished it.
	}
	if err != nil {
		r.fallBehind()
		return err
	}
	markers, err := r.apply(ctx, rec, true)
	if err != nil {
		return err
	}
	r.begin(id)
	r.keep(rec, markers, false)
	r.cfg.Logger.Info("a transaction was finished that was cut off", "id", id)
	return nil
}

// list returns the stream of the records, and in how many parts it has each, by id. They are on disk: the server shows one whose sync has
// failed too, and nothing must be done for that.
func (r *Redo) list(ctx context.Context) (from jetstream.Stream, parts map[string]int, err error) {
	from, err = r.cfg.Broker.JS.Stream(ctx, streamName)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		r.crowded.Store(false)
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, err
	}
	info, err := from.Info(ctx, jetstream.WithSubjectFilter(recordRoot+">"))
	if err != nil {
		return nil, nil, err
	}
	r.crowded.Store(int64(info.State.Bytes) > roomOf(info.Config)/2)
	if len(info.State.Subjects) == 0 {
		return from, nil, nil
	}
	parts = make(map[string]int)
	for subject := range info.State.Subjects {
		parts[recordOf(subject)]++
	}
	return from, parts, r.cfg.Broker.AwaitDurable(ctx, streamName)
}

// roomOf is how many octets the stream of the records may have.
func roomOf(cfg jetstream.StreamConfig) int64 {
	if cfg.MaxBytes > 0 {
		return cfg.MaxBytes
	}
	return maxBytes
}

// sights notes which records there are, and returns those that this node has found.
func (r *Redo) sights(parts map[string]int) map[string]*sight {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.seen, func(id string, _ *sight) bool { return parts[id] == 0 })
	for id := range parts {
		if r.seen[id] == nil && !r.working[id] {
			r.seen[id] = &sight{since: time.Now()}
		}
	}
	return maps.Clone(r.seen)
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
	synced := sync.OnceValue(r.cfg.Broker.Sync)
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
	list := r.cfg.Broker.JS.ListStreams(ctx, jetstream.WithStreamListSubject(stream.Markers))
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
