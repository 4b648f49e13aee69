package session

import (
	"slices"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/router/exchange"
)

// repeatSends applies the schedule of the SEND f, if it has one. It replaces each message to an ordinary queue with its
// delayed copies. sends[i] goes to targets[i], in the arguments as in the results.
//
// The copies are stored like a transaction, so the limits of a transaction apply to them.
func (c *Conn) repeatSends(f *frame.Frame, sends []bridge.Send, targets []exchange.Target,
) (copies []bridge.Send, copyTargets []exchange.Target, _ error) {
	canDelay := func(s bridge.Send) bool { return headers.SendScope(&s.Route) == compat.SendQueue }
	if !slices.ContainsFunc(sends, canDelay) {
		return sends, targets, nil
	}
	schedule, err := headers.TakeSchedule(f)
	if err != nil || schedule.CopyCount == 0 {
		return sends, targets, err
	}
	count := schedule.CopyCount * len(sends)
	size := count * (txOperationOverheadBytes + message.Size(f.Headers, f.Body))
	switch limits := &c.env.Limits; {
	case schedule.CopyCount == 1:
	case count > limits.TransactionFrames:
		return nil, nil, clienterr.Newf("header AMQ_SCHEDULED_REPEAT asks for %d copies, but limits.transaction_frames is %d",
			count, limits.TransactionFrames)
	case size > int(limits.TransactionBytes):
		return nil, nil, clienterr.Newf("header AMQ_SCHEDULED_REPEAT asks for %d bytes of copies, but limits.transaction_bytes is %d",
			size, int(limits.TransactionBytes))
	}
	for i, s := range sends {
		s.Headers = f.Headers
		for n := range schedule.CopyCount { // Other kinds of destination have refused more than one copy.
			if canDelay(s) {
				s.Options = schedule.CopyOptions(sends[i].Options, n)
				s.Options.Repetition = n
			}
			copies, copyTargets = append(copies, s), append(copyTargets, targets[i])
		}
	}
	return copies, copyTargets, nil
}
