package stream

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
)

// maxAcks bounds the acks that are kept while NATS is away. What clients hold bounds them too.
const maxAcks = 200_000

// returnInterval is how long it takes until what is to come again later is given back, together. JetStream looks 10 ms after
// each NAK with a delay for what is due, so an endless row of them would put that off for ever; and 100 ms later where an ack is
// on its way, so it must not be a multiple of that.
const returnInterval = 150 * time.Millisecond

// The payloads of JetStream's ack protocol.
var (
	ackPayload      = []byte("+ACK")
	nakNow          = []byte("-NAK")
	progressPayload = []byte("+WPI")
)

// Delivery is one message of a queue that a client holds: what is needed to settle it.
type Delivery struct {
	// Reply is the subject that settles it.
	Reply string
	// Sequence is its place in the stream.
	Sequence uint64
	// Count is JetStream's count of its deliveries, this one included.
	Count uint64
	// Redelivered says that it may not be the first.
	Redelivered bool
	// Size is its octets, for the limits.
	Size int
	// Origin names the connection that has sent it, if that is known.
	Origin string
}

// Ack settles a delivery without waiting for the server; while NATS is away the ack is kept for when it is back. After
// an error the message will come again.
func (c *Client) Ack(d Delivery) error { return c.settle(d.Reply, ackPayload) }

// ConfirmAck settles deliveries and calls done once JetStream has confirmed all of them, or with the first fault. done
// must not block.
func (c *Client) ConfirmAck(ds []Delivery, done func(error)) {
	c.confirm(ds, func(Delivery) []byte { return ackPayload }, done)
}

// Nack gives a delivery back; it comes again after the delay, at once if that is 0.
func (c *Client) Nack(d Delivery, delay time.Duration) error {
	if delay > 0 {
		c.delays.giveBack(d, time.Now().Add(delay))
		return nil
	}
	return c.settle(d.Reply, nakNow)
}

// ConfirmNack is Nack for several, each with its delay, with JetStream's confirmation.
func (c *Client) ConfirmNack(ds []Delivery, delay func(Delivery) time.Duration, done func(error)) {
	c.confirm(ds, func(d Delivery) []byte { return nakPayload(delay(d)) }, done)
}

func nakPayload(delay time.Duration) []byte {
	if delay <= 0 {
		return nakNow
	}
	return append(strconv.AppendInt([]byte(`-NAK {"delay": `), int64(delay), 10), '}')
}

// GiveBack returns deliveries to their queue in stream order, to be delivered at once to whoever asks next. It waits
// until JetStream has taken them back, so that a pull sent afterwards gets them first; but not for a NATS that is away,
// which gets them when it is back.
func (c *Client) GiveBack(ds []Delivery) error {
	if len(ds) == 0 {
		return nil
	}
	sortDeliveries(ds)
	last := len(ds) - 1
	delay, limit := c.returnDelay(), c.cfg.PublishTimeout
	if c.cfg.Broker.External() {
		limit = leaveTimeout
	}
	if !c.cfg.Broker.Control.IsConnected() {
		last++
	}
	var errs []error
	for _, d := range ds[:last] {
		errs = append(errs, c.settle(d.Reply, nakPayload(delay)))
	}
	// JetStream handles the acks of a consumer one after the other: the last answer speaks for all.
	done := make(chan error, 1)
	c.ConfirmNack(ds[last:], func(Delivery) time.Duration { return delay }, func(err error) { done <- err })
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case err := <-done:
		return errors.Join(append(errs, err)...)
	case <-timer.C:
		return errors.Join(append(errs, ErrTimeout)...)
	}
}

// sortDeliveries puts deliveries into stream order.
func sortDeliveries(ds []Delivery) {
	slices.SortFunc(ds, func(a, b Delivery) int { return cmp.Compare(a.Sequence, b.Sequence) })
}

// returnDelay is after what time a message that is given back comes again. JetStream saves when a message is due, but
// not that it was given back: where the server ends, it must be due already.
func (c *Client) returnDelay() time.Duration {
	if c.closing.Load() {
		return time.Nanosecond
	}
	return 0
}

