package broker_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/config"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

// publish stores a message as bridge/stream does, and returns what came of it.
func publish(b *broker.Broker, subject string, h nats.Header) error {
	result := make(chan error, 1)
	b.Data.RequestAsync(&nats.Msg{Subject: subject, Header: h, Data: []byte("x")}, func(_ *nats.Msg, err error) { result <- err })
	return <-result
}

// refuseWrites has the disk refuse the stream S: a device cannot be synced, so a link to one is put beside the messages.
func refuseWrites(t *testing.T, cfg broker.Config) {
	t.Helper()
	if err := os.Symlink(os.DevNull, filepath.Join(cfg.Embedded.StoreDir, "jetstream", "$G", "streams", "S", "msgs", "0.blk")); err != nil {
		t.Fatal(err)
	}
}

func TestDiskThatRefuses(t *testing.T) {
	for _, durability := range []string{config.DurabilityFsync, config.DurabilityOS} {
		t.Run(durability, func(t *testing.T) {
			cfg := testConfig(t)
			cfg.Embedded.Durability = durability
			b := start(t, cfg)
			if b.Durability() != durability {
				t.Skipf("%s is in memory", cfg.Embedded.StoreDir)
			}
			if _, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}); err != nil {
				t.Fatal(err)
			}
			if err := publish(b, "s", nil); err != nil {
				t.Errorf("a healthy disk: %v", err)
			}
			refuseWrites(t, cfg)
			if durability == config.DurabilityFsync {
				if err := publish(b, "s", nil); !errors.Is(err, broker.ErrStore) {
					t.Errorf("got %v instead of a PubAck, want %v", err, broker.ErrStore)
				}
			}
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			var seen error
			b.WatchStore(ctx, 0, func(err error) {
				if seen = err; err != nil {
					cancel()
				}
			})
			if !errors.Is(seen, fsync.ErrFailed) {
				t.Errorf("the state of the store: got %v, want %v", seen, fsync.ErrFailed)
			}
			if err := b.Room(1); !errors.Is(err, broker.ErrStore) {
				t.Errorf("room for a message: got %v, want %v", err, broker.ErrStore)
			}
			stop(t, b, nil)
			b = start(t, cfg)
			defer stop(t, b, nil)
			if m, err := b.Marks(); err != nil || m.Clean {
				t.Errorf("the stop counts as clean though the disk had refused: %v", err)
			}
		})
	}
}

// TestRefusalWaitsForTheDisk: that a marker is there already counts as a PubAck, so it must be on disk.
func TestRefusalWaitsForTheDisk(t *testing.T) {
	cfg := testConfig(t)
	cfg.Embedded.Durability = config.DurabilityFsync
	b := start(t, cfg)
	defer stop(t, b, nil)
	if b.Durability() != config.DurabilityFsync {
		t.Skipf("%s is in memory", cfg.Embedded.StoreDir)
	}
	_, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}})
	if err = errors.Join(err, publish(b, "s", nil)); err != nil {
		t.Fatal(err)
	}
	refuseWrites(t, cfg)
	if err := publish(b, "s", nats.Header{jetstream.ExpectedLastSubjSeqHeader: {"0"}}); !errors.Is(err, broker.ErrStore) {
		t.Errorf("got %v, want %v", err, broker.ErrStore)
	}
}

func TestStoreInMemory(t *testing.T) {
	cfg := testConfig(t)
	cfg.Embedded.Durability = config.DurabilityFsync
	dir, err := os.MkdirTemp("/dev/shm", "natstomp")
	if err != nil {
		t.Skip("no file system in memory is known here")
	}
	defer os.RemoveAll(dir)
	if memory, err := fsync.InMemory(dir); err != nil || !memory {
		t.Skipf("%s is not in memory: %v", dir, err)
	}
	cfg.Embedded.StoreDir = dir
	b := start(t, cfg)
	defer stop(t, b, nil)
	if got, want := b.Durability(), config.DurabilityMemory; got != want {
		t.Errorf("durability: got %q, want %q", got, want)
	}
}
