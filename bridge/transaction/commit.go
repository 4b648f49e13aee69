package transaction

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// ErrBoundDestination means that a transaction needs a redo record, but sends to a destination that is bound to an
// existing stream.
var ErrBoundDestination = errors.New("a transaction with a bound destination can only send to that stream")

// Transaction is a set of publishes and acks that take effect together or not at all.
type Transaction struct {
	// DedupIDs are optional deduplication IDs. For the duration of DedupIDRetention, any other transaction that has one
	// of them is rejected.
	DedupIDs         []string
	DedupIDRetention time.Duration
	// Sends are the messages to store. Messages to the same queue keep their order. See Check for bound
	// destinations.
	Sends []bridge.Send
	// Acks are the deliveries to acknowledge, and OldestDeliveryAt is when the client received the oldest of them.
	Acks             []stream.Delivery
	OldestDeliveryAt time.Time
	// IsAckOverdue is true if JetStream may have redelivered one of the Acks since then; see
	// stream.Subscription.IsAckOverdue.
	IsAckOverdue bool
	// HasAcks is true if the client's transaction has ACKs or NACKs, including those that the caller applies after the
	// commit. It need not be set if Acks is not empty.
	HasAcks bool
	// MustUseRecord asks for a redo record even if a batch would do. Only then does an error tell whether the
	// transaction may have taken effect.
	MustUseRecord bool

	// isMove is true if an operator moves the acked messages; see checkNotAlreadyAcked and admitBatches.
	isMove bool
	// isCommit is true for the COMMIT of a client; see claim.
	isCommit bool
	// onStored, if not nil, is called if the transaction is applied except for the disk sync of its parts; see
	// commitWithoutSecondSync.
	onStored func()
}

// NeedsRecord reports whether tx has more than SENDs to one stream. All stored topics count as one stream.
func (tx *Transaction) NeedsRecord() bool {
	return tx.MustUseRecord || len(tx.DedupIDs) > 0 || tx.HasAcks || len(tx.Acks) > 0 ||
		slices.ContainsFunc(tx.Sends, func(s bridge.Send) bool {
			first := tx.Sends[0].Route
			if s.Route.Pattern == router.Events || first.Pattern == router.Events {
				return s.Route.Pattern != first.Pattern
			}
			return !bridge.SameStream(s.Route, first)
		})
}

// HasMessageIDs reports whether a message of tx has a deduplication ID of its own.
func (tx *Transaction) HasMessageIDs() bool { return slices.ContainsFunc(tx.Sends, hasDedupID) }

// Check returns ErrBoundDestination if Commit cannot store tx. It does not look at Acks if HasAcks is set.
func (tx *Transaction) Check() error {
	if slices.ContainsFunc(tx.Sends, func(s bridge.Send) bool { return s.Route.Binding != nil }) && tx.NeedsRecord() {
		return ErrBoundDestination
	}
	return nil
}

// Commit chooses how to store tx, stores it, and calls done once with the result. done must not block. tx must have
// passed Check, and must not be empty. The caller must not modify the bodies afterwards.
//
// The caller's next messages are stored after tx. With a redo record, Commit therefore blocks until done has been
// called. Otherwise it blocks like bridge.Bridge.SendQueue.
//
// The result is stream.ErrDuplicate if a transaction with one of the same IDs was committed before, or if tx has no ID
// and all its messages were stored before. It is ErrAlreadyAcked if one of the acked messages has been consumed
// elsewhere, stream.ErrQueueFull if a queue has no room, and ErrEarlierTransactionWaits if a destination has a waiting
// transaction. With a redo record, the transaction has had no effect after any error other than ErrCommitInDoubt.
func (l *Log) Commit(tx Transaction, done func(error)) {
	// Only an atomic batch reveals that all of its messages were duplicates. The stream of session queues allows no
	// fast batches, and a bound stream may not.
	needsAtomicBatch := func(s bridge.Send) bool {
		return s.Route.Binding != nil || s.Route.IsSessionQueue || s.Options.DedupID != ""
	}
	// Live subscribers would receive the messages of an atomic batch even if JetStream rejected it.
	isForTopics := len(tx.Sends) > 0 && tx.Sends[0].Route.Pattern == router.Events
	switch {
	case tx.NeedsRecord() || isForTopics && (len(tx.Sends) > 1 || tx.Sends[0].BeforePublish != nil):
		tx.isCommit = true
		done(l.commitWithoutSecondSync(tx))
	case isForTopics:
		l.cfg.Bridge.SendQueue(tx.Sends[0], done)
	case len(tx.Sends) > 1 && !l.cfg.Broker.IsShared() && !slices.ContainsFunc(tx.Sends, needsAtomicBatch):
		// On a single node, a redo record and a fast batch cost much less than an atomic batch.
		done(l.commitWithoutSecondSync(tx))
	default:
		if err := l.checkNoWaitingTransaction(tx.Sends); err != nil {
			done(err)
			return
		}
		gate := &l.cfg.Bridge.Streams.Gate
		gate.Enter()
		l.cfg.Bridge.SendBatch(tx.Sends, func(err error) {
			gate.Leave()
			done(err)
		})
	}
}

