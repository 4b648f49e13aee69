package transaction

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
)

// SweptCount returns the number of expired messages that this node has dead-lettered without a call of MoveToDLQ.
func (l *Log) SweptCount() uint64 { return l.sweptCount.Load() }

// moveExpired implements queue.MoveExpiredFunc. If the target has no room, the messages stay in their queue.
func (l *Log) moveExpired(ctx context.Context, run queue.ExpiredRun) (movedCount int, err error) {
	deadLetter := DeadLetter{SourceRoute: run.Route, Reason: ReasonExpired}
	result, err := l.moveFrom(ctx, Selection{Limit: run.Count}, &moveSource{
		channel: run.Route.Channel, lastExpiredSeq: run.LastSeq,
		destinationOf: func(h nats.Header) (bridge.Send, bool) {
			send, ok := l.newDeadLetterSend(deadLetter, run.Route.Subject, h)
			return send, ok && message.IsPastDeadline(h)
		},
	})
	if l.sweptCount.Add(uint64(result.MovedCount)); errors.Is(err, ErrNoSource) {
		err = nil // The queue was deleted meanwhile.
	}
	return result.MovedCount, err
}
