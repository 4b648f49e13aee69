package stream

import (
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
)

// turnState is a Subscription's state in the round-robin among the subscriptions of its consumer on this node.
type turnState struct {
	member    *rotationMember
	enterOnce sync.Once

	// Only the pull loop uses the following fields.
	share          int             // the limit on the number of messages in the next pull
	backlog        rotationBacklog // reported by the latest delivery
	trickle        trickle
	isRedelivering bool // the latest delivery was a redelivery; JetStream does not report how many more are due
}

func (t *turnState) recordDelivery(info message.DeliveryInfo, now time.Time) {
	t.trickle.recordDelivery(&info, now)
	t.backlog = rotationBacklog{count: int(info.NumPending), storedAt: info.StoredAt}
	t.isRedelivering = info.DeliveryCount > 1
}

// recordEmptyPull is called when a pull has ended because there were no more messages.
func (t *turnState) recordEmptyPull() {
	t.backlog, t.isRedelivering = rotationBacklog{}, false
	t.member.reportEmpty()
}

// Wake signals that the receiver may have credit again. It does not block. The first call gives the subscription its
// place in the round-robin, before the client learns that it is subscribed.
func (s *Subscription) Wake() {
	s.turn.enterOnce.Do(s.turn.member.enter)
	s.pullLoop.Wake()
}

// sendNextPull implements pullHandler. It waits for the subscription's turn, and limits the pull to its share.
//
// While messages are being redelivered or skipped, the size of a fair share is unknown, so subscriptions do not take
// turns.
func (s *Subscription) sendNextPull() {
	if s.isLeavingJetStream = s.member.IsDispatched(); s.isLeavingJetStream || s.followPause() {
		return
	}
	t := &s.turn
	if !s.hasOpenPull() {
		s.mayLinger = s.shouldLinger() && t.member.startLingering()
		defer s.endLingeringUnlessPulling()
	}
	if t.isRedelivering || s.consecutiveSkippedMessages > 0 && s.hasBacklog {
		t.member.stepOut()
		t.share = unlimitedTurn
		s.pullLoop.sendNextPull()
		return
	}
	if s.hasOpenPull() {
		return
	}
	if t.share = t.member.batchShare(t.backlog); t.share == 0 {
		return
	}
	if t.share != unlimitedTurn {
		s.hasBacklog = t.share > 1
	}
	s.pullLoop.sendNextPull()
	if s.isAwaitingMessages() {
		t.member.pulled(s.outstandingMessages)
	} else {
		t.member.stepOut()
	}
}
