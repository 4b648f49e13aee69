package transaction

import "sync"

// MergeKey exports mergeKey.
var MergeKey = (*Transaction).mergeKey

// CommitAtOnce commits transactions as if they had arrived at the same moment. settle waits until all goroutines block.
func (l *Log) CommitAtOnce(settle func(), txs ...Transaction) []error {
	key, m, errs := txs[0].mergeKey(), newMergedCommit(Transaction{}), make([]error, len(txs))
	l.openCommits[key] = m
	var wg sync.WaitGroup
	for i, tx := range txs {
		wg.Go(func() { errs[i] = l.commitMerged(tx) })
		settle()
	}
	l.runMergedCommit(m, key)
	wg.Wait()
	return errs
}

// CommitMove exports commitMove.
var CommitMove = (*Log).commitMove

// LatestElection exports latestElection.
var LatestElection = (*Log).latestElection

// SetFullOfIDs replaces the result of the last scan for room for deduplication IDs.
func (l *Log) SetFullOfIDs(isFull bool) { l.isFullOfIDs.Store(isFull) }

// HoldRecords makes the redo records wait for room in their stream's window, until resume is called.
func (l *Log) HoldRecords() (resume func()) {
	const count = 1 << 30
	l.recordStream.PublishWindow.Acquire(count, 0)
	return func() { l.recordStream.PublishWindow.Release(count, 0) }
}
