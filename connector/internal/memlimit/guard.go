package memlimit

import (
	"math"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// pollInterval is how often memory use is measured.
	pollInterval = 10 * time.Millisecond
	// minGCInterval is the minimum time between forced garbage collections.
	minGCInterval = 250 * time.Millisecond
	// If publishers have been paused for shedStalledConnsDelay and memory is still short, the Guard closes stalled
	// connections. After shedSlowConnsDelay, it also closes connections that are only slow.
	shedStalledConnsDelay, shedSlowConnsDelay = time.Second, 10 * time.Second
	// copiesPerMessage is the number of copies of a message that NATS holds in memory while storing it.
	copiesPerMessage = 3
	// minShedInterval is the minimum time between two attempts to free memory by closing connections.
	minShedInterval = 100 * time.Millisecond
	// A connection may fetch stored messages until 1/readAheadDivisor of the limit waits to be written to it.
	readAheadDivisor = 512
	// While publishers are paused, all connections together may do so up to 1/totalReadAheadDivisor of the limit.
	totalReadAheadDivisor = 8
)

// The thresholds of memory use, as fractions of the memory limit. The memory above shedMemoryRatio is a reserve. It
// covers the executable, and the copies that NATS makes of the messages that are still in flight when publishers are
// paused.
const (
	resumeMemoryRatio = 0.65 // Paused publishers resume when memory use falls below this ratio.
	pauseMemoryRatio  = 0.75 // Publishers are paused when memory use reaches this ratio.
	shedMemoryRatio   = 0.8  // Above this ratio, connections are closed without waiting for shedStalledConnsDelay.
	// After closing connections, the Guard waits for a garbage collection before it closes more. It stops waiting if
	// memory use grows by shedAgainGrowthRatio in the meantime.
	shedAgainGrowthRatio = 0.04
)

// ShedReason says why the Guard sheds load, that is, closes connections to free memory.
type ShedReason uint8

const (
	// ReasonIneffectivePause means that publishers have been paused for a second and memory is still short.
	ReasonIneffectivePause ShedReason = iota
	// ReasonNearLimit means that memory use is close to the limit although publishers are paused.
	ReasonNearLimit
	// ReasonLongPause means that publishers have been paused for so long that even active clients may be closed.
	ReasonLongPause
)

// GuardConfig configures a Guard. All fields are required.
type GuardConfig struct {
	// Limit is the memory limit of the process, in bytes.
	Limit uint64
	// FrameAndTxBudget is the budget for partly received frames and open transactions. The Guard unblocks the callers
	// that wait for room in this budget. Callers that need LargeReservationBytes or more stay blocked while publishers
	// are paused.
	FrameAndTxBudget *Budget
	// Shed frees about size bytes by closing clients. It picks clients that do not read their output, or that hold an
	// incomplete frame or an open transaction. It returns the number of bytes freed. The Guard calls it from its own
	// goroutine.
	Shed func(size uint64, reason ShedReason) uint64
	// FreeBudget is called when clients are waiting for room in the FrameAndTxBudget. It frees about size bytes of that
	// budget by closing stalled clients. If mayCloseAnyClient is set, the wait has lasted so long that any client may
	// be closed.
	FreeBudget func(size int, mayCloseAnyClient bool)
	// OnPauseChange is called at the start and the end of each pause, with the memory in use. The Guard calls it from
	// its own goroutine.
	OnPauseChange func(paused bool, usedBytes uint64)
	// PulledBytes returns the size of the stored messages that wait to be written to clients. It omits the clients
	// with less than minBytes. The Guard calls it from its own goroutine.
	PulledBytes func(minBytes int) int
	// WakePulls is called from the Guard's goroutine when ReadAheadBytes or MustWaitForAck has changed. Subscriptions
	// then fetch again, or withdraw the credit that they have given to a dispatcher.
	WakePulls func()
}

// Guard monitors the memory of the process between Start and Stop. Its other methods are safe for concurrent use. A nil
// Guard never pauses.
type Guard struct {
	cfg            GuardConfig
	paused         atomic.Bool
	arePullsPaused atomic.Bool
	readMemory     func() uint64
	runGC          func()

	lastUsedBytes   atomic.Uint64 // memory in use at the last poll
	throttledBytes  atomic.Uint64 // estimated memory for the messages passed to Throttle since the last poll
	throttlePermits chan struct{} // each value unblocks one Throttle call

	largeUnackedBytes atomic.Int64 // see CountLarge
	largeUnreadBytes  atomic.Int64 // as of the last poll, plus the large messages that were delivered since then

	mu         sync.Mutex
	pauseEnded chan struct{} // guarded by mu; closed at the end of the pause

	// Only the Guard's goroutine uses the fields below.
	lastPoll         time.Time
	processResumedAt time.Time // when the process last continued after being suspended
	pausedAt         time.Time // when publishers were last paused
	// lastPauseOrShedAt is the later of two times: the start of the pause, and the last time connections were closed.
	lastPauseOrShedAt    time.Time
	lastShedAttemptAt    time.Time     // last call of GuardConfig.Shed
	lastGC               time.Time     // start of the last forced garbage collection; zero makes the next one due at once
	gcDone               chan struct{} // closed when the running garbage collection ends; nil if none is running
	lastThrottlePermitAt time.Time     // when a Throttle call was last unblocked
	lastBudgetReleaseAt  time.Time     // last call of GuardConfig.FreeBudget
	// usedBytesAtShed is the memory in use when connections were last closed. It is reset to 0 once a garbage
	// collection has freed their memory.
	usedBytesAtShed uint64

	stop, stopped chan struct{}
}

