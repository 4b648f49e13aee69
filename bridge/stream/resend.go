package stream

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
)

const (
	// retryLeast and retryMost bound the pause between two attempts to send what is not acknowledged.
	retryLeast = 500 * time.Millisecond
	retryMost  = 2 * time.Second
	// resendInterval is how often what is not acknowledged is looked at.
	resendInterval = 100 * time.Millisecond
)

// resender sends to NATS, in order, and keeps what it has sent until NATS has acknowledged it (DESIGN section 8). After a
// setback it sends the first again, alone, until that is acknowledged, and then the others in their order.
type resender struct {
	c    *Client
	conn *broker.Conn
	// repeats: what is not acknowledged for long is sent again while the link is whole. It does no harm if it arrives twice.
	repeats bool
	// patience is after what time without an answer that happens, unless changed is later than what was sent. Default: retryLeast.
	patience time.Duration
	// stuck, if not nil, is told when all that was sent has been refused for now, or nothing is acknowledged for long. It does
	// not block.
	stuck func()

	mu         sync.Mutex
	unacked    []*unacked    // guarded by mu; in order, the first is not over
	next       int           // guarded by mu; of those before it all are on the way
	onTheWay   int           // guarded by mu; how many are
	state      resendState   // guarded by mu
	generation uint64        // guarded by mu; of the link that carries what is on the way
	acked      bool          // guarded by mu; NATS has acknowledged something since tend
	heard      time.Time     // guarded by mu; when that was so, or sending began
	backoff    time.Duration // guarded by mu
	changed    time.Time     // guarded by mu; what was sent before may have been missed
	retryAt    time.Time     // guarded by mu
	tended     atomic.Bool   // written under mu; Client.resend looks after it. false: nothing is unacked
}

// resendState is how a resender deals with what it is given.
type resendState int

const (
	flowing    resendState = iota // it is sent at once
	retrying                      // it waits: only the first is sent, again and again
	catchingUp                    // it waits for what was sent or given before it
)

// unacked is what a sendable has for its resender, which guards it until it is over.
type unacked struct {
	r     *resender
	what  sendable
	until time.Time // when it is given up; zero: never. Set before it is sent
	sent  bool      // it is on the way; false: it waits for its turn
	over  bool
	tries int
	at    time.Time // of the latest try
	fault error     // what came of it, if another may succeed
}

// sendable is what can be sent to NATS again and again. It embeds unacked, and is given to one resender, once.
type sendable interface {
	pending() *unacked
	// transmit hands it to NATS for the nth time, over a link of that generation or none, and calls answered once with what comes
	// of that.
	transmit(try int, link uint64)
	// ended is called once, with nil when NATS has it or with what prevented that. It does not block.
	ended(err error)
}

func (u *unacked) pending() *unacked { return u }

// send sends what is given now or in its turn, and does not wait for that, except that the link may take no more octets for a moment.
func (r *resender) send(what sendable) {
	u, now := what.pending(), time.Now()
	u.r, u.what = r, what
	r.mu.Lock()
	if len(r.unacked) == 0 {
		r.state, r.generation, r.heard = flowing, r.conn.Generation(), now
	}
	r.unacked = append(r.unacked, u)
	tended := r.tended.Swap(true)
	if r.state == flowing {
		r.transmit(u, now)
	} else {
		r.mu.Unlock()
	}
	if !tended {
		r.c.scheduler.open.Store(r, nil)
	}
}

// transmit sends u, unless the link is another one than that of what was sent before, which may be lost and goes first. r.mu is
// held and released.
func (r *resender) transmit(u *unacked, now time.Time) {
	u.tries++
	u.at = now
	r.mark(u, true)
	try, generation := u.tries, r.generation
	r.mu.Unlock()
	if !r.conn.Enter(generation) {
		r.c.scheduler.hurry()
		return
	}
	defer r.conn.Leave(generation)
	u.what.transmit(try, generation)
}

