package session

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// transaction holds frames until COMMIT. Its name is a label on its connection only (DESIGN section 4.6).
type transaction struct {
	steps []step
	bytes int
}

// step is one frame of a transaction: a SEND, or an ACK or NACK.
type step struct {
	send    *bridge.Send
	through []exchange.Target // exchanges that have passed it on, whose rights it needs too
	settle  settlement
}

// maxDescribed is the octets that a step without body counts for.
const maxDescribed = 128

// begin is BEGIN.
func (c *Conn) begin(f *frame.Frame) error {
	name, err := headers.Required(f, "transaction")
	if err != nil {
		return err
	}
	if _, open := c.txs[string(name)]; open {
		return clienterr.Newf("transaction %s is open already", clienterr.Sanitize(name))
	}
	if most := c.env.Limits.Transactions; most > 0 && len(c.txs) >= most {
		return clienterr.Newf("too many open transactions, limits.transactions is %d", most)
	}
	c.txs[string(name)] = &transaction{}
	c.done(c.receiptOf(f))
	return nil
}

// rollback is ABORT: nothing of the transaction takes effect, what it acknowledged is still held.
func (c *Conn) rollback(f *frame.Frame) error {
	if _, err := c.end(f); err != nil {
		return err
	}
	c.done(c.receiptOf(f))
	return nil
}

// end takes the transaction that a frame names off the connection.
func (c *Conn) end(f *frame.Frame) (*transaction, error) {
	name, err := headers.Required(f, "transaction")
	if err != nil {
		return nil, err
	}
	t, err := c.transaction(string(name))
	if err != nil {
		return nil, err
	}
	delete(c.txs, string(name))
	c.txBytes -= t.bytes
	c.unfinished.AddTransactionBytes(-t.bytes)
	return t, nil
}

func (c *Conn) transaction(name string) (*transaction, error) {
	t, ok := c.txs[name]
	if !ok {
		return nil, clienterr.Newf("no transaction %s is open on this connection", clienterr.Sanitize(name))
	}
	return t, nil
}

// sendLater adds a SEND to its transaction. Its RECEIPT says that it is accepted.
func (c *Conn) sendLater(f *frame.Frame, s bridge.Send, name string) error {
	if err := c.hold(f, s, name, nil); err != nil {
		return err
	}
	c.done(c.receiptOf(f))
	return nil
}

// hold keeps what a transaction is to send.
func (c *Conn) hold(f *frame.Frame, s bridge.Send, name string, through []exchange.Target) error {
	if err := c.checkUnstored(s.Route, f); err != nil {
		return err
	}
	size := maxDescribed + bridge.Size(f.Headers, f.Body)
	for _, x := range through {
		size += maxDescribed + len(x.Destination)
	}
	t, err := c.grow(name, size)
	if err != nil {
		return err
	}
	kept := f.Clone()
	s.Headers, s.Body = kept.Headers, kept.Body
	if err := c.env.Backend.CheckSize(s); err != nil {
		return err
	}
	t.steps = append(t.steps, step{send: &s, through: through})
	return nil
}

// acknowledgeLater adds an ACK or NACK to its transaction.
func (c *Conn) acknowledgeLater(s settlement, f *frame.Frame, name string) error {
	if s.sub != nil {
		c.mu.Lock()
		known := s.sub.settles(s.n)
		s.sub.acted = time.Now()
		c.mu.Unlock()
		if !known {
			return s.unknown()
		}
	}
	t, err := c.grow(name, maxDescribed)
	if err != nil {
		return err
	}
	t.steps = append(t.steps, step{settle: s})
	c.done(c.receiptOf(f))
	return nil
}

// grow checks the limits of a transaction for one more frame of so many octets.
func (c *Conn) grow(name string, size int) (*transaction, error) {
	t, err := c.transaction(name)
	if err != nil {
		return nil, err
	}
	limits := &c.env.Limits
	if most := limits.TransactionFrames; most > 0 && len(t.steps) >= most {
		return nil, clienterr.Newf("transaction %s is too long, limits.transaction_frames is %d", clienterr.Sanitize(name), most)
	}
	if most := int(limits.TransactionBytes); most > 0 && c.txBytes+size > most {
		return nil, clienterr.Newf("transactions are too large, limits.transaction_bytes is %d", most)
	}
	t.bytes += size
	c.txBytes += size
	if !c.unfinished.AddTransactionBytes(size) {
		return nil, clienterr.ErrMemoryLimit
	}
	return t, nil
}

