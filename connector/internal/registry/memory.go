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

// minPauseLogInterval is the minimum time between two log records about the start of a pause.
const minPauseLogInterval = 10 * time.Second

// LimitMemory enforces memory_limit and returns the guard, which the caller starts and stops. It returns nil if limit
// is 0. Call it before the first Admit. The host application is never paused, because its messages are already in
// memory.
func (r *Registry) LimitMemory(limit config.Size) *pressure.Guard {
	if limit == 0 {
		return nil
	}
	budget := pressure.NewBudget(int(max(limit/2, 2*r.env.Limits.Body)))
	log := pauseLog{log: r.env.Logs.Log.With("memory_limit", int64(limit))}
	r.env.MemoryGuard, r.env.MemoryBudget = pressure.New(pressure.Config{
		Limit:      uint64(limit),
		Unfinished: budget,
		OnPauseChange: func(paused bool, used uint64) {
			if paused {
				for _, c := range r.Conns() {
					c.RecordPauseStart()
				}
			}
			log.logChange(paused, used, budget.Taken())
		},
		Shed: func(target uint64, reason pressure.ShedReason) uint64 {
			freed := r.closeStalledReaders(int(target), reason)
			freed += r.closeMemoryHolders(int(target)-freed, reason == pressure.ShedAll)
			if freed == 0 && reason == pressure.ShedAll {
				log.logExhausted()
			}
			return uint64(freed)
		},
		Release: func(target int, force bool) { r.closeMemoryHolders(target, force) },
	}), budget
	return r.env.MemoryGuard
}

// pauseLog logs when publishers are paused and resumed because of memory_limit, at a limited rate.
type pauseLog struct {
	log             *slog.Logger
	lastLogged      time.Time // when the start of a pause was last logged
	pauseStart      time.Time // zero unless the start of the current pause was logged
	exhaustedLogged bool      // logExhausted has logged the current pause
}

func (l *pauseLog) logChange(paused bool, usedBytes uint64, clientBytes int) {
	now := time.Now()
	l.exhaustedLogged = false
	switch {
	case paused && now.Sub(l.lastLogged) >= minPauseLogInterval:
		l.lastLogged, l.pauseStart = now, now
		l.log.Warn("memory.paused", "used", usedBytes, "unfinished", clientBytes)
	case !paused && !l.pauseStart.IsZero():
		l.log.Info("memory.resumed", "used", usedBytes, "unfinished", clientBytes,
			"after", now.Sub(l.pauseStart).Round(time.Millisecond).String())
		l.pauseStart = time.Time{}
	}
}

// logExhausted logs, once per pause, that closing connections cannot free any memory.
func (l *pauseLog) logExhausted() {
	if !l.exhaustedLogged {
		l.exhaustedLogged = true
		l.log.Error("memory.exhausted", "hint",
			"publishers wait, and nothing that clients hold can be freed: "+
				"the rest of the process, or the number of connections, needs a larger memory_limit")
	}
}

// pickLargest picks connections in descending order of sizeOf, until their sizes add up to target bytes. It returns
// them and their total size. It calls sizeOf for every connection, with r.mu held.
func (r *Registry) pickLargest(target int, sizeOf func(*session.Conn) int) (chosen []*session.Conn, total int) {
	type candidate struct {
		c    *session.Conn
		size int
	}
	var candidates []candidate
	r.mu.Lock()
	for c := range r.conns {
		if n := sizeOf(c); n > 0 {
			candidates = append(candidates, candidate{c, n})
		}
	}
	r.mu.Unlock()
	slices.SortFunc(candidates, func(a, b candidate) int { return cmp.Compare(b.size, a.size) })
	for _, next := range candidates {
		if total >= target {
			break
		}
		total += next.size
		chosen = append(chosen, next.c)
	}
	return chosen, total
}

// closeStalledReaders closes the connections of clients that do not read, largest outbox first, until about target
// bytes are freed. It returns the number of bytes freed.
func (r *Registry) closeStalledReaders(target int, reason pressure.ShedReason) int {
	now := time.Now()
	slow, freed := r.pickLargest(target, func(c *session.Conn) int { return c.UnreadBytes(now, reason) })
	for _, c := range slow {
		c.CloseForMemory()
	}
	return freed
}

// closeMemoryHolders frees about target bytes of incomplete frames and open transactions by closing connections with an
// ERROR. It starts with clients that make no progress. If force is set, it continues with clients that have open
// transactions, and then with all others. It returns the number of bytes freed.
func (r *Registry) closeMemoryHolders(target int, force bool) (freed int) {
	now := time.Now()
	criteria := []func(*session.Conn) int{func(c *session.Conn) int { return c.StalledBytes(now) }}
	if force {
		criteria = append(criteria, func(c *session.Conn) int { return c.Memory().TransactionBytes() },
			func(c *session.Conn) int { return c.Memory().Total() })
	}
	for _, sizeOf := range criteria {
		if freed >= target {
			break
		}
		holders, n := r.pickLargest(target-freed, sizeOf)
		for _, c := range holders {
			c.Fail(clienterr.ErrMemoryLimit)
		}
		freed += n
	}
	return freed
}
