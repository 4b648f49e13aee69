package memlimit

import (
	"runtime"
	"strings"
	"sync"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
)

// Estimates of memory use in bytes, measured with the embedded NATS server.
const (
	// subscriptionBaseBytes is the memory of any subscription, without its id, destination and selector.
	subscriptionBaseBytes = 1536
	// natsSubscriptionBytes is the memory of a core NATS subscription, including its goroutine.
	natsSubscriptionBytes = 8 << 10
	// pullBytes is the memory of a loop that pulls from JetStream.
	pullBytes = 16 << 10
	// sessionQueueBytes is the memory of a session queue that has a subscriber.
	sessionQueueBytes = 3 << 10
	// consumerBytes is the memory of a JetStream consumer. Subscribers of a queue share the queue's consumer.
	consumerBytes = 48 << 10
	// textCopies is how many copies of its id and destination a subscription keeps, in various encodings.
	textCopies = 4
)

// MaxSelectorPullBytes is the most bytes that a subscription with a selector may fetch from JetStream at a time. The
// messages can wait for the selector for a long time, so they count as memory of the subscription.
const MaxSelectorPullBytes = 64 << 10

// errSubscriptionMemory means that all subscriptions together exceed their part of memory_limit. It is sent to clients
// of the user whose subscriptions use the most memory.
var errSubscriptionMemory = clienterr.New("memory_limit",
	"the server is low on memory (memory_limit), and the subscriptions of this user use too much")

// Usage describes the memory of one subscription.
type Usage struct {
	bytes         int // includes selectorBytes
	selectorBytes int
	// sharedSubject is the subject of a NATS subscription that all subscribers of a topic share, or empty. That
	// subscription takes sharedBytes, which count only once towards the total.
	sharedSubject    string
	sharedBytes      int
	natsSubscription natsSubscription // zero unless this is a subscription to the live messages of a topic
}

// Subscription holds the properties of a subscription that determine its memory use.
type Subscription struct {
	// Route is the parsed destination.
	Route *router.Route
	// TextBytes is the length of the id, the destination and any other text that the subscription keeps.
	TextBytes int
	// SelectorBytes is the memory of the parsed selector.
	SelectorBytes int
	// IsStored is true for a replay of a topic, a durable subscription to it, or a queue browser.
	IsStored bool
	// Group is the x-group header of a topic subscription, or empty.
	Group string
}

// Estimate returns the memory use of s.
func Estimate(s Subscription) Usage {
	u := Usage{bytes: subscriptionBaseBytes + textCopies*s.TextBytes + s.SelectorBytes, selectorBytes: s.SelectorBytes}
	natsBytes := natsSubscriptionBytes
	if strings.HasSuffix(s.Route.Subject, ".>") {
		natsBytes *= 2 // The parent topic has a subscription of its own.
	}
	switch p := s.Route.Pattern; {
	case s.Route.IsSessionQueue && !s.IsStored:
		u.bytes += sessionQueueBytes
	case p == router.Queues:
		u.bytes += pullBytes
	case p == router.Store, p == router.Events && s.IsStored:
		u.bytes += pullBytes + consumerBytes
	case p == router.Commands, p == router.Queries, p == router.Events && s.Group != "":
		u.bytes += natsBytes
	case p == router.Events:
		u.sharedSubject, u.sharedBytes = s.Route.Subject, natsBytes
	}
	if s.SelectorBytes > 0 && (s.IsStored || s.Route.Pattern == router.Store) {
		u.bytes += MaxSelectorPullBytes
	}
	if s.Route.Pattern == router.Events && !s.IsStored {
		u.natsSubscription = natsSubscription{s.Route.Subject, s.Group}
	}
	return u
}

// Ledger records the memory of the subscriptions of a server by user. It is safe for concurrent use.
type Ledger struct {
	maxBytes int

	mu                    sync.Mutex
	totalBytes            int
	users                 map[*user]struct{} // the users that have an open Account
	usersByName           map[string]*user
	accountCountBySubject map[string]int // how many accounts subscribe to each Usage.sharedSubject
}

