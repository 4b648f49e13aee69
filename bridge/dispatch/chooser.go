package dispatch

import (
	"cmp"
	"container/heap"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/router/selector"
)

const (
	// maxIndexedHeaders limits the header names by which equality selectors are looked up. Each costs one lookup for
	// every message. Selectors on further headers are evaluated for every message.
	maxIndexedHeaders = 16
	// The approximate memory, in bytes, of a reference to an entry and of a record or group.
	referenceBytes, recordBytes = 16, 256
	// minStaleBytes is how much memory removed entries may occupy before the references to them are dropped.
	minStaleBytes = 256 << 10
	// noRank sorts after the rank of every entry.
	noRank = math.MaxUint64
)

// content is the immutable part of an entry that selectors read.
type content struct {
	*nats.Msg
	headers selector.Message
}

// entry is a message in the window.
type entry struct {
	// content is nil after the entry's removal, so that slow selectors do not keep the message in memory.
	content     atomic.Pointer[content]
	sequence    uint64
	unseenCount uint64 // the deliveries by JetStream that did not reach a client
	size        int    // memory in bytes
	groupID     uint64 // 0 if the message has no group
	closesGroup bool
	priority    uint8

	rank  uint64 // orders entries by priority, then by sequence
	group *group
}

func (e *entry) isRemoved() bool { return e.content.Load() == nil }

// entryHeap is a min-heap by rank. A removed entry stays in it until it reaches the top, or until chooser.compact.
type entryHeap []*entry

func (h entryHeap) Len() int           { return len(h) }
func (h entryHeap) Less(i, j int) bool { return h[i].rank < h[j].rank }
func (h entryHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *entryHeap) Push(e any)        { *h = append(*h, e.(*entry)) }
func (h *entryHeap) Pop() any {
	e := (*h)[len(*h)-1]
	*h = slices.Delete(*h, len(*h)-1, len(*h))
	return e
}

// filter holds the waiting messages for all consumers that want the same messages.
type filter struct {
	key   string
	match func(*content) bool // nil matches everything; the chooser's caller evaluates it (see takeUnchecked)
	user  string              // is charged with the time that match takes
	// If header is not empty, only messages whose header has this selector.IndexValue can match.
	header, value string

	id            uint64 // increases with each new filter
	consumerCount int
	recallCredit  time.Duration // see recallsPerMatch
	isClosed      atomic.Bool   // the filter has no consumers; safe for concurrent use
	idle          []*consumer   // consumers that have credit and found no message, best first
	waiters       []*consumer   // consumers of other filters that wait for setMatches (see findBlockingFilter)
	matches       entryHeap
	// unchecked entries wait for match, and checking entries are being evaluated. No match is delivered ahead of them.
	unchecked, checking               []*entry
	minUncheckedRank, minCheckingRank uint64
}

// consumer is a subscription as the dispatcher sees it.
type consumer struct {
	user        string
	priority    int
	isExclusive bool
	// The consumer has credit while sentCount and sentBytes are below the limits.
	sentCount, countLimit uint64
	sentBytes, byteLimit  uint64
	inbox                 string
	lastRequestAt         time.Time

	filter *filter
	turn   uint64       // when the consumer joined or last got a message
	list   *[]*consumer // chooser.ready, filter.idle or filter.waiters; nil if the consumer cannot take a message
	owned  entryHeap    // matches of the consumer's groups that other consumers have passed over
	held   []*record    // includes records that have another holder by now
}

func compareConsumers(a, b *consumer) int {
	return cmp.Or(cmp.Compare(b.priority, a.priority), cmp.Compare(a.turn, b.turn))
}

// moveTo removes k from its list, and inserts it into the given list unless that is nil.
func (k *consumer) moveTo(list *[]*consumer) {
	if k.list != nil {
		i, _ := slices.BinarySearchFunc(*k.list, k, compareConsumers)
		*k.list = slices.Delete(*k.list, i, i+1)
	}
	k.list = list
	if list != nil {
		i, _ := slices.BinarySearchFunc(*list, k, compareConsumers)
		*list = slices.Insert(*list, i, k)
	}
}

