package stream

import (
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
)

// congestionDelay is the shortest pause of a Browser while its user's selectors are overloaded.
const congestionDelay = 50 * time.Millisecond

// browseCandidate is a message that is delivered if it matches the selector.
type browseCandidate struct {
	msg  *nats.Msg
	meta message.Metadata
}

// deliverMatches delivers the candidates that match the selector, and then pauses if the user has exceeded the limits
// on selectors. It can wait for a long time, so the caller must not hold a turn to read the backlog.
func (r *Browser) deliverMatches() error {
	opts, candidates := &r.DeliveryOptions, r.candidates
	r.candidates, r.candidateBytes = nil, 0
	for i := 0; i < len(candidates) && !r.isAtMessageLimit(); i++ {
		c, isMatch := &candidates[i], false
		match := func() { isMatch = message.MatchesSelector(opts.Selector, opts.Defaults, c.msg, &c.meta) }
		if !opts.Account.Run(r.stop, func() {}, match) {
			return ErrStopped
		}
		if !isMatch {
			opts.Account.ChargeSkipped(c.msg.Size())
		} else if !r.deliverFrame(c.msg, &c.meta) {
			return ErrStopped
		}
	}
	if !opts.SelectorAccount().IsCongested() {
		return nil
	}
	select {
	case <-time.After(max(opts.Account.ChargeSkipped(0), congestionDelay)):
		return nil
	case <-r.stop:
		return ErrStopped
	}
}
