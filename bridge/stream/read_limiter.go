package stream

import (
	"runtime"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/share"
)

// This file lets the readers of large backlogs take turns, so that they do not delay live messages.

const (
	// Subscriptions that read a large backlog take turns, and backlogTurnTimeout is the maximum length of one turn. The
	// next reader is then admitted even if the current one has not finished, because it may be waiting for messages
	// that never arrive.
	backlogTurnTimeout = 100 * time.Millisecond
	// Subscriptions that read a large backlog take turns, and maxDelayBetweenBacklogTurns is the longest pause between
	// two turns. The pause leaves processor time for live messages.
	maxDelayBetweenBacklogTurns = 10 * time.Millisecond
	// minExternalBacklogReaders is the minimum number of readers that may read a backlog concurrently from an external
	// server. Such readers spend most of their time waiting for the network.
	minExternalBacklogReaders = 4
)

// readLimiter is a semaphore that limits how many subscriptions read a large backlog at the same time. Examples
// are replaying history, browsing a queue and skipping a long run of messages. Without a limit, these readers would
// occupy all processors and delay live messages.
type readLimiter chan struct{}

// newReadLimiter returns a limiter that allows one reader for every two processors.
func newReadLimiter(isExternalServer bool) readLimiter {
	maxReaders := max(1, runtime.GOMAXPROCS(0)/2)
	if isExternalServer {
		maxReaders = max(maxReaders, minExternalBacklogReaders)
	}
	return make(readLimiter, maxReaders)
}

// awaitTurn blocks until it is the caller's turn to read from a large backlog. The caller must call endTurn once when
// it has read a page. awaitTurn returns nil if stop is closed first. Turns rotate among accounts, and account may be
// nil.
//
// To leave time for live messages, the next reader starts only after a pause. The pause is as long as the previous
// turn, up to maxDelayBetweenBacklogTurns.
func (l readLimiter) awaitTurn(account *share.Account, stop <-chan struct{}) (endTurn func()) {
	if !account.Acquire(l, stop) {
		return nil
	}
	start, releaseSemaphore := time.Now(), sync.OnceFunc(func() { <-l })
	timeoutTimer := time.AfterFunc(backlogTurnTimeout, releaseSemaphore)
	return func() {
		timeoutTimer.Stop()
		time.AfterFunc(min(time.Since(start), maxDelayBetweenBacklogTurns), releaseSemaphore)
	}
}
