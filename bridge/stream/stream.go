package stream

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/router"
)

const (
	// checkTimeout bounds one look at a stream.
	checkTimeout = 5 * time.Second
	// certainty is the time between the two looks after which a durable subscription counts as deleted: a server that has
	// just started may not know all of them.
	certainty = 2 * time.Second
	// secondLook is the same for a stream. By then the word of the node that has deleted it is here.
	secondLook = time.Second
	// shownPatience is how long a PubAck may take before a message is sent again that native subscribers see each time.
	shownPatience = 5 * time.Second
)

// Stream is one that this node publishes to, or pulls from.
type Stream struct {
	c       *Client
	Name    string // empty where only the subject is known
	Bound   bool   // it is not natstomp's own: what is stored elsewhere is refused
	Mark    Mark
	Window  *Window
	batches chan struct{} // one token for each atomic batch on the way
	sends   resender
	// OneSubject says that all its messages have the same subject: who hears one and stores something does so elsewhere.
	OneSubject bool
	// Ensure makes what is missing of the stream; nil: it is not natstomp's to make.
	Ensure func(context.Context) error
	// Expires is after what time natstomp may delete it; 0: never. nil: the same.
	Expires func() time.Duration
	// repeated is how a message is sent again over the link that has carried it before; nil: as it is.
	repeated func(*nats.Msg) *nats.Msg

	confirmed atomic.Uint64 // the sequence of the last PubAck, where messages have ids
	checking  atomic.Bool   // somebody looks after the stream
	marking   atomic.Bool   // somebody reads the mark; pulls wait for that and for nothing longer
	created   atomic.Int64  // when the stream was, in ns since the epoch; 0: not known
	link      atomic.Uint64 // generation of the control link over which it was found
	deleted   atomic.Int64  // when a node said that it deletes it
	renewed   atomic.Int64  // when this node found that it is another one

	subs sync.Map // the subscriptions that read from it, as keys

	mu       sync.Mutex
	subjects []string // guarded by mu; see SetSubjects
}

// subscriber is a subscription that reads from a stream.
type subscriber interface {
	// resubscribe says that the link to NATS, or the stream or its server, is another one. It does not block.
	resubscribe()
	// Wake is puller.Wake.
	Wake()
	// removed says that the stream is gone.
	removed(err error)
}

// NewStream returns a stream, of which Found or Ensure tell more.
func NewStream(c *Client, name string) *Stream {
	st := &Stream{
		c:       c,
		Name:    name,
		Window:  newWindow(windowMessages, windowBytes),
		batches: make(chan struct{}, maxBatches),
	}
	if mark, ok := c.marks.LoadAndDelete(name); ok {
		st.Mark.Set(mark.(uint64))
	}
	st.sends = resender{c: c, conn: c.cfg.Broker.Data, repeats: c.cfg.Broker.External(), stuck: st.suspect}
	return st
}

// SendAgainAs has messages sent again over one link, too, in that form: others see them each time. It does no harm if they arrive twice.
func (st *Stream) SendAgainAs(again func(*nats.Msg) *nats.Msg) {
	st.repeated, st.sends.repeats, st.sends.patience = again, true, shownPatience
}

// IsKnown says that the stream was there.
func (st *Stream) IsKnown() bool { return st.created.Load() != 0 }

// Remember notes which stream it is without a look at it.
func (st *Stream) Remember(info *jetstream.StreamInfo) { st.created.Store(info.Created.UnixNano()) }

// Forget says that a node deletes the stream: another one may take its place, and nothing is lost.
func (st *Stream) Forget() {
	st.deleted.Store(time.Now().UnixNano())
	st.restart(st.created.Load())
}

// SetDeleted says that natstomp has deleted the stream. Who has it asks for it anew.
func (st *Stream) SetDeleted() {
	st.c.streams.CompareAndDelete(st.Name, st) // Another one may have its name by now.
	st.Window.setDeleted()
}

// each calls f for all subscriptions.
func (st *Stream) each(f func(subscriber)) {
	st.subs.Range(func(sub, _ any) bool {
		f(sub.(subscriber))
		return true
	})
}

// Resubscribe has all subscriptions pull anew.
func (st *Stream) Resubscribe() { st.each(subscriber.resubscribe) }

