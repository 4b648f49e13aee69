package redo

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queueargs"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// ErrNoDLQ means that the dead-letter queue does not exist.
var ErrNoDLQ = errors.New("dead-letter queue not found")

// redriveDedupIDRetention is how long the ID of a redriven message is remembered, to keep the message from being moved
// twice. It is much longer than stream.AckWait, after which JetStream could deliver the message again.
const redriveDedupIDRetention = time.Hour

// maxDispatcherSuspension is how long the consumers of a dispatched dead-letter queue pause if a node fails during a
// redrive. It is well above the time that the admin API allows for one call of Redrive.
const maxDispatcherSuspension = 10 * time.Second

// RedriveResult is the outcome of a call to Redrive.
type RedriveResult struct {
	// MovedCount is the number of messages that were moved back to their queue.
	MovedCount int
	// SkippedCount is the number of messages that were left in the dead-letter queue because they cannot be moved back.
	// Some came from a topic, a virtual topic or a bound queue, whose other subscribers would receive them a second
	// time. The others were sent directly to the dead-letter queue, or their queue is now a session queue.
	SkippedCount int
	// HasMoreMessages is true if the context ended before all messages were examined. The next call examines the
	// skipped messages again, so repeating a call that moved no message is unlikely to help.
	HasMoreMessages bool
}

// Redrive moves dead letters back to the queues that they came from. If channel names a dead-letter queue, it handles
// the messages in it. Otherwise it handles that queue's dead letters, in its own dead-letter queue and in its target
// (see bridge.Bridge.DeadLetterTarget). It returns ErrNoDLQ if none of these queues exists.
//
// The messages keep their order, and each is moved at most once even if a node fails. When ctx ends, Redrive finishes
// the current batch and returns. It ignores messages that are unacked at a client, waiting for a delay, or set
// aside by a dispatcher.
func (l *Log) Redrive(ctx context.Context, channel string) (result RedriveResult, err error) {
	queue := router.Route{Pattern: router.Queues, Channel: channel}
	var arguments queueargs.Arguments
	if s, err := l.cfg.Bridge.Streams.FindStream(bridge.QueueStream(channel)); err == nil {
		arguments = queueargs.FromStream(&s.CachedInfo().Config)
	} else if !errors.Is(err, jetstream.ErrStreamNotFound) {
		return result, fmt.Errorf("opening the queue: %w", err)
	}
	target, hasTarget := l.cfg.Bridge.QueueDeadLetterTarget(channel, arguments)
	switch {
	case queue.IsDeadLetterQueue():
		err = l.redriveFrom(ctx, queue.Channel, strings.TrimPrefix(queue.Channel, bridge.DeadLetterPrefix), &result)
		return result, err
	case !hasTarget:
		err = l.redriveFrom(ctx, queue.Channel, "", &result)
		return result, err
	}
	ownDLQ := bridge.DeadLetterPrefix + queue.Channel
	err = l.redriveFrom(ctx, ownDLQ, queue.Channel, &result)
	if target != "" && target != ownDLQ && (err == nil || errors.Is(err, ErrNoDLQ)) {
		if targetErr := l.redriveFrom(ctx, target, queue.Channel, &result); !errors.Is(targetErr, ErrNoDLQ) {
			err = targetErr
		}
	}
	return result, err
}

// redriveFrom moves the dead letters of the queue source out of the queue channel, and adds to result. If source is
// empty, it moves the dead letters of all queues.
func (l *Log) redriveFrom(ctx context.Context, channel, source string, result *RedriveResult) (err error) {
	rd := &redriver{consumerFetcher: consumerFetcher{log: l}, source: source}
	rd.countsAllSkipped = source == "" || channel == bridge.DeadLetterPrefix+source
	err = l.cfg.Bridge.Streams.Retry(func(ctx context.Context) (err error) {
		if rd.dlq, err = l.cfg.Broker.JS.Stream(ctx, bridge.QueueStream(channel)); err != nil {
			return err
		}
		consumer, err := rd.dlq.Consumer(ctx, stream.DurableName)
		if err == nil {
			rd.consumer = consumer.CachedInfo()
		}
		return err
	})
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return ErrNoDLQ
	}
	if err != nil {
		return fmt.Errorf("opening the dead-letter queue: %w", err)
	}
	resume, err := l.suspendDispatcher(rd.consumer)
	defer resume()
	if err != nil {
		return fmt.Errorf("opening the dead-letter queue: %w", err)
	}
	defer func() {
		result.SkippedCount += rd.skippedCount
		err = errors.Join(err, l.cfg.Bridge.Streams.Requeue(rd.skippedDeliveries))
	}()
	dlqState := rd.dlq.CachedInfo().State
	averageMessageBytes := int(dlqState.Bytes/max(dlqState.Msgs, 1)) + 1
	// Handle only as many messages as the dead-letter queue held at the start. A moved message may be dead-lettered
	// again, and the loop would otherwise never end.
	for remainingCount := int(dlqState.Msgs); remainingCount > 0; {
		if ctx.Err() != nil {
			result.HasMoreMessages = true
			break
		}
		fetchedCount, movedCount, err := rd.redriveBatch(min(remainingCount, maxDeadLetterBatchMessages, max(maxDeadLetterBatchBytes/averageMessageBytes, 1)))
		result.MovedCount += movedCount
		if err != nil || fetchedCount == 0 {
			return err
		}
		remainingCount -= fetchedCount
	}
	return nil
}

