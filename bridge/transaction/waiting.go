package transaction

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
)

var (
	// ErrEarlierTransactionWaits means that a transaction was rejected because one of its destinations has a waiting
	// transaction. This keeps the number of waiting transactions from growing.
	ErrEarlierTransactionWaits = errors.New("an earlier transaction is waiting to store its messages")
	// errEarlierTransactionNeedsRoom is the ErrEarlierTransactionWaits of a destination that has no room.
	errEarlierTransactionNeedsRoom = fmt.Errorf("%w for lack of room", ErrEarlierTransactionWaits)
	// ErrNotWaiting means that this node knows no waiting transaction with the given ID.
	ErrNotWaiting = errors.New("no waiting transaction has this ID")
)

// WaitingTransaction is a committed transaction that could not store some of its messages, usually because another node
// or a native publisher has filled a queue. Recovery keeps trying.
type WaitingTransaction struct {
	// ID identifies the transaction on all nodes.
	ID string
	// CommittedAt is when the COMMIT was received.
	CommittedAt time.Time
	// Parts lists the messages that are not stored yet. It is not empty.
	Parts []WaitingPart
}

// WaitingPart describes the messages of a WaitingTransaction for one destination.
type WaitingPart struct {
	// Destination is a STOMP destination with dots in its name, such as "/queue/orders.eu".
	Destination string
	// Messages is the number of messages, and Bytes is the total size of their bodies.
	Messages, Bytes int
	// Reason says why the last attempt did not store the messages.
	Reason string
}

// waitingRecord is this node's knowledge of a waiting transaction. It is immutable; each attempt replaces it.
type waitingRecord struct {
	WaitingTransaction
	attemptedAt time.Time
	wasRetried  bool
	// errByDestination says why destinations failed. No other transaction may send to them.
	errByDestination    map[string]error
	neededBytesByStream map[string]int // the room that the parts need in the streams that are full
	hasOtherFailure     bool           // a part has failed for a reason other than a full stream
	endClaims           []func()       // end the claims that keep other messages from taking the needed room
}

func destinationOf(s bridge.Send) string { return s.Route.Prefix() + s.Route.Channel }

// WaitingTransactions returns the transactions that wait, oldest first. A node learns of another node's waiting
// transaction within about 10 s. The caller must not modify the Parts.
func (l *Log) WaitingTransactions() []WaitingTransaction {
	l.mu.Lock()
	defer l.mu.Unlock()
	var transactions []WaitingTransaction
	for _, id := range slices.Sorted(maps.Keys(l.waitingRecords)) {
		transactions = append(transactions, l.waitingRecords[id].WaitingTransaction)
	}
	return transactions
}

// DropTransaction discards the messages of a waiting transaction that are not stored yet, and returns their number. The
// transaction's stored messages and acks remain in effect. It returns ErrNotWaiting for an unknown ID.
func (l *Log) DropTransaction(id string) (droppedMessages int, err error) {
	l.recoveryMu.Lock()
	defer l.recoveryMu.Unlock()
	if l.findWaitingRecord(id) == nil {
		return 0, ErrNotWaiting
	}
	ctx, cancel := l.cfg.Bridge.Streams.WithTimeout(l.cfg.ApplyTimeout)
	defer cancel()
	scan, err := l.newRecoveryScan(ctx)
	if err != nil {
		return 0, err
	}
	if scan.records[id].chunkCount == 0 {
		return 0, ErrNotWaiting
	}
	rec, err := l.loadRecord(ctx, scan.recordStream, id, scan.records[id])
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return 0, ErrNotWaiting
	}
	if err != nil {
		return 0, err
	}
	// The progress notes of the discarded parts tell the other nodes that those parts are finished.
	for _, p := range rec.parts {
		droppedMessages += len(p.unstoredSends())
		p.markFinished()
	}
	return droppedMessages, scan.resume(ctx, rec)
}

// checkNoWaitingTransaction returns ErrEarlierTransactionWaits if this node has failed to store the messages of a
// waiting transaction in the destination of any of the sends.
func (l *Log) checkNoWaitingTransaction(sends []bridge.Send) error {
	l.mu.Lock()
	waitingRecords := slices.Collect(maps.Values(l.waitingRecords))
	l.mu.Unlock()
	for i := 0; i < len(sends) && len(waitingRecords) > 0; i++ {
		destination := destinationOf(sends[i])
		for _, w := range waitingRecords {
			if err := w.errByDestination[destination]; hasNoRoom(err) {
				return fmt.Errorf("%w in %s", errEarlierTransactionNeedsRoom, destination)
			} else if err != nil {
				return fmt.Errorf("%w in %s", ErrEarlierTransactionWaits, destination)
			}
		}
	}
	return nil
}

