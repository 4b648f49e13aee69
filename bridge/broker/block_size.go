package broker

import (
	"cmp"
	"math"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/bridge/internal/natsfields"
)

// nats-server stores each stream and each Raft log in block files of 4 or 8 MiB, and loads a whole block to append,
// read or remove one message. Many queues with a backlog would therefore fill the memory. Smaller blocks are slower, so
// natstomp uses them only while many stores have a backlog.

const (
	// minBlockBytes is the size of nats-server's smallest buffer. A smaller block would need as much memory.
	minBlockBytes = 256 << 10
	// A store has a backlog once it has received backlogBytes without becoming empty. It may hold much less, because
	// consumed messages stay in the newest block.
	backlogBytes = minBlockBytes / 2
	// A store may always have blocks of 1/blockCountDivisor of its content, because each file slows down its syncs.
	blockCountDivisor = 256
	// The budget is 1/blockBudgetDivisor of memory_limit or GOMEMLIMIT, or defaultBlockBudget without a limit.
	blockBudgetDivisor, defaultBlockBudget = 17, 128 << 20
)

// blockSizer divides a memory budget among the stores of one server that have a backlog.
type blockSizer struct {
	budget       int64 // in bytes, for one block of each store
	backlogCount atomic.Int64
	totalBytes   atomic.Int64 // the content of all stores
}

// forceSmallBlocks is set with the linker flag -X by the fault tests, which have few queues.
var forceSmallBlocks string

// newBlockSizer returns a blockSizer for memory_limit, which is in bytes and may be 0.
func newBlockSizer(memoryLimit int64) *blockSizer {
	sizer := &blockSizer{budget: blockBudget(memoryLimit)}
	if forceSmallBlocks != "" {
		sizer.budget = 0
	}
	return sizer
}

// blockBudget returns how many bytes the newest blocks of all stores may have together. memoryLimit may be 0.
func blockBudget(memoryLimit int64) int64 {
	if runtimeLimit := debug.SetMemoryLimit(-1); memoryLimit == 0 && runtimeLimit < math.MaxInt64 { // -1 only reads it.
		memoryLimit = runtimeLimit
	}
	return cmp.Or(memoryLimit/blockBudgetDivisor, defaultBlockBudget)
}

// equalShare returns the budget divided by the number of stores with a backlog.
func (z *blockSizer) equalShare() int64 { return z.budget / max(z.backlogCount.Load(), 1) }

// blockSize returns the block size for a store that holds contentBytes. The store gets an equal share of the budget, or
// a share in proportion to its content if that is more. The result is one of nats-server's buffer sizes.
//
// A store whose consumers keep up has a single block, so it may have twice its share. Its blocks stay small enough for
// the journal to take them whole, and most are deleted before they reach the disk.
func (z *blockSizer) blockSize(contentBytes int64) uint64 {
	proportion := float64(contentBytes) / float64(max(z.totalBytes.Load(), 1))
	share := max(z.equalShare(), int64(float64(z.budget)*proportion), contentBytes/blockCountDivisor)
	if contentBytes < minBlockBytes {
		share = min(2*share, fsync.MaxSmallBlockBytes)
	}
	for _, size := range [...]int64{server.FileStoreMaxBlkSize, 4 << 20, 1 << 20} {
		if share >= size {
			return uint64(size)
		}
	}
	return minBlockBytes
}

// manage makes a store adjust its block size whenever it has stored a message. The size never exceeds the one that
// nats-server has chosen. A store that is stopped or deleted reports that it is empty, which releases its share.
func (z *blockSizer) manage(store natsfields.Store) {
	var (
		usage    storeUsage
		lastSize atomic.Uint64
	)
	maxSize := store.BlockSize()
	contentBytes := store.Watch(func(messageDelta, byteDelta int64, _ uint64, _ string) {
		if size := z.recordChange(&usage, byteDelta); messageDelta > 0 && lastSize.Swap(size) != size {
			store.SetBlockSize(min(size, maxSize))
		}
	})
	store.SetBlockSize(min(z.recordChange(&usage, contentBytes), maxSize))
}

// storeUsage is the part of a blockSizer's totals that belongs to one store.
type storeUsage struct {
	mu            sync.Mutex
	contentBytes  int64
	receivedBytes int64 // since the store was last empty
}

// recordChange records that a store has grown or shrunk, and returns its new block size.
func (z *blockSizer) recordChange(u *storeUsage, byteDelta int64) uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	hadBacklog := u.receivedBytes >= backlogBytes
	z.totalBytes.Add(byteDelta)
	u.receivedBytes += max(byteDelta, 0)
	if u.contentBytes += byteDelta; u.contentBytes <= 0 {
		u.receivedBytes = 0
	}
	if hasBacklog := u.receivedBytes >= backlogBytes; hasBacklog && !hadBacklog {
		z.backlogCount.Add(1)
	} else if hadBacklog && !hasBacklog {
		z.backlogCount.Add(-1)
	}
	return z.blockSize(u.contentBytes)
}
