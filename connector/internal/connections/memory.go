package connections

import (
	"cmp"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/memlimit"
	"github.com/natstomp/natstomp/connector/internal/session"
)

const (
	// minPauseLogInterval is the minimum time between two log records that say that publishers were paused.
	minPauseLogInterval = 10 * time.Second
	// All subscriptions together may use 1/subscriptionsDivisor of memory_limit.
	subscriptionsDivisor = 3
	// The connections that have not logged in may use 1/pendingDivisor of memory_limit.
	pendingDivisor = 4
	// If a long pause cannot be ended in another way, users lose connections until their subscriptions use less than
	// 1/largeUserDivisor of memory_limit. The outboxes of all busy workers together may keep the same amount.
	largeUserDivisor = 16
	// maxDispatchBacklogBytes limits the messages that wait for selectors or for their delivery to /user, for all users
	// together. They may also use at most 1/dispatchBacklogDivisor of memory_limit.
	maxDispatchBacklogBytes, dispatchBacklogDivisor = 128 << 20, 8
)

// memoryExhaustedHint is the text of the log record memory.exhausted and of the node warning.
const memoryExhaustedHint = "publishers are paused, and closing connections would not free memory; " +
	"the usual causes are a large number of delayed messages, which take about 300 bytes each, " +
	"and many queues with a backlog, whose files the embedded NATS server loads into memory; " +
	"raise memory_limit, or reduce the number of such messages or queues, or of connections if there are thousands"

// MaxDispatchBacklogBytes returns the size of the queues of a share.Scheduler for a memory_limit, which may be 0.
func MaxDispatchBacklogBytes(memoryLimit config.Size) int {
	if memoryLimit == 0 {
		return maxDispatchBacklogBytes
	}
	return int(min(maxDispatchBacklogBytes, memoryLimit/dispatchBacklogDivisor))
}

// LimitMemory sets up the enforcement of memory_limit and returns the guard, which the caller starts and stops. It
// returns nil if limit is 0. Call it before the first Admit.
//
// The guard never pauses the host application, because the messages that it publishes are already in this process's
// memory.
func (r *Registry) LimitMemory(limit config.Size) *memlimit.Guard {
	if limit == 0 {
		return nil
	}
	budget := memlimit.NewBudget(int(max(limit/2, 2*r.env.Limits.Body)))
	r.env.SubscriptionMemory = memlimit.NewLedger(int(limit / subscriptionsDivisor))
	log := memoryPauseLogger{log: r.env.Logs.Log.With("memory_limit", int64(limit)), isExhausted: &r.isMemoryExhausted}
	r.env.MemoryGuard, r.env.MemoryBudget = memlimit.NewGuard(memlimit.GuardConfig{
		Limit:            uint64(limit),
		FrameAndTxBudget: budget,
		OnPauseChange: func(paused bool, usedBytes uint64) {
			if paused {
				for _, c := range r.Conns() {
					c.RecordPauseStart()
				}
			}
			log.logPauseChange(paused, usedBytes, budget.ReservedBytes())
		},
		PulledBytes: func(minBytes int) (total int) {
			for _, c := range r.Conns() {
				if size := c.PulledBytes(); size >= minBytes {
					total += size
				}
			}
			return total
		},
		WakePulls: func() {
			for _, c := range r.Conns() {
				for _, pull := range c.Pulls() {
					pull.Wake()
				}
			}
		},
		Shed: func(targetBytes uint64, reason memlimit.ShedReason) uint64 {
			freedBytes := r.closeStalledReaders(int(targetBytes), reason)
			freedBytes += r.closeMemoryHolders(int(targetBytes)-freedBytes, reason == memlimit.ReasonLongPause)
			if freedBytes == 0 && r.env.MemoryGuard.PullsPaused() { // The other consumers are waiting too.
				freedBytes = r.closeBusyWorkers(int(targetBytes), int(limit/largeUserDivisor), (*session.Conn).StalledPulledBytes)
			}
			if freedBytes == 0 && reason == memlimit.ReasonLongPause {
				freedBytes = r.closeBusyWorkers(int(targetBytes), int(limit/largeUserDivisor), (*session.Conn).SlowPulledBytes)
			}
			if freedBytes == 0 && reason == memlimit.ReasonLongPause {
				if freedBytes = r.env.SubscriptionMemory.Shed(int(targetBytes), int(limit/largeUserDivisor)); freedBytes == 0 {
					log.logMemoryExhausted()
				}
			}
			return uint64(freedBytes)
		},
		FreeBudget: func(targetBytes int, mayCloseAnyClient bool) { r.closeMemoryHolders(targetBytes, mayCloseAnyClient) },
	}), budget
	return r.env.MemoryGuard
}