// commit is COMMIT. SENDs to one queue are one atomic batch, ACKs alone are applied in order; what needs more goes by a record that
// says all of it (DESIGN section 4.6).
func (c *Conn) commit(f *frame.Frame) error {
	id, err := c.commitID(f)
	if err != nil {
		return err
	}
	t, err := c.end(f)
	if err != nil {
		return err
	}
	if id != "" { // First: what it acknowledged is settled if it was done.
		done, err := c.env.Backend.WasDone(id)
		if err != nil {
			return err
		}
		if done {
			c.settleRest(t)
			c.settle(c.reserve(c.receiptOf(f), t.bytes, nil), stream.ErrDuplicate)
			return nil
		}
	}
	p, err := c.plan(t, id != "" && len(t.steps) > 0) // Nothing is remembered of nothing, for which no right is needed.
	if err != nil {
		return err
	}
	number := c.reserve(c.receiptOf(f), t.bytes, nil)
	settled := func(err error) { c.settle(number, err) }
	if len(p.unstored) == 0 && !p.whole {
		c.apply(p, settled)
		return nil
	}
	// The other SENDs, and the next frames, follow what is stored: the reader waits for that.
	var result error
	if p.whole {
		result = c.redo(p, id)
	} else {
		stored := make(chan error, 1)
		c.apply(p, func(err error) { stored <- err })
		result = <-stored
	}
	if result != nil && (p.whole || !errors.Is(result, stream.ErrDuplicate)) || len(p.unstored) == 0 {
		settled(result)
		return nil
	}
	one := stream.AfterAll(len(p.unstored), func(err error) {
		if err == nil {
			err = result
		}
		settled(err)
	})
	var failed error
	for _, s := range p.unstored {
		if failed == nil {
			failed = c.publish(s.Route, sendFrame(s), one)
		}
		if failed != nil {
			one(failed)
		}
	}
	return nil
}

// settleRest acknowledges what a transaction that was done before covers and the client holds: it has come again since.
func (c *Conn) settleRest(t *transaction) {
	for _, s := range t.steps {
		if s.send != nil || s.settle.nack || s.settle.sub == nil {
			continue
		}
		c.mu.Lock()
		ds, err := c.take(s.settle, nil)
		c.mu.Unlock()
		if err == nil {
			c.settleUnconfirmed(s.settle, ds)
		}
	}
}

// maxCommitID is the most octets of x-dedup-id on COMMIT.
const maxCommitID = 128

