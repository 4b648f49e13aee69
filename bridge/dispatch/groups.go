package dispatch

import (
	"cmp"
	"container/heap"
	"maps"
	"slices"
	"time"
)

const (
	// maxIdleGroups is how many groups without messages keep their owner.
	maxIdleGroups = 10_000
	// minOptionalRecords is how many idle groups and set-aside messages are tracked even if memory is short.
	minOptionalRecords = 64
	// maxMissing limits the missing messages that are tracked. Further ones do not hold up their groups.
	maxMissing = 100_000
	// requeueTimeout is how long a message that a client has requeued holds up the whole queue.
	requeueTimeout = time.Second
)

// groupState is the part of a chooser that keeps groups in order. It follows one rule: a message is not delivered while
// an earlier message of its group is missing. A message is missing if it is stored, but neither in the window nor held
// by a known consumer. It may be on its way back, or with a consumer of a previous dispatcher.
type groupState struct {
	groups        map[uint64]*group  // by entry.groupID
	records       map[uint64]*record // by sequence
	missingCount  int
	changedGroups []*group // groups whose parked entries may be deliverable now
	// wholeQueue treats the queue as one group. It has the missing messages that were just requeued, and all missing
	// messages if isOrdered is set.
	wholeQueue group
	isOrdered  bool // the queue has an exclusive consumer, or had one last
	// blockedConsumer is the highest-priority consumer that wholeQueue has blocked since it last changed, or nil.
	blockedConsumer *consumer
}

// group is a message group.
type group struct {
	owner                   *consumer
	priority                uint8 // applies to all waiting messages of the group
	waitingCount, heldCount int
	lastSequence            uint64
	isChanged               bool // the group is in changedGroups
	missing                 map[uint64]*record
	firstMissing            map[*filter]uint64 // caches the lowest sequence in missing that applies to a filter
	blocker                 uint64             // a missing message for which a consumer waits, or 0
	// parked holds matches that are behind a missing message, or whose group is owned by a consumer of another filter.
	parked map[*filter]*entryHeap
}

// record tracks a message that has left the window and may still be stored.
type record struct {
	sequence uint64
	group    *group
	holder   *consumer // nil if the message is missing

	// The following fields are set if this dispatcher delivered the message.
	number      uint64 // the holder's sentCount after the delivery
	ackSubject  string
	unseenCount uint64

	// The following fields are set if the message is missing (see groupState).
	missingSince time.Time
	fallbackAt   time.Time // when JetStream redelivers a message that was set aside, if its recall is lost
	isRequeued   bool      // it is expected back at once
	lastFilterID uint64    // filters up to this ID do not match the message, and need not wait for it
}

// findGroup returns the group with the given ID, which it creates if necessary. It returns nil for the ID 0.
func (c *chooser) findGroup(id uint64) *group {
	if id != 0 && c.groups[id] == nil {
		c.groups[id] = &group{}
	}
	return c.groups[id]
}

// blocks reports whether the consumers of f must wait for a missing message before they get e.
func (g *group) blocks(e *entry, f *filter) bool {
	if len(g.missing) == 0 {
		return false
	}
	first, ok := g.firstMissing[f]
	if !ok {
		first = noRank
		for _, r := range g.missing {
			if f.id > r.lastFilterID {
				first = min(first, r.sequence)
			}
		}
		g.firstMissing[f] = first
	}
	if first < e.sequence {
		g.blocker = first
	}
	return first < e.sequence
}

// mustWaitForMissing reports whether k must wait for a missing message of the whole queue before it gets e. k also
// waits while a consumer with a higher priority is waiting, because that consumer may want e next.
func (c *chooser) mustWaitForMissing(k *consumer, e *entry) bool {
	if blocked := c.blockedConsumer; blocked != nil && blocked.list != nil && blocked.priority > k.priority {
		return true
	}
	if !c.wholeQueue.blocks(e, k.filter) {
		return false
	}
	c.blockedConsumer = k
	return true
}

func (g *group) mustPark(e *entry, f *filter) bool {
	return g.blocks(e, f) || g.owner != nil && g.owner.filter != f
}

func (c *chooser) park(e *entry, f *filter) {
	g := e.group
	if g.parked == nil {
		g.parked = map[*filter]*entryHeap{}
	}
	if g.parked[f] == nil {
		g.parked[f] = &entryHeap{}
	}
	heap.Push(g.parked[f], e)
}

func (c *chooser) markChanged(g *group) {
	clear(g.firstMissing)
	if !g.isChanged && (len(g.parked) > 0 || g.blocker != 0) {
		g.isChanged, c.changedGroups = true, append(c.changedGroups, g)
	}
}

