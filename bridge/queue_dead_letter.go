package bridge

import (
	"cmp"

	"github.com/natstomp/natstomp/router"
)

// DeadLetterTarget returns the channel of the queue that receives the dead letters of a subscription to source. An
// empty channel stands for the destination's own dead-letter queue (see router.Router.DeadLetterQueue).
//
// ok is false if messages in source are never dead-lettered. That is the case for a queue with DeadLetterPrefix, for
// QueueConfig.DeadLetterQueue, and for a queue that is its own target. DeadLetterTarget does not block.
func (b *Bridge) DeadLetterTarget(source router.Route) (channel string, ok bool) {
	shared := b.cfg.Queues.DeadLetterQueue
	if source.Pattern != router.Queues {
		return shared, true
	}
	if q := b.queues.table.Get(source.Channel); q != nil {
		channel = q.arguments.Load().DeadLetterQueue
	}
	channel = cmp.Or(b.cfg.Queues.Settings(source.Channel).DeadLetterQueue, channel, shared)
	if isDeadLetterChannel(source.Channel) || source.Channel == shared || source.Channel == channel {
		return "", false
	}
	return channel, true
}
