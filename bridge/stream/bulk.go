package stream

import (
	"runtime"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/fairqueue"
)

const (
	// MaxPageMessages is the number of messages in a page. A subscription that works through a large backlog reads one
	// page at a time, and then lets other such subscriptions take a turn. See Client.AwaitBacklogTurn.
	MaxPageMessages = 64
	// MaxPageBytes is the most bytes that a reader of a backlog may read before it lets other readers take a turn.
	MaxPageBytes = 256 << 10
	// maxPageMessagesWhileSkipping is how many messages a subscription may request at a time while it is skipping a
	// long run of messages, for example because they do not match its selector. It is used instead of MaxPageMessages.
	maxPageMessagesWhileSkipping = 512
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

// backlogReadLimiter is a semaphore that limits how many subscriptions read a large backlog at the same time. Examples
// are replaying history, browsing a queue and skipping a long run of messages. Without a limit, these readers would
// occupy all processors and delay live messages.
type backlogReadLimiter chan struct{}

// newBacklogReadLimiter returns a limiter that allows one reader for every two processors.
func newBacklogReadLimiter(isExternalServer bool) backlogReadLimiter {
	maxReaders := max(1, runtime.GOMAXPROCS(0)/2)
	if isExternalServer {
		maxReaders = max(maxReaders, minExternalBacklogReaders)
	}
	return make(backlogReadLimiter, maxReaders)
}

// AwaitBacklogTurn blocks until it is the caller's turn to read from a large backlog. A turn allows at most
// MaxPageMessages messages and MaxPageBytes bytes. The caller must call endTurn once when it has read them.
// AwaitBacklogTurn returns nil if stop is closed first. Turns rotate among accounts, and account may be nil.
//
// To leave time for live messages, the next reader starts only after a pause. The pause is as long as the previous
// turn, up to maxDelayBetweenBacklogTurns.
func (b backlogReadLimiter) AwaitBacklogTurn(account *fairqueue.Account, stop <-chan struct{}) (endTurn func()) {
	if !account.Acquire(b, stop) {
		return nil
	}
	start, releaseSemaphore := time.Now(), sync.OnceFunc(func() { <-b })
	timeoutTimer := time.AfterFunc(backlogTurnTimeout, releaseSemaphore)
	return func() {
		timeoutTimer.Stop()
		time.AfterFunc(min(time.Since(start), maxDelayBetweenBacklogTurns), releaseSemaphore)
	}
}

// limitPullToBacklogPage returns how many messages and bytes the pull loop may request while it reads a large backlog.
// Readers of backlogs take turns, so that they do not delay live messages.
//
// If it is this pull loop's turn, limitPullToBacklogPage returns messageCredit and byteCredit, capped at maxMessages
// and MaxPageBytes. Otherwise it asks for a turn in the background and returns zero. A turn ends when the requested
// messages have arrived.
func (p *pullLoop) limitPullToBacklogPage(account *fairqueue.Account, maxMessages, messageCredit, byteCredit int) (int, int) {
	switch {
	case messageCredit <= 0 || byteCredit <= 0:
		p.releaseBacklogTurn()
	case p.endBacklogTurn != nil:
		p.backlogPageRequested = true
		return min(messageCredit, maxMessages), min(byteCredit, MaxPageBytes)
	case !p.backlogTurnRequested:
		p.backlogTurnRequested = p.client.StartGoroutine(func() {
			if endTurn := p.client.AwaitBacklogTurn(account, p.stop); endTurn != nil {
				select {
				case p.grantedBacklogTurns <- endTurn:
				case <-p.done:
					endTurn()
				}
			}
		})
	}
	return 0, 0
}

// releaseBacklogTurn gives up the pull loop's permission to read a page of a backlog, so that the next reader can
// start. It does nothing if the pull loop does not have that permission.
func (p *pullLoop) releaseBacklogTurn() {
	if p.endBacklogTurn != nil {
		p.endBacklogTurn()
		p.endBacklogTurn, p.backlogPageRequested, p.backlogTurnRequested = nil, false, false
	}
}
