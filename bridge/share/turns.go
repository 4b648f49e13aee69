package share

import "sync"

// Turns lets each owner run one call at a time. Put it in front of a slow resource that serves its callers in order of
// arrival. An owner then has at most one place in the line, however many connections it has.
//
// The zero value is ready for use. Turns is safe for concurrent use.
type Turns struct {
	mu      sync.Mutex
	byOwner map[string]chan struct{} // guarded by mu; closed when the owner's latest call has ended
}

// Wait blocks until the owner's earlier calls have ended. The caller must call end once. If owner is empty, Wait
// returns at once.
func (t *Turns) Wait(owner string) (end func()) {
	if owner == "" {
		return func() {}
	}
	ended := make(chan struct{})
	t.mu.Lock()
	if t.byOwner == nil {
		t.byOwner = make(map[string]chan struct{})
	}
	previousEnded := t.byOwner[owner]
	t.byOwner[owner] = ended
	t.mu.Unlock()
	if previousEnded != nil {
		<-previousEnded
	}
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.byOwner[owner] == ended {
			delete(t.byOwner, owner)
		}
		close(ended)
	}
}
