package session

import (
	"cmp"
	"log/slog"
	"slices"
	"time"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/pressure"
	"github.com/natstomp/natstomp/connector/internal/traffic"
)

const (
	// worthClosing is the least that must wait to be written to a connection that is closed for memory.
	worthClosing = 64 << 10
	// stillness is how long a client takes nothing of what is sent to it, or sends nothing of what it has begun, until it has to go
	// while memory is short.
	stillness = 3 * time.Second
	// topics have no end: a subscriber who is behind by lag, and has taken nothing for a blink, goes at once when memory grows.
	lag, blink = 1 << 20, 100 * time.Millisecond
	// quietPause is how long after a pause was logged another one is not.
	quietPause = 10 * time.Second
)

// LimitMemory enforces memory_limit and returns the guard, which the caller starts and stops. It returns nil if limit is 0.
// Call it before the first Admit. The host application is never paused, because its messages are already in memory.
func (r *Registry) LimitMemory(limit config.Size) *pressure.Guard {
	if limit == 0 {
		return nil
	}
	unfinished := pressure.NewBudget(int(max(limit/2, 2*r.env.Limits.Body)))
	log := pauseLog{log: r.env.Logs.Log.With("memory_limit", int64(limit))}
	r.env.memory, r.env.unfinished = pressure.New(pressure.Config{
		Limit:      uint64(limit),
		Unfinished: unfinished,
		Changed: func(paused bool, used uint64) {
			if paused {
				r.heaviest(0, (*Conn).beginPause)
			}
			log.changed(paused, used, unfinished.Taken())
		},
		Shed: func(octets uint64, need pressure.Need) uint64 {
			found := r.closeDeaf(int(octets), need)
			found += r.refuseHolders(int(octets)-found, need == pressure.Late)
			if found == 0 && need == pressure.Late {
				log.helpless()
			}
			return uint64(found)
		},
		Release: func(octets int, late bool) { r.refuseHolders(octets, late) },
	}), unfinished
	return r.env.memory
}

// pauseLog logs pauses, not each of many.
type pauseLog struct {
	log   *slog.Logger
	last  time.Time // when a pause was logged
	begun time.Time // of the pause that goes on, zero where that was not logged
	told  bool      // that nothing ends this pause
}

func (l *pauseLog) changed(paused bool, used uint64, unfinished int) {
	now := time.Now()
	l.told = false
	switch {
	case paused && now.Sub(l.last) >= quietPause:
		l.last, l.begun = now, now
		l.log.Warn("memory.paused", "used", used, "unfinished", unfinished)
	case !paused && !l.begun.IsZero():
		l.log.Info("memory.resumed", "used", used, "unfinished", unfinished, "after", now.Sub(l.begun).Round(time.Millisecond).String())
		l.begun = time.Time{}
	}
}

// helpless logs once in a pause that it will not end by itself.
func (l *pauseLog) helpless() {
	if !l.told {
		l.told = true
		l.log.Error("memory.exhausted", "hint", "publishers wait, and nothing that clients hold can be freed: the rest of the process, or the number of connections, needs a larger memory_limit")
	}
}

// heaviest returns the connections that weigh most until they weigh octets together, and how much that is. weigh is called for
// all connections, with conn.mu held.
func (r *Registry) heaviest(octets int, weigh func(*Conn) int) (chosen []*Conn, found int) {
	type weighed struct {
		c      *Conn
		octets int
	}
	var all []weighed
	r.mu.Lock()
	for c := range r.conns {
		c.mu.Lock()
		if n := weigh(c); n > 0 {
			all = append(all, weighed{c, n})
		}
		c.mu.Unlock()
	}
	r.mu.Unlock()
	slices.SortFunc(all, func(a, b weighed) int { return cmp.Compare(b.octets, a.octets) })
	for _, w := range all {
		if found >= octets {
			break
		}
		found += w.octets
		chosen = append(chosen, w.c)
	}
	return chosen, found
}

