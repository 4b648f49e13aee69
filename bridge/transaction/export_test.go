package transaction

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
