package session

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// maxClosedSubs limits the size of subscriptionTable.lastMsgNumByClosedIndex.
const maxClosedSubs = 256

// subscriptionTable holds the open subscriptions of a connection, and remembers enough about the closed ones to accept
// their late acks.
//
// Only the reader goroutine changes the table, or a goroutine that holds Conn.readerMu. It holds Conn.mu to add or
// remove a subscription. Other goroutines may call all and sorted while they hold Conn.mu.
type subscriptionTable struct {
	byKey                   map[string]*subscription
	byIndex                 map[uint32]*subscription
	replies                 map[replyDestKey]*replySubscription // nil until it is needed
	tempNamesByAddress      map[string]string                   // see restoreOwnReplyTo; guarded by Conn.mu
	repeatsByID             map[string][]*subscription          // see repeatKey; oldest first, nil until it is needed
	lastMsgNumByClosedIndex map[uint32]uint64                   // nil until it is needed
	// maxForgottenIndex is set to lastIndex whenever lastMsgNumByClosedIndex is full and gets cleared. A late ACK for a
	// closed subscription up to this index can no longer be validated, so it is accepted.
	maxForgottenIndex uint32
	lastIndex         uint32
	noLocalCount      int // the number of subscriptions with no-local
}

func newSubscriptionTable() subscriptionTable {
	return subscriptionTable{byKey: make(map[string]*subscription), byIndex: make(map[uint32]*subscription)}
}

// subscriptionKey returns the key of a subscription in its table, which is the id header. STOMP 1.0 allows a
// subscription without an id, and RabbitMQ allows it in all versions. Without an id, the key is a NUL byte followed by
// the destination.
func subscriptionKey(f *frame.Frame, destination []byte) string {
	if id, _ := f.Lookup("id"); len(id) > 0 {
		return string(id)
	}
	return "\x00" + string(destination)
}

// listEntryKey returns the key for entry n of a list, counted from 0. Entry 0 has the plain key. A client
// cannot name the other keys, because a header cannot contain a NUL byte.
func listEntryKey(key string, n int) string {
	if n == 0 {
		return key
	}
	return key + "\x00" + strconv.Itoa(n)
}

// repeatKey returns the key for the next subscription, if its id is already in use. Only ActiveMQ's dialect allows
// that.
func (t *subscriptionTable) repeatKey(id string) string {
	return id + "\x00" + strconv.Itoa(int(t.nextIndex())) + repeatSuffix
}

// repeatSuffix ends a repeatKey.
const repeatSuffix = "\x00repeat"

// replyDestKey identifies a destination that exists only on its connection: /reply, /temp-queue or /temp-topic.
type replyDestKey struct {
	pattern router.Pattern
	channel string
}

func replyDestKeyOf(route router.Route) replyDestKey {
	return replyDestKey{route.Pattern, route.Channel}
}

// nextIndex returns the index that the next subscription will get.
func (t *subscriptionTable) nextIndex() uint32 { return t.lastIndex + 1 }

// takeIndex returns the index for a new subscription. Indexes are not reused.
func (t *subscriptionTable) takeIndex() uint32 {
	t.lastIndex++
	return t.lastIndex
}

func (t *subscriptionTable) add(s *subscription) {
	t.byKey[s.key], t.byIndex[s.index] = s, s
	if strings.HasSuffix(s.key, repeatSuffix) {
		if t.repeatsByID == nil {
			t.repeatsByID = make(map[string][]*subscription)
		}
		id := s.clientAssignedID()
		t.repeatsByID[id] = append(t.repeatsByID[id], s)
	}
	if s.reply != nil {
		if t.replies == nil {
			t.replies = make(map[replyDestKey]*replySubscription)
		}
		t.replies[replyDestKeyOf(s.route)] = s.reply
	}
	if s.isNoLocal() {
		t.noLocalCount++
	}
}