// Seen returns what NATS tells of a stream that was there before, and nil if there is none: it was not, or it has vanished
// since. What natstomp makes again then is reported as lost, unless natstomp itself has deleted it.
func (st *Stream) Seen(ctx context.Context) (*jetstream.StreamInfo, error) {
	created := st.created.Load()
	if created == 0 {
		return nil, nil
	}
	info, err := st.c.Info(ctx, st.Name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		st.c.Pause(secondLook)
		if st.c.ending() {
			return nil, ErrStopped
		}
		info, err = st.c.Info(ctx, st.Name)
	}
	if !errors.Is(err, jetstream.ErrStreamNotFound) {
		return info, err
	}
	if st.Ensure != nil {
		// While the link was down, no word came of what has expired. One that comes may be quicker than the look that found the stream.
		expired := st.Expires != nil && st.Expires() > 0 && st.link.Load() != st.c.cfg.Broker.Control.Generation()
		if st.restart(created) && !expired && created > st.deleted.Load() {
			st.c.reportLoss(st.Name, "a stream was deleted on NATS and is made anew; what was in it is lost")
		}
	}
	return nil, nil
}

func (c *Client) reportLoss(stream, message string) {
	c.lost.Add(1)
	c.log.Warn(message, "stream", stream)
	c.cfg.Audit.Warn("stream.lost", "stream", stream)
}

// restart forgets the stream that was made then: another one takes its place, whose sequences begin at 1. false: that is known.
func (st *Stream) restart(created int64) bool {
	if created == 0 || !st.created.CompareAndSwap(created, 0) {
		return false
	}
	st.Mark.upTo.Store(0)
	st.confirmed.Store(0)
	return true
}

// Found notes that the stream is there.
func (st *Stream) Found(info *jetstream.StreamInfo) {
	created := info.Created.UnixNano()
	if before := st.created.Load(); before != created {
		if before != 0 {
			st.restart(before) // Somebody else has made it anew.
		}
		st.created.Store(created)
		st.renewed.Store(time.Now().UnixNano())
		defer st.Resubscribe()
	}
	generation := st.c.cfg.Broker.Control.Generation()
	st.link.Store(generation)
	if st.c.cfg.Broker.External() {
		st.Mark.replicas.Store(int32(info.Config.Replicas))
		if generation == st.c.joined.Load() {
			st.Mark.holds.CompareAndSwap(0, generation+firstLink) // No interruption so far.
		}
	}
	st.c.streams.Store(st.Name, st)
}

// confirm notes the sequence of a PubAck. Where it is not above that of the last one, the only server of the stream has come back with an
// older store.
func (st *Stream) confirm(sequence uint64) {
	if st.confirmed.Swap(sequence) < sequence || st.Mark.replicas.Load() != 1 {
		return
	}
	created := st.created.Load()
	st.c.Launch(func() {
		ctx, cancel := st.c.Within(checkTimeout)
		defer cancel()
		if info, err := st.c.Info(ctx, st.Name); err == nil && info.Created.UnixNano() == created {
			st.c.reportLoss(st.Name, "a stream ends before what it had confirmed; what is missing is lost")
		}
	})
}

// suspect looks, in the background, whether the stream is there, and then has what waits for it sent. It does not block.
func (st *Stream) suspect() {
	if st.Name == "" || !st.checking.CompareAndSwap(false, true) {
		return
	}
	st.c.Launch(func() {
		defer st.each(subscriber.Wake)
		defer st.checking.Store(false)
		err := st.verify()
		switch {
		case err == nil:
			st.sends.resume(time.Unix(0, st.renewed.Load()))
		case awayFor(err) || st.c.ending():
			st.c.log.Debug("a stream could not be looked at", "stream", st.Name, "err", err)
			st.c.Pause(pullRetry)
		default:
			st.sends.fail(err) // It cannot be made.
		}
	})
}

// verify returns nil if the stream is there, which is made anew if it is natstomp's own; lostError's if it is lost, and any
// other if that is not known.
func (st *Stream) verify() error {
	ctx, cancel := st.c.Within(max(2*checkTimeout, st.c.cfg.PublishTimeout))
	defer cancel()
	if st.Ensure != nil {
		return st.Ensure(ctx)
	}
	info, err := st.Seen(ctx)
	switch {
	case err != nil:
		return err
	case info == nil:
		st.sends.fail(st.lostError())
		st.each(func(sub subscriber) { sub.removed(st.lostError()) })
		return st.lostError()
	}
	st.Found(info)
	return nil
}

