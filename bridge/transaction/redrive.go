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
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/router"
)

// Redrive moves dead letters back to the queues that they came from. If channel names a dead-letter queue, Redrive
// handles the messages in that queue. If channel names any other queue, Redrive looks for that queue's dead letters in
// two places: the queue's own dead-letter queue and its dead-letter target (see queue.Manager.DeadLetterTarget). It
// returns ErrNoSource if none of these queues exists.
//
// channel also stands for the topics of that name. The dead letter of a durable subscription or a virtual-topic queue
// returns to that subscription only. It is skipped if the subscription is gone or would not deliver it.
//
// Redrive skips dead letters from a bound stream, whose other consumers would receive them a second time. It also skips
// messages that were sent directly to the dead-letter queue, and those whose queue is now a session queue. In all other
// respects it behaves like Move.
func (l *Log) Redrive(ctx context.Context, channel string, selection Selection) (MoveResult, error) {
	channels, origin, err := l.RedriveSources(channel)
	if err != nil {
		return MoveResult{}, err
	}
	var sources []*moveSource
	for _, source := range channels {
		sources = append(sources, l.deadLetterSource(source, origin, selection.CanWrite))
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

// IsRedrivenFrom reports whether a redrive for origin (see RedriveSources) chooses a dead letter that came from the
// destination from, and is in the queue named by channel. The queue that is named after origin may also hold the dead
// letters of other topics, because a durable subscriber can choose its target and no setting records that.
func IsRedrivenFrom(channel, origin string, from router.Route) bool {
	isSubscription := from.Pattern != router.Queues || from.VirtualTopicChannel() != ""
	return from.Channel != "" && (origin == "" || origin == from.Channel ||
		isSubscription && channel == router.DeadLetterChannel(origin) && from.Host() == router.HostOf(channel))
}

// deadLetterSource returns a moveSource for the queue named by channel. The source selects the dead letters that came
// from the destinations named by origin, or from any destination if origin is empty. canWrite may be nil.
func (l *Log) deadLetterSource(channel, origin string, canWrite func(router.Route) bool) *moveSource {
	s := &moveSource{channel: channel, recipients: make(map[storedtopic.DurableKey]storedtopic.Recipient)}
	isForeign := func(h nats.Header) bool {
		return !IsRedrivenFrom(channel, origin, router.ParseOrigin(message.DeadLetterSource(h)))
	}
	if origin != "" && channel != router.DeadLetterChannel(origin) {
		s.isForeign = isForeign
	}
	s.destinationOf = func(h nats.Header) (send bridge.Send, ok bool) {
		if isForeign(h) {
			return send, false
		}
		if send.Route, ok = l.originOf(h); ok {
			// If the queue was deleted, it is recreated for the owner of the dead-letter queue.
			send.StoredHeaders, send.Options.Owner = message.RedriveHeaders(h), share.Owner(s.stream.Config.Metadata)
		} else {
			send, ok = l.sendToSubscription(s, h)
		}
		return send, ok && (canWrite == nil || canWrite(send.Route))
	}
	return s
}

// sendToSubscription returns the copy with which a dead letter returns to its durable subscription, without its body.
// ok is false if it did not come from one, or if the subscription would not deliver it now.
func (l *Log) sendToSubscription(s *moveSource, h nats.Header) (send bridge.Send, ok bool) {
	streamName, consumer, subject, ok := message.DeadLetterSubscription(h)
	if !ok || s.lookupErr != nil {
		return send, false
	}
	key := storedtopic.DurableKey{Stream: streamName, Consumer: consumer}
	recipient, isCached := s.recipients[key]
	if !isCached {
		recipient, s.lookupErr = l.cfg.Bridge.StoredTopics.FindRecipient(key)
		s.recipients[key] = recipient
	}
	send.StoredHeaders = message.RecipientHeaders(h, consumer)
	send.Route, ok = recipient.Route(&nats.Msg{Subject: subject, Header: send.StoredHeaders})
	return send, ok
}

// originOf returns the queue that a dead letter came from. ok is false if the message cannot return to a queue. STOMP
// clients cannot set the header that records the origin, so a message that a client sent to the dead-letter queue is
// never moved.
func (l *Log) originOf(h nats.Header) (queue router.Route, ok bool) {
	origin := router.ParseOrigin(message.DeadLetterSource(h))
	if _, _, _, hasSubscription := message.DeadLetterSubscription(h); hasSubscription || origin.Pattern != router.Queues {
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
