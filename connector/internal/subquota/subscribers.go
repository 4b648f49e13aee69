package subquota

import (
	"sync"

	"github.com/natstomp/natstomp/router"
)

// Subscribers counts a node's subscriptions by destination, for limits.subscribers. It is safe for concurrent use. The
// zero value is ready.
type Subscribers struct {
	mu            sync.Mutex
	byDestination map[destinationKey]int // guarded by mu; has no zero entries
}

// destinationKey identifies a destination regardless of its spelling. Below /user/, each user has separate
// destinations.
type destinationKey struct {
	pattern               router.Pattern
	channel, filter, user string
}

func keyOf(route *router.Route, userName string) destinationKey {
	key := destinationKey{pattern: route.Pattern, channel: route.Channel, filter: route.Filter}
	if key.pattern == router.User {
		key.user = userName
	}
	return key
}

// Acquire counts a subscription of userName to route. It returns false if the destination already has limit
// subscriptions.
func (s *Subscribers) Acquire(route *router.Route, userName string, limit int) bool {
	key := keyOf(route, userName)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byDestination[key] >= limit {
		return false
	}
	if s.byDestination == nil {
		s.byDestination = make(map[destinationKey]int)
	}
	s.byDestination[key]++
	return true
}

// Release undoes a successful call of Acquire.
func (s *Subscribers) Release(route *router.Route, userName string) {
	key := keyOf(route, userName)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byDestination[key]--; s.byDestination[key] == 0 {
		delete(s.byDestination, key)
	}
}
