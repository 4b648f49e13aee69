package transaction

// CommitMove exports commitMove.
var CommitMove = (*Log).commitMove

// LatestElection exports latestElection.
var LatestElection = (*Log).latestElection
