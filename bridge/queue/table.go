package queue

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

// This file holds the queues that one node knows, and keeps their number within limits.queues and
// limits.user_share. At a limit, it makes room by evicting the least recently used idle queue.
//
// A table learns of the queues of other nodes only after they have been created. Several nodes can therefore exceed
// both limits together.

const (
	// evictionRetryDelay is how long a table waits after a failed search for a queue to evict, before it searches the
	// same queues again.
	evictionRetryDelay = time.Second
)

// ErrLimit means that another queue would exceed Config.MaxQueues.
var ErrLimit = errors.New("too many queues")

// kind says which limit a queue counts towards. Dead-letter queues and ordinary queues are counted separately, so that
// neither kind can use up the limit of the other.
type kind string

// The kinds of queues.
const (
	ordinaryKind   kind = "queues"
	deadLetterKind kind = "dead-letter queues"
	declaredKind   kind = "declared queues" // listed in the configuration; not limited and never evicted
)

// table maps channels to queues. It is safe for concurrent use.
type table struct {
	cfg *Config
	// deleteIdle deletes q from NATS and removes it from the table. It fails if q is in use or holds messages. If owner
	// is set, it also fails if q has a different owner.
	deleteIdle func(q *queue, owner string) error

	mu               sync.Mutex
	queuesByChannel  map[string]*queue           // guarded by mu
	evictionFailedAt map[evictionGroup]time.Time // guarded by mu; only recent failures
	lastPosition     uint64                      // guarded by mu; the highest queue.position
	changed          chan struct{}               // guarded by mu; closed and replaced when lastPosition grows
}

// evictionGroup is the set of queues that may be evicted for a new queue: those of one kind and owner. An empty owner
// stands for all queues of the kind.
type evictionGroup struct {
	kind  kind
	owner string
}

func (g evictionGroup) contains(kind kind, owner string) bool {
	return kind == g.kind && (g.owner == "" || owner == g.owner)
}

// newTable returns an empty table.
func newTable(cfg *Config, deleteIdle func(q *queue, owner string) error) *table {
	return &table{
		cfg: cfg, deleteIdle: deleteIdle, queuesByChannel: map[string]*queue{}, evictionFailedAt: map[evictionGroup]time.Time{},
		changed: make(chan struct{}),
	}
}

// get returns the channel's queue, or nil.
func (t *table) get(channel string) *queue {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.queuesByChannel[channel]
}

// all returns the queues in no particular order. The caller owns the slice.
func (t *table) all() []*queue {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Collect(maps.Values(t.queuesByChannel))
}

// add adds q regardless of the limits, unless the channel already has a queue. It returns the channel's queue.
func (t *table) add(channel string, q *queue) *queue {
	t.mu.Lock()
	defer t.mu.Unlock()
	if existing, ok := t.queuesByChannel[channel]; ok {
		return existing
	}
	t.queuesByChannel[channel] = q
	return q
}

// markExisting lets wildcards match q, whose stream exists. A wildcard subscriber that came earlier could create the
// queue without its creator's arguments. The result is true only for the first call with q.
func (t *table) markExisting(q *queue) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if q.position > 0 {
		return false
	}
	t.lastPosition++
	q.position = t.lastPosition
	close(t.changed)
	t.changed = make(chan struct{})
	return true
}

// existing returns the queues for which markExisting was called, their highest position, and a channel that is closed
// when there are more.
func (t *table) existing() (queues []*queue, lastPosition uint64, changed <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, q := range t.queuesByChannel {
		if q.position > 0 {
			queues = append(queues, q)
		}
	}
	return queues, t.lastPosition, t.changed
}

// remove removes q, unless another queue has replaced it.
func (t *table) remove(channel string, q *queue) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.queuesByChannel[channel] == q {
		delete(t.queuesByChannel, channel)
	}
}

// share returns how many queues of a kind the owner may have, or 0 if no share applies.
func (t *table) share(kind kind, owner string) int {
	if kind == declaredKind {
		return 0
	}
	return share.Limit(owner, t.cfg.MaxQueues, t.cfg.UserShare)
}

// getOrAdd returns the channel's queue. If there is none, it adds the result of newQueue, which must have the given
// kind and owner, and must not block or call the table.
//
// At a limit, getOrAdd blocks while it evicts an idle, empty queue. If a share applies to the owner, only that owner's
// queues are evicted. If no queue can be evicted, the error wraps share.ErrQueues or ErrLimit.
func (t *table) getOrAdd(ctx context.Context, channel string, kind kind, owner string, newQueue func() *queue) (*queue, error) {
	evictable := evictionGroup{kind: kind}
	if t.share(kind, owner) > 0 {
		evictable.owner = owner
	}
	// With automatic types, later messages for an evicted queue would go to the topic of its name.
	for canEvict := !t.cfg.Router.UsesAutoTypes(); ; canEvict = t.evict(ctx, evictable) {
		if q, err := t.addIfRoom(channel, kind, owner, newQueue); err == nil || !canEvict {
			return q, err
		}
	}
}

func (t *table) addIfRoom(channel string, kind kind, owner string, newQueue func() *queue) (q *queue, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if existing, ok := t.queuesByChannel[channel]; ok {
		return existing, nil
	}
	if limit := t.share(kind, owner); t.hasAtLeast(limit, evictionGroup{kind, owner}) {
		return nil, fmt.Errorf("%w (the share is %d)", share.ErrQueues, limit)
	}
	if kind != declaredKind && t.hasAtLeast(t.cfg.MaxQueues, evictionGroup{kind: kind}) {
		return nil, fmt.Errorf("%w (the limit is %d)", ErrLimit, t.cfg.MaxQueues)
	}
	q = newQueue()
	t.queuesByChannel[channel] = q
	return q, nil
}

// hasAtLeast reports whether the group has reached limit. A limit of 0 is never reached. The caller holds t.mu.
func (t *table) hasAtLeast(limit int, g evictionGroup) bool {
	if limit == 0 || len(t.queuesByChannel) < limit {
		return false
	}
	count := 0
	for _, q := range t.queuesByChannel {
		if g.contains(q.kind(), q.ownerName()) {
			count++
		}
	}
	return count >= limit
}

// evict deletes the least recently used idle, empty queue of a group. It returns true if there may be room now.
func (t *table) evict(ctx context.Context, g evictionGroup) bool {
	t.mu.Lock()
	maps.DeleteFunc(t.evictionFailedAt, func(_ evictionGroup, at time.Time) bool { return time.Since(at) >= evictionRetryDelay })
	_, hasFailedRecently := t.evictionFailedAt[g]
	t.mu.Unlock()
	if hasFailedRecently {
		return false
	}
	hasConcurrentDeletion, start := false, time.Now()
	for _, q := range t.idleQueues(g) {
		if t.deleteIdle(q, g.owner) == nil {
			return true
		}
		hasConcurrentDeletion = hasConcurrentDeletion || q.isBeingDeleted()
		if ctx.Err() != nil || time.Since(start) > t.cfg.Streams.PublishTimeout() {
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
func (t *table) idleQueues(g evictionGroup) []*queue {
	lastUse := map[*queue]time.Time{}
	for _, q := range t.all() {
		if at, isIdle := q.lastUse(); isIdle && g.contains(q.kind(), q.ownerName()) {
			lastUse[q] = at
		}
	}
	return slices.SortedFunc(maps.Keys(lastUse), func(a, b *queue) int { return lastUse[a].Compare(lastUse[b]) })
}
