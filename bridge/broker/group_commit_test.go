package broker_test

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/brokertest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// publish stores a message in the same way as package stream, and returns the error.
func publish(b *broker.Broker, subject string, h nats.Header) error {
	result := make(chan error, 1)
	b.DataConn.RequestAsync(&nats.Msg{Subject: subject, Header: h, Data: []byte("x")}, func(_ *nats.Msg, err error) { result <- err })
	return <-result
}

// makeSyncsFail makes every sync of the stream S fail. It adds a block file to the stream's directory that is a symlink
// to /dev/null, on which fsync returns an error.
func makeSyncsFail(t *testing.T, cfg broker.Config) {
	t.Helper()
	if err := os.Symlink(os.DevNull, brokertest.UnusedBlockFile(cfg.Embedded.StoreDir, "S")); err != nil {
		t.Fatal(err)
	}
}

func TestFailedSyncIsReported(t *testing.T) {
	t.Parallel()
	for _, durability := range []string{config.DurabilityFsync, config.DurabilityOS} {
		t.Run(durability, bubble.Wrap(func(t *testing.T) {
			cfg := fsyncConfig(t)
			cfg.Embedded.Durability = durability
			b := startBroker(t, cfg)
			if _, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}); err != nil {
				t.Fatal(err)
			}
			if err := publish(b, "s", nil); err != nil {
				t.Errorf("a healthy disk: %v", err)
			}
			makeSyncsFail(t, cfg)
			if durability == config.DurabilityFsync {
				if err := publish(b, "s", nil); !errors.Is(err, broker.ErrStoreUnavailable) {
					t.Errorf("got %v instead of a PubAck, want %v", err, broker.ErrStoreUnavailable)
				}
			}
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			var reportedErr error
			b.WatchStore(ctx, 0, func(err error) {
				if reportedErr = err; err != nil {
					cancel()
				}
			})
			if !errors.Is(reportedErr, fsync.ErrSyncFailed) {
				t.Errorf("the state of the store: got %v, want %v", reportedErr, fsync.ErrSyncFailed)
			}
			if err := b.ReserveDiskSpace(1); !errors.Is(err, broker.ErrStoreUnavailable) {
				t.Errorf("reserving disk space: got %v, want %v", err, broker.ErrStoreUnavailable)
			}
			stopBroker(t, b, nil)
			b = startBroker(t, cfg)
			defer stopBroker(t, b, nil)
			if m, err := b.LoadWatermarks(); err != nil || m.WasCleanShutdown {
				t.Errorf("the stop counts as clean although a sync failed: %v", err)
			}
		}))
	}
}

// TestErrorResponseWaitsForSync checks that an error response from JetStream is held until the stream is synced. Such a
// response can mean that the message was already stored by an earlier attempt, which callers treat as success.
func TestErrorResponseWaitsForSync(t *testing.T) {
	t.Parallel()
	cfg := fsyncConfig(t)
	b := startBroker(t, cfg)
	defer stopBroker(t, b, nil)
	_, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}})
	if err = errors.Join(err, publish(b, "s", nil)); err != nil {
		t.Fatal(err)
	}
	makeSyncsFail(t, cfg)
	if err := publish(b, "s", nats.Header{jetstream.ExpectedLastSubjSeqHeader: {"0"}}); !errors.Is(err, broker.ErrStoreUnavailable) {
		t.Errorf("got %v, want %v", err, broker.ErrStoreUnavailable)
	}
}

// TestDeferredPublish checks that only a newly stored message gets a deferred sync, and that its result waits for it.
func TestDeferredPublish(t *testing.T) {
	t.Parallel()
	cfg := fsyncConfig(t)
	b := startBroker(t, cfg)
	defer stopBroker(t, b, nil)
	streamConfig := jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, AllowBatchPublish: true, MaxMsgs: 4, Discard: jetstream.DiscardNew}
	if _, err := b.JS.CreateStream(t.Context(), streamConfig); err != nil {
		t.Fatal(err)
	}
	store := func(msgs ...*nats.Msg) (wasDeferred bool, err error) {
		result := make(chan error, 1)
		deferral, done := b.NewDeferral(func() { wasDeferred = true }), func(_ *nats.Msg, err error) { result <- err }
		if len(msgs) == 1 {
			b.DataConn.StoreAsync("S", msgs[0], deferral, done)
		} else {
			b.DataConn.StoreFastBatchAsync("S", msgs, deferral, done)
		}
		err = <-result
		return wasDeferred, err
	}
	plain, withID := &nats.Msg{Subject: "s"}, &nats.Msg{Subject: "s", Header: nats.Header{jetstream.MsgIDHeader: {"1"}}}
	for _, tt := range []struct {
		name       string
		msgs       []*nats.Msg
		isDeferred bool
	}{
		{"a new message", []*nats.Msg{withID}, true},
		{"a duplicate", []*nats.Msg{withID}, false},
		{"a batch", []*nats.Msg{plain, plain}, true},
		{"a batch that does not fit", []*nats.Msg{plain, plain}, false},
		{"a message that does not fit", []*nats.Msg{plain}, false},
	} {
		if wasDeferred, err := store(tt.msgs...); err != nil || wasDeferred != tt.isDeferred {
			t.Errorf("%s: deferred %t, error %v", tt.name, wasDeferred, err)
		}
	}
	if _, err := b.PurgeSubjectBefore(t.Context(), "S", "s", 3); err != nil {
		t.Fatal(err)
	}
	makeSyncsFail(t, cfg)
	if wasDeferred, err := store(plain); !wasDeferred || !errors.Is(err, broker.ErrStoreUnavailable) {
		t.Errorf("a failed sync: deferred %t, error %v", wasDeferred, err)
	}
}

func TestStoreInMemory(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	cfg.Embedded.Durability = config.DurabilityFsync
	if isInMemory, err := fsync.IsOnRAMFileSystem(cfg.Embedded.StoreDir); !isInMemory {
		t.Skipf("%s is not in memory: %v", cfg.Embedded.StoreDir, err)
	}
	b := startBroker(t, cfg)
	defer stopBroker(t, b, nil)
	if got, want := b.Durability(), config.DurabilityMemory; got != want {
		t.Errorf("durability: got %q, want %q", got, want)
	}
}
