package transaction

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// maxDeadLetterBatchMessages and maxDeadLetterBatchBytes limit the dead letters that one transaction moves.
	maxDeadLetterBatchMessages, maxDeadLetterBatchBytes = 100, 4 << 20
	// maxQueuedDeadLetters limits the messages that wait to be moved to a dead-letter queue. An owner may add a message
	// only while it has fewer queued messages than there are free slots. One owner can therefore fill at most half of
	// the slots.
	maxQueuedDeadLetters = 20_000
	// maxConcurrentDeadLetterBatches limits how many owners have their dead letters moved at the same time.
	maxConcurrentDeadLetterBatches = 4
	// deadLetterDedupIDRetention is how long a move is remembered. The message has left its queue long before.
	deadLetterDedupIDRetention = 30 * time.Second
)

var errTooManyDeadLetters = errors.New("too many messages are waiting to be dead-lettered")

// DeadLetterReason is the reason why a message is moved to a dead-letter queue.
type DeadLetterReason uint8

// The reasons for dead-lettering.
const (
	ReasonNacked     DeadLetterReason = iota // Clients nacked the message until it reached queues.max_deliveries.
	ReasonRejected                           // A client nacked the message with requeue:false.
	ReasonAckTimeout                         // The ack timeout expired, and the message reached queues.max_deliveries.
	// ReasonTooManyDisconnects means that clients lost their connection too often while they held the message. A lost
	// connection counts only against its oldest unacked message. The limit is queues.max_returns. It is also the reason
	// for a message that cannot be requeued; see stream.Delivery.IsFinal.
	ReasonTooManyDisconnects
	ReasonExpired // The message passed its deadline; see message.Deadline.
	// ReasonStoreFull means that the unacked message kept many acked ones in the store of durable subscriptions.
	ReasonStoreFull
	NumReasons // The number of reasons.
)

// String returns the value of the x-dead-letter-reason header.
func (r DeadLetterReason) String() string {
	return [NumReasons]string{"nack", message.RejectedReason, "timeout", message.ReturnedReason, message.ExpiredReason, message.StoreFullReason}[r]
}

// DeadLetter is a request to move a delivered message to the dead-letter queue of its destination.
type DeadLetter struct {
	stream.Delivery
	// SourceRoute is the destination of the subscription that received the message.
	SourceRoute router.Route
	// Owner is the user of the subscription, or empty (see package share). This user owns a newly created dead-letter
	// queue, unless the source is a queue that has an owner.
	Owner string
	// Target, if not empty, is the channel of the dead-letter queue that a durable subscription has chosen.
	Target string
	// Reason is recorded in the headers of the dead letter.
	Reason DeadLetterReason
	// Done is called with the result and must not block. ErrAlreadyAcked means that the message is gone and was not
	// moved. After any other error, the caller must still ack or nack the message.
	Done func(error)

	queuedAt time.Time
	// hasTargetFailed is true once the move to the queue that queue.Manager.DeadLetterTarget names has failed.
	hasTargetFailed bool
	// isFlush marks an entry of FlushDeadLetters, which has no message.
	isFlush bool
}

func (d *DeadLetter) mayBeSameMessage(other DeadLetter) bool {
	return d.Sequence == other.Sequence && d.SourceRoute.Channel == other.SourceRoute.Channel
}

// deadLetterBacklog holds the messages that wait to be dead-lettered. Each owner has its own list and goroutine, so
// that one owner's slow or failing moves do not hold back the others.
type deadLetterBacklog struct {
	batchSemaphore chan struct{}           // limits the batches that are being moved
	byOwner        map[string][]DeadLetter // guarded by Log.mu; has an entry while the owner's goroutine runs
	count          int                     // guarded by Log.mu; the sum over byOwner
}

func newDeadLetterBacklog() deadLetterBacklog {
	return deadLetterBacklog{batchSemaphore: make(chan struct{}, maxConcurrentDeadLetterBatches), byOwner: make(map[string][]DeadLetter)}
}

