package transaction

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/router"
)

// Redrive moves dead letters back to the queues that they came from. If channel names a dead-letter queue, Redrive
// handles the messages in that queue. If channel names any other queue, Redrive looks for that queue's dead letters in
// two places: the queue's own dead-letter queue and its dead-letter target (see queue.Manager.DeadLetterTarget). It
// returns ErrNoSource if none of these queues exists.
//
// It skips dead letters from a topic, a virtual topic or a bound queue, whose other subscribers would receive them a
// second time. It also skips messages that were sent directly to the dead-letter queue, and those whose queue is now a
// session queue. In all other respects it behaves like Move.
func (l *Log) Redrive(ctx context.Context, channel string, selection Selection) (MoveResult, error) {
	channels, origin, err := l.RedriveSources(channel)
	if err != nil {
		return MoveResult{}, err
	}
	var sources []*moveSource
	for _, source := range channels {
		sources = append(sources, l.deadLetterSource(source, origin))
	}
	return l.moveFrom(ctx, selection, sources...)
}

// RedriveSources returns the channels of the queues in which Redrive looks for dead letters. They need not exist.
// origin is the channel of the queue that those dead letters must have come from, or empty for any queue.
func (l *Log) RedriveSources(channel string) (sources []string, origin string, err error) {
	var arguments queue.Arguments
	if s, err := l.cfg.Bridge.Streams.FindStream(queue.StreamName(channel)); err == nil {
		arguments = queue.ArgumentsOfStream(&s.CachedInfo().Config)
	} else if !errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, "", fmt.Errorf("opening the queue: %w", err)
	}
	target, _ := l.cfg.Bridge.Queues.DeadLetterTargetOf(channel, arguments)
	switch ownDLQ := router.DeadLetterChannel(channel); {
	case l.cfg.Bridge.Queues.IsSharedDeadLetterQueue(channel):
		return []string{channel}, "", nil
	case router.IsDeadLetterChannel(channel):
		return []string{channel}, router.DeadLetterSource(channel), nil
	case target == "" || target == ownDLQ:
		return []string{ownDLQ}, channel, nil
	default:
		return []string{ownDLQ, target}, channel, nil
	}
}

// deadLetterSource returns a moveSource for the queue named by channel. The source selects the dead letters that came
// from the queue named by origin, or from any queue if origin is empty.
func (l *Log) deadLetterSource(channel, origin string) *moveSource {
	s := &moveSource{channel: channel, isShared: origin != "" && channel != router.DeadLetterChannel(origin)}
	s.destinationOf = func(h nats.Header) (send bridge.Send, ok bool) {
		if send.Route, ok = l.originOf(h); !ok || origin != "" && send.Route.Channel != origin {
			return send, false
		}
		// If the queue was deleted, it is recreated for the owner of the dead-letter queue.
		send.StoredHeaders, send.Options.Owner = message.RedriveHeaders(h), share.Owner(s.stream.Config.Metadata)
		return send, true
	}
	return s
}

// originOf returns the queue that a dead letter came from. ok is false if the message cannot return to a queue. STOMP
// clients cannot set the header that records the origin, so a message that a client sent to the dead-letter queue is
// never moved.
func (l *Log) originOf(h nats.Header) (queue router.Route, ok bool) {
	origin := router.ParseOrigin(message.DeadLetterSource(h))
	if origin.Pattern != router.Queues {
		return queue, false
	}
	// Parsing fails for the consumer queue of a virtual topic.
	queue, err := l.cfg.Router.ParseQueueName(origin.Channel)
	if err != nil {
		return queue, false
	}
	// If the queue has been deleted, its name may now belong to a session queue, which would discard the message.
	queue = l.cfg.Bridge.ResolveQueue(queue)
	return queue, queue.Binding == nil && !queue.IsSessionQueue
}
