package redo

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
)

// catchUpPage is how many messages catchUp asks for at a time.
const catchUpPage = 64

// errBehind says that a consumer delivers no more for now, at its limit of pending acks for example.
var errBehind = errors.New("the consumer of an input has not come to it again")

// input is a message of a consumer, whichever delivery of it.
type input struct {
	stream, consumer string
	sequence         uint64
	stored           int64 // in ns since the epoch: a stream that is made anew begins its sequences again
}

func inputOf(at message.DeliveryInfo) input {
	return input{at.Stream, at.Consumer, at.Sequence, at.Stored.UnixNano()}
}

// checkInputs returns ErrLate if other work has had an input: one that was held for long, perhaps by a client that was cut off; or one that came
// again while nobody may have been there to finish the record of a node that died.
func (r *Redo) checkInputs(w Work) error {
	doubted := w.Acks
	switch {
	case time.Since(w.Since) >= stream.AckWait-abandoned:
	case r.hasKeptUp(w.Since):
		return nil
	default:
		doubted = slices.DeleteFunc(slices.Clone(doubted), func(d stream.Delivery) bool { return !d.Redelivered })
	}
	if len(doubted) == 0 {
		return nil
	}
	return r.cfg.Bridge.Streams.Retry(func(ctx context.Context) error {
		taken, err := r.takenInputs(ctx) // First: when a record is gone, its inputs are.
		if err != nil {
			return err
		}
		from := make(sources)
		for _, d := range doubted {
			at, ok := message.PositionOf(d.Reply)
			if !ok {
				continue
			}
			if taken[inputOf(at)] {
				return errors.Join(ErrLate, r.cfg.Bridge.Streams.Ack(d)) // Or it comes again and again until that work is finished.
			}
			if _, err := r.read(ctx, from, at); errors.Is(err, jetstream.ErrMsgNotFound) {
				return ErrLate
			} else if err != nil {
				return err
			}
		}
		return nil
	})
}

// takenInputs are those of the records that this node has not written, or has given up. None where it has kept up with them.
func (r *Redo) takenInputs(ctx context.Context) (map[input]bool, error) {
	if r.hasKeptUp(time.Now()) {
		return nil, nil
	}
	from, parts, err := r.list(ctx)
	if err != nil {
		return nil, err
	}
	taken := make(map[input]bool)
	for id, s := range r.sights(parts) {
		acks := s.acks.Load()
		if acks == nil {
			rec, err := r.load(ctx, from, id, parts[id])
			if errors.Is(err, jetstream.ErrMsgNotFound) {
				continue // Somebody has finished it.
			}
			if err != nil {
				return nil, err
			}
			acks = new(rec.Acks)
			s.acks.Store(acks)
		}
		for _, d := range *acks {
			at, _ := message.PositionOf(d.Reply)
			taken[inputOf(at)] = true
		}
	}
	return taken, nil
}

// sources are streams that messages are read from.
type sources map[string]jetstream.Stream

// read returns a message, as the leader of its stream has it: others may lag behind. Another one that has its place is none.
func (r *Redo) read(ctx context.Context, from sources, at message.DeliveryInfo) (*jetstream.RawStreamMsg, error) {
	source := from[at.Stream]
	if source == nil {
		var err error
		if source, err = r.cfg.Broker.JS.Stream(ctx, at.Stream); err != nil {
			return nil, err
		}
		source.CachedInfo().Config.AllowDirect = false // What GetMsg goes by.
		from[at.Stream] = source
	}
	m, err := source.GetMsg(ctx, at.Sequence)
	if err == nil && !m.Time.Equal(at.Stored) {
		err = jetstream.ErrMsgNotFound
	}
	return m, err
}

// remove settles the inputs of a record, whose deliveries their consumers may not know any more: then a work queue still has the messages.
func (r *Redo) remove(ctx context.Context, rec *record) error {
	from := make(sources)
	for _, d := range slices.Backward(rec.Acks) { // So that a consumer catches up once.
		at, ok := message.PositionOf(d.Reply)
		if !ok {
			continue
		}
		_, err := r.read(ctx, from, at)
		if errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrMsgNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		if from[at.Stream].CachedInfo().Config.Retention != jetstream.WorkQueuePolicy {
			passed, fault := r.catchUp(ctx, at, rec.at)
			err = errors.Join(fault, r.cfg.Bridge.Streams.Ack(d), r.cfg.Bridge.Streams.GiveBack(passed))
		} else if err = from[at.Stream].DeleteMsg(ctx, at.Sequence); errors.Is(err, jetstream.ErrMsgDeleteUnsuccessful) {
			// That is any refusal. Somebody else may have been faster; a stream that denies deletes still takes an ack.
			err = errors.Join(err, r.cfg.Bridge.Streams.Ack(d))
			if _, fault := r.read(ctx, from, at); errors.Is(fault, jetstream.ErrMsgNotFound) {
				err = nil
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// catchUp has a consumer of the embedded server deliver up to a message that it had delivered before a time, and returns those deliveries. JetStream
// saves late how far a consumer is, and ignores the ack of what lies ahead.
func (r *Redo) catchUp(ctx context.Context, to message.DeliveryInfo, before time.Time) (passed []stream.Delivery, err error) {
	if r.cfg.Broker.External() {
		return nil, nil // It has not ended with the process.
	}
	c, err := r.cfg.Broker.JS.Consumer(ctx, to.Stream, to.Consumer)
	if errors.Is(err, jetstream.ErrConsumerNotFound) || err == nil && (c.CachedInfo().Created.After(before) || c.CachedInfo().NumPending == 0) {
		return nil, nil // It was deleted, or has nothing ahead.
	}
	if err != nil {
		return nil, err
	}
	from := fetcher{r: r, consumer: c.CachedInfo()}
	for last := from.consumer.Delivered.Stream; last < to.Sequence; {
		page, err := from.fetch(catchUpPage)
		for _, m := range page {
			at, _ := message.PositionOf(m.Reply)
			last, passed = max(last, at.Sequence), append(passed, stream.Delivery{Reply: m.Reply, Sequence: at.Sequence})
		}
		if err != nil || len(page) == 0 {
			return passed, cmp.Or(err, errBehind)
		}
	}
	return passed, nil
}