// user holds the accounts of one user, or the single account of an anonymous connection. Ledger.mu guards it.
type user struct {
	name     string
	bytes    int
	accounts map[*Account]struct{}
}

// NewLedger returns a Ledger that allows maxBytes for all subscriptions together.
func NewLedger(maxBytes int) *Ledger {
	return &Ledger{
		maxBytes: maxBytes, users: make(map[*user]struct{}), usersByName: make(map[string]*user),
		accountCountBySubject: make(map[string]int),
	}
}

// Account records the subscriptions of one connection. Only the connection's reader goroutine may call its methods. The
// zero value allows subscriptions without a selector.
type Account struct {
	ledger           *Ledger
	evict            func(error)
	maxSelectorBytes int
	selectorBytes    int

	overlaps          *Overlaps // nil unless LimitOverlaps has set a limit
	owner             string
	natsSubscriptions map[natsSubscription]int // the number of subscriptions that use each; has no zero entries

	// Guarded by Ledger.mu.
	user     *user // nil once the account is closed or evicted
	bytes    int   // includes the full size of shared NATS subscriptions
	ownBytes int   // excludes shared NATS subscriptions
	shared   map[string]sharedUse
}

// sharedUse is an account's use of one shared NATS subscription.
type sharedUse struct{ subscriptionCount, bytes int }

// Open prepares the account of a connection of userName, which is empty for an anonymous client. The caller must call
// Close. If l is nil, only maxSelectorBytes applies.
//
// The Ledger calls evict to close the connection when others need its memory. It holds no lock during the call. evict
// must not block.
func (a *Account) Open(l *Ledger, userName string, maxSelectorBytes int, evict func(error)) {
	a.ledger, a.maxSelectorBytes, a.evict = l, maxSelectorBytes, evict
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if a.user = l.usersByName[userName]; a.user == nil {
		a.user = &user{name: userName, accounts: make(map[*Account]struct{})}
		l.users[a.user] = struct{}{}
		if userName != "" {
			l.usersByName[userName] = a.user
		}
	}
	a.user.accounts[a] = struct{}{}
}

// Add records a new subscription. If all subscriptions together then exceed the limit, Add finds the user with the
// largest total. If this account belongs to that user, Add returns errSubscriptionMemory. Otherwise it evicts that
// user's largest connections. After errSubscriptionMemory, the caller must close the connection. Any other error leaves
// the account unchanged.
func (a *Account) Add(u Usage) error {
	if a.selectorBytes+u.selectorBytes > a.maxSelectorBytes {
		return clienterr.Newf("the selectors of this connection use too much memory, limits.selector_bytes is %d", a.maxSelectorBytes)
	}
	if err := a.addNATSSubscription(u.natsSubscription); err != nil {
		return err
	}
	a.selectorBytes += u.selectorBytes
	l := a.ledger
	if l == nil {
		return nil
	}
	var evicted []*Account
	l.mu.Lock()
	a.record(u, 1)
	for l.totalBytes > l.maxBytes && a.user != nil {
		if largestUser := l.largestUser(); largestUser.bytes > a.user.bytes {
			evicted = append(evicted, largestUser.closeLargestAccount())
		} else {
			a.closeLocked()
		}
	}
	isRefused, isHalfFull := a.user == nil, l.totalBytes > l.maxBytes/2
	l.mu.Unlock()
	for _, other := range evicted {
		other.evict(errSubscriptionMemory)
	}
	if isRefused {
		return errSubscriptionMemory
	}
	if isHalfFull {
		// An evicted connection stops counting at once, but its goroutines must run to free the memory. Hundreds of
		// readers that each subscribe for a whole time slice would delay them by seconds.
		runtime.Gosched()
	}
	return nil
}

