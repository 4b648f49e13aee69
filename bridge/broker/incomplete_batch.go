package broker

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// Headers of a JetStream atomic batch (NATS ADR-50). They are stored with the batch's messages.
const (
	// BatchIDHeader identifies the batch.
	BatchIDHeader = "Nats-Batch-Id"
	// BatchSequenceHeader is the position of the message in the batch, starting at 1.
	BatchSequenceHeader = "Nats-Batch-Sequence"
	// BatchCommitHeader marks the last message of the batch.
	BatchCommitHeader = "Nats-Batch-Commit"
)

// dropIncompleteBatches removes atomic batches that a power cut left only partly on disk. No client has received a
// confirmation for such a batch.
//
// After a killed process, nats-server completes an interrupted batch from a temporary copy. The server never syncs that
// copy, so it cannot complete the batch after a power cut.
//
// The removal is also safe with a version of nats-server that is not verified. Such a server is configured to
// sync every write, so a confirmed batch is always complete. If its file layout differs, streamsToRepair is empty and
// no message is removed.
func (b *Broker) dropIncompleteBatches(ctx context.Context) {
	for name, endKnownSince := range b.streamsToRepair {
		s, err := b.JS.Stream(ctx, name)
		if err == nil && s.CachedInfo().Config.AllowAtomicPublish && s.CachedInfo().State.Msgs > 0 {
			err = b.dropIncompleteBatch(ctx, s, endKnownSince)
		}
		if err != nil && ctx.Err() == nil && !errors.Is(err, jetstream.ErrStreamNotFound) && !errors.Is(err, jetstream.ErrMsgNotFound) {
			b.log.Error("failed to check stream for a partially written transaction", "stream", name, "err", err)
		}
	}
}

func (b *Broker) dropIncompleteBatch(ctx context.Context, s jetstream.Stream, endKnownSince time.Time) error {
	info := s.CachedInfo()
	lastMsg, err := s.GetMsg(ctx, info.State.LastSeq)
	if err != nil || !lastMsg.Time.After(endKnownSince) { // The rest of an older batch may have been consumed.
		return err
	}
	// Batch positions start at 1, so the position of the stream's last message tells how many messages of its batch
	// were stored. The result is 0 if the message is not part of a batch.
	storedBatchSize, _ := strconv.ParseUint(lastMsg.Header.Get(BatchSequenceHeader), 10, 64)
	id := lastMsg.Header.Get(BatchIDHeader)
	if id == "" || storedBatchSize == 0 || storedBatchSize > lastMsg.Sequence || lastMsg.Header.Get(BatchCommitHeader) != "" {
		return nil
	}
	b.log.Warn("removing partially written transaction", "stream", info.Config.Name, "messages", storedBatchSize)
	// The messages are deleted in ascending order. If this cleanup is interrupted, the stream still ends with a message
	// of the incomplete batch, so the next start finds the batch again.
	for sequence := lastMsg.Sequence - storedBatchSize + 1; sequence <= lastMsg.Sequence; sequence++ {
		m, err := s.GetMsg(ctx, sequence)
		switch {
		case err != nil || m.Header.Get(BatchIDHeader) != id:
		case m.Header.Get(jetstream.MsgIDHeader) != "" && time.Since(m.Time) < info.Config.Duplicates+startTimeout:
			// Keep a recent message that has a deduplication ID. The server remembers the ID even after a deletion, and
			// would drop the client's resent copy as a duplicate. The message would then be lost.
		default:
			err = s.DeleteMsg(ctx, sequence)
		}
		if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) {
			return err
		}
	}
	return nil
}
