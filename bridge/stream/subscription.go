package stream

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/router"
)

const (
	// DurableName is the consumer that all readers of a work queue of natstomp's share, native ones included. It is away for a moment while a
	// node finds out whether anybody uses the stream.
	DurableName = "stomp"
	// AckWait is after what time a message comes back from a node that died.
	AckWait = 30 * time.Second
	// aboveDelay is how long a message waits for an attachment that may read it.
	aboveDelay = time.Second
)

// Consumer is one of JetStream that subscriptions share, natives' too.
type Consumer struct {
	Source *Stream
	Name   string
	// What it takes of one pull; 0 is no limit.
	maxBatch, maxBytes int
	maxExpires         time.Duration

	ackWait time.Duration // after what time a message comes back that nobody speaks for
	lost    error         // what its loss means
	Policy  Policy        // how the subscriptions share it
	sizes   sizes
	// WithStream: who looks after the stream looks after the consumer.
	WithStream bool

	// Of a durable subscription.
	Born    time.Time // when it was made: another one of its name is none of ours; zero: it is the same
	Filters []string  // the subjects that it is for; empty: all of the consumer
	Least   uint64    // nothing before is delivered
	Since   time.Time // nothing stored earlier is delivered
}

// Consumer returns the consumer of a name, to subscribe to. lost is what subscriptions are told when it is gone.
func (st *Stream) Consumer(name string, cfg jetstream.ConsumerConfig, lost error) *Consumer {
	c := &Consumer{
		Source: st, Name: name, maxBatch: cfg.MaxRequestBatch, maxBytes: cfg.MaxRequestMaxBytes, maxExpires: cfg.MaxRequestExpires,
		ackWait: cfg.AckWait, lost: lost,
	}
	for _, wait := range cfg.BackOff {
		c.ackWait = min(c.ackWait, wait)
	}
	return c
}

// verify returns nil if the consumer is there, its lost error if it is gone for good, and any other if that is not known.
func (c *Consumer) verify() error {
	b := c.Source.c
	if err := c.Source.verify(); err != nil || c.WithStream {
		return err
	}
	ctx, cancel := b.Within(checkTimeout)
	defer cancel()
	there, err := b.cfg.Broker.JS.Consumer(ctx, c.Source.Name, c.Name)
	if err == nil && !c.Born.IsZero() && !there.CachedInfo().Created.Equal(c.Born) {
		return c.lost // Another one of its name, perhaps to another destination.
	}
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		return c.lost
	}
	return err
}

// early says whether a message came before the start, which a server may take for the end of its stream where it lies in
// the future.
func (c *Consumer) early(sequence uint64, stored time.Time) bool {
	return sequence < c.Least || stored.Before(c.Since)
}

// foreign says whether a message is none of the durable subscription's: it was deleted, and one of its name made for
// another destination.
func (c *Consumer) foreign(subject string) bool {
	return len(c.Filters) > 0 && !slices.ContainsFunc(c.Filters, func(filter string) bool { return router.Covers(filter, subject) })
}

// above says whether a message is on what the wildcard tail of the subscription stands for where it stands for no token. It is for
// other attachments, which may read that, or was held by one when this one took the subject from the filter.
func (c *Consumer) above(subject string) bool {
	channel, tail := strings.CutSuffix(c.Filters[0], ".>")
	return tail && router.Covers(channel, subject)
}

// Receiver takes the messages of one subscription on a shared consumer.
type Receiver interface {
	Creditor
	// DeliverQueue hands over the part of a MESSAGE that begins with the destination header. It must not block, nor
	// keep or change tail. false: it is not taken, and no later one is until Credit gives some; the message goes back once
	// all that was asked for has come, or at Stop if the receiver has Ended.
	DeliverQueue(tail []byte, d Delivery) bool
	// Ended says that the receiver takes no more for ever. Stop follows.
	Ended() bool
	// Held is called regularly: it returns the messages that the client holds and may hold on, and takes out
	// those that it held too long.
	Held(now time.Time) (keep, expired []Delivery)
	// Lost says, once, that the subscription can deliver no more.
	Lost(err error)
}