// Remove undoes Add.
func (a *Account) Remove(u Usage) {
	a.selectorBytes -= u.selectorBytes
	a.removeNATSSubscription(u.natsSubscription)
	if l := a.ledger; l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		a.record(u, -1)
	}
}

// record adds a subscription if sign is 1, and removes it if sign is -1. The caller holds Ledger.mu.
func (a *Account) record(u Usage, sign int) {
	if a.user == nil {
		return
	}
	delta := sign * u.bytes
	a.ownBytes += delta
	a.ledger.totalBytes += delta
	if u.sharedSubject != "" {
		oldCount := a.shared[u.sharedSubject].subscriptionCount
		if oldCount == 0 || oldCount+sign == 0 {
			delta += sign * u.sharedBytes
			a.ledger.recordShared(u.sharedSubject, u.sharedBytes, sign)
		}
		if a.shared == nil {
			a.shared = make(map[string]sharedUse)
		}
		if a.shared[u.sharedSubject] = (sharedUse{oldCount + sign, u.sharedBytes}); oldCount+sign == 0 {
			delete(a.shared, u.sharedSubject)
		}
	}
	a.bytes += delta
	a.user.bytes += delta
}

// recordShared adds an account to a shared NATS subscription if sign is 1, and removes one if sign is -1. The caller
// holds l.mu.
func (l *Ledger) recordShared(subject string, bytes, sign int) {
	oldCount := l.accountCountBySubject[subject]
	if oldCount == 0 || oldCount+sign == 0 {
		l.totalBytes += sign * bytes
	}
	if l.accountCountBySubject[subject] += sign; oldCount+sign == 0 {
		delete(l.accountCountBySubject, subject)
	}
}

// Close removes all subscriptions of the account.
func (a *Account) Close() {
	for sub := range a.natsSubscriptions {
		a.overlaps.release(a.owner, sub)
	}
	a.natsSubscriptions = nil
	if l := a.ledger; l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		a.closeLocked()
	}
}

func (a *Account) closeLocked() {
	l, u := a.ledger, a.user
	if u == nil {
		return
	}
	l.totalBytes -= a.ownBytes
	for subject, use := range a.shared {
		l.recordShared(subject, use.bytes, -1)
	}
	u.bytes -= a.bytes
	a.user, a.shared = nil, nil
	if delete(u.accounts, a); len(u.accounts) == 0 {
		delete(l.users, u)
		delete(l.usersByName, u.name)
	}
}

// largestUser returns the user whose subscriptions use the most memory, or nil if there is none. The caller holds l.mu.
func (l *Ledger) largestUser() (largest *user) {
	for u := range l.users {
		if largest == nil || u.bytes > largest.bytes {
			largest = u
		}
	}
	return largest
}

// closeLargestAccount closes and returns the user's largest account. The caller holds Ledger.mu, and evicts the
// connection after it has released that lock.
func (u *user) closeLargestAccount() (largest *Account) {
	for a := range u.accounts {
		if largest == nil || a.bytes > largest.bytes {
			largest = a
		}
	}
	largest.closeLocked()
	return largest
}

// Shed frees about targetBytes by evicting the largest connections of the users with the largest subscriptions. It
// spares users whose subscriptions use less than minUserBytes, and returns the number of bytes freed.
func (l *Ledger) Shed(targetBytes, minUserBytes int) (freedBytes int) {
	var evicted []*Account
	l.mu.Lock()
	oldTotalBytes := l.totalBytes
	for ; freedBytes < targetBytes; freedBytes = oldTotalBytes - l.totalBytes {
		u := l.largestUser()
		if u == nil || u.bytes < minUserBytes {
			break
		}
		evicted = append(evicted, u.closeLargestAccount())
	}
	l.mu.Unlock()
	for _, a := range evicted {
		a.evict(errSubscriptionMemory)
	}
	return freedBytes
}