// commitID is what a COMMIT is known by, unlike for another identity; empty: by nothing.
func (c *Conn) commitID(f *frame.Frame) (string, error) {
	v, ok := f.Lookup("x-dedup-id")
	if !ok || len(v) == 0 {
		return "", nil
	}
	if len(v) > maxCommitID {
		return "", clienterr.Newf("header x-dedup-id on COMMIT has %d octets, at most %d are possible", len(v), maxCommitID)
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%d:%s%s", len(c.identity), c.identity, v))
	return hex.EncodeToString(sum[:16]), nil
}

// plan is what a COMMIT will do.
type plan struct {
	whole    bool          // it needs a record
	stored   []bridge.Send // with a record also to topics that are kept
	unstored []bridge.Send // to topics, also those that are kept: who listens must not get them before; requests, answers
	acks     []settlement
	taken    [][]stream.Delivery // what each of those covers
	since    time.Time           // the client holds the oldest of that since then
}

// plan sorts the frames of a transaction and refuses what cannot be done.
func (c *Conn) plan(t *transaction, named bool) (plan, error) {
	var p plan
	var kept []bridge.Send
	settles := false
	for _, s := range t.steps {
		if s.send == nil {
			p.acks = append(p.acks, s.settle)
			settles = settles || !s.settle.nack
			continue
		}
		if err := c.mayCommit(s); err != nil {
			return p, err
		}
		switch {
		case s.send.Route.Pattern == router.Queues || s.send.Route.Pattern == router.Store:
			p.stored = append(p.stored, *s.send)
		case c.env.Backend.Stores(s.send.Route):
			kept = append(kept, *s.send)
		default:
			p.unstored = append(p.unstored, *s.send)
		}
	}
	over := slices.ContainsFunc(p.stored, func(s bridge.Send) bool { return !bridge.SameStream(s.Route, p.stored[0].Route) })
	p.whole = named || over || (len(p.stored) > 0 || len(kept) > 0) && len(p.acks) > 0 || len(p.stored) > 0 && len(kept) > 0
	if p.whole {
		p.stored = append(p.stored, kept...)
	} else {
		p.unstored = append(p.unstored, kept...)
	}
	if p.whole && slices.ContainsFunc(p.stored, func(s bridge.Send) bool { return s.Route.Bound != nil }) {
		return p, clienterr.Newf("COMMIT over several queues, or with ACK or x-dedup-id, is not possible with a destination of destinations.bindings; nothing was stored")
	}
	if err := c.checkAllUnstored(p.unstored); err != nil {
		return p, err
	}
	var err error
	p.taken, p.since, err = c.takeAll(p.acks)
	return p, err
}

// mayCommit asks again for the rights of a SEND: they may have changed since.
func (c *Conn) mayCommit(s step) error {
	for _, x := range s.through {
		if err := c.mayWrite(&x.Route, []byte(x.Destination)); err != nil {
			return err
		}
	}
	return c.mayWrite(&s.send.Route, headers.Destination(s.send.Headers))
}

// redo has SENDs and ACKs take effect together. NACKs follow: what they give back comes back anyway.
func (c *Conn) redo(p plan, id string) error {
	w := redo.Work{Remember: c.env.Transactions.Remember, Sends: p.stored, Since: p.since}
	if id != "" {
		w.IDs = []string{id}
	}
	var nacks plan
	for i, s := range p.acks {
		if s.nack {
			nacks.acks, nacks.taken = append(nacks.acks, s), append(nacks.taken, p.taken[i])
			continue
		}
		w.Acks = append(w.Acks, p.taken[i]...)
		c.env.failures.forget(s.sub, p.taken[i])
	}
	err := c.env.Backend.Do(w)
	switch {
	case errors.Is(err, redo.ErrInDoubt):
		return err // It may be done still: what it acknowledges comes again after the ack wait, if not.
	case errors.Is(err, stream.ErrDuplicate):
		c.env.Backend.ConfirmAck(w.Acks, func(error) {}) // It has come again since.
		return err
	case err != nil:
		if fault := c.env.Backend.GiveBack(slices.Concat(p.taken...)); fault != nil {
			c.log.Warn("returning messages failed; they come back after the ack wait", "err", fault)
		}
		if errors.Is(err, redo.ErrLate) {
			c.env.Stats.LateAcks.Add(1)
			err = errLateCommit
		}
		return err
	}
	for _, s := range p.acks {
		c.wakeAfter(s.sub)
	}
	done := make(chan error, 1)
	c.settleAll(nacks, p, func(err error) { done <- err })
	return <-done
}

// checkAllUnstored refuses a COMMIT whose requests or answers are no longer possible.
func (c *Conn) checkAllUnstored(sends []bridge.Send) error {
	answers := make(map[string]bool)
	for _, s := range sends {
		if err := c.checkUnstored(s.Route, sendFrame(s)); err != nil {
			return err
		}
		if s.Route.Pattern != router.Reply || rpc.IsAddress(s.Route.Channel) {
			continue
		}
		if answers[s.Route.Channel] {
			return clienterr.Newf("the transaction answers the request of destination %q twice", addressName(s.Route))
		}
		answers[s.Route.Channel] = true
	}
	return nil
}

// sendFrame is the frame that a transaction kept.
func sendFrame(s bridge.Send) *frame.Frame {
	return &frame.Frame{Command: frame.Send, Headers: s.Headers, Body: s.Body}
}

// takeAll takes what the ACKs of a COMMIT cover out of what the client holds, which has the oldest of it since then, or nothing if one of
// them is no longer possible.
func (c *Conn) takeAll(acks []settlement) (taken [][]stream.Delivery, since time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	since = time.Now()
	for _, s := range acks {
		switch {
		case s.sub == nil || s.sub.closed || slices.ContainsFunc(s.sub.late, s.covers):
			c.env.Stats.LateAcks.Add(1)
			return nil, since, errLateCommit
		case !s.sub.settles(s.n):
			return nil, since, s.unknown()
		}
		for n, p := range s.sub.pending {
			if n <= s.n && p.since.Before(since) {
				since = p.since
			}
		}
	}
	taken = make([][]stream.Delivery, len(acks))
	for i, s := range acks {
		taken[i], _ = c.take(s, nil) // An earlier one may have covered it.
	}
	return taken, since, nil
}

// apply stores the SENDs, or settles the messages in order, and calls done after the confirmation of all.
func (c *Conn) apply(p plan, done func(error)) {
	if len(p.stored) > 0 {
		c.env.Backend.SendBatch(p.stored, done)
		return
	}
	c.settleAll(p, p, done)
}

// settleAll settles what is left of a plan's messages, and only then tells the host program of all: others may wait for them.
func (c *Conn) settleAll(left, all plan, done func(error)) {
	one := stream.AfterAll(len(left.acks)+1, done)
	for i, s := range left.acks {
		c.settleConfirmed(s, left.taken[i], one)
	}
	for i, s := range all.acks {
		s.settled(all.taken[i])
	}
	one(nil)
}
