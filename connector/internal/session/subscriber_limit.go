package session

import (
	"sync"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/traffic"
	"github.com/natstomp/natstomp/router"
)

// audience names a destination, however it is spelled. Each user has his own below /user/.
type audience struct {
	pattern               router.Pattern
	channel, filter, user string
}

// subscribers counts the subscriptions of this node's clients for limits.subscribers. The zero value has none.
type subscribers struct {
	mu sync.Mutex
	of map[audience]int // guarded by mu; without those that have none
}

func (s *subscription) audience() audience {
	a := audience{pattern: s.route.Pattern, channel: s.route.Channel, filter: s.route.Filter}
	if a.pattern == router.User {
		a.user = s.conn.identity
	}
	return a
}

// count makes the subscription one of those that its destination may have. It is for the reader.
func (s *subscription) count() error {
	most := s.conn.env.Limits.Subscribers
	if most == 0 || s.conn.via == traffic.Local || s.route.Pattern.IsPrivate() {
		return nil
	}
	all, a := &s.conn.env.subscribers, s.audience()
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.of[a] >= most {
		return clienterr.Newf("too many subscribers of %s, limits.subscribers is %d", clienterr.Sanitize(s.asked), most)
	}
	if all.of == nil {
		all.of = make(map[audience]int)
	}
	all.of[a]++
	s.counted = true
	return nil
}

// uncount undoes count, once.
func (s *subscription) uncount() {
	if !s.counted {
		return
	}
	s.counted = false
	all, a := &s.conn.env.subscribers, s.audience()
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.of[a]--; all.of[a] == 0 {
		delete(all.of, a)
	}
}
