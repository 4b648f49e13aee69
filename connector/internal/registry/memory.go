package registry

import (
	"cmp"
	"log/slog"
	"slices"
	"time"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/pressure"
	"github.com/natstomp/natstomp/connector/internal/session"
)

// LimitMemory enforces memory_limit and returns the guard, which the caller starts and stops. It returns nil if limit is 0.
// Call it before the first Admit. The host application is never paused, because its messages are already in memory.
func (r *Registry) LimitMemory(limit config.Size) *pressure.Guard {
	if limit == 0 {
		return nil
	}
	unfinished := pressure.NewBudget(int(max(limit/2, 2*r.env.Limits.Body)))
	log := pauseLog{log: r.env.Logs.Log.With("memory_limit", int64(limit))}
	r.env.MemoryGuard, r.env.MemoryBudget = pressure.New(pressure.Config{
		Limit:      uint64(limit),
		Unfinished: unfinished,
		Changed: func(paused bool, used uint64) {
			if paused {
				for _, c := range r.Conns() {
					c.RecordPauseStart()
				}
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
	return r.env.MemoryGuard
}

// quietPause is the minimum time between two log records about pauses.
const quietPause = 10 * time.Second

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
// all connections.
func (r *Registry) heaviest(octets int, weigh func(*session.Conn) int) (chosen []*session.Conn, found int) {
	type weighed struct {
		c      *session.Conn
		octets int
	}
	var all []weighed
	r.mu.Lock()
	for c := range r.conns {
		if n := weigh(c); n > 0 {
			all = append(all, weighed{c, n})
		}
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
	slow, found := r.heaviest(octets, func(c *session.Conn) int { return c.UnreadBytes(now, need) })
	for _, c := range slow {
		c.CloseForMemory()
	}
	return found
}

// refuseHolders ends connections that hold about octets of what only they can free: those that stand still, and where that was
// late, open transactions and then all others.
func (r *Registry) refuseHolders(octets int, late bool) (found int) {
	now := time.Now()
	order := []func(*session.Conn) int{func(c *session.Conn) int { return c.StalledBytes(now) }}
	if late {
		order = append(order, func(c *session.Conn) int { return c.Memory().TransactionBytes() }, func(c *session.Conn) int { return c.Memory().Total() })
	}
	for _, weigh := range order {
		if found >= octets {
			break
		}
		holders, n := r.heaviest(octets-found, weigh)
		for _, c := range holders {
			c.Fail(clienterr.ErrMemoryLimit)
		}
		found += n
	}
	return found
}
