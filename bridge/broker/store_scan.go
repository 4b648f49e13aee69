package broker

import (
	"context"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/bridge/internal/natsfields"
)

const (
	// nats-server does not announce new replicas, so the stores are counted periodically. The short interval applies
	// while a new store would need small blocks.
	shortStoreCountInterval, longStoreCountInterval = 10 * time.Millisecond, 100 * time.Millisecond
	// storeScanInterval is the longest time until a new store is found, if it has replaced another one.
	storeScanInterval = time.Second
)

// startStoreScans adjusts the queues and Raft logs of a verified server until stop is called: see block_size.go,
// raft_journal.go and heartbeats.go. A store works with the server's own settings until it is found.
func (b *Broker) startStoreScans(memoryLimit int64) (stop func()) {
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	if b.hasVerifiedServer() {
		wg.Go(func() { b.scanStores(ctx, newBlockSizer(memoryLimit)) })
	}
	if b.hasVerifiedServer() && b.IsCluster() {
		wg.Go(func() { bundleHeartbeats(ctx, b.srv) })
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

func (b *Broker) scanStores(ctx context.Context, sizer *blockSizer) {
	var (
		sized      storeSet
		knownCount int
		scannedAt  time.Time
	)
	for ctx.Err() == nil {
		if count := natsfields.CountStores(b.srv); count != knownCount || time.Since(scannedAt) >= storeScanInterval {
			queues := listQueueStores(b.srv)
			logs := natsfields.RaftLogs(b.srv)
			sized.replace(sizer.manage, queues, logs)
			if b.IsCluster() {
				b.journalLogs(logs)
				b.reduceQueueSyncs(queues)
			}
			knownCount = count
			scannedAt = time.Now()
		}
		interval := longStoreCountInterval
		if sizer.equalShare() < server.FileStoreMaxBlkSize {
			interval = shortStoreCountInterval
		}
		awaitTick(ctx, time.After(interval))
	}
}

// listQueueStores returns the stores of the queues that are on disk, by stream name. The other streams are few, and
// rely on atomic batches, which a power cut can split between two blocks.
func listQueueStores(srv *server.Server) map[string]natsfields.Store {
	stores := natsfields.StreamStores(srv.GlobalAccount())
	maps.DeleteFunc(stores, func(name string, _ natsfields.Store) bool { return !strings.HasPrefix(name, fsync.QueueStreamPrefix) })
	return stores
}

// storeSet holds the stores of the previous scan.
type storeSet map[natsfields.Store]bool

// replace makes the set hold the stores in the lists, and calls onNew for each one that it has lacked.
func (s *storeSet) replace(onNew func(natsfields.Store), lists ...map[string]natsfields.Store) {
	current := make(storeSet, len(*s))
	for _, stores := range lists {
		for _, store := range stores {
			current[store] = true
			if !(*s)[store] {
				onNew(store)
			}
		}
	}
	*s = current
}