// closeDeaf closes connections that do not read, those with the most to be written first, until that was about octets. It returns
// how much it was.
func (r *Registry) closeDeaf(octets int, need pressure.Need) int {
	now := time.Now()
	slow, found := r.heaviest(octets, func(c *Conn) int { return c.unread(now, need) })
	for _, c := range slow {
		r.env.stats.shedding.Add(1)
		c.mu.Lock()
		session, pending := c.shown.session, c.out.Pending()
		c.mu.Unlock()
		c.audit.Warn("client.slow", "session", session, "reason", "memory_limit", "pending", pending)
		c.abort()
	}
	return found
}

// refuseHolders ends connections that hold about octets of what only they can free: those that stand still, and where that was
// late, open transactions and then all others.
func (r *Registry) refuseHolders(octets int, late bool) (found int) {
	now := time.Now()
	order := []func(*Conn) int{func(c *Conn) int { return c.stuck(now) }}
	if late {
		order = append(order, func(c *Conn) int { return c.unfinished.TransactionBytes() }, func(c *Conn) int { return c.unfinished.Total() })
	}
	for _, weigh := range order {
		if found >= octets {
			break
		}
		holders, n := r.heaviest(octets-found, weigh)
		for _, c := range holders {
			c.failNow(clienterr.ErrMemoryLimit)
		}
		found += n
	}
	return found
}

// still tells for how long something has not changed, as far as somebody has looked.
type still struct {
	mark  uint64
	since time.Time
}

func (s *still) look(mark uint64, now time.Time) time.Duration {
	if mark != s.mark || s.since.IsZero() {
		s.mark, s.since = mark, now
	}
	return now.Sub(s.since)
}

// beginPause notes what the client has taken and sent so far. c.mu is held.
func (c *Conn) beginPause() int {
	now := time.Now()
	c.atPause = c.out.BytesWritten
	c.unread(now, pressure.Lasting)
	c.stuck(now)
	return 0
}

// unread returns the octets that wait to be written to a client that does not read; if it is late, or not fast enough to be
// through with them in the time that the pause has lasted. c.mu is held.
func (c *Conn) unread(now time.Time, need pressure.Need) int {
	pending := c.out.Pending()
	if pending < worthClosing {
		return 0
	}
	still := c.deaf.look(c.out.BytesWritten-uint64(listen.Unacknowledged(c.net)), now) >= stillness
	switch need {
	case pressure.Urgent:
		still = still || pending >= lag && c.queueSubs.Load() == 0 && now.Sub(c.out.LastWrite) >= blink
	case pressure.Late:
		still = still || c.out.BytesWritten-c.atPause < uint64(pending)
	}
	if !still {
		return 0
	}
	return pending
}

// stuck returns what the client holds if it does not go on with it. c.mu is held.
func (c *Conn) stuck(now time.Time) int {
	if c.stalled.look(c.unfinished.Progress.Load(), now) < stillness || !c.unfinished.WaitingForClient.Load() {
		return 0
	}
	return c.unfinished.Total()
}

// admit has a frame wait that brings something in while memory is short. What a client has begun goes on, since that frees
// memory: a large frame, which had its turn before it came, and a transaction. false: the session is over.
func (c *Conn) admit(f *frame.Frame) bool {
	switch {
	case c.via == traffic.Local:
		return true
	case f.Command == frame.Commit && c.txBytes >= pressure.Large:
		return c.env.memory.Pass(c.txBytes, c.read.Done)
	case f.Command != frame.Send:
		return true
	case c.read.BufferSize > pressure.Large:
		c.unfinished.ReleaseFrame()
		return c.env.memory.Pass(len(f.Body), c.read.Done)
	case !c.env.memory.Paused():
		return true
	}
	if _, transacted := f.Lookup("transaction"); transacted && c.txBytes > 0 {
		return true
	}
	c.unfinished.WaitingForClient.Store(c.txBytes > 0) // See take.
	defer c.unfinished.WaitingForClient.Store(false)
	return c.env.memory.Wait(c.read.Done)
}
