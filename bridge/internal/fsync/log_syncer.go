package fsync

import (
	"context"
	"sync"
	"time"
)

// LogSyncer syncs the Raft logs of a cluster node, which has two of them for each queue. It lets the appends to all of
// them share one write of the journal. Raft does not notice: an append still returns only when it would survive a power
// cut. Each log has its own [Log]. A LogSyncer is safe for concurrent use.
type LogSyncer struct {
	*journal
	stopSaving context.CancelFunc
	wg         sync.WaitGroup
}

// NewLogSyncer creates two journal files of JournalBytes in dir, the "jetstream" directory of a server. ReplayJournal
// must have run before the server started. It returns errors.ErrUnsupported on a platform or file system that can have
// no journal. The caller must call Stop after the server has stopped.
func NewLogSyncer(dir string, failure *Failure) (*LogSyncer, error) {
	s := &LogSyncer{journal: newJournal(dir, failure)}
	if err := s.open(JournalConfig{}); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.stopSaving = cancel
	s.wg.Go(func() { s.saveOffsets(ctx) })
	return s, nil
}

// Stop syncs the logs and removes the journal. After a failure, both files stay for ReplayJournal.
func (s *LogSyncer) Stop() error {
	s.stopSaving()
	s.wg.Wait()
	return s.close()
}

func (s *LogSyncer) saveOffsets(ctx context.Context) {
	ticker := time.NewTicker(backgroundSyncInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			s.saveOffset()
		case <-ctx.Done():
			return
		}
	}
}
