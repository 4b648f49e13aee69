package transaction

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// ErrNoSource means that the queue from which messages should be moved does not exist.
var ErrNoSource = errors.New("source queue not found")

// ErrTooDeep means that a chosen message is beyond Selection.MaxDepth. Nothing has been moved.
var ErrTooDeep = errors.New("too many messages are ahead of a chosen message")

// Selection says which messages to move. The zero value selects all that are in the queue when the move starts.
type Selection struct {
	// IDs, if not empty, selects only these messages. They must be distinct.
	IDs []stream.MessageID
	// MaxDepth, if positive, limits how many other messages may be ahead of the messages in IDs. A move has to fetch
	// and requeue all of them.
	MaxDepth int
	// Limit, if positive, is the maximum number of messages to move.
	Limit int
	// Until, if not zero, excludes the messages that were stored after it. See MoveResult.Until.
	Until time.Time
	// TimeLimit, if positive, ends the call as the end of its context does. It starts after the IDs have been looked
	// up. That takes a round trip to NATS for each, and could otherwise leave no call the time to move a message.
	TimeLimit time.Duration

	// Owner owns the target if Move creates it (see package share). It is empty for an administrator.
	Owner string
	// DropsSender makes Move remove the verified name of the sender, unless a dead letter returns to its queue.
	DropsSender bool
	// CanWrite, if not nil, limits the queues and topics to which Redrive returns dead letters.
	CanWrite func(router.Route) bool
	// Hidden holds the dead letters that Move skips.
	Hidden router.HiddenDeadLetters
}

// MoveResult is the outcome of a call to Move or Redrive. It is valid after an error too.
type MoveResult struct {
	// MovedCount is the number of messages that were moved.
	MovedCount int
	// SkippedCount is the number of selected messages that stay where they are. Without Selection.IDs, Move counts
	// those that are unacked or wait for redelivery, and Redrive counts those that cannot return.
	SkippedCount int
	// MissingCount is the number of Selection.IDs whose messages were not in the queue.
	MissingCount int
	// HasMoreMessages is true if the time ran out before all messages were examined. The next call examines the
	// skipped messages again, so repeating a call that moved no message is unlikely to help.
	HasMoreMessages bool
	// Until is the Selection.Until for the next call. With it, a series of calls ends even if messages keep arriving.
	Until time.Time
}

// Move moves messages from the queue channel to the end of the queue target, which it creates if necessary. The two
// queues must differ, and neither may be a bound queue or a session queue. Move returns ErrNoSource if the source queue
// does not exist.
//
// The messages keep their order, headers and due time, and their expiry unless it would now delete them instead of
// dead-lettering them. Each ends up in exactly one of the queues, even if a node fails or a client consumes meanwhile.
// Move skips messages that are unacked at a client, waiting for redelivery, set aside by a dispatcher, or about to be
// dead-lettered because they have expired.
//
// When ctx ends, Move finishes the current batch and returns. If the target refuses a message, for example with
// stream.ErrQueueFull, Move returns that error after it has moved all earlier messages. After ErrCommitInDoubt, the
// result does not count the last batch, which may still be moved later. A target that would drop its oldest messages to
// make room counts as full.
func (l *Log) Move(ctx context.Context, channel string, target router.Route, selection Selection) (MoveResult, error) {
	return l.moveFrom(ctx, selection, &moveSource{
		channel: channel, movesAnyMessage: selection.Hidden == "",
		destinationOf: func(h nats.Header) (bridge.Send, bool) {
			send := bridge.Send{Route: target, Options: bridge.SendOptions{Owner: selection.Owner}}
			if origin, ok := l.originOf(h); ok && origin.Channel == target.Channel {
				send.StoredHeaders = message.RedriveHeaders(h)
			} else if send.StoredHeaders = message.MoveHeaders(h); selection.DropsSender {
				message.DropSender(send.StoredHeaders)
			}
			return send, !message.IsHidden(h, selection.Hidden)
		},
	})
}

// moveSource is a queue from which messages are moved.
type moveSource struct {
	channel string
	// destinationOf returns the route, the headers and the owner for the copy of a message. ok is false if the message
	// must stay.
	destinationOf func(nats.Header) (send bridge.Send, ok bool)
	// movesAnyMessage is true if destinationOf accepts all messages.
	movesAnyMessage bool
	// isForeign, if not nil, reports whether a message belongs to another queue. It then stays, and does not count as
	// skipped.
	isForeign func(nats.Header) bool
	// recipients caches subscriptions for destinationOf. Each batch reads them again, because a message for a deleted
	// subscription would be lost. lookupErr is the first failure to read one.
	recipients map[storedtopic.DurableKey]storedtopic.Recipient
	lookupErr  error
	// lastExpiredSeq is set only if expired messages are moved, as dead letters. It is the highest sequence to move.
	lastExpiredSeq uint64

	stream *jetstream.StreamInfo // the state at the start of the move
}