// updateGroups offers the parked entries of changed groups again.
func (c *chooser) updateGroups() {
	for _, g := range c.changedGroups {
		g.isChanged, g.blocker = false, 0
		if g == &c.wholeQueue {
			c.blockedConsumer = nil
			c.scheduleAll()
		}
		for f, parked := range g.parked {
			for len(*parked) > 0 && ((*parked)[0].isRemoved() || !g.mustPark((*parked)[0], f)) {
				c.pushMatch(f, heap.Pop(parked).(*entry))
			}
			if len(*parked) == 0 {
				delete(g.parked, f)
			}
		}
	}
	c.changedGroups = nil
}

// releaseGroup takes g from its owner.
func (c *chooser) releaseGroup(g *group) {
	k := g.owner
	g.owner = nil
	if g.waitingCount > 0 {
		k.owned = slices.DeleteFunc(k.owned, func(e *entry) bool {
			if e.group == g {
				c.pushMatch(k.filter, e)
			}
			return e.group == g
		})
		heap.Init(&k.owned)
	}
	c.markChanged(g)
}

// yieldToActive frees g for the exclusive consumer once the current owner holds no messages of g.
func (c *chooser) yieldToActive(g *group) {
	if c.active != nil && g.owner != nil && g.owner != c.active && g.heldCount == 0 {
		c.releaseGroup(g)
	}
}

// releaseConsumer frees the groups of a consumer that leaves. See chooser.leave.
func (c *chooser) releaseConsumer(k *consumer) {
	for _, e := range k.owned {
		c.pushMatch(k.filter, e)
	}
	k.owned = nil
	for _, r := range k.held {
		if r.holder == k {
			c.track(&record{sequence: r.sequence, group: r.group, missingSince: c.now})
		}
	}
	for _, g := range c.groups {
		if g.owner == k {
			c.releaseGroup(g)
		}
	}
}

func (c *chooser) recordDelivery(k *consumer, e *entry, ackSubject string) {
	c.track(&record{sequence: e.sequence, group: e.group, holder: k, number: k.sentCount, ackSubject: ackSubject, unseenCount: e.unseenCount})
	if e.closesGroup && e.group != nil {
		c.releaseGroup(e.group)
	}
}

// groupsOf returns the groups that a missing message holds up. Both may be nil.
func (c *chooser) groupsOf(r *record) [2]*group {
	if r.isRequeued || c.isOrdered || c.wholeQueue.missing[r.sequence] == r {
		return [2]*group{r.group, &c.wholeQueue}
	}
	return [2]*group{r.group}
}

// track adds r, in place of any other record of the message. The holder becomes the owner of a free group.
func (c *chooser) track(r *record) {
	if previous := c.records[r.sequence]; previous != nil {
		r.group = cmp.Or(r.group, previous.group)
		c.forget(previous)
	}
	if k, g := r.holder, r.group; k != nil {
		c.records[r.sequence], k.held = r, append(k.held, r)
		if g != nil {
			g.heldCount++
			if g.owner == nil {
				g.owner = k
			}
		}
		return
	}
	if c.groupsOf(r) == [2]*group{} || c.missingCount >= maxMissing {
		return
	}
	c.records[r.sequence] = r
	c.missingCount++
	for _, g := range c.groupsOf(r) {
		if g != nil && g.missing == nil {
			g.missing, g.firstMissing = map[uint64]*record{}, map[*filter]uint64{}
		}
		if g != nil {
			g.missing[r.sequence] = r
			clear(g.firstMissing)
		}
	}
}

// forget drops r, which may be nil.
func (c *chooser) forget(r *record) {
	if r == nil {
		return
	}
	delete(c.records, r.sequence)
	if r.holder != nil {
		r.holder = nil
		if r.group != nil {
			r.group.heldCount--
			c.yieldToActive(r.group)
		}
		return
	}
	c.missingCount--
	for _, g := range c.groupsOf(r) {
		if g != nil {
			delete(g.missing, r.sequence)
			if len(g.missing) == 0 {
				g.missing, g.firstMissing = nil, nil
			}
			c.markChanged(g)
		}
	}
}

// setHeld records that k still holds only the given sequences. This applies to the first receivedCount deliveries to k,
// and to deliveries by previous dispatchers.
func (c *chooser) setHeld(k *consumer, receivedCount uint64, held []uint64) {
	slices.Sort(held)
	k.held = slices.DeleteFunc(k.held, func(r *record) bool {
		if _, isHeld := slices.BinarySearch(held, r.sequence); r.holder == k && r.number <= receivedCount && !isHeld {
			c.forget(r)
		}
		return r.holder != k
	})
	for _, sequence := range held {
		if r := c.records[sequence]; c.waiting[sequence] == nil && (r == nil || c.mayReclaim(k, r)) {
			c.track(&record{sequence: sequence, holder: k})
		}
	}
}