// Subscription pulls messages of a queue, or of a durable subscription, for one receiver. Its methods are safe for
// concurrent use.
type Subscription struct {
	puller
	d *Consumer
	SubscribeOptions
	receiver Receiver

	doubted atomic.Bool // somebody looks whether the consumer is there
	lost    sync.Once

	// Owned by run, and when that has ended by Stop and then linger.
	kept    time.Time
	pinned  time.Time
	pin     string // what an exclusive queue knows this subscription by while it has the queue
	scratch []byte
	refused []Delivery // what the receiver did not take
	crowded bool       // it had no room for some of that
}

// SubscribeOptions are what a subscription on a shared consumer is given.
type SubscribeOptions struct {
	// View is how the receiver sees messages, and which it wants.
	View message.View
	// Room is the most messages ever outstanding.
	Room int
	// Hold says how long a client may hold a message.
	Hold Hold
	// Priority is served first where it is higher, from 0 to 9, if the consumer is prioritised.
	Priority int
	// Stopped is called when Stop has given everything back. Default: nothing is.
	Stopped func()
}

// Hold says how long a client may hold a message.
type Hold struct {
	// Check is how often Held is asked.
	Check time.Duration
	// Delay is after what time a message comes again that was held too long.
	Delay func(Delivery) time.Duration
}

// Subscribe starts to pull from the consumer for a receiver. The caller ends that with Stop.
func (c *Consumer) Subscribe(o SubscribeOptions, r Receiver) (*Subscription, error) {
	s := &Subscription{d: c, SubscribeOptions: o, receiver: r}
	s.puller = newPuller(c, max(o.Room, skipRoom), s.mayAsk)
	s.sizes, s.eager = &c.sizes, c.Policy == Prioritized
	s.Hold.Check = min(s.Hold.Check, c.ackWait/3)
	s.setPin("")
	if err := s.listen(); err != nil {
		return nil, err
	}
	c.Source.subs.Store(s, nil)
	if !s.c.Launch(s.run) {
		c.Source.subs.Delete(s)
		return nil, ErrStopped
	}
	return s, nil
}

func (s *Subscription) run() {
	defer close(s.done)
	s.loop(s.Hold.Check, s)
	s.leave()
}

// mayAsk is the receiver's credit, while it is known which messages may have been delivered before.
func (s *Subscription) mayAsk() (messages, octets int) {
	if s.doubted.Load() {
		return 0, 0
	}
	if !s.source.marked() {
		s.source.remark()
		return 0, 0
	}
	messages, octets = s.creditOf(s.receiver)
	if s.more && s.skipped > BulkPage { // It works through what is stored, at the speed of NATS and not of a client.
		return s.page(skipPage, messages, octets)
	}
	return messages, octets
}

// silent implements listener. The pull may be lost, or still be answered by a server that knows nothing of the change: a
// new inbox tells both apart, so that no more comes than there is credit for. The old one stays for as long as its pull may wait.
func (s *Subscription) silent() {
	old := s.sub
	if err := s.listen(); err != nil {
		s.c.log.Debug("no new inbox", "stream", s.source.Name, "err", err)
		return
	}
	s.old, s.oldUntil = append(s.old, old), time.Now().Add(pullExpires)
}

// removed implements subscriber.
func (s *Subscription) removed(err error) { s.lost.Do(func() { s.receiver.Lost(err) }) }

// doubt looks, in the background, whether the consumer is there. Nothing is asked for meanwhile: a server that was away
// may have lost count, while one that says that somebody has deleted the consumer goes on, with all counts of others.
func (s *Subscription) doubt() {
	if !s.doubted.CompareAndSwap(false, true) {
		return
	}
	s.c.Launch(func() {
		defer s.Wake()
		defer s.doubted.Store(false)
		if s.lookAgain(2) { // A server that has just started may not know all of them.
			s.source.interrupted()
		}
	})
}

// lookAgain returns when it is known whether the consumer is there, and still the one that was subscribed to. If not, which so
// many looks must say, the receiver is told.
func (s *Subscription) lookAgain(looks int) (there bool) {
	for !s.c.ending() {
		err := s.d.verify()
		pause := pullRetry
		switch {
		case err == nil:
			return true
		case errors.Is(err, s.d.lost):
			if looks--; looks == 0 {
				s.removed(err)
				return false
			}
			pause = certainty
		}
		select {
		case <-s.stop:
			return false
		default:
			s.c.Pause(pause)
		}
	}
	return false
}