// takeBatch removes and returns the owner's oldest dead letters. If there are none, it removes the owner. The caller
// holds Log.mu.
func (b *deadLetterBacklog) takeBatch(owner string) []DeadLetter {
	queued, n, batchBytes := b.byOwner[owner], 0, 0
	for n < len(queued) && n < maxDeadLetterBatchMessages && (n == 0 || batchBytes+queued[n].Size <= maxDeadLetterBatchBytes) {
		// After an outage, a message that waits here can have been redelivered and rejected again. Commit detects that
		// only if the two deliveries are in different transactions.
		if slices.ContainsFunc(queued[:n], queued[n].mayBeSameMessage) {
			break
		}
		batchBytes += queued[n].Size
		n++
	}
	if b.byOwner[owner], b.count = queued[n:], b.count-n; n == 0 {
		delete(b.byOwner, owner)
	}
	return queued[:n:n]
}

// MoveToDLQ moves a message to its dead-letter queue in the background, and reports the result to deadLetter.Done. The
// messages of one owner are moved in order. They are not redelivered while they wait; see stream.Delivery.BeginMove.
func (l *Log) MoveToDLQ(deadLetter DeadLetter) {
	var err error
	deadLetter.queuedAt = time.Now()
	endMove, done := deadLetter.BeginMove(), deadLetter.Done
	deadLetter.Done = func(err error) {
		endMove()
		done(err)
	}
	l.mu.Lock()
	switch queued, isMoving := l.deadLetters.byOwner[deadLetter.Owner]; {
	case l.lifetimeCtx.Err() != nil:
		err = stream.ErrStopped
	case len(queued) >= maxQueuedDeadLetters-l.deadLetters.count:
		err = errTooManyDeadLetters
	default:
		l.deadLetters.byOwner[deadLetter.Owner] = append(queued, deadLetter)
		l.deadLetters.count++
		if !isMoving {
			l.wg.Go(func() { l.moveDeadLetters(deadLetter.Owner) })
		}
	}
	l.mu.Unlock()
	if err != nil {
		deadLetter.Done(err)
	}
}