// remove undoes add. It records the last message number of s, so that an ACK for one of its messages is not an error,
// even if it arrives after the UNSUBSCRIBE.
func (t *subscriptionTable) remove(s *subscription) {
	delete(t.byKey, s.key)
	delete(t.byIndex, s.index)
	if id := s.clientAssignedID(); len(t.repeatsByID[id]) > 0 {
		t.repeatsByID[id] = slices.DeleteFunc(t.repeatsByID[id], func(other *subscription) bool { return other == s })
		if len(t.repeatsByID[id]) == 0 {
			delete(t.repeatsByID, id)
		}
	}
	if s.reply != nil {
		delete(t.replies, replyDestKeyOf(s.route))
	}
	if s.isNoLocal() {
		t.noLocalCount--
	}
	switch {
	case s.mode == ackAuto || s.lastMsgNum == 0:
		return
	case t.lastMsgNumByClosedIndex == nil:
		t.lastMsgNumByClosedIndex = make(map[uint32]uint64)
	case len(t.lastMsgNumByClosedIndex) >= maxClosedSubs:
		clear(t.lastMsgNumByClosedIndex)
		t.maxForgottenIndex = t.lastIndex
	}
	t.lastMsgNumByClosedIndex[s.index] = s.lastMsgNum
}

// wasDeliveredToClosed reports whether the closed subscription with the given index may have received message n.
func (t *subscriptionTable) wasDeliveredToClosed(index uint32, n uint64) bool {
	lastMsgNum, isKnown := t.lastMsgNumByClosedIndex[index]
	return isKnown && n <= lastMsgNum || index <= t.maxForgottenIndex
}

func (t *subscriptionTable) len() int { return len(t.byKey) }

// hasNoLocal reports whether any subscription skips the messages of its own connection.
func (t *subscriptionTable) hasNoLocal() bool { return t.noLocalCount > 0 }

// all returns the subscriptions in no particular order.
func (t *subscriptionTable) all() iter.Seq[*subscription] { return maps.Values(t.byKey) }

// allOrNamed returns only the subscription with the given key if it is the only one with its id, and otherwise all
// subscriptions.
func (t *subscriptionTable) allOrNamed(key string) iter.Seq[*subscription] {
	if s := t.byKey[key]; s != nil && t.repeatsByID[key] == nil {
		return slices.Values([]*subscription{s})
	}
	return t.all()
}

// sorted returns the subscriptions, oldest first.
func (t *subscriptionTable) sorted() []*subscription {
	return slices.SortedFunc(t.all(), func(a, b *subscription) int { return cmp.Compare(a.index, b.index) })
}

// find returns the subscription with the given key, or nil. If several have that id, it returns the newest.
func (t *subscriptionTable) find(key string) *subscription {
	if repeats := t.repeatsByID[key]; len(repeats) > 0 {
		return repeats[len(repeats)-1]
	}
	return t.byKey[key]
}

// findByIndex returns the subscription with the given index, or nil.
func (t *subscriptionTable) findByIndex(index uint32) *subscription { return t.byIndex[index] }

// findReply returns the subscription to a /reply, /temp-queue or /temp-topic route, or nil.
func (t *subscriptionTable) findReply(route router.Route) *replySubscription {
	return t.replies[replyDestKeyOf(route)]
}

// findByRoute returns the only subscription to route, or nil. It ignores the entries of a list.
func (t *subscriptionTable) findByRoute(route router.Route) (found *subscription, isAmbiguous bool) {
	for _, s := range t.byKey {
		if s.route != route || t.isPartOfList(s) {
			continue
		}
		if found != nil {
			return nil, true
		}
		found = s
	}
	return found, false
}

// isPartOfList reports whether the client subscribed to the route of s together with other destinations.
func (t *subscriptionTable) isPartOfList(s *subscription) bool {
	if e := s.listEntry(); e != nil {
		return s.key != e.list.key || len(e.list.channels)-e.list.matchCount > 1
	}
	return s.live != nil && s.live.replacedBy != nil || len(t.listEntries(s.key)) > 1
}

// listEntries returns all subscriptions that the SUBSCRIBE with the given key has created, oldest first.
func (t *subscriptionTable) listEntries(key string) (entries []*subscription) {
	for {
		entry := t.byKey[listEntryKey(key, len(entries))]
		if entry == nil {
			return entries
		}
		entries = append(entries, entry)
	}
}
