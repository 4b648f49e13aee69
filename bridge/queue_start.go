package bridge

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// start makes the queues ready that are stored, and begins to delete those that expire.
func (qs *queues) start(ctx context.Context, stored []*jetstream.StreamInfo) error {
	if err := qs.presence.start(); err != nil {
		return err
	}
	qs.b.Streams.Launch(qs.presence.run)
	if !qs.b.cfg.Broker.External() {
		if err := qs.recover(ctx, stored); err != nil {
			return err
		}
	}
	qs.halted.Go(qs.expire)
	return nil
}

// stop ends the deleting.
func (qs *queues) stop() {
	qs.endLife()
	qs.halted.Wait()
}

// recover finds the queues among what is stored and makes their durables anew.
func (qs *queues) recover(ctx context.Context, stored []*jetstream.StreamInfo) error {
	missing := maps.Clone(qs.b.cfg.Queues.Marks)
	var fault atomic.Pointer[error]
	sideBySide(stored, func(info *jetstream.StreamInfo) {
		q, ok := qs.queueOf(info)
		if !ok || fault.Load() != nil {
			return
		}
		if err := qs.revive(ctx, q, info); err != nil {
			fault.CompareAndSwap(nil, &err)
			return
		}
		qs.add(q)
	})
	if err := fault.Load(); err != nil {
		return *err
	}
	for _, info := range stored {
		delete(missing, info.Config.Name)
	}
	if len(missing) > 0 {
		qs.b.missing.Add(uint64(len(missing)))
		streams := slices.Sorted(maps.Keys(missing))
		qs.b.log.Error("the store lacks streams that it had when it was stopped last; what was in them is lost", "streams", streams)
		qs.b.cfg.Audit.Error("stream.lost", "streams", streams)
	}
	return nil
}

// stored lists streams of the server, before anything is done with one: the list has a time limit as a whole. What was listed is returned
// beside an error too.
func (b *Bridge) stored(ctx context.Context, which ...jetstream.StreamListOpt) (infos []*jetstream.StreamInfo, err error) {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	list := b.cfg.Broker.JS.ListStreams(ctx, which...)
	for info := range list.Info() {
		infos = append(infos, info)
	}
	if err := list.Err(); err != nil {
		return infos, fmt.Errorf("listing the streams: %w", err)
	}
	return infos, nil
}

// queueOf is the queue whose stream that is; false if it is none.
func (qs *queues) queueOf(info *jetstream.StreamInfo) (*queue, bool) {
	stream := &info.Config
	channel := stream.Metadata[channelKey]
	if channel == "" || !strings.HasPrefix(stream.Name, queueStreamPrefix) {
		return nil, false
	}
	route, err := qs.b.cfg.Router.Parse("/queue/"+channel, router.Send)
	if err != nil || QueueStream(channel) != stream.Name {
		return nil, false // Somebody's copy of one of our streams.
	}
	q := qs.newQueue(channel, route.Subject)
	q.Remember(info)
	q.expireAsMade(stream.Metadata)
	if q.touched = info.Created; info.State.LastTime.After(info.Created) {
		q.touched = info.State.LastTime
	}
	return q, true
}

// add makes a queue known that is there, unless it is known better.
func (qs *queues) add(q *queue) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.known[q.channel] == nil {
		qs.known[q.channel] = q
	}
}

// revive gives a stored queue today's settings and a new durable.
func (qs *queues) revive(ctx context.Context, q *queue, info *jetstream.StreamInfo) error {
	have := info.Config
	if want := qs.streamConfig(q); differ(have, want) {
		want.Storage = have.Storage
		if _, err := qs.b.cfg.Broker.JS.UpdateStream(ctx, want); err != nil {
			return fmt.Errorf("updating stream %s: %w", q.Name, err)
		}
	}
	err := qs.b.cfg.Broker.JS.DeleteConsumer(ctx, q.Name, stream.DurableName)
	if err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
		return fmt.Errorf("removing the old durable of %s: %w", q.Name, err)
	}
	if _, err := qs.b.cfg.Broker.JS.CreateConsumer(ctx, q.Name, qs.consumerConfig(q, q.Mark.Sequence())); err != nil {
		return fmt.Errorf("creating the durable of %s: %w", q.Name, err)
	}
	q.ready.Store(true)
	q.Found(info)
	return nil
}

// Join looks for the queues that an external NATS has. It changes none of them, makes the stream of stored topics, and may be called again after an
// error. With an embedded NATS it does nothing.
func (b *Bridge) Join(ctx context.Context) error {
	if !b.cfg.Broker.External() {
		return nil
	}
	if err := b.queues.search(ctx); err != nil {
		return err
	}
	b.Streams.Joined()
	return b.storedTopics.open(ctx, false)
}