// sendOnce sends what is not worth waiting for: it fails with broker.ErrAway where something waits.
func (r *resender) sendOnce(m *nats.Msg) error {
	if !r.tended.Load() {
		return r.conn.PublishMsg(m)
	}
	r.mu.Lock()
	flows, behind, generation := r.state == flowing, len(r.unacked) > 0, r.generation
	r.mu.Unlock()
	if !behind {
		return r.conn.PublishMsg(m)
	}
	if !flows || !r.conn.Enter(generation) {
		return broker.ErrAway
	}
	defer r.conn.Leave(generation)
	return r.conn.PublishMsg(m)
}

// answered takes what came of one try; again says that another may succeed.
func (u *unacked) answered(try int, err error, again bool) {
	r := u.r
	r.mu.Lock()
	latest := try == u.tries
	switch {
	case u.over, errors.Is(err, ErrTimeout), again && !latest:
		r.mu.Unlock() // It has an answer; or will have, or its time is over.
		return
	case again:
		u.fault, r.next = err, 0
		r.mark(u, false)
		r.setback(time.Now())
		if r.onTheWay == 0 && r.stuck != nil {
			r.stuck() // Not before: what is on the way must not be stored ahead of what was refused.
		}
		r.mu.Unlock()
		return
	}
	r.acked = true
	if r.state == retrying {
		if r.repeats && latest && try > 1 {
			r.rewind() // The earlier try was lost, so what followed that was, too.
		}
		r.state = catchingUp
		r.c.scheduler.hurry()
	}
	r.end(u)
	r.mu.Unlock()
	u.what.ended(err)
}

// mark notes whether u is on the way, or waits for its turn. r.mu is held.
func (r *resender) mark(u *unacked, sent bool) {
	switch {
	case u.over || u.sent == sent:
		return
	case sent:
		r.onTheWay++
	default:
		r.onTheWay--
	}
	u.sent = sent
}

// setback has everything wait until the first is acknowledged. r.mu is held.
func (r *resender) setback(now time.Time) {
	if r.state != retrying {
		r.state, r.backoff, r.retryAt = retrying, retryLeast, now.Add(retryLeast)
	}
}

// rewind has everything sent again. r.mu is held.
func (r *resender) rewind() {
	for _, u := range r.unacked {
		r.mark(u, false)
	}
	r.next = 0
}

// end takes u out. r.mu is held.
func (r *resender) end(u *unacked) {
	if u.sent {
		r.onTheWay--
	}
	u.over = true
	n := 0
	for n < len(r.unacked) && r.unacked[n].over {
		r.unacked[n] = nil
		n++
	}
	r.unacked, r.next = r.unacked[n:], max(r.next-n, 0)
	if len(r.unacked) == 0 {
		r.unacked, r.state = nil, flowing
	}
}

// due is the first that waits for its turn; nil: none. r.mu is held.
func (r *resender) due() *unacked {
	for ; r.next < len(r.unacked); r.next++ {
		if u := r.unacked[r.next]; !u.sent && !u.over {
			return u
		}
	}
	return nil
}

// isSilent says that what was sent seems to be lost: nothing is acknowledged any more for so long, or only what was sent later. r.mu
// is held.
func (r *resender) isSilent(now time.Time, limit time.Duration) bool {
	sent := now.Sub(r.unacked[0].at)
	return sent > retryLeast &&
		(min(sent, now.Sub(r.heard)) > limit || slices.ContainsFunc(r.unacked, func(u *unacked) bool { return u.over }))
}

// isLost says that the first is to be sent again though it is on the way. r.mu is held.
func (r *resender) isLost(now time.Time) bool {
	limit := r.patience
	if r.unacked[0].at.Before(r.changed) {
		limit = 0
	}
	return r.repeats && r.isSilent(now, max(limit, retryLeast))
}

