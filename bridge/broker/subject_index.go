package broker

import (
	"context"
	"log/slog"
	"reflect"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/stree"
)

// Each block of a stream has an index with the first and last message of each subject. nats-server 2.15.3 stops
// updating an entry whose last message a compaction has cut off the block. A stream with MaxMsgsPerSubject, such as a
// drop-head queue, then tries forever to delete the same message. It releases the block's lock after each attempt.

// subjectIndexCheckInterval is the longest time for which such a stream takes no messages.
const subjectIndexCheckInterval = time.Second

// repairSubjectIndexes makes srv rebuild each such index, until ctx is done.
func repairSubjectIndexes(ctx context.Context, srv *server.Server, log *slog.Logger) {
	defer warnAboutFields(log)
	var checkedEnds map[any]uint64 // the last sequence of each block, which only a compaction lowers
	for {
		ends := make(map[any]uint64, len(checkedEnds))
		for _, block := range listLimitedBlocks(srv) {
			ends[block] = discardStaleIndex(block, checkedEnds[block])
		}
		checkedEnds = ends
		select {
		case <-time.After(subjectIndexCheckInterval):
		case <-ctx.Done():
			return
		}
	}
}

// listLimitedBlocks returns the blocks of the streams that have MaxMsgsPerSubject, except for those that still grow.
func listLimitedBlocks(srv *server.Server) (blocks []any) {
	var stores []server.StreamStore
	visitStreams(srv.GlobalAccount(), func(streams reflect.Value, storeField string) {
		for _, s := range streams.Seq2() {
			stores = append(stores, *typedField[server.StreamStore](s.Interface(), storeField))
		}
	})
	for _, store := range stores {
		if store == nil || store.Type() != server.FileStorage {
			continue
		}
		readField(store, "mu", "blks", func(all reflect.Value) {
			isLimited := typedField[server.FileStreamInfo](store, "cfg").MaxMsgsPer > 0
			for i := 0; isLimited && i < all.Len()-1; i++ {
				blocks = append(blocks, all.Index(i).Interface())
			}
		})
	}
	return blocks
}

// discardStaleIndex discards a block's index if an entry ends after the block, and returns the block's last sequence.
// It does not read the index if that sequence is checkedEnd.
func discardStaleIndex(block any, checkedEnd uint64) (end uint64) {
	mu := typedField[sync.RWMutex](block, "mu")
	mu.Lock()
	defer mu.Unlock()
	end = *typedField[uint64](field(block, "last").Interface(), "seq")
	index := *typedField[*stree.SubjectTree[server.SimpleState]](block, "fss")
	if end == checkedEnd || index == nil {
		return end
	}
	isStale := false
	index.IterFast(func(_ []byte, entry *server.SimpleState) bool {
		isStale = entry.Last > end
		return !isStale
	})
	if isStale {
		// The server builds the index when it loads the messages, so they must go too, as they do in an idle block.
		for _, name := range []string{"fss", "cache", "ecache"} {
			field(block, name).Elem().SetZero()
		}
	}
	return end
}
