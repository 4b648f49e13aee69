package stream

import (
	"sync"
	"sync/atomic"
	"time"
)

// catchUpTime is the time that connections get after a hold to read the frames that have piled up.
const catchUpTime = time.Second

// Gate lets a backup hold back this node's changes to the stored messages for a moment. The zero value is open. Its
// methods are safe for concurrent use.
//
// A change with a single step, such as a SEND or an ACK, only calls Wait. A change that a backup must not see in part
// also runs between Enter and Leave. A hold first blocks Wait, and lets the entered changes finish. When none is left,
// the gate is closed, and Enter blocks too. An entered change may therefore call Enter again, but must not call Wait.
type Gate struct {
	hold       atomic.Pointer[gateHold] // nil while the gate is open; changed only with mu
	releasedAt atomic.Pointer[time.Time]

	mu           sync.Mutex
	enteredCount int // guarded by mu
}

// gateHold is the time during which one or more backups hold a Gate.
type gateHold struct {
	holderCount int // guarded by Gate.mu
	released    chan struct{}
}

// Wait blocks while a backup holds the gate.
func (g *Gate) Wait() {
	if h := g.hold.Load(); h != nil {
		<-h.released
	}
}

// Enter begins a change. It blocks while the gate is closed. The caller must call Leave once.
func (g *Gate) Enter() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for g.hold.Load() != nil && g.enteredCount == 0 {
		g.mu.Unlock()
		g.Wait()
		g.mu.Lock()
	}
	g.enteredCount++
}

// Leave ends a change. It does not block.
func (g *Gate) Leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.enteredCount--
}

// Hold holds back new changes until release is called. It does not block. release may be called more than once.
func (g *Gate) Hold() (release func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	h := g.hold.Load()
	if h == nil {
		h = &gateHold{released: make(chan struct{})}
		g.hold.Store(h)
	}
	h.holderCount++
	return sync.OnceFunc(func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		h.holderCount--
		if h.holderCount == 0 {
			g.releasedAt.Store(new(time.Now()))
			g.hold.Store(nil)
			close(h.released)
		}
	})
}

// IsClosed reports whether the gate is held and all entered changes have ended. It stays closed until its release.
func (g *Gate) IsClosed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.hold.Load() != nil && g.enteredCount == 0
}

// MayDelayFrames reports whether the gate is held or has just been released. Clients are then not to blame if their
// frames are handled late or all at once.
func (g *Gate) MayDelayFrames() bool {
	if g.hold.Load() != nil {
		return true
	}
	releasedAt := g.releasedAt.Load()
	return releasedAt != nil && time.Since(*releasedAt) < catchUpTime
}
