package fsync

import (
	"cmp"
	"maps"
	"os"
	"runtime"
	"slices"
	"time"
)

const (
	// The Syncer waits briefly before each round of syncs, so that more publishes can share the round. A publish that
	// just misses a round has to wait for both that round and the next. The delay is the duration of the previous round
	// divided by groupCommitDelayDivisor, but at least minGroupCommitDelay.
	minGroupCommitDelay     = 100 * time.Microsecond
	groupCommitDelayDivisor = 4
	// The delay before a round of syncs is multiplied by the number of streams in the previous round.
	// maxGroupCommitDelayFactor is the upper limit of that multiplier.
	maxGroupCommitDelayFactor = 8
	// maxGroupCommitDelay limits the delay before a round of syncs. The delay is derived from the duration of the
	// previous round, so without a limit one very slow sync would cause a long delay.
	maxGroupCommitDelay = 50 * time.Millisecond
	// A stream is heavy if its last sync had more than maxLightBytes. A round takes heavy streams in turn, up to about
	// maxHeavyBytes, so that light streams need not wait for the disk to write them all.
	maxLightBytes, maxHeavyBytes = 8 << 10, 1 << 20
)

// waiterList holds the callers that wait for the sync of one stream.
type waiterList struct {
	callbacks []func(error)
	number    uint64 // in the order in which the lists were started
	hasTicket bool
}

func (w *waiterList) notify(err error) {
	for _, done := range w.callbacks {
		done(err)
	}
}

// runGroupCommits runs a round of syncs whenever callers of NotifyWhenSynced are waiting, and a final round when the
// Syncer stops.
func (s *Syncer) runGroupCommits() {
	defer s.asyncSyncer.close()
	var delay time.Duration
	for {
		select {
		case <-s.wake:
		case <-s.deferralTimer.C:
		case <-s.stop:
			for s.hasWaiters() {
				s.syncStreamsWithWaiters()
			}
			return
		}
		if !s.hasPutOffStreams {
			s.waitForMorePubAcks(max(minGroupCommitDelay, delay))
		}
		start := time.Now()
		// Compute the delay before the next round of syncs from the duration of this round. The delay falls by at most
		// half per round, so that one unusually fast round has little effect.
		if streamCount := s.syncStreamsWithWaiters(); streamCount > 0 {
			delay = max(delay/2, time.Since(start)/groupCommitDelayDivisor*time.Duration(min(streamCount, maxGroupCommitDelayFactor)))
			delay = min(delay, maxGroupCommitDelay)
		}
	}
}

// waitForMorePubAcks returns when no more PubAcks are expected, or after maxDelay.
func (s *Syncer) waitForMorePubAcks(maxDelay time.Duration) {
	for start := time.Now(); ; {
		runtime.Gosched() // Let publishers run first, so that their messages can join the coming round of syncs.
		remainingDelay := maxDelay - time.Since(start)
		if remainingDelay <= 0 || !s.expectsMorePubAcks() {
			return
		}
		select {
		case <-s.wake:
		case <-time.After(remainingDelay):
		}
	}
}

func (s *Syncer) hasWaiters() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.waitersByStream) > 0
}