// MovePinned implements storedtopic.DeadLetterFunc. It fails until Start has returned.
func (l *Log) MovePinned(ctx context.Context, d stream.Delivery, source router.Route, owner string) (isMoved bool, err error) {
	if !l.hasStarted.Load() {
		return false, errors.New("the node is starting")
	}
	result := make(chan error, 1)
	l.MoveToDLQ(DeadLetter{Delivery: d, SourceRoute: source, Owner: owner, Reason: ReasonStoreFull, Done: func(err error) {
		if err == nil {
			l.pinnedCount.Add(1)
		}
		result <- err
	}})
	select {
	case err = <-result:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if errors.Is(err, ErrAlreadyAcked) {
		return false, nil
	}
	return err == nil, err
}

// PinnedCount returns the number of messages that MovePinned has moved.
func (l *Log) PinnedCount() uint64 { return l.pinnedCount.Load() }

// FlushDeadLetters waits until the moves that MoveToDLQ has accepted for owner so far have succeeded or failed.
func (l *Log) FlushDeadLetters(owner string) {
	done := make(chan struct{})
	l.mu.Lock()
	queued, isMoving := l.deadLetters.byOwner[owner]
	if isMoving {
		l.deadLetters.byOwner[owner] = append(queued, DeadLetter{queuedAt: time.Now(), isFlush: true, Done: func(error) { close(done) }})
		l.deadLetters.count++
	}
	l.mu.Unlock()
	if isMoving {
		<-done
	}
}

// moveDeadLetters moves an owner's queued dead letters in batches until none are left.
func (l *Log) moveDeadLetters(owner string) {
	for hasMore := true; hasMore; {
		l.deadLetters.batchSemaphore <- struct{}{}
		l.mu.Lock()
		batch := l.deadLetters.takeBatch(owner)
		l.mu.Unlock()
		if hasMore = len(batch) > 0; hasMore {
			l.moveDeadLetterBatch(batch)
		}
		<-l.deadLetters.batchSemaphore
	}
}

// moveDeadLetterBatch moves dead letters in one transaction. If that fails, it tries each of them separately.
func (l *Log) moveDeadLetterBatch(batch []DeadLetter) {
	if l.lifetimeCtx.Err() != nil {
		for _, deadLetter := range batch {
			deadLetter.Done(stream.ErrStopped)
		}
		return
	}
	tx := Transaction{OldestDeliveryAt: time.Now()}
	var preparedDeadLetters []DeadLetter
	sends, errs := l.readDeadLetters(batch)
	for i, deadLetter := range batch {
		if deadLetter.isFlush {
			defer deadLetter.Done(nil)
			continue
		}
		send, err := sends[i], errs[i]
		if err == nil {
			err = l.cfg.Bridge.Queues.Ensure(send.Route, send.Options.Owner)
		}
		switch {
		case err == nil:
			tx.Sends = append(tx.Sends, send)
		case errors.Is(err, jetstream.ErrMsgNotFound):
			l.cfg.Logger.Info("message was not dead-lettered because it expired or was deleted", "channel", deadLetter.SourceRoute.Channel, "sequence", deadLetter.Sequence)
			// A message that is gone needs no ack. An ack would lose the message if a former leader has responded, or
			// another message if the queue was created again.
			deadLetter.Done(ErrAlreadyAcked)
			continue
		default:
			l.finishMove(deadLetter, fmt.Errorf("preparing a dead letter: %w", err))
			continue
		}
		tx.Acks, preparedDeadLetters = append(tx.Acks, deadLetter.Delivery), append(preparedDeadLetters, deadLetter)
	}
	if len(preparedDeadLetters) == 0 {
		return
	}
	// The progress reports of a queued dead letter are not confirmed, so JetStream may have redelivered it meanwhile.
	// With shared NATS, the earlier reports may have been lost too. A client can ack a pin at any time.
	tx.IsAckOverdue = l.cfg.Broker.IsShared() || time.Since(batch[0].queuedAt) > l.cfg.Broker.AckWait()/4 ||
		slices.ContainsFunc(batch, func(d DeadLetter) bool { return d.Reason == ReasonStoreFull })
	err := l.commitDeadLetters(tx)
	if err != nil && len(preparedDeadLetters) > 1 && !errors.Is(err, ErrCommitInDoubt) {
		// Move each dead letter in its own transaction, so that a failing message does not hold back the others.
		for i := range preparedDeadLetters {
			l.moveDeadLetterBatch(preparedDeadLetters[i : i+1])
		}
		return
	}
	for i, deadLetter := range preparedDeadLetters {
		if err == nil && deadLetter.SourceRoute.Pattern == router.Queues {
			event := queue.Event{Kind: queue.DeadLettered, Reason: deadLetter.Reason.String()}
			l.recordMove(deadLetter.SourceRoute.Channel, event, tx.Acks[i], &tx.Sends[i])
		}
		l.finishMove(deadLetter, err)
	}
}

// commitDeadLetters commits a transaction that moves dead letters. Several nodes that have waited for the same election
// can move two deliveries of a message at the same instant. With shared NATS, each move therefore has a deduplication
// ID. The later copy is flagged instead of dropped, because a recreated subscription can reject the message again.
func (l *Log) commitDeadLetters(tx Transaction) error {
	if !l.cfg.Broker.IsShared() {
		return l.commitWithRecord(tx)
	}
	withIDs := tx
	withIDs.DedupIDRetention = deadLetterDedupIDRetention
	for _, d := range tx.Acks {
		info, _ := message.ParseAckSubject(d.Reply) // readDeadLetter has checked the subject.
		withIDs.DedupIDs = append(withIDs.DedupIDs, fmt.Sprintf("dead-letter.%x", sha256.Sum256(fmt.Append(nil, newAckedMessageKey(info)))))
	}
	switch err := l.commitWithRecord(withIDs); {
	case errors.Is(err, stream.ErrDuplicate) && len(tx.Sends) == 1:
		tx.Sends[0].StoredHeaders[message.PossibleDuplicateHeader] = []string{"true"}
	case !errors.Is(err, ErrTooManyIDs):
		return err
	}
	return l.commitWithRecord(tx)
}

// finishMove reports the result of a move. If a configured or client-chosen target had no room, finishMove first tries
// the destination's own dead-letter queue. A user who fills a shared target thus cannot block other users' queues.
func (l *Log) finishMove(deadLetter DeadLetter, err error) {
	if target := l.targetOf(deadLetter); hasNoRoom(err) && target != "" && !errors.Is(err, ErrCommitInDoubt) {
		now := time.Now().Unix() / 60
		if l.lastFallbackWarningMinute.Swap(now) != now {
			l.cfg.Logger.Warn("dead-letter queue has no room; using the dead-letter queue of the destination instead",
				"queue", target, "channel", deadLetter.SourceRoute.Channel, "err", err)
		}
		deadLetter.hasTargetFailed = true
		l.moveDeadLetterBatch([]DeadLetter{deadLetter})
		return
	}
	deadLetter.Done(err)
}

// hasNoRoom reports whether err means that a queue is full or cannot be created. A queue that is merely unavailable,
// for example during an election, has room.
func hasNoRoom(err error) bool {
	return errors.Is(err, stream.ErrQueueFull) || errors.Is(err, errEarlierTransactionNeedsRoom) ||
		errors.Is(err, queue.ErrLimit) || errors.Is(err, share.ErrQueues)
}

// targetOf returns the channel of the queue to move a message to, or "" for its destination's own dead-letter queue.
func (l *Log) targetOf(deadLetter DeadLetter) (channel string) {
	if deadLetter.hasTargetFailed {
		return ""
	}
	channel, _ = l.cfg.Bridge.Queues.DeadLetterTarget(deadLetter.SourceRoute)
	return cmp.Or(deadLetter.Target, channel)
}

// readDeadLetters calls readDeadLetter for each entry of batch. Each call is a round trip, so they run in parallel.
func (l *Log) readDeadLetters(batch []DeadLetter) ([]bridge.Send, []error) {
	ctx, cancel := l.cfg.Bridge.Streams.WithTimeout(l.cfg.ApplyTimeout)
	defer cancel()
	sends, errs, streams := make([]bridge.Send, len(batch)), make([]error, len(batch)), new(streamCache)
	var wg sync.WaitGroup
	for i := range batch {
		wg.Go(func() { sends[i], errs[i] = l.readDeadLetter(ctx, batch[i], streams) })
	}
	wg.Wait()
	return sends, errs
}

// readDeadLetter reads the original message and returns the copy to store in the dead-letter queue.
func (l *Log) readDeadLetter(ctx context.Context, deadLetter DeadLetter, streams *streamCache) (send bridge.Send, err error) {
	info, ok := message.ParseAckSubject(deadLetter.Reply)
	if !ok {
		return send, jetstream.ErrMsgNotFound
	}
	source, err := l.cachedStream(ctx, streams, info.Stream)
	if err != nil {
		return send, err
	}
	m, err := readMessage(ctx, source, info)
	if err != nil {
		return send, err
	}
	if send, ok = l.newDeadLetterSend(deadLetter, m.Subject, m.Header); !ok {
		return send, fmt.Errorf("the subject of message %d in stream %s does not map to a destination", info.Sequence, info.Stream)
	}
	send.Body = m.Data
	if storedtopic.IsOwnStream(&source.CachedInfo().Config) && strings.HasPrefix(info.Consumer, storedtopic.ConsumerPrefix) {
		message.SetDeadLetterSubscription(send.StoredHeaders, &info, m.Subject)
	}
	message.KeepID(send.StoredHeaders, &nats.Msg{Subject: m.Subject, Header: m.Header}, &info)
	return send, nil
}

// newDeadLetterSend returns the dead-letter copy of a message, without its body. ok is false if the message's subject
// does not map to a destination.
func (l *Log) newDeadLetterSend(deadLetter DeadLetter, subject string, h nats.Header) (send bridge.Send, ok bool) {
	dlq, origin, ok := l.cfg.Router.DeadLetterQueue(deadLetter.SourceRoute, subject)
	send.Route, send.StoredHeaders = dlq, message.DeadLetterHeaders(h, deadLetter.Reason.String(), origin)
	if target := l.targetOf(deadLetter); target != "" && !message.IsCircling(send.StoredHeaders) && !l.isProtected(deadLetter, h) {
		// The target may have become a bound queue since the client chose it. Transactions cannot write to those.
		if route, err := l.cfg.Router.ParseQueueName(target); err == nil && route.Binding == nil {
			send.Route = route
		}
	}
	send.Options.Owner = cmp.Or(l.cfg.Bridge.Queues.Owner(deadLetter.SourceRoute), deadLetter.Owner)
	return send, ok
}

// isProtected reports whether a message with the headers h is in the dead-letter queue of its topic, where a policy
// hides it from the readers of queues. It must not follow that queue's target, where they could read it.
func (l *Log) isProtected(deadLetter DeadLetter, h nats.Header) bool {
	return l.cfg.HasPolicy && message.IsHidden(h, deadLetter.SourceRoute.HideDeadLetters(func(router.Route) bool { return false }))
}
