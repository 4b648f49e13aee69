package stream

import "github.com/natstomp/natstomp/bridge/share"

const (
	// MaxPageMessages is the number of messages in a page. A subscription that works through a large backlog reads one
	// page at a time, and then lets other such subscriptions take a turn. See Client.awaitBacklogTurn.
	MaxPageMessages = 64
	// MaxPageBytes is the most bytes that a reader of a backlog may read before it lets other readers take a turn.
	MaxPageBytes = 256 << 10
	// maxPageMessagesWhileSkipping is how many messages a subscription may request at a time while it is skipping a
	// long run of messages, for example because they do not match its selector. It is used instead of MaxPageMessages.
	maxPageMessagesWhileSkipping = 512
)

// awaitBacklogTurn blocks until it is the caller's turn to read from a large backlog; see readLimiter.awaitTurn.
// A turn allows at most MaxPageMessages messages and MaxPageBytes bytes.
func (c *Client) awaitBacklogTurn(account *share.Account, stop <-chan struct{}) (endTurn func()) {
	return c.backlogReadLimiter.awaitTurn(account, stop)
}

// limitPullToBacklogPage returns how many messages and bytes the pull loop may request while it reads a large backlog.
// Readers of backlogs take turns, so that they do not delay live messages.
//
// If it is this pull loop's turn, limitPullToBacklogPage returns messageCredit and byteCredit, capped at maxMessages
// and MaxPageBytes. Otherwise it asks for a turn in the background and returns zero. A turn ends when the requested
// messages have arrived.
func (p *pullLoop) limitPullToBacklogPage(account *share.Account, maxMessages, messageCredit, byteCredit int) (int, int) {
	switch {
	case messageCredit <= 0 || byteCredit <= 0:
		p.releaseBacklogTurn()
	case p.endBacklogTurn != nil:
		p.backlogPageRequested = true
		return min(messageCredit, maxMessages), min(byteCredit, MaxPageBytes)
	case !p.backlogTurnRequested:
		p.backlogTurnRequested = p.client.StartGoroutine(func() {
			if endTurn := p.client.awaitBacklogTurn(account, p.stop); endTurn != nil {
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
