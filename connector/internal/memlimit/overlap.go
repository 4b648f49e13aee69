package memlimit

import (
	"strings"
	"sync"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// maxCopies limits the copies of one topic message that NATS sends to a node for one user.
const maxCopies = 32

var errTooManyCopies = clienterr.Newf("too many overlapping topic subscriptions, "+
	"one user may have at most %d different wildcard layouts and x-group or x-queue-name names", maxCopies)

// Overlaps limits how many of a user's NATS subscriptions can match the same topic message. NATS sends a copy for each
// of them over a connection that all users share. Subscriptions with the same subject and group get one copy together.
//
// Two different subjects with the same layout never match the same message. The number of copies is therefore at most
// the sum, over all layouts, of the largest number of groups on one subject. Subscriptions without a group count as one
// group.
//
// Overlaps is safe for concurrent use. The zero value is ready.
type Overlaps struct {
	mu      sync.Mutex
	byOwner map[string]map[layout]*layoutUse // guarded by mu; has no empty entries
}

// layout says where a subject has its wildcards.
type layout struct {
	singleTokenMask uint64 // has bit i set if token i is "*"
	tailPosition    int    // the number of tokens if the last one is ">", and otherwise 0
}

func layoutOf(subject string) (l layout) {
	tokenCount := 0
	for token := range strings.SplitSeq(subject, ".") {
		switch tokenCount++; token {
		case "*":
			l.singleTokenMask |= 1 << ((tokenCount - 1) % 64) // A destination has at most 32 tokens after its prefix.
		case ">":
			l.tailPosition = tokenCount
		}
	}
	return l
}

// natsSubscription identifies the topic subscriptions that get one copy of a message together.
type natsSubscription struct{ subject, group string }

// layoutUse holds one user's subscriptions with the same layout. Its maps have no zero entries.
type layoutUse struct {
	useCounts   map[natsSubscription]int
	groupCounts map[string]int // by subject
	// subjectCounts[i] is the number of subjects that have more than i groups, so the length is the number of copies.
	subjectCounts []int
}

// acquire counts a subscription of owner, or returns errTooManyCopies.
func (o *Overlaps) acquire(owner string, sub natsSubscription) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.byOwner == nil {
		o.byOwner = make(map[string]map[layout]*layoutUse)
	}
	if o.byOwner[owner] == nil {
		o.byOwner[owner] = make(map[layout]*layoutUse)
	}
	layouts, l := o.byOwner[owner], layoutOf(sub.subject)
	if layouts[l] == nil {
		layouts[l] = &layoutUse{useCounts: make(map[natsSubscription]int), groupCounts: make(map[string]int)}
	}
	layouts[l].add(sub)
	copyCount := 0
	for _, use := range layouts {
		copyCount += len(use.subjectCounts)
	}
	if copyCount > maxCopies {
		o.releaseLocked(owner, sub)
		return errTooManyCopies
	}
	return nil
}

// release undoes a successful call of acquire.
func (o *Overlaps) release(owner string, sub natsSubscription) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.releaseLocked(owner, sub)
}

func (o *Overlaps) releaseLocked(owner string, sub natsSubscription) {
	layouts, l := o.byOwner[owner], layoutOf(sub.subject)
	if layouts[l].remove(sub); len(layouts[l].useCounts) == 0 {
		delete(layouts, l)
	}
	if len(layouts) == 0 {
		delete(o.byOwner, owner)
	}
}

func (u *layoutUse) add(sub natsSubscription) {
	if u.useCounts[sub]++; u.useCounts[sub] > 1 {
		return
	}
	i := u.groupCounts[sub.subject]
	u.groupCounts[sub.subject]++
	if i == len(u.subjectCounts) {
		u.subjectCounts = append(u.subjectCounts, 0)
	}
	u.subjectCounts[i]++
}

func (u *layoutUse) remove(sub natsSubscription) {
	if u.useCounts[sub]--; u.useCounts[sub] > 0 {
		return
	}
	delete(u.useCounts, sub)
	u.groupCounts[sub.subject]--
	i := u.groupCounts[sub.subject]
	if i == 0 {
		delete(u.groupCounts, sub.subject)
	}
	if u.subjectCounts[i]--; u.subjectCounts[i] == 0 {
		u.subjectCounts = u.subjectCounts[:i]
	}
}

// LimitOverlaps makes the topic subscriptions of the account count towards the limit of owner (see package share). It
// has no effect if owner is empty. Call it before Add.
func (a *Account) LimitOverlaps(o *Overlaps, owner string) {
	if owner != "" {
		a.overlaps, a.owner = o, owner
	}
}

func (a *Account) addNATSSubscription(sub natsSubscription) error {
	if a.overlaps == nil || sub.subject == "" {
		return nil
	}
	if a.natsSubscriptions[sub] == 0 {
		if err := a.overlaps.acquire(a.owner, sub); err != nil {
			return err
		}
	}
	if a.natsSubscriptions == nil {
		a.natsSubscriptions = make(map[natsSubscription]int)
	}
	a.natsSubscriptions[sub]++
	return nil
}

func (a *Account) removeNATSSubscription(sub natsSubscription) {
	switch a.natsSubscriptions[sub] {
	case 0:
	case 1:
		delete(a.natsSubscriptions, sub)
		a.overlaps.release(a.owner, sub)
	default:
		a.natsSubscriptions[sub]--
	}
}
