package broker

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/connector/config"
)

// compactionInterval is how often the embedded server looks for message block files that are worth compacting. The
// server also syncs its files at this interval. The long interval does not weaken durability, because natstomp's own
// fsync.Syncer syncs the files.
const compactionInterval = time.Minute

// jetStreamDir returns the directory in which the embedded server stores its streams.
func jetStreamDir(storeDir string) string { return filepath.Join(storeDir, "jetstream") }

// inspectStore examines the store directory before the server starts. After an unclean stop, it drops the store's files
// from the page cache. If a sync failed in the previous run, the cache may hold data that never reached the disk, and
// the server must not read that data. It then replays the journal, so nothing may read a message block before it.
func (b *Broker) inspectStore(e nodestore.Encryption) (err error) {
	hasCrashed := !b.watermarks.WasCleanShutdown && !b.IsCluster()
	if hasCrashed {
		if err := fsync.DropPageCache(jetStreamDir(b.storeDir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("nats.embedded.store_dir: %w", err)
		}
	}
	if b.replayedNotes, err = fsync.ReplayJournal(jetStreamDir(b.storeDir), b.log); err != nil {
		return fmt.Errorf("nats.embedded.store_dir: replaying the journal: %w", err)
	}
	if err := nodestore.WritePositions(b.storeDir, decodePositions(b.replayedNotes)); err != nil {
		return b.newReplayError(err)
	}
	if hasCrashed {
		if b.streamsToRepair, err = nodestore.PrepareAfterCrash(b.storeDir); err != nil {
			return fmt.Errorf("nats.embedded.store_dir: %w", err)
		}
		b.StoreGaps = fsync.FindGaps(jetStreamDir(b.storeDir), e.CryptBlock)
	}
	b.isStoreInRAM, err = fsync.IsOnRAMFileSystem(b.storeDir)
	return err
}

// startSyncer starts syncing the files that the embedded server writes. If durability is "fsync", it also makes
// Broker.DataConn delay each PubAck until the message is on disk.
func (b *Broker) startSyncer(log *serverLogAdapter, memoryLimit int64) (err error) {
	if b.syncer, err = fsync.New(jetStreamDir(b.storeDir), b.DataConn.isAwaitingResponses, b.lookupStreamKind); err != nil {
		return err
	}
	log.syncFailure.Store(&b.syncer.Failure)
	if b.cfg.Embedded.Durability == config.DurabilityFsync {
		b.DataConn.holdResponseUntilSynced = b.holdPubAckUntilSynced
		b.openJournal(func() error { return b.openJournalWithAckLog(memoryLimit) })
	}
	return nil
}

// openJournal calls open to create a journal, if the disk has room. The node also works without a journal, so
// openJournal only logs an error.
func (b *Broker) openJournal(open func() error) {
	err := b.checkRoomForJournal(2 * fsync.JournalBytes)
	if err == nil {
		err = open()
	}
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		b.log.Warn("cannot create the journal; syncing each queue separately until the next start, which is slower", "err", err)
	}
}

// checkRoomForJournal returns an error if size bytes would take more than half of the room for new messages.
func (b *Broker) checkRoomForJournal(size int64) error {
	freeBytes, totalBytes, err := diskSpace(b.storeDir)
	if err == nil && freeBytes-reservedDiskBytes(totalBytes) < 2*size {
		return errors.New("the disk is almost full")
	}
	return err
}

// lookupStreamKind implements fsync.StreamLookupFunc.
func (b *Broker) lookupStreamKind(name string) (fsync.StreamKind, error) {
	ctx, cancel := context.WithTimeout(context.Background(), b.cfg.PublishTimeout)
	defer cancel()
	s, err := b.JS.Stream(ctx, name)
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return fsync.NoStream, nil
	case err == nil && s.CachedInfo().Config.Storage == jetstream.MemoryStorage:
		return fsync.MemoryStream, nil
	}
	return fsync.FileStream, err
}

// errUnknownPubAck is the error for a publish whose PubAck names no stream. Without the name, natstomp cannot tell
// which files to sync.
var errUnknownPubAck = errors.New("cannot sync the message because the JetStream acknowledgment has no stream name")

// holdPubAckUntilSynced delays the PubAck m until the acknowledged message is on disk, and then calls releasePubAck. An
// error response is delayed too. Some errors mean that an earlier attempt has stored the message, and callers treat
// them as success.
func (b *Broker) holdPubAckUntilSynced(m *nats.Msg, ticket fsync.Ticket, releasePubAck func(error)) {
	// An empty response is a server status such as "no responders". No message was stored, so no sync is needed.
	if len(m.Data) == 0 {
		releasePubAck(nil)
		return
	}
	name := parsePubAckStreamName(m.Data)
	if len(name) == 0 {
		releasePubAck(errUnknownPubAck)
		return
	}
	b.syncer.NotifyEventually(string(name), ticket, releasePubAck)
}

// pubAckPrefix is how nats-server starts every successful PubAck.
var pubAckPrefix = []byte(`{"stream":"`)

// parsePubAckStreamName returns the stream name in a PubAck, or an empty slice if there is none. It ignores all other
// fields, and does not allocate for an ordinary PubAck.
func parsePubAckStreamName(data []byte) []byte {
	if afterPrefix, ok := bytes.CutPrefix(data, pubAckPrefix); ok {
		if name, _, ok := bytes.Cut(afterPrefix, []byte{'"'}); ok && bytes.IndexByte(name, '\\') < 0 {
			return name
		}
	}
	var ack struct {
		Stream string `json:"stream"`
	}
	if json.Unmarshal(data, &ack) != nil {
		return nil
	}
	return []byte(ack.Stream)
}

// Sync waits until all data that the embedded server has written is on disk. After an error, some data may not be on
// disk. Sync is a no-op if the NATS server, embedded or external, syncs its files itself.
func (b *Broker) Sync() error {
	if b.syncer == nil {
		return nil
	}
	if b.ackLog != nil {
		b.ackLog.notePositions()
	}
	return toStoreError(b.syncer.Sync())
}

// syncError returns the error of the first failed sync, or nil.
func (b *Broker) syncError() error {
	if b.syncer == nil {
		return nil
	}
	return toStoreError(b.syncer.Err())
}

// toStoreError converts an error of the fsync package to ErrStopped or ErrStoreUnavailable.
func toStoreError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fsync.ErrStopped):
		return ErrStopped
	}
	return fmt.Errorf("%w: %w; fix the disk, then restart natstomp", ErrStoreUnavailable, err)
}

// AwaitDurable waits until a stream's configuration, messages and consumer configurations are on disk. It returns
// immediately if SyncsBeforePubAck is false.
func (b *Broker) AwaitDurable(ctx context.Context, stream string) error {
	if !b.SyncsBeforePubAck() {
		return nil
	}
	return b.syncStream(ctx, stream)
}

// syncStream is like AwaitDurable, but also waits at the durability level "os".
func (b *Broker) syncStream(ctx context.Context, stream string) error {
	if b.syncer == nil {
		return nil
	}
	done := make(chan error, 1)
	b.syncer.NotifyWhenSynced(stream, func(err error) { done <- err })
	select {
	case err := <-done:
		return toStoreError(err)
	case <-ctx.Done():
		return ctx.Err()
	}
}
