package stream

import (
	"runtime"
	"sync"
	"time"
)

const (
	// MaxPageMessages limits the messages that a reader of a backlog may read at a time. After that many, the reader
	// must let other readers go first. See Client.AwaitTurn.
	MaxPageMessages = 64
	// MaxPageBytes is the most bytes that a reader of a backlog may read before it lets other readers take a turn.
	MaxPageBytes = 256 << 10
	// maxSkipPageMessages limits the messages that a subscription requests at a time while it skips a long run of
	// messages, for example because they do not match its selector. It replaces MaxPageMessages in that case.
	maxSkipPageMessages = 512
	// turnTimeout is how long one reader of a backlog may keep the other readers waiting. After that time the
	// bulkLimiter admits the next reader, because the current reader may be waiting for messages that never arrive.
	turnTimeout = time.Second
	// maxTurnDelay is the longest pause between the time when one reader of a backlog finishes a page of messages and
	// the time when the next reader may start. The pause leaves processor time for live messages.
	maxTurnDelay = 10 * time.Millisecond
	// minExternalBulkReaders is the minimum number of readers that may read a backlog concurrently from an external
	// server. Such readers spend most of their time waiting for the network.
	minExternalBulkReaders = 4
)

// bulkLimiter is a semaphore that makes bulk readers take turns, one page each. Bulk readers replay history, browse a
// queue or skip a long run of messages. Without a limit they would occupy all processors and delay live messages.
type bulkLimiter chan struct{}

// newBulkLimiter returns a limiter that allows one reader for every two processors.
func newBulkLimiter(external bool) bulkLimiter {
	maxReaders := max(1, runtime.GOMAXPROCS(0)/2)
	if external {
		maxReaders = max(maxReaders, minExternalBulkReaders)
	}
	return make(bulkLimiter, maxReaders)
}

// AwaitTurn blocks until the caller may read one page, which is at most MaxPageMessages messages and MaxPageBytes
// bytes. The caller must call endTurn once when it has read the page. AwaitTurn returns nil if stop is closed first.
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

// limitToPage returns how many messages and bytes the puller may request while it reads a backlog. Readers of backlogs
// take turns, and each turn allows one page of messages.
//
// During the puller's turn, the result is the given credit, capped at one page. At other times limitToPage asks for a
// turn and returns zero. The turn ends when the page has arrived.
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