// mayReclaim reports whether k may become the holder of a message that it has reported. If another consumer has taken
// over from k, the message stays missing. That consumer would otherwise get the later messages while k holds this one.
func (c *chooser) mayReclaim(k *consumer, r *record) bool {
	hasLostGroup := r.group != nil && r.group.owner != nil && r.group.owner != k
	hasLostQueue := k.isExclusive && c.active != nil && c.active != k && c.active.sentCount > 0
	return r.holder == nil && !r.isRequeued && !hasLostGroup && !hasLostQueue
}

// takeBack undoes the deliveries to k after the first receivedCount, and returns them. The caller must requeue them.
func (c *chooser) takeBack(k *consumer, receivedCount uint64) (lost []*record) {
	for _, r := range k.held {
		if r.holder == k && r.number > receivedCount {
			lost = append(lost, r)
			c.markRequeued(r.sequence, r.ackSubject)
		}
	}
	k.sentCount, k.countLimit, k.sentBytes = receivedCount, 0, 0
	c.schedule(k)
	return lost
}

// markRequeued records that the delivery with the given ack subject is being requeued. It does nothing if the message
// has already come back.
func (c *chooser) markRequeued(sequence uint64, ackSubject string) {
	if r := c.records[sequence]; c.waiting[sequence] == nil && (r == nil || r.ackSubject == "" || r.ackSubject == ackSubject) {
		c.track(&record{sequence: sequence, missingSince: c.now, isRequeued: true})
	}
}

// markStored records that the stream has a message of the given group, which may be 0. If the message is missing, it
// was delivered to another client no later than deliveredAt.
func (c *chooser) markStored(sequence, groupID uint64, deliveredAt time.Time) {
	if r := c.records[sequence]; r != nil && r.group == nil && groupID != 0 {
		withGroup := *r
		withGroup.group = c.findGroup(groupID)
		c.track(&withGroup)
	} else if r == nil && c.waiting[sequence] == nil {
		c.track(&record{sequence: sequence, group: c.findGroup(groupID), missingSince: deliveredAt})
	}
}

// evict removes a message from the window. The caller requeues the message.
func (c *chooser) evict(e *entry, isUnwanted bool) {
	r := &record{sequence: e.sequence, group: e.group, missingSince: c.now}
	if isUnwanted {
		r.lastFilterID = c.counter
	}
	c.track(r)
	c.remove(e)
}

// forgetMissing drops the missing messages for which isGone returns true.
func (c *chooser) forgetMissing(isGone func(*record) bool) {
	for _, r := range c.records {
		if r.holder == nil && isGone(r) {
			c.forget(r)
		}
	}
}

// blockers returns up to maxCount missing messages for which consumers wait.
func (c *chooser) blockers(maxCount int) (sequences []uint64) {
	if c.missingCount == 0 {
		return nil
	}
	if c.wholeQueue.blocker != 0 {
		sequences = append(sequences, c.wholeQueue.blocker)
	}
	for _, g := range c.groups {
		if g.blocker != 0 && len(sequences) < maxCount {
			sequences = append(sequences, g.blocker)
		}
	}
	return sequences
}

// prune must be called periodically. drainedAt is a time at which JetStream had no message to redeliver. prune stops
// waiting for messages that had been missing for missingTimeout by then. It also drops unused groups. Idle groups, and
// unwanted messages that were set aside, may each take a quarter of freeBytes.
func (c *chooser) prune(drainedAt time.Time, missingTimeout time.Duration, freeBytes int) {
	maxRecords := max(freeBytes/4/recordBytes, minOptionalRecords)
	if c.missingCount > 0 {
		c.forgetMissing(func(r *record) bool {
			return min(drainedAt.Sub(r.missingSince), drainedAt.Sub(r.fallbackAt)) > missingTimeout || r.lastFilterID > 0 && c.missingCount > maxRecords
		})
	}
	for _, r := range c.wholeQueue.missing {
		if !c.isOrdered && (!r.isRequeued || drainedAt.Sub(r.missingSince) > requeueTimeout) {
			c.track(&record{sequence: r.sequence, missingSince: r.missingSince, fallbackAt: r.fallbackAt, lastFilterID: r.lastFilterID})
		}
	}
	if c.staleBytes > 0 {
		c.compact()
	}
	isIdle := func(g *group) bool { return g.waitingCount+g.heldCount+len(g.missing) == 0 }
	maxIdle := min(maxIdleGroups, maxRecords)
	var idleSequences []uint64
	for _, g := range c.groups {
		if len(c.groups) > maxIdle && isIdle(g) {
			idleSequences = append(idleSequences, g.lastSequence)
		}
	}
	minSequence := uint64(0)
	slices.Sort(idleSequences)
	if len(idleSequences) > maxIdle {
		minSequence = idleSequences[len(idleSequences)-maxIdle]
	}
	maps.DeleteFunc(c.groups, func(_ uint64, g *group) bool { return isIdle(g) && (g.owner == nil || g.lastSequence < minSequence) })
}