// moveFrom moves the selected messages out of those sources that exist.
func (l *Log) moveFrom(ctx context.Context, selection Selection, sources ...*moveSource) (result MoveResult, err error) {
	var movers []*mover
	result.Until = selection.Until
	chosenCount := 0
	for _, source := range sources {
		m := &mover{moveSource: source, log: l, limit: selection.Limit, until: selection.Until, result: &result}
		err := m.open(selection.IDs)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			continue
		}
		if err == nil {
			err = m.checkDepth(selection.MaxDepth)
		}
		if err != nil {
			return result, fmt.Errorf("opening queue %s: %w", source.channel, err)
		}
		// Take the time from JetStream, because this node's clock may differ from the one that stamps the messages.
		if lastTime := m.stream.State.LastTime; selection.Until.IsZero() && lastTime.After(result.Until) {
			result.Until = lastTime
		}
		movers, chosenCount = append(movers, m), chosenCount+len(m.chosen)
	}
	if result.MissingCount = len(selection.IDs) - chosenCount; len(movers) == 0 {
		return result, ErrNoSource
	}
	if selection.TimeLimit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, selection.TimeLimit)
		defer cancel()
	}
	for _, m := range movers {
		if err = m.run(ctx); err != nil {
			break
		}
	}
	if len(selection.IDs) > 0 {
		result.SkippedCount = chosenCount - result.MovedCount
	}
	return result, err
}

// commitMove commits a transaction that acks the original messages in the queue channel and sends their copies. The
// acks and the sends are in the same order. It returns the number of moved messages. After an error, it also returns
// the originals to requeue.
//
// If the transaction fails, commitMove tries each half separately. It thus fills the target as far as possible, and
// skips only those messages that another transaction has moved, for example a crashed node's transaction.
func (l *Log) commitMove(channel string, tx Transaction) (movedCount int, unmoved []stream.Delivery, err error) {
	l.cfg.Bridge.Streams.Gate.Wait()
	event := queue.Event{Kind: queue.Moved}
	if tx.isMove {
		err = l.commitWithRecord(tx)
	} else {
		event, err = queue.Event{Kind: queue.DeadLettered, Reason: ReasonExpired.String()}, l.commitDeadLetters(tx)
	}
	switch {
	case err == nil:
		for i, d := range tx.Acks {
			l.recordMove(channel, event, d, &tx.Sends[i])
		}
		return len(tx.Acks), nil, nil
	case errors.Is(err, ErrCommitInDoubt):
		// The transaction may have been committed, so the messages must not be requeued. If it was not committed,
		// JetStream redelivers them after the ack wait.
		return 0, nil, err
	case len(tx.Acks) == 1 && (errors.Is(err, ErrAlreadyAcked) || errors.Is(err, stream.ErrDuplicate)):
		return 0, nil, nil
	case len(tx.Acks) == 1 || stream.IsUnavailable(err):
		return 0, tx.Acks, err
	}
	// The halves can outlast the ack wait, and even the deduplication IDs of another node's move of these messages.
	tx.IsAckOverdue = true
	first, second := splitMove(tx)
	if movedCount, unmoved, err = l.commitMove(channel, first); err != nil {
		return movedCount, append(unmoved, second.Acks...), err
	}
	secondCount, unmoved, err := l.commitMove(channel, second)
	return movedCount + secondCount, unmoved, err
}

// recordMove completes e and reports it to the watches of the queue channel, from which d has been moved.
func (l *Log) recordMove(channel string, e queue.Event, d stream.Delivery, send *bridge.Send) {
	if watches := &l.cfg.Bridge.Queues.Watches; watches.IsWatched(channel) {
		e.Delivery, e.Copy = d, &nats.Msg{Header: maps.Clone(send.StoredHeaders), Data: send.Body}
		if send.Route.Pattern == router.Queues {
			e.Target = send.Route.Channel
		}
		watches.Record(channel, e)
	}
}

// splitMove splits a transaction of commitMove in half. The transaction has either no deduplication IDs, or one for
// each message.
func splitMove(tx Transaction) (first, second Transaction) {
	first, second = tx, tx
	n := len(tx.Acks) / 2
	first.Acks, second.Acks = tx.Acks[:n:n], tx.Acks[n:]
	first.Sends, second.Sends = tx.Sends[:n:n], tx.Sends[n:]
	if len(tx.DedupIDs) > 0 {
		first.DedupIDs, second.DedupIDs = tx.DedupIDs[:n:n], tx.DedupIDs[n:]
	}
	return first, second
}
