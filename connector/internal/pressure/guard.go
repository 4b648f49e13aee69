package pressure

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
	// shedDelay is how long a pause of the publishers may last without effect before the Guard sheds load, that is,
	// closes connections. After shedAllDelay, no connection is exempt.
	shedDelay, shedAllDelay = time.Second, 10 * time.Second
	// copiesPerMessage is the number of copies of a message that NATS holds in memory while storing it.
	copiesPerMessage = 3
	// minShedInterval is the minimum time between attempts to shed load.
	minShedInterval = 100 * time.Millisecond
)

// The thresholds, as fractions of the memory limit. The memory above shedRatio is headroom. It is needed for the
// executable, and for the copies that NATS makes of the messages that are in flight when publishers are paused.
const (
	resumeRatio       = 0.65 // A pause ends when usage falls below this ratio.
	gcLimitRatio      = 0.7  // Sets the Go runtime's soft memory limit, so that garbage alone does not cause a pause.
	pauseRatio        = 0.75 // A pause begins when usage reaches this ratio.
	shedRatio         = 0.8  // Above this ratio, connections are closed without waiting for shedDelay.
	reshedGrowthRatio = 0.04 // Growth by this ratio since connections were last closed closes more at once.
)

// ShedReason says why the Guard sheds load, that is, closes connections to free memory.
type ShedReason uint8

const (
	// ShedIneffectivePause means that a pause has had no effect for a second.
	ShedIneffectivePause ShedReason = iota
	// ShedUrgent means that memory keeps growing despite the pause.
	ShedUrgent
	// ShedAll means that the pause has lasted so long that no connection is exempt.
	ShedAll
)

// Config configures a Guard. All fields are required.
type Config struct {
	// Limit is the memory limit of the process, in bytes.
	Limit uint64
	// Unfinished is the budget for memory that only clients can free: partly received frames and open transactions. The
	// Guard grants the reservations that wait for this budget. It grants large reservations only while publishers are
	// not paused.
	Unfinished *Budget
	// Shed frees about size bytes by closing clients that do not read their queued data or that hold unfinished memory.
	// It returns the number of bytes it freed. The Guard calls it from its own goroutine.
	Shed func(size uint64, reason ShedReason) uint64
	// Release closes clients to free about size bytes of the Unfinished budget, which other clients are waiting for. If
	// overdue is set, the wait has lasted so long that any client may be closed.
	Release func(size int, overdue bool)
	// OnPauseChange is called at the start and the end of each pause, with the memory in use. The Guard calls it from
	// its own goroutine.
	OnPauseChange func(paused bool, usedBytes uint64)
}

// Guard monitors the memory of the process between Start and Stop. Its other methods are safe for concurrent use. A nil
// Guard never pauses.
type Guard struct {
	cfg        Config
	paused     atomic.Bool
	readMemory func() uint64
	runGC      func()

	lastUsedBytes   atomic.Uint64 // memory in use at the last poll
	throttledBytes  atomic.Uint64 // estimated bytes of the messages passed to Throttle since the last poll
	throttlePermits chan struct{} // each value unblocks one Throttle call

	mu      sync.Mutex
	resumed chan struct{} // guarded by mu; closed at the end of the pause

	// Only the Guard's goroutine uses the fields below.
	lastPoll         time.Time
	processResumedAt time.Time     // when the process last continued after being suspended
	pausedAt         time.Time     // when publishers were last paused
	lastPauseOrShed  time.Time     // when the pause began, or when closing connections last freed memory
	lastShedAttempt  time.Time     // last call of Config.Shed
	lastGC           time.Time     // start of the last garbage collection; if zero, the next is due at once
	gcDone           chan struct{} // closed when the running garbage collection ends; nil if none is running
	lastPermit       time.Time     // when a Throttle call was last unblocked
	lastRelease      time.Time     // last call of Config.Release
	usedBytesAtShed  uint64        // memory in use when connections were last closed; 0 after the next GC

	stop, stopped   chan struct{}
	prevMemoryLimit int64
}

// New returns a Guard. It is inactive until Start is called.
func New(cfg Config) *Guard {
	return &Guard{
		cfg: cfg, readMemory: memoryInUse, runGC: debug.FreeOSMemory,
		throttlePermits: make(chan struct{}), stop: make(chan struct{}), stopped: make(chan struct{}),
	}
}