// suspendDispatcher keeps the dispatcher of a dead-letter queue, if it has one, from holding or fetching messages until
// resume is called. The caller must call resume even after an error.
func (l *Log) suspendDispatcher(consumer *jetstream.ConsumerInfo) (resume func(), err error) {
	suspend := func(duration time.Duration) error {
		return l.cfg.Bridge.Dispatch.Flush(l.cfg.Bridge.Streams.Lifetime(), consumer.Stream, consumer.Name, duration)
	}
	// If resuming fails, the suspension ends by itself.
	return func() { _ = suspend(0) }, suspend(maxDispatcherSuspension)
}

// redriver holds the state of one call to Redrive.
type redriver struct {
	consumerFetcher
	dlq    jetstream.Stream
	source string // the channel of the queue whose dead letters are moved; empty for all queues
	// countsAllSkipped is false if the dead-letter queue is shared. The messages of others then do not count as
	// skipped.
	countsAllSkipped  bool
	skippedCount      int
	skippedDeliveries []stream.Delivery
}

// redriveBatch fetches up to maxMessages dead letters and moves those that came from the queue. It returns how many it
// fetched and how many it moved.
func (rd *redriver) redriveBatch(maxMessages int) (fetchedCount, movedCount int, err error) {
	tx := Transaction{DedupIDRetention: redriveDedupIDRetention, OldestDeliveryAt: time.Now()}
	// If the queue was deleted, it is recreated for the owner of the dead-letter queue.
	options := bridge.SendOptions{Owner: share.Owner(rd.dlq.CachedInfo().Config.Metadata)}
	deadLetters, err := rd.fetch(maxMessages)
	for _, deadLetter := range deadLetters {
		info, _ := message.ParseAckSubject(deadLetter.Reply)
		fetchedCount++
		d := stream.Delivery{Reply: deadLetter.Reply, Sequence: info.Sequence, Count: info.DeliveryCount, Size: len(deadLetter.Data)}
		queue, ok := rd.queueOf(deadLetter)
		if !ok {
			if rd.countsAllSkipped {
				rd.skippedCount++
			}
			rd.skippedDeliveries = append(rd.skippedDeliveries, d)
			continue
		}
		tx.DedupIDs = append(tx.DedupIDs, "letter-"+info.Stream+"-"+strconv.FormatUint(info.Sequence, 10)+"-"+strconv.FormatInt(info.StoredAt.UnixNano(), 36))
		tx.Acks = append(tx.Acks, d)
		tx.Sends = append(tx.Sends, bridge.Send{Route: queue, StoredHeaders: message.RedriveHeaders(deadLetter.Header), Body: deadLetter.Data, Options: options})
	}
	if err != nil {
		return fetchedCount, 0, errors.Join(fmt.Errorf("reading dead letters: %w", err), rd.log.cfg.Bridge.Streams.Requeue(tx.Acks))
	}
	movedCount, err = rd.log.commitRedrive(tx)
	return fetchedCount, movedCount, err
}

// commitRedrive commits a transaction that moves dead letters back to their queues, and returns the number of messages
// moved.
//
// The commit fails if another node had already committed the move of one of the messages before it crashed.
// commitRedrive then commits each message separately and skips those duplicates. Recovery completes their move.
func (l *Log) commitRedrive(tx Transaction) (movedCount int, err error) {
	if len(tx.Acks) == 0 {
		return 0, nil
	}
	err = l.Commit(tx)
	alreadyMoved := errors.Is(err, stream.ErrDuplicate) || errors.Is(err, ErrAlreadyAcked)
	switch {
	case err == nil:
		return len(tx.Acks), nil
	case errors.Is(err, ErrCommitInDoubt):
		// The transaction may have been committed, so the messages must not be requeued. If it was not committed,
		// JetStream redelivers them after the ack wait.
		return 0, err
	case !alreadyMoved:
		return 0, errors.Join(err, l.cfg.Bridge.Streams.Requeue(tx.Acks))
	case len(tx.Acks) == 1:
		return 0, nil
	}
	for i := range tx.Acks {
		singleMessageTx := Transaction{DedupIDs: tx.DedupIDs[i : i+1], DedupIDRetention: tx.DedupIDRetention, Acks: tx.Acks[i : i+1], OldestDeliveryAt: tx.OldestDeliveryAt, Sends: tx.Sends[i : i+1]}
		n, err := l.commitRedrive(singleMessageTx)
		if movedCount += n; err != nil {
			return movedCount, errors.Join(err, l.cfg.Bridge.Streams.Requeue(tx.Acks[i+1:]))
		}
	}
	return movedCount, nil
}

// queueOf returns the queue to move a message to. ok is false unless natstomp moved the message here from a queue that
// the redrive fills. STOMP clients cannot set the header that records the origin, so a message that a client sent to
// the dead-letter queue is never moved.
func (rd *redriver) queueOf(deadLetter *nats.Msg) (queue router.Route, ok bool) {
	origin := router.ParseOrigin(message.DeadLetterSource(deadLetter.Header))
	if origin.Pattern != router.Queues || rd.source != "" && origin.Channel != rd.source {
		return queue, false
	}
	// Parsing fails for the consumer queue of a virtual topic.
	queue, err := rd.log.cfg.Router.ParseQueueName(origin.Channel)
	if err != nil {
		return queue, false
	}
	// If the queue has been deleted, its name may now belong to a session queue, which would discard the message.
	queue = rd.log.cfg.Bridge.ResolveQueue(queue)
	return queue, queue.Binding == nil && !queue.IsSessionQueue
}
