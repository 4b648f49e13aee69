package session

import (
	"sync"

	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
)

// subscriberCounts counts a node's subscriptions by destination, for limits.subscribers. It is safe for concurrent use.
// The zero value is ready.
type subscriberCounts struct {
	mu     sync.Mutex
	counts map[subscriberKey]int // guarded by mu; has no zero entries
}

// subscriber describes one subscription.
type subscriber struct {
	// route is the parsed destination.
	route *router.Route
	// userName is the name of the client's user.
	userName string
	// owner is the user whose share applies (see package share), or empty.
	owner string
}

// subscriberKey identifies a destination regardless of its spelling. Below /user/, each user has separate destinations.
// If owner is not empty, the key stands for that owner's subscriptions only.
type subscriberKey struct {
	pattern                      router.Pattern
	channel, filter, user, owner string
}

// keys returns the key for all subscribers of the destination. If a share applies, the owner's key follows.
func (s subscriber) keys() []subscriberKey {
	key := subscriberKey{pattern: s.route.Pattern, channel: s.route.Channel, filter: s.route.Filter}
	if key.pattern == router.User {
		key.user = s.userName
	}
	if key.pattern == router.User || s.owner == "" {
		return []subscriberKey{key}
	}
	ownerKey := key
	ownerKey.owner = s.owner
	return []subscriberKey{key, ownerKey}
}

// acquire counts a subscription. It fails if the destination already has limit subscriptions, or if the owner already
// has the fraction userShare of that limit. The error is meant for the client and names destination. limit must be
// positive.
func (s *subscriberCounts) acquire(sub subscriber, destination string, limit int, userShare float64) error {
	keys, maxPerOwner := sub.keys(), share.Limit(sub.owner, limit, userShare)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.counts[keys[0]] >= limit:
		return clienterr.Newf("too many subscribers to %s, limits.subscribers is %d", clienterr.Sanitize(destination), limit)
	case len(keys) > 1 && maxPerOwner > 0 && s.counts[keys[1]] >= maxPerOwner:
		return clienterr.Newf("this user has too many subscriptions to %s, limits.user_share allows %d of limits.subscribers",
			clienterr.Sanitize(destination), maxPerOwner)
	case s.counts == nil:
		s.counts = make(map[subscriberKey]int)
	}
	for _, key := range keys {
		s.counts[key]++
	}
	return nil
}

// release undoes a successful call of acquire.
func (s *subscriberCounts) release(sub subscriber) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, key := range sub.keys() {
		if s.counts[key]--; s.counts[key] == 0 {
			delete(s.counts, key)
		}
	}
}