// NewGuard returns a Guard. It is inactive until Start is called.
func NewGuard(cfg GuardConfig) *Guard {
	return &Guard{
		cfg: cfg, readMemory: memoryInUse, runGC: debug.FreeOSMemory,
		throttlePermits: make(chan struct{}), stop: make(chan struct{}), stopped: make(chan struct{}),
	}
}

// Start starts monitoring. On a nil Guard it is a no-op.
func (g *Guard) Start() {
	if g == nil {
		return
	}
	go func() {
		defer close(g.stopped)
		ticker := time.NewTicker(pollInterval)
		defer ticker.Stop()
		for {
			select {
			case <-g.stop:
				g.resume()
				return
			case now := <-ticker.C:
				g.poll(now)
			}
		}
	}()
}

// Stop stops monitoring and ends any pause. Call it exactly once, after Start. On a nil Guard it is a no-op.
func (g *Guard) Stop() {
	if g == nil {
		return
	}
	close(g.stop)
	<-g.stopped
	if g.gcDone != nil {
		<-g.gcDone
	}
}

// Paused reports whether publishers must wait because memory is low.
func (g *Guard) Paused() bool { return g != nil && g.paused.Load() }

// PullsPaused reports whether consumers must wait, because unread stored messages take too much memory.
func (g *Guard) PullsPaused() bool { return g != nil && g.arePullsPaused.Load() }

// ReadAheadBytes returns how many bytes of stored messages may wait to be written to one client. It is 0 while
// pulls are paused.
func (g *Guard) ReadAheadBytes() int {
	switch {
	case g == nil:
		return math.MaxInt
	case g.PullsPaused():
		return 0
	}
	return int(g.cfg.Limit / readAheadDivisor)
}

// Wait blocks while the Guard is paused. It returns false if cancel is closed first.
func (g *Guard) Wait(cancel <-chan struct{}) bool {
	for g.Paused() {
		g.mu.Lock()
		pauseEnded := g.pauseEnded
		g.mu.Unlock()
		if pauseEnded == nil {
			continue // The Guard is just starting or ending a pause, so check its state again.
		}
		select {
		case <-pauseEnded:
		case <-cancel:
			return false
		}
	}
	return true
}

// Throttle blocks the caller briefly when memory is low, before the caller processes a large message of size bytes. It
// returns true when the caller may continue, or false if cancel is closed first.
//
// When memory use reaches pauseMemoryRatio of the limit, the Guard pauses publishers: their calls of Wait block until
// memory use has fallen. A large message must not wait that long. It is already in memory, and only processing it frees
// that memory. Throttle therefore lets the blocked callers continue one by one, at most one per memory measurement.
//
// Throttle also blocks while publishers are not paused, if the messages passed to it since the last measurement could
// raise memory use to pauseMemoryRatio.
func (g *Guard) Throttle(size int, cancel <-chan struct{}) bool {
	if g == nil {
		return true
	}
	throttledBytes := g.throttledBytes.Add(copiesPerMessage * uint64(size))
	if !g.Paused() && g.lastUsedBytes.Load()+throttledBytes < g.thresholdBytes(pauseMemoryRatio) {
		return true
	}
	select {
	case <-g.throttlePermits:
		return true
	case <-cancel:
		return false
	}
}

