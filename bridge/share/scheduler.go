package share

import (
	"fmt"
	"log/slog"
	"maps"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"
)

// This file keeps one user's expensive work from delaying other users.
//
// The goroutine that dispatches a topic serves all of the topic's subscribers, and one goroutine receives the messages
// for all /user destinations. Clients decide how much work these goroutines have, mainly through their selectors. Each
// user therefore has an [Account], which may use a small share of the time of such goroutines. Work beyond that share
// goes to the account's queue, which a separate goroutine runs in order. Expensive selectors thus delay only their own
// user, and occupy at most one processor however many connections the user has.
//
// Time is measured rather than estimated, because the cost of a selector depends on the headers of each message.

const (
	// An account may use 1/shareDivisor of the time of shared goroutines, in bursts of up to maxBurst.
	shareDivisor, maxBurst = 20, 2 * time.Millisecond
	// For each processor, an account's selectors may skip skippedBytesPerProcessor bytes of stored messages per second.
	// The account may be ahead of that rate by maxSkipBurst.
	skippedBytesPerProcessor, maxSkipBurst = 32 << 20, 100 * time.Millisecond
	// maxWaiters is the number of waiting calls of Run at which an account is congested.
	maxWaiters = 4
	// minAccountsToSweep is the number of accounts below which unused accounts are not removed.
	minAccountsToSweep = 64
)

// Scheduler holds the accounts of one server. Its methods are safe for concurrent use.
type Scheduler struct {
	maxQueuedBytes        int64
	log                   *slog.Logger
	createdAt             time.Time
	skippedBytesPerSecond int64        // the limit for each account
	queuedBytes           atomic.Int64 // the total size of the jobs of all accounts
	isStopped             atomic.Bool
	wg                    sync.WaitGroup

	mu             sync.Mutex
	accountsByUser map[string]*Account // guarded by mu
	sweepThreshold int                 // guarded by mu; the number of accounts at which unused ones are removed
}

// NewScheduler returns a Scheduler whose queues together hold about maxQueuedBytes at most. Panics in jobs are logged
// to log.
func NewScheduler(maxQueuedBytes int, log *slog.Logger) *Scheduler {
	return &Scheduler{
		maxQueuedBytes: int64(maxQueuedBytes), log: log, createdAt: time.Now(), accountsByUser: make(map[string]*Account),
		skippedBytesPerSecond: skippedBytesPerProcessor * int64(runtime.GOMAXPROCS(0)),
	}
}

// Open returns the account of user, which all of the user's connections share. If user is empty, the account is new and
// not shared. The caller must call Close. A nil Scheduler returns a nil Account.
func (s *Scheduler) Open(user string) *Account {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.accountsByUser[user]
	if a == nil {
		a = &Account{scheduler: s, user: user, turn: make(chan struct{}, 1), acquiring: make(chan struct{}, 1)}
		if user != "" {
			s.removeUnusedAccounts()
			s.accountsByUser[user] = a
		}
	}
	a.openCount.Add(1)
	return a
}

// removeUnusedAccounts removes closed accounts whenever the number of accounts has doubled. An account stays for as
// long as it has jobs or debt, so that a user cannot get more time by reconnecting. The caller holds s.mu.
func (s *Scheduler) removeUnusedAccounts() {
	if len(s.accountsByUser) < s.sweepThreshold {
		return
	}
	now := s.now()
	maps.DeleteFunc(s.accountsByUser, func(_ string, a *Account) bool {
		return a.openCount.Load() == 0 && !a.HasBacklog() && max(a.debtEnd.Load(), a.skipDebtEnd.Load()) <= now
	})
	s.sweepThreshold = max(minAccountsToSweep, 2*len(s.accountsByUser))
}

// now returns a monotonic time in nanoseconds.
func (s *Scheduler) now() int64 { return int64(time.Since(s.createdAt)) }

// Stop discards all waiting jobs and waits for the running ones. Later jobs are discarded too.
func (s *Scheduler) Stop() {
	s.mu.Lock()
	s.isStopped.Store(true)
	s.mu.Unlock()
	s.wg.Wait()
}

// Account meters the work that is done for one user. Its methods are safe for concurrent use. A nil Account has no
// limit: it runs all work at once on the caller's goroutine.
type Account struct {
	scheduler *Scheduler
	user      string
	openCount atomic.Int32
	// debtEnd is when the account is back within its fair share of the shared goroutines, on the clock of
	// Scheduler.now.
	debtEnd     atomic.Int64
	skipDebtEnd atomic.Int64  // like debtEnd, but for the bytes passed to ChargeSkipped
	queuedBytes atomic.Int64  // the total size of the waiting and running jobs
	turn        chan struct{} // holds a value while work beyond the account's share is running
	waiterCount atomic.Int32  // the calls of Run that wait for their turn or have it
	acquiring   chan struct{} // holds a value while a call of Acquire waits for its semaphore

	mu        sync.Mutex
	jobs      []scheduledJob // guarded by mu; oldest first
	isRunning bool           // guarded by mu; a goroutine is running the jobs
}

type scheduledJob struct {
	size int64
	run  func()
}

// User returns the name that was passed to [Scheduler.Open].
func (a *Account) User() string {
	if a == nil {
		return ""
	}
	return a.user
}

// Close undoes [Scheduler.Open]. Jobs that are already in the queue still run.
func (a *Account) Close() {
	if a != nil {
		a.openCount.Add(-1)
	}
}

