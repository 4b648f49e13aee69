package session

import (
	"container/heap"
	"container/list"
	"sync"
)

// maxFailureCounts limits the number of messages that a failureCounter tracks.
const maxFailureCounts = 100_000

// failureCounter counts in memory how often clients failed to process each message.
// JetStream's delivery count cannot be used, because it also rises when a prefetched message is requeued. Each count is
// charged to the user who reported the message's latest failure.
//
// When a failureCounter is full, it finds the user with the most counts and drops that user's least recently
// incremented count. That message then gets extra delivery attempts before it is dead-lettered. A user who fails many
// messages therefore does not affect the messages of others.
//
// The zero value is ready and safe for concurrent use.
type failureCounter struct {
	mu          sync.Mutex
	entries     map[messageKey]*failureCount // guarded by mu
	usersByName map[string]*failingUser      // guarded by mu; the users that have counts
	bySize      failingUserHeap              // guarded by mu; the same users
}

// failureCount is the count of one message.
type failureCount struct {
	count   int
	user    *failingUser
	element *list.Element // the place in user.keys
}

type failingUser struct {
	name      string
	keys      list.List // of messageKey, least recently raised first
	heapIndex int
}

// increment counts a failure that a client of the named user has reported, and returns the message's new count.
func (c *failureCounter) increment(key messageKey, userName string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil {
		c.entries, c.usersByName = make(map[messageKey]*failureCount), make(map[string]*failingUser)
	}
	count := c.remove(key) + 1
	if len(c.entries) >= maxFailureCounts {
		c.remove(c.bySize[0].keys.Front().Value.(messageKey))
	}
	u := c.usersByName[userName]
	if u == nil {
		u = &failingUser{name: userName}
		c.usersByName[userName] = u
		heap.Push(&c.bySize, u)
	}
	c.entries[key] = &failureCount{count, u, u.keys.PushBack(key)}
	heap.Fix(&c.bySize, u.heapIndex)
	return count
}

// get returns the count of a message, or 0.
func (c *failureCounter) get(key messageKey) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; e != nil {
		return e.count
	}
	return 0
}

// isEmpty reports whether no message has a count.
func (c *failureCounter) isEmpty() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.entries) == 0
}

// forget drops the count of a message.
func (c *failureCounter) forget(key messageKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(key)
}

// remove drops the count of a message and returns it. The caller holds c.mu.
func (c *failureCounter) remove(key messageKey) int {
	e := c.entries[key]
	if e == nil {
		return 0
	}
	delete(c.entries, key)
	if e.user.keys.Remove(e.element); e.user.keys.Len() > 0 {
		heap.Fix(&c.bySize, e.user.heapIndex)
	} else {
		heap.Remove(&c.bySize, e.user.heapIndex)
		delete(c.usersByName, e.user.name)
	}
	return e.count
}

// failingUserHeap implements heap.Interface. Its first element is the user with the most counts.
type failingUserHeap []*failingUser

func (h *failingUserHeap) Len() int           { return len(*h) }
func (h *failingUserHeap) Less(i, j int) bool { return (*h)[i].keys.Len() > (*h)[j].keys.Len() }

func (h *failingUserHeap) Swap(i, j int) {
	s := *h
	s[i], s[j] = s[j], s[i]
	s[i].heapIndex, s[j].heapIndex = i, j
}

func (h *failingUserHeap) Push(x any) {
	u := x.(*failingUser)
	u.heapIndex = len(*h)
	*h = append(*h, u)
}

func (h *failingUserHeap) Pop() any {
	last := len(*h) - 1
	u := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return u
}