// search makes the queues known that NATS has. It changes nothing there.
func (qs *queues) search(ctx context.Context) error {
	stored, err := qs.b.stored(ctx, jetstream.WithStreamListSubject(stream.Markers))
	for _, info := range stored {
		if q := qs.find(info.Config.Metadata[channelKey]); q != nil {
			if q.IsKnown() && q.Name == info.Config.Name {
				q.expireAsMade(info.Config.Metadata) // Another node may have changed that; see autoDelete.
			}
			continue
		}
		if q, ok := qs.queueOf(info); ok {
			q.others = true // Who made it.
			qs.add(q)
		}
	}
	return err
}

// sideBySide calls f for each of a list, for several at once: f waits for NATS, whose answers are long in coming where the
// machine is busy, and there may be thousands of queues.
func sideBySide[T any](list []T, f func(T)) {
	const most = 32
	slots := make(chan struct{}, most)
	var wg sync.WaitGroup
	for _, one := range list {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			f(one)
		})
	}
	wg.Wait()
}

// remind says what of each stored stream may have been delivered before: JetStream writes late what consumers have delivered.
func (b *Bridge) remind(stored []*jetstream.StreamInfo) {
	for _, info := range stored {
		name := info.Config.Name
		mark, known := b.cfg.Queues.Marks[name]
		if !b.cfg.Queues.CleanMarks || !known && strings.HasPrefix(name, queueStreamPrefix) {
			mark = info.State.LastSeq
		}
		if mark > 0 {
			b.Streams.Remind(name, mark)
		}
	}
}

// vanishes says that the messages of a queue are in memory only: the next start must not miss its stream. One that was
// made with another nats.embedded.durability is where it was.
func (qs *queues) vanishes(ctx context.Context, q *queue) bool {
	if qs.b.cfg.Broker.Storage() != jetstream.MemoryStorage {
		return false
	}
	info, err := qs.b.Streams.Info(ctx, q.Name)
	return err == nil && info.Config.Storage == jetstream.MemoryStorage
}

// marks stops the delivery of all queues and returns up to where the messages of each stream may have been delivered. A queue that
// cannot tell is left out, so that at the next start everything in it counts as delivered; so is a stream whose consumers know better.
func (b *Bridge) marks(ctx context.Context) map[string]uint64 {
	marks := b.Streams.Marks()
	if len(marks) == 0 && len(b.cfg.Queues.Marks) > 0 && b.cfg.Queues.CleanMarks {
		marks = maps.Clone(b.cfg.Queues.Marks) // The start was given up before it came to them.
	}
	var mu sync.Mutex // Guards marks.
	note := func(name string, mark uint64, known bool) {
		mu.Lock()
		defer mu.Unlock()
		delete(marks, name)
		if known {
			marks[name] = mark
		}
	}
	others := slices.DeleteFunc(slices.Collect(maps.Keys(marks)), func(name string) bool { return strings.HasPrefix(name, queueStreamPrefix) })
	before := maps.Clone(marks)
	sideBySide(others, func(name string) { note(name, before[name], b.isBehind(ctx, name, before[name])) })
	sideBySide(b.queues.list(), func(q *queue) {
		mark, known := b.queues.lastMark(ctx, q)
		note(q.Name, mark, known)
	})
	return marks
}

// isBehind says whether a consumer of a stream has still to deliver messages up to a mark, as far as it knows.
func (b *Bridge) isBehind(ctx context.Context, stream string, mark uint64) (behind bool) {
	err := b.eachConsumer(ctx, stream, func(info *jetstream.ConsumerInfo) {
		behind = behind || info.Delivered.Stream < mark && info.NumPending > 0
	})
	return behind || err != nil && !errors.Is(err, jetstream.ErrStreamNotFound)
}

// lastMark stops the delivery of a queue and returns what was delivered.
func (qs *queues) lastMark(ctx context.Context, q *queue) (mark uint64, known bool) {
	if !q.ready.Load() || qs.vanishes(ctx, q) {
		return 0, false
	}
	// Paused first: native readers of the durable must get nothing that the mark does not cover.
	if _, err := qs.b.cfg.Broker.JS.PauseConsumer(ctx, q.Name, stream.DurableName, time.Now().Add(time.Hour)); err != nil {
		qs.b.log.Warn("queue could not be paused", "stream", q.Name, "err", err)
		return 0, false
	}
	c, err := qs.b.cfg.Broker.JS.Consumer(ctx, q.Name, stream.DurableName)
	if err != nil {
		qs.b.log.Warn("queue's mark is unknown", "stream", q.Name, "err", err)
		return 0, false
	}
	return max(q.Mark.Sequence(), c.CachedInfo().Delivered.Stream), true
}