// HasBacklog reports whether a job is waiting or running. While it returns true, a caller that must keep its work in
// order calls Enqueue instead of TryRun.
func (a *Account) HasBacklog() bool { return a != nil && a.queuedBytes.Load() > 0 }

// IsCongested reports whether several calls of Run are waiting, or the account must pause because it has skipped too
// many messages (see ChargeSkipped). A caller should then not fetch a large message, which would probably wait in
// memory or be skipped too.
func (a *Account) IsCongested() bool {
	return a != nil && (a.waiterCount.Load() >= maxWaiters || a.ChargeSkipped(0) > 0)
}

// ChargeSkipped records that a selector has rejected a stored message of size bytes. It returns how long the caller
// must wait before it fetches more messages, which is usually 0. No client has to read such messages, so without this
// delay nothing would limit the load on JetStream.
func (a *Account) ChargeSkipped(size int) time.Duration {
	if a == nil {
		return 0
	}
	now := a.scheduler.now()
	if debtEnd := a.skipDebtEnd.Load(); debtEnd < now {
		a.skipDebtEnd.CompareAndSwap(debtEnd, now) // This fails only if another goroutine has just done the same.
	}
	debtEnd := a.skipDebtEnd.Add(int64(size) * int64(time.Second) / a.scheduler.skippedBytesPerSecond)
	return max(time.Duration(debtEnd-now)-maxSkipBurst, 0)
}

// TryRun calls f and charges its duration to the account. If the account has used up its share, TryRun returns false
// without calling f. It does not allocate.
func (a *Account) TryRun(f func()) bool {
	if a == nil {
		f()
		return true
	}
	start := a.scheduler.now()
	debtEnd := a.debtEnd.Load()
	if debtEnd-start > int64(shareDivisor*maxBurst) {
		return false
	}
	if debtEnd < start {
		a.debtEnd.CompareAndSwap(debtEnd, start) // This fails only if another goroutine has just done the same.
	}
	f()
	a.debtEnd.Add(shareDivisor * (a.scheduler.now() - start))
	return true
}

// Run calls f on a goroutine that works only for this account and may therefore wait. If the account has used up its
// share, Run calls beforeWait and waits until the account's other work has had its turn. beforeWait must release
// everything that other users may need. Run returns false without calling f if cancel is closed first.
func (a *Account) Run(cancel <-chan struct{}, beforeWait, f func()) bool {
	select {
	case <-cancel:
		return false
	default:
	}
	if a.TryRun(f) {
		return true
	}
	beforeWait()
	a.waiterCount.Add(1)
	defer a.waiterCount.Add(-1)
	select {
	case a.turn <- struct{}{}:
	case <-cancel:
		return false
	}
	defer func() { <-a.turn }()
	f()
	return true
}

// Acquire sends a value on semaphore, which all accounts share. It returns false if cancel is closed first. Only one
// call per account waits for the semaphore at a time, so the accounts take turns however many callers each has.
func (a *Account) Acquire(semaphore chan<- struct{}, cancel <-chan struct{}) bool {
	if a != nil {
		select {
		case a.acquiring <- struct{}{}:
			defer func() { <-a.acquiring }()
		case <-cancel:
			return false
		}
	}
	select {
	case semaphore <- struct{}{}:
		return true
	case <-cancel:
		return false
	}
}

// Enqueue adds f to the account's queue and returns at once. size is the memory in bytes that f keeps in use, and must
// be positive. Enqueue returns false if the queue is full.
//
// A queue is full when it is as large as the free space of the Scheduler. One account can therefore fill only half of
// the Scheduler, and there is room left for accounts with a shorter queue.
func (a *Account) Enqueue(size int, f func()) bool {
	if a == nil {
		f()
		return true
	}
	s := a.scheduler
	if a.queuedBytes.Load() >= s.maxQueuedBytes-s.queuedBytes.Load() {
		return false
	}
	a.addQueuedBytes(int64(size))
	a.mu.Lock()
	a.jobs = append(a.jobs, scheduledJob{int64(size), f})
	wasRunning := a.isRunning
	a.isRunning = true
	a.mu.Unlock()
	if !wasRunning {
		s.mu.Lock()
		if !s.isStopped.Load() {
			s.wg.Go(a.runJobs)
		}
		s.mu.Unlock()
	}
	return true
}

func (a *Account) addQueuedBytes(delta int64) {
	a.scheduler.queuedBytes.Add(delta)
	a.queuedBytes.Add(delta)
}

// runJobs runs the account's jobs in order until the queue is empty.
func (a *Account) runJobs() {
	for {
		a.mu.Lock()
		jobs := a.jobs
		a.jobs, a.isRunning = nil, len(jobs) > 0
		a.mu.Unlock()
		if len(jobs) == 0 {
			return
		}
		for i := range jobs {
			if a.scheduler.isStopped.Load() {
				return
			}
			a.runJob(jobs[i])
			jobs[i].run = nil // Release the job's memory now, not when the whole batch is done.
		}
	}
}

// runJob runs one job. It recovers from a panic, so that later jobs still run.
func (a *Account) runJob(j scheduledJob) {
	a.turn <- struct{}{}
	defer func() {
		<-a.turn
		a.addQueuedBytes(-j.size)
		if p := recover(); p != nil {
			a.scheduler.log.Error("panic while dispatching message", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
		}
	}()
	j.run()
}
