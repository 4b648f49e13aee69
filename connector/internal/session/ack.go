package session

import (
	"slices"
	"strconv"
	"time"

	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
)

// maxNackDelay bounds x-delay on NACK.
const maxNackDelay = 24 * time.Hour

// settlement is an ACK or NACK: which message, and what is to become of it.
type settlement struct {
	nack     bool
	sub      *subscription // nil: too late, the message is with somebody else
	n        uint64
	delay    time.Duration // NACK with x-delay
	hasDelay bool
	unwanted bool // NACK with requeue:false
}

// acknowledge is ACK and NACK. Without receipt they are not confirmed by JetStream; a message whose ACK got lost comes
// again.
func (c *Conn) acknowledge(f *frame.Frame) error {
	s, err := c.settlementOf(f)
	if err != nil {
		return err
	}
	if tx, ok := f.Lookup("transaction"); ok {
		return c.acknowledgeLater(s, f, string(tx))
	}
	receipt := c.receiptOf(f)
	if s.sub == nil {
		c.env.Stats.LateAcks.Add(1)
		c.done(receipt)
		return nil
	}
	var room []stream.Delivery
	if receipt == "" && !s.nack { // Nobody keeps it then.
		room = c.acked[:0]
	}
	c.mu.Lock()
	ds, err := c.take(s, room)
	c.mu.Unlock()
	if err != nil {
		return err
	}
	if receipt == "" {
		c.settleUnconfirmed(s, ds)
		s.settled(ds)
		return nil
	}
	number := c.reserve(receipt, 0, nil)
	done := func(err error) { c.settle(number, err) }
	if c.hooks.Settled != nil { // The RECEIPT waits for the hook; the message, which others may want, does not.
		done = stream.AfterAll(2, done)
		defer done(nil)
	}
	c.settleConfirmed(s, ds, done)
	s.settled(ds)
	return nil
}

// settlementOf reads an ACK or NACK frame. The message is named by id (STOMP 1.2) or message-id (all versions, and
// clients that use it on 1.2 too).
func (c *Conn) settlementOf(f *frame.Frame) (settlement, error) {
	name := "message-id"
	id, ok := f.Lookup(name)
	if v, has := f.Lookup("id"); has && c.version >= frame.V12 {
		name, id, ok = "id", v, true
	}
	if !ok || len(id) == 0 {
		if c.version >= frame.V12 {
			name = "id"
		}
		return settlement{}, clienterr.Newf("%s needs a header %s", f.Command, name)
	}
	sub, n, err := c.find(f, id)
	if err != nil {
		return settlement{}, err
	}
	s := settlement{nack: f.Command == frame.Nack, sub: sub, n: n}
	if !s.nack {
		return s, nil
	}
	if v, ok := f.Lookup("requeue"); ok {
		if s.unwanted = string(v) == "false"; !s.unwanted && string(v) != "true" {
			return s, clienterr.Newf("header requeue on NACK must be true or false, not %s", clienterr.Sanitize(v))
		}
	}
	s.delay, s.hasDelay, err = headers.Milliseconds(f, "x-delay", 0, maxNackDelay)
	return s, err
}

// find is the subscription and the number within it that a message id names. No subscription and no error: the message was
// delivered on another connection, often the client's own before it reconnected, or the ACK has crossed an UNSUBSCRIBE.
// Either way the message went back to its queue.
func (c *Conn) find(f *frame.Frame, id []byte) (*subscription, uint64, error) {
	on, index, n, ok := headers.ParseMessageID(id)
	if ok && string(on) != c.id {
		return nil, n, nil
	}
	s := c.byIndex[index]
	if !ok || s == nil {
		if last, gone := c.gone[index]; ok && (gone && n <= last || index <= c.forgotten) {
			return nil, n, nil
		}
		return nil, 0, unknownMessage(f.Command, clienterr.Sanitize(id))
	}
	if named, has := f.Lookup("subscription"); has && c.subs[string(named)] != s {
		return nil, 0, clienterr.Newf("%s of message %s, which does not belong to subscription %s", f.Command, clienterr.Sanitize(id), clienterr.Sanitize(named))
	}
	if s.mode == ackAuto {
		return nil, 0, clienterr.Newf("%s of message %s, which was delivered with ack auto", f.Command, clienterr.Sanitize(id))
	}
	return s, n, nil
}