// receive implements listener.
func (s *Subscription) receive(m *nats.Msg) {
	s.take(m)
	if s.crowded {
		s.giveBack()
	}
}

// take handles one message.
func (s *Subscription) take(m *nats.Msg) {
	at, ok := message.PositionOf(m.Reply)
	if !ok {
		if m.Header.Get("Status") == "423" {
			s.setPin("") // Another subscription has the queue now.
		}
		if !s.status(m) {
			s.doubt()
		}
		return
	}
	s.arrived(m)
	s.more = at.Pending > 0 || at.DeliveryCount > 1 || s.outstanding > 0
	if s.d.Policy == Exclusive {
		if pin := message.LastHeader(m.Header, pinHeader); pin != s.pin {
			s.setPin(pin)
		}
	}
	d := deliveryOf(m, at)
	if s.d.foreign(m.Subject) {
		if s.d.above(m.Subject) && s.c.Nack(d, aboveDelay) == nil {
			return
		}
		s.refused = append(s.refused, d)
		s.doubt()
		return
	}
	if due := message.DueTime(m.Header); due > 0 && due > time.Now().UnixMilli() {
		s.skipped++
		s.c.delays.giveBack(d, time.UnixMilli(due))
		return
	}
	d.Redelivered = at.DeliveryCount > 1 || at.Sequence <= s.source.Mark.Sequence()
	x := message.Stored{Redelivered: d.Redelivered, Count: at.DeliveryCount, Sequence: at.Sequence, Timestamp: at.Stored.UnixMilli()}
	destination, ok := s.View.Shown(s.c.cfg.Router, m.Subject)
	if !ok || s.d.early(at.Sequence, at.Stored) || s.overdue(m, &x) || !s.wants(&s.View, m, &x) {
		// It is never shown, so nobody could settle it.
		if err := s.c.Ack(d); err != nil {
			s.c.log.Debug("ack not sent, the message comes again", "err", err)
		}
		return
	}
	s.scratch = message.AppendTail(s.scratch[:0], s.View.Version, destination, m, &x)
	if s.crowded || s.full(s.receiver) || !s.receiver.DeliverQueue(s.scratch, d) {
		s.refused = append(s.refused, d)
		s.crowded = true // Or the receiver has ended, and Stop follows.
	}
	if cap(s.scratch) > message.SharedTail {
		s.scratch = nil
	}
}

// overdue says whether JetStream should have removed a message by now: after a start it takes a moment until it looks.
// The clock of an external server may be another one.
func (s *Subscription) overdue(m *nats.Msg, x *message.Stored) bool {
	if s.c.cfg.Broker.External() {
		return false
	}
	end := x.TTLEnd(m.Header)
	if end == 0 || end > time.Now().UnixMilli() {
		return false
	}
	s.c.expired.Add(1)
	return true
}

// tick implements listener: it keeps what the client holds from redelivery and gives back what it held too long.
func (s *Subscription) tick(now time.Time) {
	keep, expired := s.receiver.Held(now)
	if now.Sub(s.kept) < s.d.ackWait/3 {
		keep = nil
	} else {
		s.kept = now
		if s.outstanding == 0 && !s.d.Born.IsZero() { // JetStream tells of the end of a durable subscription only while there is a pull.
			s.c.Launch(func() { s.lookAgain(2) })
		}
	}
	s.keepPin()
	for _, d := range keep {
		if err := s.c.cfg.Broker.Control.Publish(d.Reply, progressPayload); err != nil {
			return // NATS is away; what is held may come again, flagged.
		}
	}
	if len(expired) > 0 {
		s.passOn(expired)
	}
}

// deliveryOf is what settles a message.
func deliveryOf(m *nats.Msg, at message.DeliveryInfo) Delivery {
	return Delivery{Reply: m.Reply, Sequence: at.Sequence, Count: at.DeliveryCount, Size: len(m.Data), Origin: message.LastHeader(m.Header, message.OriginHeader)}
}