// lostError is what it means that nothing stores the subject.
func (st *Stream) lostError() error {
	if st.Bound {
		return ErrNotThere
	}
	return ErrNoStream
}

// SetSubjects says which subjects a stream has whose messages others see too. What was sent while they changed may have been missed. Publishes
// that wait on others are over, since no answer comes: they are for those who listen. What was not sent, or over a link that has broken,
// is sent to them as what is not stored.
func (st *Stream) SetSubjects(subjects []string) {
	st.mu.Lock()
	changed := !slices.Equal(st.subjects, subjects)
	st.subjects = subjects
	st.mu.Unlock()
	if changed {
		st.sends.mu.Lock()
		st.sends.changed = time.Now()
		st.sends.mu.Unlock()
	}
	conn, listeners := st.c.cfg.Broker.Data, st.c.NewUnstored()
	over := st.sends.remove(func(u *unacked) bool {
		subject := u.what.(*batch).msgs[0].Subject
		return !slices.ContainsFunc(subjects, func(kept string) bool { return router.Covers(kept, subject) })
	})
	for _, u := range over {
		bt := u.what.(*batch)
		send := func() {
			listeners.sends.send(&unstored{unacked: unacked{until: u.until}, msg: bt.msgs[0], done: bt.ended})
		}
		if generation := conn.Generation(); u.sent && bt.link.Load() == generation+1 {
			conn.ConfirmAsync(generation, func(err error) {
				if isOutage(err) {
					send()
					return
				}
				bt.ended(err)
			})
			continue
		}
		send()
	}
}

// Mark says up to which sequence a message of a stream may have been delivered before, whatever the server's count says
// (DESIGN section 4.3, redelivered).
type Mark struct {
	upTo     atomic.Uint64
	replicas atomic.Int32  // of the stream, on an external NATS
	holds    atomic.Uint64 // for which generation of the control link it does, plus firstLink; 0: for the first one; 1: for none
}

// firstLink leaves room for what holds says besides.
const firstLink = 2

// Sequence is the last one that may have been delivered before.
func (m *Mark) Sequence() uint64 { return m.upTo.Load() }

// Set raises the mark.
func (m *Mark) Set(sequence uint64) {
	for old := m.upTo.Load(); old < sequence && !m.upTo.CompareAndSwap(old, sequence); old = m.upTo.Load() {
	}
}

// Remind says up to which sequence a stream's messages may have been delivered before this start.
func (c *Client) Remind(stream string, sequence uint64) { c.marks.Store(stream, sequence) }

// Marks are the marks of the streams that have one, used or not.
func (c *Client) Marks() map[string]uint64 {
	marks := make(map[string]uint64)
	c.marks.Range(func(name, mark any) bool {
		marks[name.(string)] = mark.(uint64)
		return true
	})
	for _, st := range c.Known() {
		if mark := st.Mark.Sequence(); mark > 0 {
			marks[st.Name] = mark
		}
	}
	return marks
}

// marked says that the mark holds, so that messages may be pulled. A stream of one replica keeps delivery counts late:
// after an interruption its last sequence is the mark. With more replicas the server's own count suffices.
func (st *Stream) marked() bool {
	return !st.c.cfg.Broker.External() || st.Mark.replicas.Load() > 1 || st.Mark.holds.Load() == st.c.cfg.Broker.Control.Generation()+firstLink
}

// interrupted says that the stream's server may be another one from now on, or another run of it.
func (st *Stream) interrupted() { st.Mark.holds.Store(1) }

// remark reads the mark anew, in the background; then the subscriptions pull again.
func (st *Stream) remark() {
	if !st.marking.CompareAndSwap(false, true) {
		return
	}
	st.c.Launch(func() {
		defer st.each(subscriber.Wake)
		defer st.marking.Store(false)
		generation := st.c.cfg.Broker.Control.Generation()
		ctx, cancel := st.c.Within(checkTimeout)
		defer cancel()
		info, err := st.Seen(ctx)
		if info == nil && err == nil {
			err = st.verify()
		}
		switch {
		case err != nil:
			st.c.log.Debug("the mark of a stream could not be read", "stream", st.Name, "err", err)
			st.c.Pause(pullRetry)
		case info != nil:
			st.Found(info)
			st.Mark.Set(info.State.LastSeq)
			st.Mark.holds.Store(generation + firstLink)
		}
	})
}
