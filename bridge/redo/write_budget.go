package redo

import (
	"fmt"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// writeBudgetBytes limits the records of one owner that are being written. JetStream stores all records in order,
	// so this bounds how long one user can delay the transactions of the others. A larger record is written alone.
	writeBudgetBytes = 2 << 20
	// atomicRecordCost is the least that a record with deduplication IDs counts towards writeBudgetBytes. Such a record
	// is an atomic batch, which costs a stream with one replica several milliseconds.
	atomicRecordCost = writeBudgetBytes / 2
	// minBudgetedCost is the size in bytes below which a record is written without waiting for its owner's budget.
	minBudgetedCost = 16 << 10
)

// writeBudgets holds the budgets of the owners who are writing records. The zero value is ready and safe for concurrent
// use.
type writeBudgets struct {
	mu      sync.Mutex
	byOwner map[string]*writeBudget // guarded by mu
}

type writeBudget struct {
	*semaphore.Weighted
	userCount int // guarded by writeBudgets.mu; the transactions that hold or wait for a part of the budget
}

// addUsers changes the number of transactions that use an owner's budget, and returns that budget.
func (b *writeBudgets) addUsers(owner string, delta int) *writeBudget {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.byOwner == nil {
		b.byOwner = make(map[string]*writeBudget)
	}
	budget := b.byOwner[owner]
	if budget == nil {
		budget = &writeBudget{Weighted: semaphore.NewWeighted(writeBudgetBytes)}
		b.byOwner[owner] = budget
	}
	if budget.userCount += delta; budget.userCount == 0 {
		delete(b.byOwner, owner)
	}
	return budget
}

// acquireWriteBudget waits until the owner of tx may write a record of the given size. The caller must call release
// after the write. The error wraps stream.ErrTimeout if the wait exceeds Config.ApplyTimeout.
func (l *Log) acquireWriteBudget(tx Transaction, recordBytes int) (release func(), err error) {
	cost := int64(min(recordBytes, writeBudgetBytes))
	if len(tx.DedupIDs) > 0 && l.cfg.Broker.Replicas() <= 1 {
		cost = max(cost, atomicRecordCost)
	}
	if cost < minBudgetedCost {
		return func() {}, nil
	}
	ctx, cancel := l.cfg.Bridge.Streams.WithTimeout(l.cfg.ApplyTimeout)
	defer cancel()
	budget := l.writeBudgets.addUsers(tx.Owner, 1)
	if budget.Acquire(ctx, cost) != nil {
		l.writeBudgets.addUsers(tx.Owner, -1)
		return nil, fmt.Errorf("waiting for the user's other transactions: %w", stream.ErrTimeout)
	}
	return func() {
		budget.Release(cost)
		l.writeBudgets.addUsers(tx.Owner, -1)
	}, nil
}
