package bridge

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// expiryInterval is how often queues are looked at that may have expired.
	expiryInterval = time.Second
	// tellings is how often that a queue is in use is told within its time.
	tellings = 20
	// searchInterval is how often a node looks for queues that others made, who may have died since.
	searchInterval = time.Minute
	// deletionTime bounds a deletion, and lockTime is after what time the server forgets the lock of a node that died.
	deletionTime = 5 * time.Second
	lockTime     = 2 * deletionTime
	// youth is how long the making of a queue may take: until then one without durable is left alone.
	youth = 10 * time.Second
	// handOver is how long the server may take to hand the stream a message that it had accepted for it when the
	// subject went: some instructions of a thread that may not run just then.
	handOver = 100 * time.Millisecond
	// crowdedPause is how long nobody looks for a queue that can make room after there was none.
	crowdedPause = time.Second
)

// ErrInUse says that a queue is not deleted since somebody uses it.
var ErrInUse = errors.New("in use")

// expiry is after what time without use the queue is deleted; 0: never.
func (q *queue) expiry() time.Duration {
	asked, set := time.Duration(q.asked.Load())*time.Millisecond, q.settings.Expires
	switch {
	case q.settings.Keep:
		return 0
	case asked == 0 || set > 0 && set < asked:
		return set
	}
	return asked
}

// hasExpired says whether nobody has used the queue for long enough, as far as this node knows.
func (q *queue) hasExpired() bool {
	expires := q.expiry()
	if expires == 0 || !q.Window.IsUnused() {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return time.Since(q.unused) >= expires
}

// expire deletes queues that have expired, with what is in them, until no queue is to be deleted any more.
func (qs *queues) expire() {
	searched := time.Now()
	for tick := range stream.Ticks(qs.life, expiryInterval) {
		qs.tellUse(tick)
		if time.Since(searched) > searchInterval {
			searched = time.Now()
			if err := qs.search(qs.life); err != nil {
				qs.b.log.Debug("queues of other nodes were not looked for", "err", err)
			}
		}
		expired := slices.DeleteFunc(qs.list(), func(q *queue) bool { return !q.hasExpired() })
		sideBySide(expired, func(q *queue) {
			expires := q.expiry()
			if expires == 0 {
				return // It has just turned out to be one that stays.
			}
			switch err := qs.delete(q, false, expires); {
			case err == nil:
				qs.b.log.Info("queue deleted, it was not in use", "stream", q.Name, "expires", expires.String())
			case errors.Is(err, ErrInUse):
			case stream.Away(err) || qs.life.Err() != nil:
				qs.b.log.Debug("queue not deleted yet", "stream", q.Name, "err", err)
			default:
				qs.b.log.Warn("queue could not be deleted", "stream", q.Name, "err", err)
			}
		})
	}
}

// tellUse tells the other nodes, at some ticks, of the queues that would expire and that this one uses: it may die without a word.
func (qs *queues) tellUse(tick int) {
	if !qs.b.cfg.Broker.External() {
		return // They would end with it.
	}
	for _, q := range qs.list() {
		if expires := q.expiry(); expires > 0 && tick%max(int(expires/tellings/expiryInterval), 1) == 0 && !q.Window.IsUnused() {
			_ = qs.presence.publish(noticeUsed, q.channel) // Without NATS nobody deletes it.
		}
	}
}

// makeRoom deletes the queue that is empty and longest out of use, for that of another channel. false: there is none.
func (qs *queues) makeRoom(channel string) bool {
	crowded := &qs.crowded
	if isDeadLetters(channel) {
		crowded = &qs.crowdedDead
	}
	if time.Since(time.Unix(0, crowded.Load())) < crowdedPause {
		return false
	}
	others := qs.deleting.Load() > 0
	list := slices.DeleteFunc(qs.list(), func(q *queue) bool { return !q.countsWith(channel) || !q.Window.IsUnused() })
	slices.SortFunc(list, func(a, b *queue) int { return a.lastUse().Compare(b.lastUse()) })
	begun := time.Now()
	for _, q := range list {
		if qs.delete(q, true, 0) == nil {
			qs.b.log.Info("an empty queue made room, limits.queues is reached", "stream", q.Name, "for", QueueStream(channel))
			return true
		}
		if qs.life.Err() != nil || time.Since(begun) > qs.b.cfg.PublishTimeout {
			others = false
			break
		}
	}
	if others { // They have made room, or do so just now.
		qs.b.Streams.Pause(deletingPause)
		return true
	}
	crowded.Store(time.Now().UnixNano())
	return false
}

func (q *queue) lastUse() time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.touched
}

