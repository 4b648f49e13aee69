// Package queuetable holds the queues that one node knows, and keeps their number within limits.queues and
// limits.user_share. At a limit, it makes room by evicting the least recently used idle queue.
//
// A Table misses the queues that other nodes have created since this node last listed the queues. Several nodes can
// therefore exceed both limits together.
//
// This package is not a supported API and may change in any release.
package queuetable

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/share"
)

const (
	// evictionRetryDelay is how long a Table waits after a failed search for a queue to evict, before it searches the
	// same queues again.
	evictionRetryDelay = time.Second
	// deletionPollInterval is how often a caller checks whether another caller's deletion has made room.
	deletionPollInterval = 5 * time.Millisecond
)

// ErrLimit means that another queue would exceed Config.MaxQueues.
var ErrLimit = errors.New("too many queues")

// Kind says which limit a queue counts towards. Dead-letter queues and ordinary queues are counted separately, so that
// neither kind can use up the limit of the other.
type Kind string

// The kinds of queues.
const (
	Ordinary   Kind = "queues"
	DeadLetter Kind = "dead-letter queues"
	Declared   Kind = "declared queues" // listed in the configuration; not limited and never evicted
)

// Queue is an entry of a Table. Its methods must be safe for concurrent use, and must not block or call the Table.
type Queue interface {
	comparable
	Kind() Kind
	// Owner returns the user who created the queue, or "" (see package share).
	Owner() string
	// LastUse returns when the queue was last used. isIdle is false before its creation and while it has consumers.
	LastUse() (at time.Time, isIdle bool)
	// IsBeingDeleted reports whether this node is deleting the queue.
	IsBeingDeleted() bool
}

// Config configures a Table. All fields are required.
type Config[Q Queue] struct {
	// MaxQueues is the maximum number of queues of each kind. 0 means no limit.
	MaxQueues int
	// UserShare is the fraction of MaxQueues that one owner may have (see share.Limit).
	UserShare float64
	// Evict deletes q from NATS and removes it from the Table. It fails if q is in use or holds messages. If owner is
	// set, Evict also fails if q has a different owner.
	Evict func(q Q, owner string) error
	// EvictionTimeout limits one search for a queue to evict.
	EvictionTimeout time.Duration
}

// Table maps channels to queues. It is safe for concurrent use.
type Table[Q Queue] struct {
	cfg Config[Q]

	mu               sync.Mutex
	queuesByChannel  map[string]Q        // guarded by mu
	evictionFailedAt map[group]time.Time // guarded by mu; only recent failures
}

// group is the set of queues that may be evicted for a new queue: those of one kind and owner. An empty owner stands
// for all queues of the kind.
type group struct {
	kind  Kind
	owner string
}

func (g group) contains(kind Kind, owner string) bool {
	return kind == g.kind && (g.owner == "" || owner == g.owner)
}

// New returns an empty Table.
func New[Q Queue](cfg Config[Q]) *Table[Q] {
	return &Table[Q]{cfg: cfg, queuesByChannel: map[string]Q{}, evictionFailedAt: map[group]time.Time{}}
}

// Get returns the channel's queue, or the zero value.
func (t *Table[Q]) Get(channel string) Q {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.queuesByChannel[channel]
}

// All returns the queues in no particular order. The caller owns the slice.
func (t *Table[Q]) All() []Q {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.queuesByChannel))
}

// Add adds q regardless of the limits, unless the channel already has a queue. It returns the channel's queue.
func (t *Table[Q]) Add(channel string, q Q) Q {
	t.mu.Lock()
	defer t.mu.Unlock()
	if existing, ok := t.queuesByChannel[channel]; ok {
		return existing
	}
	t.queuesByChannel[channel] = q
	return q
}

// Remove removes q, unless another queue has replaced it.
func (t *Table[Q]) Remove(channel string, q Q) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.queuesByChannel[channel] == q {
		delete(t.queuesByChannel, channel)
	}
}

