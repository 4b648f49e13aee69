package redo

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// maxBatchMessages and maxBatchBytes limit the dead letters that one transaction moves.
	maxBatchMessages, maxBatchBytes = 100, 4 << 20
	// maxQueuedDeadLetters limits the messages that wait to be moved to a dead-letter queue.
	maxQueuedDeadLetters = 10_000
)

var errTooManyDeadLetters = errors.New("too many dead letters at once")

// Reason is the reason why a message is moved to a dead-letter queue.
type Reason uint8

// The reasons for dead-lettering.
const (
	Nacked   Reason = iota // Clients nacked the message until it reached queues.max_deliveries.
	Rejected               // A client nacked the message with requeue:false.
	TimedOut               // The ack timeout expired, and the message has reached queues.max_deliveries.
	// Returned means that clients lost their connection too often while they held the message. A lost connection counts
	// only against its oldest unacked message. The limit is queues.max_returns.
	Returned
	NumReasons // The number of reasons.
)

// String returns the value of the x-dead-letter-reason header.
func (r Reason) String() string {
	return [NumReasons]string{"nack", "requeue", "timeout", "returned"}[r]
}

// DeadLetter is a request to move a delivered message to the dead-letter queue of its destination.
type DeadLetter struct {
	stream.Delivery
	// From is the destination of the subscription that received the message.
	From router.Route
	// Reason is recorded in the headers of the dead letter.
	Reason Reason
	// Done is called with the result and must not block. After an error other than ErrAlreadyAcked, the caller must
	// still ack or nack the message.
	Done func(error)
}

// IsDLQ reports whether route is a dead-letter queue. Such a queue has no dead-letter queue of its own.
func IsDLQ(route router.Route) bool {
	return route.Pattern == router.Queues && strings.HasPrefix(route.Channel, bridge.DeadLetterPrefix)
}

// MoveToDLQ moves a message to its dead-letter queue in the background, and reports the result to letter.Done.
func (l *Log) MoveToDLQ(letter DeadLetter) {
	var err error
	l.mu.Lock()
	switch {
	case l.lifetime.Err() != nil:
		err = stream.ErrStopped
	case len(l.deadLetters) >= maxQueuedDeadLetters:
		err = errTooManyDeadLetters
	default:
		l.deadLetters = append(l.deadLetters, letter)
		if !l.movingDeadLetters {
			l.movingDeadLetters = true
			l.wg.Go(l.moveDeadLetters)
		}
	}
	l.mu.Unlock()
	if err != nil {
		letter.Done(err)
	}
}

// moveDeadLetters moves the queued dead letters in batches until none are left.
func (l *Log) moveDeadLetters() {
	for {
		l.mu.Lock()
		n, size := 0, 0
		for n < len(l.deadLetters) && n < maxBatchMessages && (n == 0 || size+l.deadLetters[n].Size <= maxBatchBytes) {
			size += l.deadLetters[n].Size
			n++
		}
		batch := l.deadLetters[:n:n]
		l.deadLetters = l.deadLetters[n:]
		l.movingDeadLetters = n > 0
		l.mu.Unlock()
		if n == 0 {
			return
		}
		l.moveBatch(batch)
	}
}

// moveBatch moves dead letters in one transaction. If that fails, it tries each of them separately.
func (l *Log) moveBatch(batch []DeadLetter) {
	if l.lifetime.Err() != nil {
		for _, letter := range batch {
			letter.Done(stream.ErrStopped)
		}
		return
	}
	tx := Transaction{HeldSince: time.Now()}
	var preparedLetters []DeadLetter
	ctx, cancel := l.cfg.Bridge.Streams.WithTimeout(l.cfg.Timeout)
	streams := make(streamCache)
	for _, letter := range batch {
		send, err := l.prepareDeadLetter(ctx, letter, streams)
		switch {
		case err == nil:
			tx.Sends = append(tx.Sends, send)
		case errors.Is(err, jetstream.ErrMsgNotFound):
			l.cfg.Logger.Info("a message does not become a dead letter: it has expired, or was removed", "channel", letter.From.Channel, "sequence", letter.Sequence)
		default:
			letter.Done(fmt.Errorf("reading a dead letter: %w", err))
			continue
		}
		tx.Acks, preparedLetters = append(tx.Acks, letter.Delivery), append(preparedLetters, letter)
	}
	cancel()
	if len(preparedLetters) == 0 {
		return
	}
	err := l.Commit(tx)
	if err != nil && len(preparedLetters) > 1 && !errors.Is(err, ErrInDoubt) {
		// Move each dead letter in its own transaction, so that a failing message does not hold back the others.
		for i := range preparedLetters {
			l.moveBatch(preparedLetters[i : i+1])
		}
		return
	}
	for _, letter := range preparedLetters {
		letter.Done(err)
	}
}

// prepareDeadLetter reads the original message and returns the copy to store in the dead-letter queue. It creates that
// queue if necessary.
func (l *Log) prepareDeadLetter(ctx context.Context, letter DeadLetter, streams streamCache) (send bridge.Send, err error) {
	info, ok := message.ParseAckSubject(letter.Reply)
	if !ok {
		return send, jetstream.ErrMsgNotFound
	}
	m, err := l.readMessage(ctx, streams, info)
	if err != nil {
		return send, err
	}
	channel := letter.From.Channel
	if letter.From.Wildcard {
		if channel, ok = l.cfg.Router.Channel(letter.From.Pattern, m.Subject); !ok {
			return send, fmt.Errorf("no destination has the subject of message %d of %s", info.Sequence, info.Stream)
		}
	}
	if send.Route, err = l.cfg.Router.Parse("/queue/"+bridge.DeadLetterPrefix+channel, router.Send); err != nil {
		return send, err
	}
	send.StoredHeaders, send.Body = message.DeadLetterHeaders(m.Header, letter.Reason.String(), letter.From.Prefix()+strings.ReplaceAll(channel, ".", "/")), m.Data
	return send, l.cfg.Bridge.EnsureQueue(send.Route, true)
}
