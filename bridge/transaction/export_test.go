package transaction

// CommitMove exports commitMove.
var CommitMove = (*Log).commitMove