// commitWithoutSecondSync is like commitWithRecord, but may return when the record is on disk, the acks are confirmed
// and the parts are stored in their streams. The rest continues in the background. Until the parts are on disk too,
// their messages are not delivered, and recovery would store them again from the record.
//
// The parts reach the disk no later than the caller's next record. A power cut therefore cannot lose them and keep the
// parts of the next transaction, which would change the order.
func (l *Log) commitWithoutSecondSync(tx Transaction) error {
	if !l.cfg.Broker.SyncsBeforePubAck() || tx.HasMessageIDs() {
		return l.commitWithRecord(tx)
	}
	return l.commitMerged(tx)
}

// commitWithRecord commits tx with a redo record. It waits until it has been applied, so that the caller's next
// messages are stored after it. If tx is committed but cannot be applied now, the result is nil, and recovery applies
// it later; see WaitingTransactions.
func (l *Log) commitWithRecord(tx Transaction) error {
	calledAt := time.Now()
	l.cfg.Bridge.Streams.Gate.Enter()
	defer l.cfg.Bridge.Streams.Gate.Leave()
	tx.IsAckOverdue = tx.IsAckOverdue || time.Since(calledAt) > l.cfg.Broker.AckWait()/4
	if len(tx.DedupIDs) > 0 && l.isFullOfIDs.Load() {
		return ErrTooManyIDs
	}
	if err := l.checkNoWaitingTransaction(tx.Sends); err != nil {
		return err
	}
	rec, err := l.newRecord(tx)
	if err != nil {
		return err
	}
	if rec.endTopicClaim, err = l.cfg.Bridge.ClaimTopicRoom(rec.Sends); err != nil {
		return err
	}
	defer rec.endTopicClaim()
	releaseSessionQueues, err := l.cfg.Bridge.AdmitToSessionQueues(rec.Sends)
	if err != nil {
		return err
	}
	defer releaseSessionQueues()
	deferral, onAcked := l.newDeferral(rec, tx.onStored)
	reservations, err := l.reserveRoom(rec)
	if err != nil {
		return err
	}
	defer reservations.release()
	recordBytes, partBytes := rec.estimateSizes()
	releaseDiskSpace, err := l.cfg.Broker.HoldDiskSpace(recordBytes + partBytes)
	if err != nil {
		return err
	}
	defer releaseDiskSpace()
	defer l.distrustRedeliveriesIfLate(rec)
	writtenAt, err := l.decide(rec)
	rec.claims.isStored = err == nil
	defer l.releaseClaims(&rec.claims)
	if err != nil {
		return err
	}
	if len(rec.fastBatchStarts) < len(rec.parts) {
		deferral = broker.Deferral{} // The caller waits for the sync of the other parts.
	}
	l.claimWhileApplying(rec)
	if err = l.apply(rec, reservations, writtenAt, deferral, onAcked); err == nil {
		err = l.removeLateInputs(rec)
	}
	if err == nil {
		l.scheduleCleanup(rec, true)
		return nil
	}
	l.unmarkRecordsInProgress(rec.id)
	l.cfg.Logger.Warn("transaction is committed but not fully applied; will retry", "id", rec.id, "err", err)
	if l.cfg.Bridge.Streams.Lifetime().Err() != nil {
		return fmt.Errorf("%w: %w", ErrCommitInDoubt, stream.ErrStopped)
	}
	return nil
}

// newDeferral returns the arguments for apply that call onStored once the acks of rec are confirmed and all its parts
// are stored. If onStored is nil, they have no effect.
func (l *Log) newDeferral(rec *redoRecord, onStored func()) (_ broker.Deferral, onAcked func(error)) {
	if onStored == nil {
		return broker.Deferral{}, func(error) {}
	}
	// The acks and each part report one step.
	stepDone := stream.CallAfterNResults(1+len(rec.parts), func(err error) {
		if err == nil {
			l.distrustRedeliveriesIfLate(rec)
			onStored()
		}
	})
	return l.cfg.Broker.NewDeferral(func() { stepDone(nil) }), stepDone
}