// take removes from what the client holds all messages that a settlement covers, and appends them to ds in the order of delivery.
// conn.mu is held.
func (c *Conn) take(s settlement, ds []stream.Delivery) ([]stream.Delivery, error) {
	sub := s.sub
	if !sub.settles(s.n) {
		return nil, s.unknown()
	}
	sub.acted = time.Now()
	if !sub.explicit {
		if !sub.window.Ack(s.n, sub.last, sub.mode == ackClient) {
			return nil, s.unknown()
		}
		return nil, nil
	}
	if sub.mode == ackClient {
		// Cumulative within its own subscription only (STOMP 1.2, ACK).
		for sub.ackFloor < s.n {
			sub.ackFloor++
			if _, ok := sub.pending[sub.ackFloor]; ok {
				ds = append(ds, sub.drop(sub.ackFloor))
			}
		}
		c.settleLate(s)
		return ds, nil
	}
	if _, ok := sub.pending[s.n]; ok {
		return append(ds, sub.drop(s.n)), nil
	}
	c.settleLate(s)
	return nil, nil
}

// settleLate accepts and counts the ACK of messages that were held too long: they are with somebody else. conn.mu is
// held.
func (c *Conn) settleLate(s settlement) {
	before := len(s.sub.late)
	s.sub.late = slices.DeleteFunc(s.sub.late, s.covers)
	c.env.Stats.LateAcks.Add(uint64(before - len(s.sub.late)))
}

// covers says whether the settlement is about the message of that number too.
func (s settlement) covers(n uint64) bool { return n == s.n || n < s.n && s.sub.mode == ackClient }

// settles says whether n is a message that the client may settle. conn.mu is held.
func (s *subscription) settles(n uint64) bool {
	if n > s.last {
		return false
	}
	if !s.explicit {
		return true
	}
	_, ok := s.pending[n]
	return ok || slices.Contains(s.late, n)
}

func (s settlement) unknown() error {
	command := frame.Ack
	if s.nack {
		command = frame.Nack
	}
	return unknownMessage(command, s.sub.idHead()+strconv.FormatUint(s.n, 10))
}

func unknownMessage(command frame.Command, id string) error {
	return clienterr.Newf("%s of message %s, which was not delivered on this connection or is settled already", command, id)
}

// delayOf is after what time a message comes again.
func (c *Conn) delayOf(s settlement) func(stream.Delivery) time.Duration {
	if s.hasDelay {
		return func(stream.Delivery) time.Duration { return s.delay }
	}
	return s.sub.redeliveryDelay
}

// redeliveryDelay is after what time a message comes again: it doubles with each failure. From a dead-letter queue it is the largest.
func (s *subscription) redeliveryDelay(d stream.Delivery) time.Duration {
	q := &s.conn.env.Queues
	if redo.IsDead(s.route) {
		return q.RedeliveryDelayMax
	}
	delay := q.RedeliveryDelay
	for n := s.conn.env.failures.count(s.failed(d), 0); n > 1 && delay < q.RedeliveryDelayMax; n-- {
		delay *= 2
	}
	return min(delay, q.RedeliveryDelayMax)
}

func (c *Conn) settleUnconfirmed(s settlement, ds []stream.Delivery) {
	if s.nack {
		dead, again, reason := s.dead(ds)
		for _, d := range dead {
			s.sub.bury(d, reason, nil)
		}
		delay := c.delayOf(s)
		for _, d := range again {
			c.sent(c.env.Backend.Nack(d, delay(d)))
		}
	} else {
		c.env.failures.forget(s.sub, ds)
		for _, d := range ds {
			c.sent(c.env.Backend.Ack(d))
		}
	}
	c.wakeAfter(s.sub)
}

// sent notes what came of an ack that nobody waits for.
func (c *Conn) sent(err error) {
	if err != nil {
		c.log.Debug("ack not sent, the message comes again", "err", err)
	}
}

func (c *Conn) settleConfirmed(s settlement, ds []stream.Delivery, done func(error)) {
	if s.nack {
		dead, again, reason := s.dead(ds)
		one := stream.AfterAll(len(dead)+1, done)
		for _, d := range dead {
			s.sub.bury(d, reason, one)
		}
		c.env.Backend.ConfirmNack(again, c.delayOf(s), one)
	} else {
		c.env.failures.forget(s.sub, ds)
		c.env.Backend.ConfirmAck(ds, done)
	}
	c.wakeAfter(s.sub)
}

// wakeAfter lets pulls go on after messages were settled: the subscription's own, and all of the connection when one
// found the connection's limits used up.
func (c *Conn) wakeAfter(s *subscription) {
	c.mu.Lock()
	starved := c.starved
	c.starved = false
	if !starved && s.pull != nil {
		s.pull.Wake()
	}
	c.mu.Unlock()
	if starved {
		c.wakePulls()
	}
}