// Start starts monitoring. If the Go runtime has no memory limit (GOMEMLIMIT), Start sets one until Stop. On a nil
// Guard it is a no-op.
func (g *Guard) Start() {
	if g == nil {
		return
	}
	if g.prevMemoryLimit = debug.SetMemoryLimit(-1); g.prevMemoryLimit == math.MaxInt64 {
		debug.SetMemoryLimit(int64(g.threshold(gcLimitRatio)))
	}
	go func() {
		defer close(g.stopped)
		tick := time.NewTicker(pollInterval)
		defer tick.Stop()
		for {
			select {
			case <-g.stop:
				g.resume()
				return
			case now := <-tick.C:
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
	if g.prevMemoryLimit == math.MaxInt64 {
		debug.SetMemoryLimit(g.prevMemoryLimit)
	}
}

// Paused reports whether publishers must wait because memory is low.
func (g *Guard) Paused() bool { return g != nil && g.paused.Load() }

// Wait blocks while the Guard is paused. It returns false if cancel is closed first.
func (g *Guard) Wait(cancel <-chan struct{}) bool {
	for g.Paused() {
		g.mu.Lock()
		resumed := g.resumed
		g.mu.Unlock()
		if resumed == nil {
			continue // The pause is just starting or ending.
		}
		select {
		case <-resumed:
		case <-cancel:
			return false
		}
	}
	return true
}

// Throttle is like Wait, but for a message of size bytes whose processing frees memory. Blocking such messages for a
// whole pause would keep that memory in use. The Guard therefore lets one call continue each time it measures memory.
// The same limit applies outside a pause if too many bytes arrive between two measurements.
func (g *Guard) Throttle(size int, cancel <-chan struct{}) bool {
	if g == nil {
		return true
	}
	throttledBytes := g.throttledBytes.Add(copiesPerMessage * uint64(size))
	if !g.Paused() && g.lastUsedBytes.Load()+throttledBytes < g.threshold(pauseRatio) {
		return true
	}
	select {
	case <-g.throttlePermits:
		return true
	case <-cancel:
		return false
	}
}

// poll measures memory use, and then pauses, resumes, sheds load and unblocks waiters as needed.
func (g *Guard) poll(now time.Time) {
	if !g.lastPoll.IsZero() && now.Sub(g.lastPoll) >= shedDelay {
		// A long gap between polls means that the process was suspended. Record when it resumed, so that clients get
		// time to catch up before any connection is closed.
		g.processResumedAt = now
	}
	g.lastPoll = now
	usedBytes := g.readMemory()
	g.lastUsedBytes.Store(usedBytes)
	g.throttledBytes.Store(0)
	g.applyThresholds(now, usedBytes)
	g.grantPermit(now, usedBytes)
	g.cfg.Unfinished.grantWaiters(!g.paused.Load())
	deficit, neededSince := g.cfg.Unfinished.deficit()
	if waitDuration := now.Sub(laterTime(neededSince, g.processResumedAt)); deficit > 0 && waitDuration >= shedDelay && now.Sub(g.lastRelease) >= minShedInterval {
		g.lastRelease = now
		g.cfg.Release(deficit, waitDuration >= shedAllDelay)
	}
}

// applyThresholds starts or ends a pause, and sheds load during one, depending on the memory in use.
func (g *Guard) applyThresholds(now time.Time, usedBytes uint64) {
	if !g.paused.Load() {
		if usedBytes < g.threshold(pauseRatio) {
			return
		}
		g.pause(now, usedBytes)
	}
	g.maybeStartGC(now)
	switch {
	case usedBytes < g.threshold(resumeRatio):
		g.resume()
		g.cfg.OnPauseChange(false, usedBytes)
	case g.usedBytesAtShed > 0 && usedBytes < g.usedBytesAtShed+g.threshold(reshedGrowthRatio):
		// Connections were just closed, and the garbage collector has not freed their memory yet. Do not close more.
	case now.Sub(g.lastShedAttempt) < minShedInterval, now.Sub(g.processResumedAt) < shedDelay:
	case usedBytes >= g.threshold(shedRatio) || now.Sub(g.lastPauseOrShed) >= shedDelay:
		g.lastShedAttempt = now
		reason := ShedIneffectivePause
		switch {
		case now.Sub(laterTime(g.pausedAt, g.processResumedAt)) >= shedAllDelay:
			reason = ShedAll
		case usedBytes >= g.threshold(shedRatio):
			reason = ShedUrgent
		}
		if g.cfg.Shed(usedBytes-g.threshold(resumeRatio), reason) > 0 {
			g.lastPauseOrShed, g.usedBytesAtShed, g.lastGC = now, usedBytes, time.Time{}
		}
	}
}

// grantPermit unblocks one Throttle call. Above shedRatio it does so only once per minGCInterval.
func (g *Guard) grantPermit(now time.Time, usedBytes uint64) {
	if usedBytes >= g.threshold(shedRatio) && now.Sub(g.lastPermit) < minGCInterval {
		return
	}
	select {
	case g.throttlePermits <- struct{}{}:
		g.lastPermit = now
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
	g.resumed = make(chan struct{})
	g.mu.Unlock()
	g.paused.Store(true)
	g.pausedAt, g.lastPauseOrShed = now, now
	g.cfg.OnPauseChange(true, usedBytes)
}

func (g *Guard) resume() {
	g.paused.Store(false)
	g.mu.Lock()
	if g.resumed != nil {
		close(g.resumed)
		g.resumed = nil
	}
	g.mu.Unlock()
}

func laterTime(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func (g *Guard) threshold(ratio float64) uint64 { return uint64(ratio * float64(g.cfg.Limit)) }

// memoryInUse returns the memory that the Go runtime holds from the operating system. It excludes the executable's code
// and data, and memory allocated by C.
func memoryInUse() uint64 {
	samples := [...]metrics.Sample{{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"}}
	metrics.Read(samples[:])
	return samples[0].Value.Uint64() - samples[1].Value.Uint64()
}
