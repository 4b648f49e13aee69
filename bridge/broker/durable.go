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

	"github.com/natstomp/natstomp/connector/config"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

// rewriteInterval is how often the embedded server looks whether blocks are worth writing anew. It syncs them then, too, but that is left
// to the Syncer.
const rewriteInterval = time.Minute

// jetStreamDir is where an embedded server has its streams.
func jetStreamDir(storeDir string) string { return filepath.Join(storeDir, "jetstream") }

// checkDisk looks what the disk of the store is, before the server starts. After an unclean stop it may not have what the system shows:
// a sync that failed looks like any other end.
func (b *Broker) checkDisk() error {
	if !b.marks.Clean {
		if err := fsync.Reread(jetStreamDir(b.storeDir)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("nats.embedded.store_dir: %w", err)
		}
		b.unclean = fsync.Written(jetStreamDir(b.storeDir))
	}
	var err error
	b.inMemory, err = fsync.InMemory(b.storeDir)
	return err
}

// startSync begins to put on disk what the embedded server writes. With fsync a PubAck counts from then on.
func (b *Broker) startSync(log *serverLog) (err error) {
	if b.synced, err = fsync.New(jetStreamDir(b.storeDir), b.Data.expects, b.lookupStream); err != nil {
		return err
	}
	log.synced.Store(b.synced)
	if b.cfg.Embedded.Durability == config.DurabilityFsync {
		b.Data.hold = b.holdPubAck
	}
	return nil
}

// lookupStream implements fsync.LookupFunc.
func (b *Broker) lookupStream(name string) (fsync.StreamKind, error) {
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

// errUnknownPubAck fails a publish whose response does not name the stream to sync.
var errUnknownPubAck = errors.New("the PubAck names no stream, so the message cannot be synced")

// holdPubAck calls release when the message that m acknowledges is on disk. An error response is held too, because it
// may report that a message is already stored.
func (b *Broker) holdPubAck(m *nats.Msg, release func(error)) {
	if len(m.Data) == 0 { // A status such as "no responders" acknowledges no message.
		release(nil)
		return
	}
	name := pubAckStream(m.Data)
	if len(name) == 0 {
		release(errUnknownPubAck)
		return
	}
	b.synced.Wait(string(name), release)
}

// pubAckPrefix is how nats-server starts every successful PubAck.
var pubAckPrefix = []byte(`{"stream":"`)

// pubAckStream returns the stream name in a PubAck, or an empty slice if there is none. It ignores all other fields,
// and does not allocate for an ordinary PubAck.
func pubAckStream(data []byte) []byte {
	if tail, ok := bytes.CutPrefix(data, pubAckPrefix); ok {
		if name, _, ok := bytes.Cut(tail, []byte{'"'}); ok && bytes.IndexByte(name, '\\') < 0 {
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

// Sync returns when all that the embedded server has written is on disk, or with why it may not be. An external NATS is as it is set up.
func (b *Broker) Sync() error {
	if b.synced == nil {
		return nil
	}
	return storeFault(b.synced.Sync())
}

// syncFault is nil until the disk has refused something.
func (b *Broker) syncFault() error {
	if b.synced == nil {
		return nil
	}
	return storeFault(b.synced.Fault())
}

func storeFault(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fsync.ErrStopped):
		return ErrStopped
	}
	return fmt.Errorf("%w: %w; once the disk is well, restart natstomp", ErrStore, err)
}

// AwaitDurable returns when a stream is on disk, with what it holds and what its consumers are, where a PubAck means that of messages.
func (b *Broker) AwaitDurable(ctx context.Context, stream string) error {
	if b.Data.hold == nil {
		return nil
	}
	done := make(chan error, 1)
	b.synced.Wait(stream, func(err error) { done <- err })
	select {
	case err := <-done:
		return storeFault(err)
	case <-ctx.Done():
		return ctx.Err()
	}
}
