package broker_test

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// fsyncConfig returns a configuration with durability fsync. It skips the test where natstomp does not sync the store
// itself.
func fsyncConfig(t *testing.T) broker.Config {
	t.Helper()
	cfg := diskConfig(t, config.DurabilityFsync)
	if inMemory, _ := fsync.IsOnRAMFileSystem(cfg.Embedded.StoreDir); inMemory || !fsync.SupportedOnThisOS {
		t.Skipf("natstomp does not sync %s", cfg.Embedded.StoreDir)
	}
	return cfg
}

// streamDir returns the directory in which the embedded server stores a stream.
func streamDir(cfg broker.Config, stream string) string {
	return natstest.StreamDir(cfg.Embedded.StoreDir, stream)
}

// TestUnknownLayoutFailsPubAck checks that a publish fails if natstomp cannot find the stream's files to sync them. The
// test renames the files. The server keeps writing to the open file and still sends PubAcks, so natstomp itself must
// report the error.
func TestUnknownLayoutFailsPubAck(t *testing.T) {
	t.Parallel()
	for name, path := range map[string]string{"stream directory": "", "msgs directory": "msgs", "block": "msgs/1.blk"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := fsyncConfig(t)
			b := startWithStream(t, cfg)
			if err := publish(b, "s", nil); err != nil {
				t.Fatal(err)
			}
			path := filepath.Join(streamDir(cfg, "S"), path)
			if err := os.Rename(path, path+"-v2"); err != nil {
				t.Fatal(err)
			}
			for range 3 {
				if err := publish(b, "s", nil); !errors.Is(err, broker.ErrStoreUnavailable) {
					t.Errorf("publish: got %v, want %v", err, broker.ErrStoreUnavailable)
				}
			}
			if err := b.AwaitDurable(t.Context(), "S"); !errors.Is(err, broker.ErrStoreUnavailable) {
				t.Errorf("AwaitDurable: got %v, want %v", err, broker.ErrStoreUnavailable)
			}
			if err := errors.Join(os.Rename(path+"-v2", path), publish(b, "s", nil)); err != nil {
				t.Errorf("after restoring the files: %v", err)
			}
		})
	}
}

// TestUnknownLayoutGetsNoReceipt checks that a STOMP client gets an ERROR instead of a RECEIPT if the message blocks of
// its queue cannot be found.
func TestUnknownLayoutGetsNoReceipt(t *testing.T) {
	t.Parallel()
	cfg := fsyncConfig(t)
	s := rig.Start(t, func(c *connector.Config) {
		c.NATS.Embedded.StoreDir, c.NATS.Embedded.Durability = cfg.Embedded.StoreDir, config.DurabilityFsync
	})
	client := rig.Connect(t, s.ListenerAddr("tcp"))
	client.SendFrameWithReceipt(rig.Send("/queue/orders", "first"))
	messagesDir := filepath.Join(streamDir(cfg, rig.QueueStream("orders")), "msgs")
	if err := os.Rename(messagesDir, messagesDir+"-v2"); err != nil {
		t.Fatal(err)
	}
	client.SendFrame(rig.Send("/queue/orders", "second", "receipt", "2"))
	client.ExpectError("messages cannot be stored right now")
}

// TestMemoryStreamNeedsNoFiles checks that a memory stream accepts messages with durability fsync.
func TestMemoryStreamNeedsNoFiles(t *testing.T) {
	t.Parallel()
	b := startWithStream(t, fsyncConfig(t))
	memoryStreamConfig := jetstream.StreamConfig{Name: "M", Subjects: []string{"m"}, Storage: jetstream.MemoryStorage}
	if _, err := b.JS.CreateStream(t.Context(), memoryStreamConfig); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if err := publish(b, "m", nil); err != nil {
			t.Error(err)
		}
	}
}

// TestRemovedFilesCauseNoErrors checks that publishes do not fail while the server itself removes a stream's files.
func TestRemovedFilesCauseNoErrors(t *testing.T) {
	t.Parallel()
	for name, removeFiles := range map[string]func(*testing.T, *broker.Broker, jetstream.Stream) error{
		"purge": func(t *testing.T, _ *broker.Broker, s jetstream.Stream) error { return s.Purge(t.Context()) },
		"remove all messages": func(t *testing.T, _ *broker.Broker, s jetstream.Stream) error {
			info, err := s.Info(t.Context())
			if err != nil {
				return err
			}
			return s.Purge(t.Context(), jetstream.WithPurgeSequence(info.State.LastSeq+1))
		},
		"delete and recreate": func(t *testing.T, b *broker.Broker, s jetstream.Stream) error {
			if err := b.JS.DeleteStream(t.Context(), "S"); err != nil {
				return err
			}
			_, err := b.JS.CreateStream(t.Context(), s.CachedInfo().Config)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := startWithStream(t, fsyncConfig(t))
			s, err := b.JS.Stream(t.Context(), "S")
			if err != nil {
				t.Fatal(err)
			}
			var publishers sync.WaitGroup
			done := make(chan struct{})
			publishers.Go(func() {
				for {
					// The loop does not wait for the PubAck, because a stream that is being deleted may never send it.
					// AwaitDurable paces the loop instead.
					b.DataConn.RequestAsync(&nats.Msg{Subject: "s"}, func(_ *nats.Msg, err error) {
						if errors.Is(err, broker.ErrStoreUnavailable) {
							t.Errorf("publish: %v", err)
						}
					})
					if err := b.AwaitDurable(t.Context(), "S"); err != nil {
						t.Errorf("AwaitDurable: %v", err)
					}
					select {
					case <-done:
						return
					default:
					}
				}
			})
			for range tier.Pick(5, 1_000) {
				if err := removeFiles(t, b, s); err != nil {
					t.Error(err)
					break
				}
			}
			close(done)
			publishers.Wait()
		})
	}
}

// TestPubAckFormats checks that natstomp finds the stream name in PubAcks of various formats and syncs that stream. A
// PubAck without a stream name must cause an error. To prove that the sync happens, the test finally makes every sync
// fail and expects each publish to fail too.
func TestPubAckFormats(t *testing.T) {
	t.Parallel()
	cfg := fsyncConfig(t)
	b := startWithStream(t, cfg)
	nextRequest := subscribe(t, b, "fake")
	checkPubAckResult := func(stream, pubAck string, want error) {
		t.Helper()
		result := sendRequest(b, stream, "fake")
		respond(t, nextRequest(), pubAck)
		if got := <-result; !errors.Is(got.err, want) {
			t.Errorf("%s: got %v, want %v", pubAck, got.err, want)
		}
	}
	for _, pubAck := range []string{`{"name":"S","seq":1}`, `{"stream":"","seq":1}`, `{"stream":7}`, `{"stream":"S`, "+OK"} {
		checkPubAckResult("", pubAck, broker.ErrStoreUnavailable)
	}
	validPubAcks := []string{
		`{"stream":"S","seq":1,"new":true}`,
		`{"origin":{"stream":"OTHER"},"stream":"S","seq":1}`,
		`{ "seq": 1, "stream": "S" }`,
	}
	for _, pubAck := range validPubAcks {
		checkPubAckResult("S", pubAck, nil)
	}
	makeSyncsFail(t, cfg)
	for _, pubAck := range validPubAcks {
		checkPubAckResult("S", pubAck, fsync.ErrSyncFailed)
	}
}
