package broker

import (
	"errors"
	"io/fs"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/internal/natsfields"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
)

// nats-server does not record every removal of a message in its blocks, so a crash can bring the message back (see
// TestRemovalsSurviveCrashes). A replica is safe, because its Raft snapshot lists the removed messages. A single node
// saves the same list when an operator has removed messages, and applies it at each start.

// SaveRemovals makes sure that no crash brings back the messages that are gone from a stream. It has an effect only on
// a single node. It only logs an error, because removals must work on a full disk.
func (b *Broker) SaveRemovals(stream string) {
	store := b.findOwnFileStore(stream)
	if store == nil {
		return
	}
	b.removalsMu.Lock()
	state, err := store.EncodedStreamState(0, false)
	removals := nodestore.Removals{State: state, Time: time.Now().Add(time.Nanosecond)}
	if err == nil {
		err = b.Sync() // The copy of a moved message must be on disk first.
	}
	if err == nil {
		err = nodestore.SaveRemovals(b.storeDir, stream, removals)
	}
	b.removalsMu.Unlock()
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // The stream may have been deleted meanwhile.
		b.log.Warn("failed to record removed messages; a crash may bring them back", "stream", stream, "err", err)
	}
}

// repeatRemovals removes the messages that have come back since SaveRemovals.
func (b *Broker) repeatRemovals() {
	for stream, removals := range nodestore.ReadRemovals(b.storeDir) {
		store := b.findOwnFileStore(stream)
		saved, err := server.DecodeStreamState(removals.State)
		if store == nil || err != nil {
			continue
		}
		var current server.StreamState
		store.FastState(&current)
		// A stream that has lost its end in a power cut uses those sequences again, for other messages.
		hasReusedSequences := store.GetSeqFromTime(removals.Time) <= min(saved.LastSeq, current.LastSeq)
		if !hasReusedSequences {
			err = store.SyncDeleted(saved.Deleted)
		}
		if !hasReusedSequences && current.FirstSeq < saved.FirstSeq {
			head := &server.DeleteRange{First: current.FirstSeq, Num: saved.FirstSeq - current.FirstSeq}
			err = errors.Join(err, store.SyncDeleted(server.DeleteBlocks{head}))
		}
		if err != nil {
			b.log.Warn("failed to remove messages that a crash has brought back", "stream", stream, "err", err)
		} else if hasReusedSequences || current.LastSeq < saved.LastSeq {
			b.SaveRemovals(stream)
		}
	}
}

// findOwnFileStore returns the store of a stream if a single node keeps it in files, and otherwise nil.
func (b *Broker) findOwnFileStore(stream string) server.StreamStore {
	if !b.CanReadStore() {
		return nil
	}
	if store := natsfields.StreamStore(b.srv, stream); store != nil && store.Type() == server.FileStorage {
		return store
	}
	return nil
}

// FirstSequence returns the sequence of the oldest message in a stream. It is fast enough to be called for every
// message. The result is 0 unless a single node keeps the stream in files.
func (b *Broker) FirstSequence(stream string) uint64 {
	var state server.StreamState
	if store := b.findOwnFileStore(stream); store != nil {
		store.FastState(&state)
	}
	return state.FirstSeq
}