// memoryPauseLogger logs when publishers are paused and resumed because of memory_limit, at a limited rate.
type memoryPauseLogger struct {
	log          *slog.Logger
	lastLoggedAt time.Time    // when the start of a pause was last logged
	pauseStart   time.Time    // when the current pause began; zero if its start was not logged
	isExhausted  *atomic.Bool // "memory.exhausted" has already been logged during this pause
}

func (l *memoryPauseLogger) logPauseChange(paused bool, usedBytes uint64, frameAndTxBytes int) {
	now := time.Now()
	l.isExhausted.Store(false)
	switch {
	case paused && now.Sub(l.lastLoggedAt) >= minPauseLogInterval:
		l.lastLoggedAt, l.pauseStart = now, now
		l.log.Warn("memory.paused", "used", usedBytes, "unfinished", frameAndTxBytes)
	case !paused && !l.pauseStart.IsZero():
		l.log.Info("memory.resumed", "used", usedBytes, "unfinished", frameAndTxBytes,
			"after", now.Sub(l.pauseStart).Round(time.Millisecond).String())
		l.pauseStart = time.Time{}
	}
}

// logMemoryExhausted logs, once per pause, that closing connections cannot free any memory.
func (l *memoryPauseLogger) logMemoryExhausted() {
	if !l.isExhausted.Swap(true) {
		l.log.Error("memory.exhausted", "hint", memoryExhaustedHint)
	}
}

// MemoryWarnings returns the texts of the current warnings of the kind warning.MemoryExhausted, by key.
func (r *Registry) MemoryWarnings() map[string]string {
	if !r.isMemoryExhausted.Load() {
		return nil
	}
	return map[string]string{"memory_limit": memoryExhaustedHint}
}

// pickLargestConns picks connections in descending order of sizeOf, until their sizes add up to targetBytes. It returns
// them and their total size. It calls sizeOf for every connection, with r.mu held.
func (r *Registry) pickLargestConns(targetBytes int, sizeOf func(*session.Conn) int) (chosenConns []*session.Conn, totalBytes int) {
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
		if totalBytes >= targetBytes {
			break
		}
		totalBytes += next.size
		chosenConns = append(chosenConns, next.c)
	}
	return chosenConns, totalBytes
}

// closeStalledReaders closes the connections of clients that do not read, largest outbox first, until about targetBytes
// are freed. It returns the number of bytes freed.
func (r *Registry) closeStalledReaders(targetBytes int, reason memlimit.ShedReason) int {
	now := time.Now()
	stalledConns, freedBytes := r.pickLargestConns(targetBytes, func(c *session.Conn) int { return c.StalledOutboxBytes(now, reason) })
	for _, c := range stalledConns {
		c.CloseForMemory()
	}
	return freedBytes
}

// closeBusyWorkers is like closeStalledReaders, for clients that are behind only on stored messages. It closes none
// while their outboxes together hold at most allowedBytes, because that would hardly help.
func (r *Registry) closeBusyWorkers(targetBytes, allowedBytes int, sizeOf func(*session.Conn) int) int {
	_, totalBytes := r.pickLargestConns(math.MaxInt, sizeOf)
	workers, freedBytes := r.pickLargestConns(min(targetBytes, totalBytes-allowedBytes), sizeOf)
	for _, c := range workers {
		c.CloseForMemory()
	}
	return freedBytes
}

// closeMemoryHolders frees about targetBytes of incomplete frames and open transactions by closing connections with an
// ERROR. It starts with clients that make no progress. If mayCloseAnyClient is set, it continues with clients that have
// open transactions, and then with all others. It returns the number of bytes freed.
func (r *Registry) closeMemoryHolders(targetBytes int, mayCloseAnyClient bool) (freedBytes int) {
	now := time.Now()
	sizeFuncs := []func(*session.Conn) int{func(c *session.Conn) int { return c.StalledInputBytes(now) }}
	if mayCloseAnyClient {
		sizeFuncs = append(sizeFuncs, func(c *session.Conn) int { return c.Memory().TransactionBytes() },
			func(c *session.Conn) int { return c.Memory().TotalBytes() })
	}
	for _, sizeOf := range sizeFuncs {
		if freedBytes >= targetBytes {
			break
		}
		connsToClose, n := r.pickLargestConns(targetBytes-freedBytes, sizeOf)
		for _, c := range connsToClose {
			c.Fail(clienterr.ErrMemoryLimit)
		}
		freedBytes += n
	}
	return freedBytes
}
