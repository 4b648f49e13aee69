package session

import (
	"math"
	"sync/atomic"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/backend"
)

// creditAccount counts the unacked and replayed messages of a connection against its limits. It also knows the
// subscriptions that fetch from JetStream, which share these limits. Conn.mu guards it, except for pullCount.
type creditAccount struct {
	limits        *config.Limits
	subs          map[*storedSubscription]struct{} // the open subscriptions that fetch from JetStream
	unackedCount  int                              // the number of deliveries that still need an ack to JetStream
	unackedBytes  int                              // the total size of those deliveries
	replayedBytes int64                            // the total size of the messages that count against limits.replay_bytes
	pullCount     atomic.Int32                     // the number of pulls that have not been stopped
	isBlocked     bool                             // a subscription could not fetch because of the connection's limits
}

func newCreditAccount(limits *config.Limits) creditAccount {
	return creditAccount{limits: limits, subs: make(map[*storedSubscription]struct{})}
}

// attach gives s a share of the credit. The subscription decrements pullCount when it has stopped its pull.
func (a *creditAccount) attach(s *storedSubscription) {
	a.subs[s] = struct{}{}
	a.pullCount.Add(1)
}

// detach leaves the share of s to the other subscriptions.
func (a *creditAccount) detach(s *storedSubscription) { delete(a.subs, s) }

// hasPulls reports whether the connection fetches from JetStream. It needs no lock.
func (a *creditAccount) hasPulls() bool { return a.pullCount.Load() > 0 }

// shareCount returns the number of equal parts into which the credit is divided.
func (a *creditAccount) shareCount() int { return max(len(a.subs), 1) }

func (a *creditAccount) addUnacked(size int) {
	a.unackedCount++
	a.unackedBytes += size
}

func (a *creditAccount) removeUnacked(size int) {
	a.unackedCount--
	a.unackedBytes -= size
}

// hasUnackedRoom reports whether a queue message of size bytes fits within limits.unacked and limits.unacked_bytes.
func (a *creditAccount) hasUnackedRoom(size int) bool {
	if a.limits.Unacked > 0 && a.unackedCount >= a.limits.Unacked {
		return false
	}
	return a.limits.UnackedBytes == 0 || a.unackedBytes+size <= int(a.limits.UnackedBytes)
}

// unackedRoom returns one subscription's share of the room under limits.unacked, which is at least 1, and all the room
// under limits.unacked_bytes. A result is math.MaxInt if there is no such limit.
func (a *creditAccount) unackedRoom() (messages, bytes int) {
	messages, bytes = math.MaxInt, math.MaxInt
	if a.limits.Unacked > 0 {
		messages = max((a.limits.Unacked-a.unackedCount)/a.shareCount(), 1)
	}
	if a.limits.UnackedBytes > 0 {
		bytes = int(a.limits.UnackedBytes) - a.unackedBytes
	}
	return messages, bytes
}

// addReplayed counts a replayed message of size bytes, and reports whether it fits within limits.replay_bytes.
func (a *creditAccount) addReplayed(size int) bool {
	a.replayedBytes += int64(size)
	return a.limits.ReplayBytes <= 0 || a.replayedBytes <= int64(a.limits.ReplayBytes)
}

// markBlocked records that a subscription waits for room, which any other subscription may make.
func (a *creditAccount) markBlocked() { a.isBlocked = true }

// takeBlocked reports whether markBlocked has been called since the previous call of takeBlocked.
func (a *creditAccount) takeBlocked() (wasBlocked bool) {
	wasBlocked, a.isBlocked = a.isBlocked, false
	return wasBlocked
}

// wakePulls tells the subscriptions to try fetching from JetStream again. It skips except, which may be nil.
func (a *creditAccount) wakePulls(except *storedSubscription) {
	for s := range a.subs {
		if s != except {
			s.pull.Wake()
		}
	}
}

// wakePullsAfterWrite is like wakePulls, but skips the entries of a queueList unless a subscription is blocked. There
// can be hundreds of them, and their sharedPrefetch wakes those whose turn it is.
func (a *creditAccount) wakePullsAfterWrite() {
	wasBlocked := a.takeBlocked()
	for s := range a.subs {
		if wasBlocked || s.listEntry() == nil {
			s.pull.Wake()
		}
	}
}

// attachPull records p as the source of the subscription's messages.
func (c *Conn) attachPull(s *storedSubscription, p backend.Pull) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.pull = p
	c.credit.attach(s)
}

// Pulls returns the backend.Pull of each subscription of the connection that fetches messages from JetStream.
func (c *Conn) Pulls() []backend.Pull {
	c.mu.Lock()
	defer c.mu.Unlock()
	pulls := make([]backend.Pull, 0, len(c.credit.subs))
	for s := range c.credit.subs {
		pulls = append(pulls, s.pull)
	}
	return pulls
}
