package transaction

import (
	"errors"
	"runtime"
	"slices"
	"strings"
	"sync"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// The record, the batches and the markers of a small transaction cost more than its messages. Small transactions that
// arrive at the same moment are therefore merged into one. They must use the same queues, so that no client waits for
// a queue that only another client uses. If the merged transaction is rejected, each is committed by itself.

const (
	// maxSmallOperations and maxSmallBytes limit the messages and acks of a transaction that can be merged.
	maxSmallOperations, maxSmallBytes = 16, 16 << 10
	// maxMergedCount keeps a merged transaction within one chunk of a record, and within an atomic batch.
	maxMergedCount = 32
)

// mergedCommit is one or more transactions that are committed with one record.
type mergedCommit struct {
	tx    Transaction // guarded by Log.mu while the commit is in Log.openCommits
	count int         // likewise; the number of transactions in tx
	done  chan struct{}
	err   error // set before done is closed
}

// mergeKey returns the queues that tx sends to and acks from, or "" if tx must be committed by itself.
func (tx *Transaction) mergeKey() string {
	// Two clients can hold the same message only if it has been delivered twice.
	mayShareAcks := tx.IsAckOverdue || slices.ContainsFunc(tx.Acks, func(d stream.Delivery) bool { return d.Redelivered })
	if mayShareAcks || len(tx.DedupIDs) > 0 || len(tx.Sends)+len(tx.Acks) > maxSmallOperations {
		return ""
	}
	channels, size := make([]string, 0, maxSmallOperations), 0
	for i := range tx.Sends {
		s := &tx.Sends[i]
		size += message.Size(s.Headers, s.Body)
		if s.Route.Pattern != router.Queues || s.Route.IsSessionQueue || size > maxSmallBytes {
			return ""
		}
		channels = append(channels, s.Route.Channel)
	}
	for i := 0; i < len(tx.Acks) && len(tx.Sends) > 0; i++ {
		source, _ := message.ParseAckSubject(tx.Acks[i].Reply)
		channels = append(channels, source.Stream+" "+source.Consumer)
	}
	slices.Sort(channels)
	return strings.Join(slices.Compact(channels), "\n")
}

// commitMerged commits tx in the background, together with the transactions that arrive at the same moment. It waits
// until tx is stored; see Transaction.onStored.
func (l *Log) commitMerged(tx Transaction) error {
	m := l.joinCommit(tx, tx.mergeKey())
	<-m.done
	if m.err != nil && m.count > 1 && !errors.Is(m.err, ErrCommitInDoubt) {
		m = l.joinCommit(tx, "")
		<-m.done
	}
	return m.err
}

// joinCommit adds tx to the open commit with the given key, or starts a new commit. A commit without a key is never
// open.
func (l *Log) joinCommit(tx Transaction, key string) *mergedCommit {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := l.openCommits[key]; m != nil && m.count < maxMergedCount {
		m.add(tx)
		return m
	}
	m := newMergedCommit(tx)
	if l.lifetimeCtx.Err() != nil {
		m.err = stream.ErrStopped
		close(m.done)
		return m
	}
	if key != "" {
		l.openCommits[key] = m
	}
	l.wg.Go(func() { l.runMergedCommit(m, key) })
	return m
}

func newMergedCommit(tx Transaction) *mergedCommit {
	tx.Sends, tx.Acks = slices.Clip(tx.Sends), slices.Clip(tx.Acks) // add must not write to the caller's arrays.
	return &mergedCommit{tx: tx, count: 1, done: make(chan struct{})}
}

func (m *mergedCommit) add(tx Transaction) {
	if len(tx.Acks) > 0 && (len(m.tx.Acks) == 0 || tx.OldestDeliveryAt.Before(m.tx.OldestDeliveryAt)) {
		m.tx.OldestDeliveryAt = tx.OldestDeliveryAt
	}
	m.tx.Sends = append(m.tx.Sends, tx.Sends...)
	m.tx.Acks = append(m.tx.Acks, tx.Acks...)
	m.count++
}

// runMergedCommit closes m to further transactions, and commits it.
func (l *Log) runMergedCommit(m *mergedCommit, key string) {
	if key != "" {
		// Let the connections that are ready to run go first. This takes no time unless the processors are busy.
		runtime.Gosched()
		l.mu.Lock()
		if l.openCommits[key] == m {
			delete(l.openCommits, key)
		}
		l.mu.Unlock()
	}
	var once sync.Once
	finish := func(err error) {
		once.Do(func() {
			m.err = err
			close(m.done)
		})
	}
	m.tx.onStored = func() { finish(nil) }
	finish(l.commitWithRecord(m.tx))
}