// tend does what is due, and says whether anything is left to wait for.
func (r *resender) tend(now time.Time) (more bool) {
	if r.c.isStopping() {
		r.fail(ErrStopped)
	}
	r.expire(now)
	generation, up := r.conn.Generation(), r.conn.IsConnected()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.acked {
		r.heard, r.acked = now, false
	}
	silent := up && len(r.unacked) > 0 && r.isSilent(now, retryLeast)
	switch {
	case len(r.unacked) == 0 || !up:
	case r.generation != generation:
		r.generation = generation
		r.rewind()
		r.state = catchingUp
	case r.state == retrying && !now.Before(r.retryAt), r.state == flowing && silent && r.isLost(now):
		r.setback(now)
		r.retryAt, r.backoff = now.Add(r.backoff), min(2*r.backoff, retryMost)
		r.retry(now)
	}
	for r.state == catchingUp && up && r.generation == r.conn.Generation() {
		u := r.due()
		if u == nil {
			r.state, r.heard = flowing, time.Now()
			break
		}
		r.transmit(u, time.Now())
		r.mu.Lock()
	}
	if silent && r.stuck != nil {
		r.stuck()
	}
	r.tended.Store(len(r.unacked) > 0)
	return len(r.unacked) > 0
}

// resume has what waits sent, without the pause after a first setback: what it waited for is there, since then. What was sent
// before, and has no answer yet, is lost with what was there then.
func (r *resender) resume(since time.Time) {
	now := time.Now()
	r.mu.Lock()
	for _, u := range r.unacked {
		if u.sent && u.at.Before(since) && now.Sub(u.at) > resendInterval {
			r.mark(u, false)
			r.next = 0
			r.setback(now)
		}
	}
	if r.backoff == retryLeast {
		r.retryAt = time.Time{}
	}
	r.mu.Unlock()
	r.c.scheduler.hurry()
}

// retry sends the first again, unless it is on the way and may have arrived. r.mu is held, and not while it is sent.
func (r *resender) retry(now time.Time) {
	first := r.unacked[0]
	if r.isLost(now) {
		r.mark(first, false)
	}
	if !first.sent {
		r.transmit(first, now)
		r.mu.Lock()
	}
}

// expire ends what has waited for too long.
func (r *resender) expire(now time.Time) {
	for _, u := range r.remove(func(u *unacked) bool { return !u.until.IsZero() && now.After(u.until) }) {
		err := ErrTimeout
		if u.fault != nil {
			err = fmt.Errorf("%w after %d tries: %w", err, u.tries, u.fault)
		}
		u.what.ended(err)
	}
}

// fail ends everything.
func (r *resender) fail(err error) {
	for _, u := range r.remove(func(*unacked) bool { return true }) {
		u.what.ended(err)
	}
}

// remove takes those out that match, in order. What was sent may have arrived.
func (r *resender) remove(match func(*unacked) bool) (list []*unacked) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, u := range r.unacked {
		if u != nil && !u.over && match(u) { // end has taken out what is nil.
			list = append(list, u)
			r.end(u)
		}
	}
	return list
}

func (r *resender) length() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.unacked)
}

// resenders are those that wait for NATS.
type resenders struct {
	wake chan struct{}
	open sync.Map    // those to look after, as keys
	back atomic.Bool // the control link is there again
}

// hurry has all looked after now.
func (rs *resenders) hurry() {
	select {
	case rs.wake <- struct{}{}:
	default:
	}
}

func (c *Client) tendAll() {
	rs := &c.scheduler
	tick := time.NewTicker(resendInterval)
	defer tick.Stop()
	var still broker.Standstill
	for {
		select {
		case now := <-tick.C:
			if still.Over(now, resendInterval) {
				continue
			}
		case <-rs.wake:
		case <-c.stop:
			rs.round()
			return
		}
		if rs.round() {
			c.handleReconnect() // Behind the acks that follow an outage.
		}
	}
}

// round looks after all. back: the control link has come back since the last one.
func (rs *resenders) round() (back bool) {
	back = rs.back.Swap(false)
	now := time.Now()
	rs.open.Range(func(r, _ any) bool {
		rs.open.Delete(r) // First: who begins to wait from now on comes again by itself.
		if r.(*resender).tend(now) {
			rs.open.Store(r, nil)
		}
		return true
	})
	return back
}
