package stream

import (
	"runtime"
	"sync"
	"time"
)

const (
	// MaxPageMessages is the number of messages that a bulk reader may read in one turn.
	MaxPageMessages = 64
	// MaxPageBytes is the number of bytes that a bulk reader may read in one turn.
	MaxPageBytes = 256 << 10
	// maxSkipPageMessages replaces MaxPageMessages for a subscription that is skipping messages, not delivering them.
	maxSkipPageMessages = 512
	// turnTimeout ends a turn automatically, because the reader may be waiting for messages that never arrive.
	turnTimeout = time.Second
	// maxTurnDelay limits the idle time between two turns.
	maxTurnDelay = 10 * time.Millisecond
	// minExternalBulkReaders is the minimum number of concurrent turns with an external server, where readers spend
	// most of their turn waiting for the network.
	minExternalBulkReaders = 4
)

// bulkLimiter is a semaphore that makes bulk readers take turns, one page each. Bulk readers replay history, browse a
// queue or skip a long run of messages. Without a limit they would occupy all processors and delay live messages.
type bulkLimiter chan struct{}

// newBulkLimiter returns a limiter that allows one reader for every two processors.
func newBulkLimiter(external bool) bulkLimiter {
	readers := max(1, runtime.GOMAXPROCS(0)/2)
	if external {
		readers = max(readers, minExternalBulkReaders)
	}
	return make(bulkLimiter, readers)
}

// AwaitTurn blocks until the caller may read one page, of at most MaxPageMessages and MaxPageBytes. The caller must
// then call endTurn once. The next turn starts after a delay as long as this turn took, up to maxTurnDelay. AwaitTurn
// returns nil if stop is closed first.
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

// limitToPage reduces the given credit to one page if the puller has a turn. Otherwise it requests a turn and returns
// zero. The turn ends when the page has arrived.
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
				case p.turns <- endTurn:
				case <-p.done:
					endTurn()
				}
			}
		})
	}
	return 0, 0
}

// releaseTurn ends the puller's bulk-read turn, if it has one.
func (p *puller) releaseTurn() {
	if p.endTurn != nil {
		p.endTurn()
		p.endTurn, p.pageRequested, p.turnRequested = nil, false, false
	}
}