// chooser decides which consumer gets which message. Among the consumers that have credit and a matching message, it
// serves the one with the highest priority, and then the one that has waited longest. That consumer gets its match with
// the lowest rank. A chooser is not safe for concurrent use.
type chooser struct {
	now time.Time // set by the caller

	waiting   map[uint64]*entry // by sequence
	consumers map[string]*consumer
	ready     []*consumer // consumers that have credit and may find a message, best first
	active    *consumer   // the exclusive consumer that gets all messages, if there is one
	counter   uint64      // the source of consumer.turn and filter.id

	filters          map[string]*filter
	index            map[string]map[string][]*filter // by filter.header and filter.value, which may both be empty
	uncheckedFilters []*filter
	slowFilters      map[*filter]struct{} // the filters that another goroutine is evaluating; see markSlow

	bytes, staleBytes int // memory of the waiting entries, and of the entries removed since the last compaction
	referenceCount    int
	groupState
}

func newChooser() *chooser {
	return &chooser{
		waiting: map[uint64]*entry{}, consumers: map[string]*consumer{}, filters: map[string]*filter{},
		index: map[string]map[string][]*filter{}, slowFilters: map[*filter]struct{}{},
		groupState: groupState{groups: map[uint64]*group{}, records: map[uint64]*record{}},
	}
}

// size returns the approximate memory of the chooser in bytes.
func (c *chooser) size() int {
	return c.bytes + c.referenceCount*referenceBytes + (len(c.records)+len(c.groups))*recordBytes
}

// add puts a message into the window. The window must not contain its sequence.
func (c *chooser) add(e *entry) {
	priority := e.priority
	e.group = c.findGroup(e.groupID)
	if e.group != nil {
		e.group.waitingCount++
		if e.group.waitingCount == 1 {
			e.group.priority = priority
		}
		priority, e.group.lastSequence = e.group.priority, e.sequence // In a group, order comes before priority.
	}
	e.rank = uint64(math.MaxUint8-priority)<<56 | e.sequence
	c.forget(c.records[e.sequence])
	c.waiting[e.sequence] = e
	c.bytes += e.size
	for header, filtersByValue := range c.index {
		for _, f := range filtersByValue[indexValue(e, header)] {
			c.offer(f, e)
		}
	}
}

func indexValue(e *entry, header string) string {
	if header == "" {
		return ""
	}
	value, _ := e.content.Load().headers.Header(header)
	return selector.IndexValue(value)
}

func (c *chooser) offer(f *filter, e *entry) {
	c.referenceCount++
	if f.match == nil {
		c.pushMatch(f, e)
		return
	}
	if min(f.minUncheckedRank, f.minCheckingRank) == noRank {
		c.uncheckedFilters = append(c.uncheckedFilters, f)
	}
	f.unchecked, f.minUncheckedRank = append(f.unchecked, e), min(f.minUncheckedRank, e.rank)
}

func (c *chooser) pushMatch(f *filter, e *entry) {
	heap.Push(&f.matches, e)
	c.wake(f)
}

// wake lets the best idle consumer of f look for a message. If it finds a message, chooser.next wakes another consumer.
func (c *chooser) wake(f *filter) {
	if len(f.idle) > 0 {
		f.idle[0].moveTo(&c.ready)
	}
}

// takeUnchecked returns a filter and the entries for which its match function is needed, or nil. The caller runs that
// function, on any goroutine, and passes the matching entries to setMatches.
func (c *chooser) takeUnchecked() (*filter, []*entry) {
	for len(c.uncheckedFilters) > 0 {
		f := c.uncheckedFilters[0]
		c.uncheckedFilters = c.uncheckedFilters[1:]
		if f.consumerCount > 0 {
			f.checking, f.minCheckingRank, f.unchecked, f.minUncheckedRank = f.unchecked, f.minUncheckedRank, nil, noRank
			return f, f.checking
		}
	}
	return nil, nil
}

// markSlow records that the caller will call next before it has the matches of f, which takeUnchecked returned.
func (c *chooser) markSlow(f *filter) { c.slowFilters[f] = struct{}{} }

func (c *chooser) setMatches(f *filter, matches []*entry) {
	if f.consumerCount > 0 {
		c.referenceCount -= len(f.checking) - len(matches)
	}
	f.checking, f.minCheckingRank = nil, noRank
	for _, e := range matches {
		heap.Push(&f.matches, e)
	}
	if f.minUncheckedRank != noRank { // This holds even if compact has emptied f.unchecked.
		c.uncheckedFilters = append(c.uncheckedFilters, f)
	}
	c.wakeAll(f)
	for len(f.waiters) > 0 {
		f.waiters[0].moveTo(&c.ready)
	}
	delete(c.slowFilters, f)
}