// Share returns how many queues of a kind the owner may have, or 0 if no share applies.
func (t *Table[Q]) Share(kind Kind, owner string) int {
	if kind == Declared {
		return 0
	}
	return share.Limit(owner, t.cfg.MaxQueues, t.cfg.UserShare)
}

// GetOrAdd returns the channel's queue. If there is none, it adds the result of newQueue, which must have the given
// kind and owner, and must not block or call the Table.
//
// At a limit, GetOrAdd blocks while it evicts an idle, empty queue. If a share applies to the owner, only that owner's
// queues are evicted. If no queue can be evicted, the error wraps share.ErrQueues or ErrLimit.
func (t *Table[Q]) GetOrAdd(ctx context.Context, channel string, kind Kind, owner string, newQueue func() Q) (Q, error) {
	evictable := group{kind: kind}
	if t.Share(kind, owner) > 0 {
		evictable.owner = owner
	}
	for canEvict := true; ; canEvict = t.evict(ctx, evictable) {
		if q, err := t.addIfRoom(channel, kind, owner, newQueue); err == nil || !canEvict {
			return q, err
		}
	}
}

func (t *Table[Q]) addIfRoom(channel string, kind Kind, owner string, newQueue func() Q) (q Q, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if existing, ok := t.queuesByChannel[channel]; ok {
		return existing, nil
	}
	if limit := t.Share(kind, owner); t.hasAtLeast(limit, group{kind, owner}) {
		return q, fmt.Errorf("%w (the share is %d)", share.ErrQueues, limit)
	}
	if kind != Declared && t.hasAtLeast(t.cfg.MaxQueues, group{kind: kind}) {
		return q, fmt.Errorf("%w (the limit is %d)", ErrLimit, t.cfg.MaxQueues)
	}
	q = newQueue()
	t.queuesByChannel[channel] = q
	return q, nil
}

// hasAtLeast reports whether the group has reached limit. A limit of 0 is never reached. The caller holds t.mu.
func (t *Table[Q]) hasAtLeast(limit int, g group) bool {
	if limit == 0 || len(t.queuesByChannel) < limit {
		return false
	}
	count := 0
	for _, q := range t.queuesByChannel {
		if g.contains(q.Kind(), q.Owner()) {
			count++
		}
	}
	return count >= limit
}

// evict deletes the least recently used idle, empty queue of a group. It returns true if there may be room now.
func (t *Table[Q]) evict(ctx context.Context, g group) bool {
	t.mu.Lock()
	maps.DeleteFunc(t.evictionFailedAt, func(_ group, at time.Time) bool { return time.Since(at) >= evictionRetryDelay })
	_, hasFailedRecently := t.evictionFailedAt[g]
	t.mu.Unlock()
	if hasFailedRecently {
		return false
	}
	hasConcurrentDeletion, start := false, time.Now()
	for _, q := range t.idleQueues(g) {
		if t.cfg.Evict(q, g.owner) == nil {
			return true
		}
		hasConcurrentDeletion = hasConcurrentDeletion || q.IsBeingDeleted()
		if ctx.Err() != nil || time.Since(start) > t.cfg.EvictionTimeout {
			hasConcurrentDeletion = false
			break
		}
	}
	// Another goroutine is deleting a queue, which may also make room. Let the caller check the limit again shortly.
	if hasConcurrentDeletion {
		time.Sleep(deletionPollInterval)
		return true
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.evictionFailedAt[g] = time.Now()
	return false
}

// idleQueues returns the idle queues of a group, the least recently used first.
func (t *Table[Q]) idleQueues(g group) []Q {
	lastUse := map[Q]time.Time{}
	for _, q := range t.All() {
		if at, isIdle := q.LastUse(); isIdle && g.contains(q.Kind(), q.Owner()) {
			lastUse[q] = at
		}
	}
	return slices.SortedFunc(maps.Keys(lastUse), func(a, b Q) int { return lastUse[a].Compare(lastUse[b]) })
}
