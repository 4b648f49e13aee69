package headers

import (
	"strings"
	"sync"
	"sync/atomic"
)

const (
	// sessionIDMarker is what Spring puts between the name of a user destination and the session ID.
	sessionIDMarker = "-user"
	// manySessionNames is the number of names that triggers the warning compat.ManySessionNames. The number also
	// appears in that rule's condition.
	manySessionNames = 50
)

// SessionNames counts the queue names of the form <name>-user<session id>, as Spring creates them for each session. It
// holds at most 50 names. The zero value is ready to use, and it is safe for concurrent use.
type SessionNames struct {
	isFull atomic.Bool // names has reached manySessionNames

	mu    sync.Mutex
	names map[string]bool // guarded by mu
}

// Add counts channel, the name of an ordinary queue, if it has the form <name>-user<session id>. For such a name,
// prefix is the part before the session ID, and areMany reports whether the number of different names has reached 50 or
// half of maxQueues. maxQueues is the number of queues that the client may create, or 0 for no limit.
//
// Add takes no lock and does not allocate for a name of another form, or once it holds 50 names.
func (s *SessionNames) Add(channel string, maxQueues int) (prefix string, areMany bool) {
	lastToken := channel[strings.LastIndexByte(channel, '.')+1:]
	_, sessionID, _ := strings.Cut(lastToken, sessionIDMarker)
	if sessionID == "" {
		return "", false
	}
	prefix = strings.TrimSuffix(channel, sessionID)
	if s.isFull.Load() {
		return prefix, true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.names == nil {
		s.names = map[string]bool{}
	}
	if len(s.names) < manySessionNames {
		s.names[channel] = true
	}
	s.isFull.Store(len(s.names) == manySessionNames)
	return prefix, s.isFull.Load() || maxQueues > 0 && 2*len(s.names) >= maxQueues
}