// findBlockingFilter returns a filter whose running evaluation k must wait for, or nil. k must wait if the filter may
// give e to a consumer that comes before k. The selectors of other users never delay k.
func (c *chooser) findBlockingFilter(k *consumer, e *entry) *filter {
	for f := range c.slowFilters {
		if f.user == k.user && len(f.idle) > 0 && compareConsumers(f.idle[0], k) < 0 && f.mayFindBefore(e) {
			return f
		}
	}
	return nil
}

// mayFindBefore reports whether f has yet to evaluate e or an entry that sorts before it.
func (f *filter) mayFindBefore(e *entry) bool {
	return e.rank >= min(f.minUncheckedRank, f.minCheckingRank)
}

// wakeAll is like wake, but also wakes the consumers that have passed-over messages of their groups.
func (c *chooser) wakeAll(f *filter) {
	for i := len(f.idle) - 1; i >= 0; i-- {
		if k := f.idle[i]; i == 0 || len(k.owned) > 0 {
			k.moveTo(&c.ready)
		}
	}
}

// remove takes a message out of the window.
func (c *chooser) remove(e *entry) {
	e.content.Store(nil)
	delete(c.waiting, e.sequence)
	if e.group != nil {
		e.group.waitingCount--
	}
	c.bytes, c.staleBytes = c.bytes-e.size, c.staleBytes+e.size
	if c.staleBytes > c.size()/2+minStaleBytes {
		c.compact()
	}
}

// forEachList calls visit for each list of references to entries that a consumer may want, except filter.checking.
func (c *chooser) forEachList(visit func(*entryHeap)) {
	for _, f := range c.filters {
		visit(&f.matches)
		visit((*entryHeap)(&f.unchecked))
	}
	for _, g := range c.groups {
		for f, list := range g.parked {
			if f.consumerCount == 0 {
				delete(g.parked, f)
			} else {
				visit(list)
			}
		}
	}
	for _, k := range c.consumers {
		visit(&k.owned)
	}
}

// compact drops the references to removed entries.
func (c *chooser) compact() {
	c.staleBytes, c.referenceCount = 0, 0
	c.forEachList(func(list *entryHeap) {
		*list = slices.DeleteFunc(*list, (*entry).isRemoved)
		if len(*list) == 0 {
			*list = nil
		}
		heap.Init(list)
		c.referenceCount += len(*list)
	})
	for _, f := range c.filters {
		c.referenceCount += len(f.checking)
	}
}

// entries returns the waiting messages in stream order. If onlyUnwanted is set, it omits those that a consumer may
// want.
func (c *chooser) entries(onlyUnwanted bool) []*entry {
	entries := maps.Clone(c.waiting)
	omit := func(list *entryHeap) {
		for _, e := range *list {
			if !e.isRemoved() {
				delete(entries, e.sequence)
			}
		}
	}
	if onlyUnwanted {
		c.forEachList(omit)
		for _, f := range c.filters {
			omit((*entryHeap)(&f.checking))
		}
	}
	return slices.SortedFunc(maps.Values(entries), func(a, b *entry) int { return cmp.Compare(a.sequence, b.sequence) })
}

// join adds a consumer without credit that holds the given messages. It uses f unless a filter with the same key
// exists.
func (c *chooser) join(id string, k *consumer, f *filter, held []uint64) {
	c.counter++
	k.turn, k.filter = c.counter, c.filters[f.key]
	if k.filter == nil {
		if c.index[f.header] == nil && len(c.index) >= maxIndexedHeaders {
			f.header, f.value = "", ""
		}
		if c.index[f.header] == nil {
			c.index[f.header] = map[string][]*filter{}
		}
		f.id, f.minUncheckedRank, f.minCheckingRank = c.counter, noRank, noRank
		k.filter, c.filters[f.key], c.index[f.header][f.value] = f, f, append(c.index[f.header][f.value], f)
		for _, e := range c.waiting {
			if indexValue(e, f.header) == f.value {
				c.offer(f, e)
			}
		}
	}
	k.filter.consumerCount++
	c.consumers[id] = k
	c.setHeld(k, k.sentCount, held)
	c.electActive(k)
}