// delete deletes a queue that nobody uses, only if it is empty, or with what is in it if it still expires after that time. Who wants to use
// it meanwhile waits, on this node at the gate of its window, on others for the lock, and makes it anew.
func (qs *queues) delete(q *queue, onlyEmpty bool, expires time.Duration) error {
	err := qs.mayDelete(q, onlyEmpty, expires)
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		if !q.Window.Retire() {
			return ErrInUse // It is made anew just now, or will be.
		}
		qs.drop(q)
		return nil
	case err != nil:
		return err
	case !q.Window.HoldUnused():
		return ErrInUse
	}
	ctx, cancel := context.WithTimeout(qs.life, deletionTime)
	defer cancel()
	qs.deleting.Add(1)
	defer qs.deleting.Add(-1)
	unlock, err := qs.deleteHeld(ctx, q, onlyEmpty)
	q.Window.Open()
	if unlock != nil { // Who waits at the window does not wait for this.
		unlock()
	}
	return err
}

// deleteHeld is delete while nobody on this node can use the queue. unlock is to be called, unless it is nil.
func (qs *queues) deleteHeld(ctx context.Context, q *queue, onlyEmpty bool) (unlock func(), err error) {
	if !q.Window.Drain(deletionTime) {
		return nil, ErrInUse
	}
	unlock, err = qs.lock(ctx, q)
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		qs.drop(q)
		return nil, nil
	case err != nil:
		return nil, err
	case qs.presence.used(q, onlyEmpty, brieflyTimeout):
		err = ErrInUse
	case onlyEmpty:
		err = qs.close(ctx, q)
	}
	if err != nil {
		return unlock, err
	}
	return nil, qs.deleteStream(ctx, q)
}

// mayDelete returns nil if nobody seems to use a queue.
func (qs *queues) mayDelete(q *queue, onlyEmpty bool, expires time.Duration) error {
	ctx, cancel := context.WithTimeout(qs.life, deletionTime)
	defer cancel()
	within := presenceTimeout
	if onlyEmpty {
		within = brieflyTimeout
	}
	info, err := qs.b.Streams.Info(ctx, q.Name)
	if err != nil {
		return err
	}
	if info.Config.Metadata[channelKey] != q.channel || onlyEmpty && info.State.Msgs > 0 {
		return ErrInUse // Or it is somebody else's, who made it on NATS.
	}
	q.expireAsMade(info.Config.Metadata) // Not as a SUBSCRIBE that failed has asked, or as an earlier queue of its name did.
	if !onlyEmpty && (q.expiry() != expires || time.Since(info.Created) < expires) {
		return ErrInUse // The next look decides. One that was made anew has its whole time.
	}
	c, err := qs.b.cfg.Broker.JS.Consumer(ctx, q.Name, stream.DurableName)
	switch {
	case errors.Is(err, jetstream.ErrConsumerNotFound):
		if time.Since(info.Created) < youth {
			return ErrInUse
		}
	case err != nil:
		return err
	case c.CachedInfo().NumWaiting > 0 || qs.presence.used(q, onlyEmpty, within):
		q.usedByOthers(true)
		return ErrInUse
	case !onlyEmpty && q.usedByOthers(false):
		return ErrInUse // Their link may be away for a moment.
	case q.usedUntil(c.CachedInfo().Delivered.Last) && !onlyEmpty && !q.hasExpired():
		return ErrInUse
	}
	return nil
}

// usedByOthers notes whether a look has found others that use the queue, and says whether the look before had: only a second one
// that finds nobody counts.
func (q *queue) usedByOthers(now bool) (before bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	before, q.others = q.others, now
	if before || now {
		q.unused = time.Now()
		q.touched = q.unused
	}
	return before
}

// usedUntil notes when somebody got a message, whom this node need not know. false: it was known.
func (q *queue) usedUntil(last *time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if last == nil || !last.After(q.unused) {
		return false
	}
	q.unused, q.touched = *last, *last
	return true
}