func (l *Log) findWaitingRecord(id string) *waitingRecord {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.waitingRecords[id]
}

// updateWaitingRecord lists the transaction as waiting if the attempt that just ended has left a part unfinished.
func (l *Log) updateWaitingRecord(rec *redoRecord) {
	if !slices.ContainsFunc(rec.parts, func(p *part) bool { return !p.isFinished() }) {
		l.setWaitingRecord(rec.id, nil)
		return
	}
	w := &waitingRecord{
		WaitingTransaction: WaitingTransaction{ID: rec.id, CommittedAt: rec.createdAt},
		attemptedAt:        time.Now(), wasRetried: !rec.storedAt.IsZero(),
		errByDestination: make(map[string]error), neededBytesByStream: make(map[string]int),
	}
	previous := l.findWaitingRecord(rec.id)
	for _, p := range rec.parts {
		reason := "waiting for the other destinations"
		switch {
		case errors.Is(p.err, stream.ErrQueueFull) && p.streamName != "" && l.buildBatch(rec, p) == nil:
			reason = stream.ErrQueueFull.Error()
			w.neededBytesByStream[p.streamName] = p.batch.Bytes
			w.endClaims = append(w.endClaims, p.batch.Stream.PublishWindow.Claim(p.batch.Bytes))
		case p.err != nil:
			reason, w.hasOtherFailure = p.err.Error(), true
		}
		for _, s := range p.unstoredSends() {
			w.addMessage(s, reason)
			// A lookup fails during every election. That alone is no reason to reject other transactions.
			if destination := destinationOf(s); !p.lookupFailed {
				w.errByDestination[destination] = p.err
			} else if previous != nil {
				w.errByDestination[destination] = previous.errByDestination[destination]
			}
		}
	}
	l.setWaitingRecord(rec.id, w)
}

// addMessage counts a message in w.Parts.
func (w *waitingRecord) addMessage(s bridge.Send, reason string) {
	destination := destinationOf(s)
	i := slices.IndexFunc(w.Parts, func(p WaitingPart) bool { return p.Destination == destination })
	if i < 0 {
		i, w.Parts = len(w.Parts), append(w.Parts, WaitingPart{Destination: destination, Reason: reason})
	}
	w.Parts[i].Messages++
	w.Parts[i].Bytes += len(s.Body)
}

// setWaitingRecord replaces the entry for a transaction in l.waitingRecords, or removes it if w is nil.
func (l *Log) setWaitingRecord(id string, w *waitingRecord) {
	l.mu.Lock()
	previous := l.waitingRecords[id]
	if l.waitingRecords[id] = w; w == nil {
		delete(l.waitingRecords, id)
	}
	l.mu.Unlock()
	if previous != nil {
		for _, endClaim := range previous.endClaims {
			endClaim()
		}
	}
	if w != nil {
		l.cfg.Bridge.Warnings.Raise(warning.WaitingTransaction, id, fmt.Sprintf(
			"transaction %s is committed, but cannot store its messages in %s (%s); make room there, or see \"natstomp transactions ls\"",
			id, w.Parts[0].Destination, w.Parts[0].Reason))
	} else if previous != nil {
		l.cfg.Bridge.Warnings.Clear(warning.WaitingTransaction, id)
	}
}

// forgetDeletedWaitingRecords removes the waiting transactions that another node has completed or dropped.
func (l *Log) forgetDeletedWaitingRecords(scan *recoveryScan) {
	for _, tx := range l.WaitingTransactions() {
		// A transaction that began to wait during the scan may be too new to be listed.
		if w := l.findWaitingRecord(tx.ID); scan.records[tx.ID].chunkCount == 0 && w.attemptedAt.Before(scan.startedAt) {
			l.setWaitingRecord(tx.ID, nil)
		}
	}
}

// canContinue reports whether another attempt to apply the transaction is worthwhile. That is the case if a full queue
// has room again. Other failures are retried soon the first time, and then only by regular scans.
func (w *waitingRecord) canContinue(ctx context.Context, scan *recoveryScan, kind scanKind) bool {
	if !w.attemptedAt.Before(scan.startedAt) {
		return false // The scan may have missed the progress notes of the last attempt.
	}
	if w.hasOtherFailure && (kind == regularScan || !w.wasRetried) {
		return true
	}
	for name, neededBytes := range w.neededBytesByStream {
		target, err := scan.findTarget(ctx, name)
		if err == nil && (target == nil || stream.FreeBytes(target.info) >= int64(neededBytes)) {
			return true
		}
	}
	return false
}