// poll measures memory use. As needed, it then pauses or resumes publishers, closes connections, and unblocks the
// callers that wait for memory.
func (g *Guard) poll(now time.Time) {
	if !g.lastPoll.IsZero() && now.Sub(g.lastPoll) >= shedStalledConnsDelay {
		// A long gap between polls means that the process was suspended. Record when it resumed, so that clients get
		// time to catch up before any connection is closed.
		g.processResumedAt = now
	}
	g.lastPoll = now
	usedBytes := g.readMemory()
	g.lastUsedBytes.Store(usedBytes)
	g.throttledBytes.Store(0)
	g.applyThresholds(now, usedBytes)
	mustPausePulls := g.paused.Load() && g.cfg.PulledBytes(0) > int(g.cfg.Limit/totalReadAheadDivisor)
	if canResume := g.measureUnread(); g.arePullsPaused.Swap(mustPausePulls) != mustPausePulls || canResume {
		g.cfg.WakePulls()
	}
	g.grantThrottlePermit(now, usedBytes)
	g.cfg.FrameAndTxBudget.grantWaiters(!g.paused.Load())
	bytesToRelease, shortageStart := g.cfg.FrameAndTxBudget.bytesToRelease()
	if waitDuration := now.Sub(laterTime(shortageStart, g.processResumedAt)); bytesToRelease > 0 && waitDuration >= shedStalledConnsDelay && now.Sub(g.lastBudgetReleaseAt) >= minShedInterval {
		g.lastBudgetReleaseAt = now
		g.cfg.FreeBudget(bytesToRelease, waitDuration >= shedSlowConnsDelay)
	}
}

// applyThresholds pauses or resumes publishers, depending on the memory in use. If a pause does not free enough memory,
// it calls GuardConfig.Shed to close connections.
func (g *Guard) applyThresholds(now time.Time, usedBytes uint64) {
	if !g.paused.Load() {
		if usedBytes < g.thresholdBytes(pauseMemoryRatio) {
			return
		}
		g.pause(now, usedBytes)
	}
	g.maybeStartGC(now)
	switch {
	case usedBytes < g.thresholdBytes(resumeMemoryRatio):
		g.resume()
		g.cfg.OnPauseChange(false, usedBytes)
	case g.usedBytesAtShed > 0 && usedBytes < g.usedBytesAtShed+g.thresholdBytes(shedAgainGrowthRatio):
		// Connections were just closed, and the garbage collector has not freed their memory yet. Do not close more.
	case now.Sub(g.lastShedAttemptAt) < minShedInterval, now.Sub(g.processResumedAt) < shedStalledConnsDelay:
	case usedBytes >= g.thresholdBytes(shedMemoryRatio) || now.Sub(g.lastPauseOrShedAt) >= shedStalledConnsDelay:
		g.lastShedAttemptAt = now
		reason := ReasonIneffectivePause
		switch {
		case now.Sub(laterTime(g.pausedAt, g.processResumedAt)) >= shedSlowConnsDelay:
			reason = ReasonLongPause
		case usedBytes >= g.thresholdBytes(shedMemoryRatio):
			reason = ReasonNearLimit
		}
		if g.cfg.Shed(usedBytes-g.thresholdBytes(resumeMemoryRatio), reason) > 0 {
			g.lastPauseOrShedAt, g.usedBytesAtShed, g.lastGC = now, usedBytes, time.Time{}
		}
	}
}

// grantThrottlePermit unblocks one Throttle call. When memory use is above shedMemoryRatio, it does so at most once per
// minGCInterval, so that a garbage collection can run between two messages.
func (g *Guard) grantThrottlePermit(now time.Time, usedBytes uint64) {
	if usedBytes >= g.thresholdBytes(shedMemoryRatio) && now.Sub(g.lastThrottlePermitAt) < minGCInterval {
		return
	}
	select {
	case g.throttlePermits <- struct{}{}:
		g.lastThrottlePermitAt = now
	default: // No call of Throttle is waiting.
	}
}

// maybeStartGC starts a garbage collection, at most once per minGCInterval. The collection runs in its own goroutine,
// so that polling continues.
func (g *Guard) maybeStartGC(now time.Time) {
	if g.gcDone != nil {
		select {
		case <-g.gcDone:
			g.gcDone = nil
			if !g.lastGC.IsZero() {
				g.usedBytesAtShed = 0
			}
		default:
			return
		}
	}
	if now.Sub(g.lastGC) < minGCInterval {
		return
	}
	g.lastGC = now
	done := make(chan struct{})
	g.gcDone = done
	go func() {
		defer close(done)
		g.runGC()
	}()
}

func (g *Guard) pause(now time.Time, usedBytes uint64) {
	g.mu.Lock()
	g.pauseEnded = make(chan struct{})
	g.mu.Unlock()
	g.paused.Store(true)
	g.pausedAt, g.lastPauseOrShedAt = now, now
	g.cfg.OnPauseChange(true, usedBytes)
}

func (g *Guard) resume() {
	g.paused.Store(false)
	g.mu.Lock()
	if g.pauseEnded != nil {
		close(g.pauseEnded)
		g.pauseEnded = nil
	}
	g.mu.Unlock()
}

func laterTime(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func (g *Guard) thresholdBytes(ratio float64) uint64 { return uint64(ratio * float64(g.cfg.Limit)) }

// memoryInUse returns the memory that the Go runtime holds from the operating system. It excludes the executable's code
// and data, and memory allocated by C.
func memoryInUse() uint64 {
	samples := [...]metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples[:])
	return samples[0].Value.Uint64() - samples[1].Value.Uint64()
}
