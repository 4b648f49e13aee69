package quota

import (
	"sync"

	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
)

// Subscribers counts a node's subscriptions by destination, for limits.subscribers. It is safe for concurrent use. The
// zero value is ready.
type Subscribers struct {
	mu     sync.Mutex
	counts map[countKey]int // guarded by mu; has no zero entries
}

// Subscriber describes one subscription.
type Subscriber struct {
	// Route is the parsed destination.
	Route *router.Route
	// UserName is the name of the client's user.
	UserName string
	// Owner is the user whose share applies (see package share), or empty.
	Owner string
}

// countKey identifies a destination regardless of its spelling. Below /user/, each user has separate destinations. If
// owner is not empty, the key stands for that owner's subscriptions only.
type countKey struct {
	pattern                      router.Pattern
	channel, filter, user, owner string
}

// keys returns the key for all subscribers of the destination. If a share applies, the owner's key follows.
func (s Subscriber) keys() []countKey {
	key := countKey{pattern: s.Route.Pattern, channel: s.Route.Channel, filter: s.Route.Filter}
	if key.pattern == router.User {
		key.user = s.UserName
	}
	if key.pattern == router.User || s.Owner == "" {
		return []countKey{key}
	}
	ownerKey := key
	ownerKey.owner = s.Owner
	return []countKey{key, ownerKey}
}

// Acquire counts a subscription. It fails if the destination already has limit subscriptions, or if the owner already
// has the fraction userShare of that limit. The error is meant for the client and names destination. limit must be
// positive.
func (s *Subscribers) Acquire(subscriber Subscriber, destination string, limit int, userShare float64) error {
	keys, maxPerOwner := subscriber.keys(), share.Limit(subscriber.Owner, limit, userShare)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.counts[keys[0]] >= limit:
		return clienterr.Newf("too many subscribers to %s, limits.subscribers is %d", clienterr.Sanitize(destination), limit)
	case len(keys) > 1 && maxPerOwner > 0 && s.counts[keys[1]] >= maxPerOwner:
		return clienterr.Newf("this user has too many subscriptions to %s, limits.user_share allows %d of limits.subscribers",
			clienterr.Sanitize(destination), maxPerOwner)
	case s.counts == nil:
		s.counts = make(map[countKey]int)
	}
	for _, key := range keys {
		s.counts[key]++
	}
	return nil
}

// Release undoes a successful call of Acquire.
func (s *Subscribers) Release(subscriber Subscriber) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range subscriber.keys() {
		if s.counts[key]--; s.counts[key] == 0 {
			delete(s.counts, key)
		}
	}
}
