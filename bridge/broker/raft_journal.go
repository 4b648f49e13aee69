package broker

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/bridge/internal/natsfields"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
)

// In a cluster, nats-server syncs each entry of each Raft log by itself, and also the position of each consumer. This
// file lets the logs share the journal, and drops the syncs on which no RECEIPT depends.

const (
	// logSyncInterval is how often nats-server still syncs a journaled log. The same timer closes its idle files.
	logSyncInterval = 10 * time.Minute
	// A queue is rebuilt from its Raft log after a crash, so one with a single block is synced rarely.
	smallQueueSyncInterval = time.Minute
	// clusterSyncInterval applies to all other stores, and to a queue with several blocks. The same timer compacts the
	// older blocks, and until then a crash can bring back their deleted messages.
	clusterSyncInterval = time.Second
)

// raftJournal is the journal of a cluster node.
type raftJournal struct {
	// isAllowed is set once the data directory has the current format. Older versions would ignore the journal, and
	// the node can go back to one until all nodes are upgraded.
	isAllowed atomic.Bool
	failure   fsync.Failure

	// Only the scan of the stores uses these fields while the server runs.
	openOnce sync.Once
	syncer   *fsync.LogSyncer // nil if the logs sync themselves
	logs     storeSet
}

// journalLogs makes the given Raft logs use the journal, which it creates at the first opportunity.
func (b *Broker) journalLogs(logs map[string]natsfields.Store) {
	j := &b.raftJournal
	if !j.isAllowed.Load() || len(logs) == 0 {
		return
	}
	j.openOnce.Do(func() {
		b.openJournal(func() (err error) {
			b.serverLog.syncFailure.Store(&j.failure)
			j.syncer, err = fsync.NewLogSyncer(jetStreamDir(b.storeDir), &j.failure)
			return err
		})
	})
	if j.syncer != nil {
		delete(logs, metaGroupName) // The metadata changes rarely, and also syncs a file with its commit index.
		j.logs.replace(b.journalLog, logs)
	}
}

// journalLog makes the store of a Raft log wait for the journal instead of its own sync.
func (b *Broker) journalLog(store natsfields.Store) {
	log := b.raftJournal.syncer.NewLog(store.Dir())
	store.Watch(func(messageDelta, byteDelta int64, seq uint64, _ string) {
		if messageDelta <= 0 {
			_ = log.SyncChanges() // The error is permanent, so the next append gets it too.
			return
		}
		if err := log.SyncAppend(seq, byteDelta); err != nil {
			b.haltRaftGroup(err)
		}
	})
	store.StopSyncingAppends()
	store.SetSyncInterval(logSyncInterval)
}

// haltRaftGroup never returns. The callback of a store cannot fail, and Raft would confirm an entry that is not on disk
// if it returned. The server can then no longer stop, as with a disk that hangs.
func (b *Broker) haltRaftGroup(err error) {
	b.failDisk(fmt.Errorf("%w; repair the disk, then restart the node", err))
	select {}
}

// reduceQueueSyncs saves the syncs of queues whose Raft logs hold the same data.
func (b *Broker) reduceQueueSyncs(queues map[string]natsfields.Store) {
	for name, store := range queues {
		// No start reads that file: see nodestore.DiscardConsumerStates.
		natsfields.StopSavingPosition(b.srv, name, nodestore.QueueConsumerName)
		store.SetSyncInterval(queueSyncInterval(store.BlockCount()))
	}
}

func queueSyncInterval(blockCount int) time.Duration {
	if blockCount > 1 {
		return clusterSyncInterval
	}
	return smallQueueSyncInterval
}
