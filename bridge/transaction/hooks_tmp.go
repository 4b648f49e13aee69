package transaction

// CommitWithRecord commits tx with a redo record, even if it needs none.
func (l *Log) CommitWithRecord(tx Transaction) error { return l.commitWithRecord(tx) }
