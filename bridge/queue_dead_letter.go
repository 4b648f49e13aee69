package bridge

import (
	"cmp"

	"github.com/natstomp/natstomp/router"
)

// DeadLetterTarget returns the channel of the queue that receives the dead letters of a subscription to source. An
// empty channel stands for the destination's own dead-letter queue (see router.Router.DeadLetterQueue).
//
// ok is false if source is a dead-letter queue whose messages are never moved again. That is the case for a queue with
// DeadLetterPrefix, for QueueConfig.DeadLetterQueue, for a queue that is its own target, and for any other configured
// target that has no target itself. DeadLetterTarget does not block.
func (b *Bridge) DeadLetterTarget(source router.Route) (channel string, ok bool) {
	shared := b.cfg.Queues.DeadLetterQueue
	if source.Pattern != router.Queues {
		return shared, true
	}
	if q := b.queues.table.Get(source.Channel); q != nil {
		channel = q.arguments.Load().DeadLetterQueue
	}
	settings := b.cfg.Queues.Settings(source.Channel)
	channel = cmp.Or(settings.DeadLetterQueue, channel, shared)
	if isDeadLetterChannel(source.Channel) || source.Channel == shared || source.Channel == channel ||
		settings.IsDeadLetterQueue && settings.DeadLetterQueue == "" {
		return "", false
	}
	return channel, true
}
