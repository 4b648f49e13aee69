package stream

import (
	"runtime"
	"sync"
	"time"
)

const (
	// MaxPageMessages is the number of messages in a page. A subscription that works through a large backlog reads one
	// page at a time, and then lets other such subscriptions take a turn. See Client.AwaitTurn.
	MaxPageMessages = 64
	// MaxPageBytes is the most bytes that a reader of a backlog may read before it lets other readers take a turn.
	MaxPageBytes = 256 << 10
	// maxSkipPageMessages is how many messages a subscription may request at a time while it is skipping a long run of
	// messages, for example because they do not match its selector. It is used instead of MaxPageMessages.
	maxSkipPageMessages = 512
	// Subscriptions that read a large backlog take turns, and turnTimeout is the maximum length of one turn. The next
	// reader is then admitted even if the current one has not finished, because it may be waiting for messages that
	// never arrive.
	turnTimeout = time.Second
	// Subscriptions that read a large backlog take turns, and maxTurnDelay is the longest pause between two turns. The
	// pause leaves processor time for live messages.
	maxTurnDelay = 10 * time.Millisecond
	// minExternalBulkReaders is the minimum number of readers that may read a backlog concurrently from an external
	// server. Such readers spend most of their time waiting for the network.
	minExternalBulkReaders = 4
)

// bulkLimiter is a semaphore that limits how many subscriptions read a large backlog at the same time. Examples are
// replaying history, browsing a queue and skipping a long run of messages. Without a limit, these readers would occupy
// all processors and delay live messages.
type bulkLimiter chan struct{}

// newBulkLimiter returns a limiter that allows one reader for every two processors.
func newBulkLimiter(external bool) bulkLimiter {
	maxReaders := max(1, runtime.GOMAXPROCS(0)/2)
	if external {
		maxReaders = max(maxReaders, minExternalBulkReaders)
	}
	return make(bulkLimiter, maxReaders)
}

// AwaitTurn blocks until it is the caller's turn to read from a large backlog. A turn allows at most MaxPageMessages
// messages and MaxPageBytes bytes. The caller must call endTurn once when it has read them. AwaitTurn returns nil if
// stop is closed first.
//
// To leave time for live messages, the next reader starts only after a pause. The pause is as long as the previous
// turn, up to maxTurnDelay.
func (b bulkLimiter) AwaitTurn(stop <-chan struct{}) (endTurn func()) {
	select {
	case b <- struct{}{}:
	case <-stop:
		return nil
	}
	start, release := time.Now(), sync.OnceFunc(func() { <-b })
	timeout := time.AfterFunc(turnTimeout, release)
	return func() {
		timeout.Stop()
		time.AfterFunc(min(time.Since(start), maxTurnDelay), release)
	}
}

// limitToPage returns how many messages and bytes the puller may request while it reads a large backlog. Readers of
// backlogs take turns, so that they do not delay live messages.
//
// If it is this puller's turn, limitToPage returns messages and bytes, capped at maxMessages and MaxPageBytes.
// Otherwise it asks for a turn in the background and returns zero. A turn ends when the requested messages have
// arrived.
func (p *puller) limitToPage(maxMessages, messages, bytes int) (int, int) {
	switch {
	case messages <= 0 || bytes <= 0:
		p.releaseTurn()
	case p.endTurn != nil:
		p.pageRequested = true
		return min(messages, maxMessages), min(bytes, MaxPageBytes)
	case !p.turnRequested:
		p.turnRequested = p.client.Launch(func() {
			if endTurn := p.client.AwaitTurn(p.stop); endTurn != nil {
				select {
				case p.grantedTurns <- endTurn:
				case <-p.done:
					endTurn()
				}
			}
		})
	}
	return 0, 0
}

// releaseTurn gives up the puller's permission to read a page of a backlog, so that the next reader can start. It does
// nothing if the puller does not have that permission.
func (p *puller) releaseTurn() {
	if p.endTurn != nil {
		p.endTurn()
		p.endTurn, p.pageRequested, p.turnRequested = nil, false, false
	}
}