// lock keeps all nodes from using a queue, and from deleting it: a work queue has no second consumer beside one that reads
// all of it. unlock takes that back.
func (qs *queues) lock(ctx context.Context, q *queue) (unlock func(), err error) {
	err = qs.b.cfg.Broker.JS.DeleteConsumer(ctx, q.Name, stream.DurableName)
	if err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
		return nil, err
	}
	name := "deleting-" + rand.Text()
	_, err = qs.b.cfg.Broker.JS.CreateConsumer(ctx, q.Name, jetstream.ConsumerConfig{
		Name: name, AckPolicy: jetstream.AckExplicitPolicy, InactiveThreshold: lockTime, MemoryStorage: true,
	})
	if stream.Refused(err, stream.CodeManyReaders, stream.CodeSameReader) {
		return nil, ErrInUse // Somebody uses it again, or deletes it.
	}
	unlock = func() {
		err := qs.b.Streams.Retry(func(ctx context.Context) error { return qs.b.cfg.Broker.JS.DeleteConsumer(ctx, q.Name, name) })
		if err == nil {
			err = qs.b.Streams.Retry(q.Ensure)
		}
		if err != nil {
			qs.b.log.Debug("a queue is in use again later", "stream", q.Name, "err", err)
		}
	}
	return unlock, err
}

// close takes the subject of a locked queue away. It returns nil if nothing is stored then, nor can be any more: behind the
// last message that was there comes a marker. Who makes the durable again gives the subject back.
func (qs *queues) close(ctx context.Context, q *queue) error {
	info, err := qs.b.Streams.Info(ctx, q.Name)
	if err != nil {
		return err
	}
	if info.State.Msgs > 0 {
		return ErrInUse
	}
	closed := info.Config
	closed.Subjects = []string{q.Marker(">")}
	if _, err := qs.b.cfg.Broker.JS.UpdateStream(ctx, closed); err != nil {
		return err
	}
	qs.b.Streams.Pause(handOver)
	answer, err := qs.b.cfg.Broker.Data.RequestMsgWithContext(ctx, &nats.Msg{
		Subject: q.Marker("empty"),
		Header:  nats.Header{nats.ExpectedLastSeqHdr: {strconv.FormatUint(info.State.LastSeq, 10)}, jetstream.MsgTTLHeader: {"60"}},
	})
	if err == nil {
		err = stream.PubAck(answer)
	}
	if stream.Refused(err, stream.CodeWrongLast, stream.CodeLastInDoubt) {
		return ErrInUse
	}
	return err
}

// deleteStream deletes the stream of a locked queue, once: whatever is answered, only a new lock allows another try.
func (qs *queues) deleteStream(ctx context.Context, q *queue) error {
	if err := qs.presence.say(noticeDeleting, q.channel); err != nil {
		return err
	}
	if err := qs.b.cfg.Broker.ForgetMark(q.Name); err != nil {
		return fmt.Errorf("forgetting the mark of %s: %w", q.Name, err)
	}
	q.Forget()
	err := qs.b.cfg.Broker.JS.DeleteStream(ctx, q.Name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		err = nil
	}
	if err == nil {
		qs.b.deleted.Add(1)
		qs.drop(q)
	}
	return errors.Join(err, qs.presence.say(noticeDeleted, q.channel))
}

// DeleteQueue deletes the queue of a route if it is empty and nobody uses it; else the error is ErrInUse.
func (b *Bridge) DeleteQueue(route router.Route) error {
	q, err := b.queues.lookup(route, false)
	if err != nil {
		return err
	}
	return b.queues.delete(q, true, 0)
}

func (qs *queues) find(channel string) *queue {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return qs.known[channel]
}

// usedElsewhere notes that another node used a queue until now.
func (qs *queues) usedElsewhere(channel string) {
	if q := qs.find(channel); q != nil {
		q.touch()
	}
}

// deletedElsewhere notes that another node has deleted a queue. What uses it here makes it anew.
func (qs *queues) deletedElsewhere(channel string) {
	q := qs.find(channel)
	if q == nil {
		return
	}
	q.Forget()
	if q.Window.Retire() {
		qs.drop(q)
		return
	}
	q.Resubscribe()
}
