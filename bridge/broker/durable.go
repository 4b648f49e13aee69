package broker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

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
	if !fsync.Supported || b.inMemory {
		return nil
	}
	if b.synced, err = fsync.New(jetStreamDir(b.storeDir), b.Data.expects); err != nil {
		return err
	}
	log.synced.Store(b.synced)
	if b.cfg.Embedded.Durability == DurabilityFsync {
		b.Data.hold = b.holdPubAck
	}
	return nil
}

// holdPubAck calls release when what a PubAck acknowledges is on disk. A refusal waits too: it may say that something is stored already.
func (b *Broker) holdPubAck(m *nats.Msg, release func(error)) {
	_, rest, _ := bytes.Cut(m.Data, []byte(`"stream":`))
	quoted, _ := strconv.QuotedPrefix(string(rest)) // Empty where it fails, and Unquote tells.
	name, err := strconv.Unquote(quoted)
	if err != nil {
		release(nil) // No stream has answered.
		return
	}
	b.synced.Wait(name, release)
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
