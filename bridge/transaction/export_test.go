package transaction

// CommitMove exports commitMove.
var CommitMove = (*Log).commitMove

// LatestElection exports latestElection.
var LatestElection = (*Log).latestElection

// SetFullOfIDs replaces the result of the last scan for room for deduplication IDs.
func (l *Log) SetFullOfIDs(isFull bool) { l.isFullOfIDs.Store(isFull) }