// leave removes a consumer. The messages that it holds are expected back.
func (c *chooser) leave(id string) {
	k, f := c.consumers[id], c.consumers[id].filter
	delete(c.consumers, id)
	k.moveTo(nil)
	c.releaseConsumer(k)
	if c.active == k {
		c.active = nil
		c.electActive(slices.Collect(maps.Values(c.consumers))...)
		c.scheduleAll()
	}
	f.consumerCount--
	if f.consumerCount > 0 {
		c.wake(f)
		return
	}
	delete(c.filters, f.key)
	f.isClosed.Store(true)
	byValue := c.index[f.header]
	byValue[f.value] = slices.DeleteFunc(byValue[f.value], func(other *filter) bool { return other == f })
	if len(byValue[f.value]) == 0 {
		delete(byValue, f.value)
	}
	if len(byValue) == 0 {
		delete(c.index, f.header)
	}
	c.referenceCount -= len(f.matches) + len(f.unchecked) + len(f.checking)
}

// electActive makes the best exclusive candidate the active consumer, unless the active one is as good. At equal
// priority, a consumer that holds messages is better: it was the active one under the previous dispatcher.
func (c *chooser) electActive(candidates ...*consumer) {
	previous := c.active
	slices.SortFunc(candidates, compareConsumers)
	for _, k := range candidates {
		if a := c.active; k.isExclusive && (a == nil || k.priority > a.priority ||
			k.priority == a.priority && len(k.held) > 0 && len(a.held) == 0) {
			c.active = k
		}
	}
	if len(c.consumers) > 0 {
		c.isOrdered = c.active != nil
	}
	if c.active != previous {
		for _, g := range c.groups {
			c.yieldToActive(g)
		}
		c.scheduleAll()
	}
}

// schedule must be called after the credit of k has changed.
func (c *chooser) schedule(k *consumer) {
	k.moveTo(nil)
	if k.sentCount < k.countLimit && k.sentBytes < k.byteLimit && (c.active == nil || c.active == k) {
		k.moveTo(&c.ready)
	}
	c.wake(k.filter)
}

func (c *chooser) scheduleAll() {
	for _, k := range c.consumers {
		c.schedule(k)
	}
}

// hasIdleConsumer reports whether a consumer has credit and found no message.
func (c *chooser) hasIdleConsumer() bool {
	for _, f := range c.filters {
		if len(f.idle) > 0 {
			return true
		}
	}
	return false
}

// next assigns one message to a consumer and removes it from the window. It returns nil if that is not possible.
func (c *chooser) next() (*consumer, *entry, *nats.Msg) {
	c.updateGroups()
	for len(c.ready) > 0 {
		k := c.ready[0]
		e, owned := c.top(k, &k.filter.matches), c.top(k, &k.owned)
		if e == nil || owned != nil && owned.rank < e.rank {
			e = owned
		}
		if e == nil || k.filter.mayFindBefore(e) || c.mustWaitForMissing(k, e) {
			k.moveTo(&k.filter.idle)
			continue
		}
		if f := c.findBlockingFilter(k, e); f != nil {
			k.moveTo(&f.waiters)
			c.wake(k.filter) // The next consumer of this filter may belong to another user, and need not wait.
			continue
		}
		m := e.content.Load().Msg
		k.moveTo(nil)
		c.counter++
		k.turn, k.sentCount, k.sentBytes = c.counter, k.sentCount+1, k.sentBytes+uint64(m.Size())
		c.recordDelivery(k, e, m.Reply)
		c.remove(e)
		c.schedule(k)
		return k, e, m
	}
	return nil, nil, nil
}

// top returns the first entry of h that k may get. The entries before it move to the owner of their group, or are
// parked with the group.
func (c *chooser) top(k *consumer, h *entryHeap) *entry {
	for len(*h) > 0 {
		e := (*h)[0]
		switch g := e.group; {
		case e.isRemoved():
			c.referenceCount--
		case g != nil && g.mustPark(e, k.filter):
			c.park(e, k.filter)
		case g != nil && g.owner != nil && g.owner != k:
			heap.Push(&g.owner.owned, e)
			if g.owner.list != nil {
				g.owner.moveTo(&c.ready)
			}
		default:
			return e
		}
		heap.Pop(h)
	}
	return nil
}