// settle sends an ack, or keeps it while NATS is away. One that was on its way when the link broke may be lost: then the message
// comes again, as after any loss. An error means that the ack never will be sent.
func (c *Client) settle(reply string, payload []byte) error {
	err := c.cfg.Broker.Control.Publish(reply, payload)
	if !isOutage(err) || c.acks.length() >= maxAcks {
		return err
	}
	c.acks.send(&keptAck{reply: reply, payload: payload, since: time.Now()})
	return nil
}

// keptAck is an ack that waits for NATS.
type keptAck struct {
	unacked
	reply   string
	payload []byte
	since   time.Time
}

// transmit implements sendable.
func (a *keptAck) transmit(try int, _ uint64) {
	if !bytes.Equal(a.payload, ackPayload) && time.Since(a.since) > AckWait {
		a.answered(try, nil, false) // Somebody else may hold by now what this gives back. An ack is good at any time.
		return
	}
	err := a.r.conn.Publish(a.reply, a.payload)
	a.answered(try, err, isOutage(err))
}

// ended implements sendable.
func (a *keptAck) ended(error) {}

// confirm sends an ack for each delivery and calls done when JetStream has confirmed all of them, or nothing more can come. On
// an external NATS they are repeated as long as nothing confirms them; but what gives back only when it cannot have arrived, or the
// link broke: it must not take the message from whoever has it now.
func (c *Client) confirm(ds []Delivery, payload func(Delivery) []byte, done func(error)) {
	if len(ds) == 0 {
		done(nil)
		return
	}
	one := AfterAll(len(ds), done)
	r := &resender{c: c, conn: c.cfg.Broker.Control, repeats: c.cfg.Broker.External() && bytes.Equal(payload(ds[0]), ackPayload)}
	until := time.Now().Add(c.cfg.PublishTimeout)
	for _, d := range ds {
		r.send(&confirmedAck{unacked: unacked{until: until}, done: one, reply: d.Reply, payload: payload(d)})
	}
}

// AfterAll returns a function that is to be called n times, from any goroutines. The last call calls done, with the faults of all.
func AfterAll(n int, done func(error)) func(error) {
	var mu sync.Mutex // Guards n and faults.
	var faults []error
	return func(err error) {
		mu.Lock()
		if err != nil {
			faults = append(faults, err)
		}
		n--
		last := n == 0
		mu.Unlock()
		if last {
			done(errors.Join(faults...))
		}
	}
}

type confirmedAck struct {
	unacked
	done    func(error)
	reply   string
	payload []byte
}

// transmit implements sendable.
func (a *confirmedAck) transmit(try int, _ uint64) {
	a.r.conn.RequestAsync(&nats.Msg{Subject: a.reply, Data: a.payload}, func(m *nats.Msg, err error) {
		again := a.r.c.cfg.Broker.External()
		if err == nil && message.NoResponders(m) {
			err = ErrNoStream
			at, _ := message.PositionOf(a.reply)
			again = again || at.Consumer == DurableName // It may be away for a moment.
		}
		a.answered(try, err, again && transient(err))
	})
}

// ended implements sendable.
func (a *confirmedAck) ended(err error) { a.done(err) }

// delays gives back what is to come again later: delayed messages that came before their time, and what clients refuse
// with a delay. A delayed message is in its queue from the start (DESIGN section 4.3).
type delays struct {
	c *Client

	mu   sync.Mutex
	back []returned // guarded by mu
}

// returned is a delivery that is to come again at a time.
type returned struct {
	reply string
	at    time.Time
}

// giveBack has a delivery come again at a time. It does not wait for NATS.
func (d *delays) giveBack(delivery Delivery, at time.Time) {
	d.mu.Lock()
	d.back = append(d.back, returned{delivery.Reply, at})
	first := len(d.back) == 1
	d.mu.Unlock()
	if first && !d.c.Launch(func() { d.c.Pause(returnInterval); d.flush() }) {
		d.flush()
	}
}

// flush hands to NATS what is to be given back.
func (d *delays) flush() {
	d.mu.Lock()
	back := d.back
	d.back = nil
	d.mu.Unlock()
	now := time.Now() // Once: else a later one may get a shorter delay, and overtake.
	for _, r := range back {
		if err := d.c.settle(r.reply, nakPayload(r.at.Sub(now))); err != nil {
			d.c.log.Debug("a message was not given back, it comes again after the ack wait", "err", err)
		}
	}
}
