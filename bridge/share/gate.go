package share

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"sync"
)

var (
	// ErrQueues means that the owner already has its share of the queues or of the dead-letter queues.
	ErrQueues = errors.New("the user has reached its share of the queues")
	// ErrDurables means that the owner already has its share of the durable subscriptions of a stream.
	ErrDurables = errors.New("the user has reached its share of the durable subscriptions")
)

// Limit returns how many of total queues or durable subscriptions the owner may have: the given fraction, rounded down,
// but at least 1. It returns 0 if no share applies, because owner is empty, total is 0 (no limit), or fraction is not
// strictly between 0 and 1.
func Limit(owner string, total int, fraction float64) int {
	if owner == "" || total == 0 || fraction <= 0 || fraction >= 1 {
		return 0
	}
	const roundingError = 1e-6 // For example, 100 * 0.29 is slightly less than 29 in floating point.
	return max(int(float64(total)*fraction+roundingError), 1)
}

// Quota describes one owner's share of a set of streams or consumers.
type Quota struct {
	// Set names the set, such as the dead-letter queues.
	Set string
	// Owner is the user whose share applies.
	Owner string
	// Limit is the result of [Limit]. 0 means that no share applies.
	Limit int
	// Err is the error to return when the share is used up.
	Err error
	// Count asks NATS for the size of the whole set, or for an upper bound of it. It should be cheaper than ListOwned.
	Count func(context.Context) (int, error)
	// ListOwned asks NATS for the names of the owner's members of the set. It is called only if Count is near Limit.
	ListOwned func(context.Context) ([]string, error)
}

// Gate creates streams and consumers within their owners' shares. JetStream cannot make a creation depend on a count,
// so a Gate counts and creates while it holds a lock for the owner and the set. Different owners never wait for each
// other.
//
// Creating a replicated stream is slow. The calls that wait for the same lock therefore form a batch, which takes the
// lock once, counts once, and then creates in parallel.
//
// The zero value is ready for use on a single node. A Gate is safe for concurrent use.
type Gate struct {
	// Lock acquires a lock that excludes the other nodes. It is nil if there are none. Set it before first use.
	Lock func(ctx context.Context, key string) (unlock func(), err error)

	mu      sync.Mutex
	batches map[string]*batch // guarded by mu; the newest unfinished batch of each lock key
}

// batch is a group of calls of Gate.Create with the same owner and set. The first call leads the batch.
type batch struct {
	counted  chan struct{} // closed when err and owned are set
	finished chan struct{} // closed when all calls have created or failed, and the lock is released
	calls    sync.WaitGroup
	err      error // the error from locking or counting

	// The following fields are guarded by Gate.mu.
	size     int
	isClosed bool            // later calls start the next batch
	owned    map[string]bool // the owner's members, including admitted ones; empty at first if all calls must fit
}

// Create calls create, which must create the named member of the quota's set. If that would exceed the share, Create
// returns quota.Err instead. Other errors come from create or from NATS. Create blocks while earlier calls for the same
// owner and set are running.
func (g *Gate) Create(ctx context.Context, quota Quota, name string, create func() error) error {
	if quota.Limit == 0 {
		return create()
	}
	sum := sha256.Sum256([]byte(quota.Set + "\x00" + quota.Owner))
	key := "share." + hex.EncodeToString(sum[:16])
	b, previous, isLeader := g.join(key)
	if isLeader {
		if previous != nil {
			<-previous.finished
		}
		defer g.finish(key, b, g.lockAndCount(ctx, key, b, quota))
	}
	defer b.calls.Done()
	if <-b.counted; b.err != nil {
		return b.err
	}
	if !g.admit(b, name, quota.Limit) {
		return quota.Err
	}
	return create()
}

// join adds a call to the open batch for key. If no batch is open, join starts a new batch and also returns the
// previous unfinished batch, if any.
func (g *Gate) join(key string) (b, previous *batch, isLeader bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if b = g.batches[key]; b == nil || b.isClosed {
		previous, isLeader = b, true
		b = &batch{counted: make(chan struct{}), finished: make(chan struct{}), owned: map[string]bool{}}
		if g.batches == nil {
			g.batches = map[string]*batch{}
		}
		g.batches[key] = b
	}
	b.size++
	b.calls.Add(1)
	return b, previous, isLeader
}

// lockAndCount takes the lock, closes the batch and finds out what the owner has. It returns the function that releases
// the lock, or nil.
func (g *Gate) lockAndCount(ctx context.Context, key string, b *batch, quota Quota) (unlock func()) {
	defer close(b.counted)
	if g.Lock != nil {
		unlock, b.err = g.Lock(ctx, key)
	}
	g.mu.Lock()
	b.isClosed = true
	g.mu.Unlock()
	total := 0
	if b.err == nil {
		total, b.err = quota.Count(ctx)
	}
	if b.err != nil || total+b.size <= quota.Limit {
		return unlock
	}
	var names []string
	names, b.err = quota.ListOwned(ctx)
	for _, name := range names {
		b.owned[name] = true
	}
	return unlock
}

// admit counts name as owned, and returns false if there is no room for it.
func (g *Gate) admit(b *batch, name string, limit int) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(b.owned) < limit {
		b.owned[name] = true
	}
	return b.owned[name]
}

// finish waits for the calls of a batch, and lets the next batch begin.
func (g *Gate) finish(key string, b *batch, unlock func()) {
	b.calls.Wait()
	if unlock != nil {
		unlock()
	}
	g.mu.Lock()
	if g.batches[key] == b {
		delete(g.batches, key)
	}
	g.mu.Unlock()
	close(b.finished)
}