// takeWaiters begins a round, and returns the callers that it serves.
func (s *Syncer) takeWaiters() (waiters map[*trackedStream]*waiterList, noteWaiters *waiterList) {
	s.mu.Lock()
	defer s.mu.Unlock()
	noteWaiters = cmp.Or(s.waitersByStream[noStream], &waiterList{})
	delete(s.waitersByStream, noStream)
	waiters = make(map[*trackedStream]*waiterList, len(s.waitersByStream))
	var heavy []*trackedStream
	now := time.Now()
	for name, list := range s.waitersByStream {
		st := s.trackStream(globalAccountStreamsDir + name)
		st.lastRequestedSyncAt = now
		waiters[st] = list
		if !list.hasTicket && st.blockDir.lastGrowth.Load() > maxLightBytes {
			heavy = append(heavy, st)
		}
	}
	clear(s.waitersByStream)
	slices.SortFunc(heavy, func(a, b *trackedStream) int { return cmp.Compare(waiters[a].number, waiters[b].number) })
	var heavyBytes int64
	for _, st := range heavy {
		if heavyBytes >= maxHeavyBytes {
			s.waitersByStream[st.name()] = waiters[st]
			delete(waiters, st)
		}
		heavyBytes += st.blockDir.lastGrowth.Load()
	}
	s.hasPutOffStreams = len(s.waitersByStream) > 0
	s.isRoundDue = s.hasPutOffStreams
	if s.isRoundDue {
		s.wakeGroupCommit()
	}
	return waiters, noteWaiters
}

// syncStreamsWithWaiters runs a round: it syncs streams, calls their waiters, and returns the number of streams.
func (s *Syncer) syncStreamsWithWaiters() int {
	waiters, noteWaiters := s.takeWaiters()
	errs := make(map[*trackedStream]error, len(waiters))
	streams := slices.Collect(maps.Keys(waiters))
	if len(streams) > 1 {
		for batch := range slices.Chunk(streams, maxParallelSyncs) {
			for _, st := range s.syncNewestBlocks(batch) {
				errs[st] = s.Err()
			}
		}
	}
	unsyncedStreams := slices.DeleteFunc(streams, func(st *trackedStream) bool {
		_, isSynced := errs[st]
		return isSynced
	})
	for i, err := range syncAll(unsyncedStreams, maxParallelSyncs, s.syncAwaitedStream) {
		errs[unsyncedStreams[i]] = err
	}
	journalErr := s.journal.commit()
	noteWaiters.notify(journalErr)
	for st, err := range errs {
		waiters[st].notify(cmp.Or(err, journalErr))
	}
	return len(waiters)
}

// syncNewestBlocks adds the tail of each stream's newest block file to the journal, and syncs the blocks that it does
// not take in one batch. It returns the streams that need no further sync, because only that file had changed.
func (s *Syncer) syncNewestBlocks(streams []*trackedStream) (syncedStreams []*trackedStream) {
	var (
		changedStreams []*trackedStream
		blockInfos     []os.FileInfo
		paths          []string
	)
	for _, st := range streams {
		st.mu.Lock() // No other goroutine locks more than one stream, so this cannot deadlock.
		defer st.mu.Unlock()
		switch blockInfo := st.statNewestBlockIfChanged(); {
		case blockInfo == nil:
		case st.blockDir.addTailToJournal(blockInfo):
			if st.isFileListUnchanged() && !st.blockDir.hasOutgrownSpares() {
				syncedStreams = append(syncedStreams, st)
			}
		default:
			changedStreams, blockInfos, paths = append(changedStreams, st), append(blockInfos, blockInfo), append(paths, st.blockDir.filePath(blockInfo.Name()))
		}
	}
	if len(paths) == 0 {
		return syncedStreams
	}
	s.journal.syncsMu.RLock()
	defer s.journal.syncsMu.RUnlock()
	s.asyncSyncer.submitSyncs(paths, false)
	onlyBlockChanged := make([]bool, len(changedStreams))
	// While the kernel syncs the blocks, check whether files were added, replaced or removed in each stream.
	for i, st := range changedStreams {
		onlyBlockChanged[i] = st.isFileListUnchanged()
	}
	syncedIndexes, err := s.asyncSyncer.awaitSyncs()
	if err != nil {
		s.RecordFailure(err)
	}
	for _, i := range syncedIndexes {
		st := changedStreams[i]
		st.blockDir.recordSync(blockInfos[i], st.blockDir.newestFileID)
		if onlyBlockChanged[i] && !st.blockDir.hasOutgrownSpares() {
			syncedStreams = append(syncedStreams, st)
		}
	}
	return syncedStreams
}
