package broker_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// TestBlockWithoutKey starts an encrypted store whose server was killed just after it had created a block.
func TestBlockWithoutKey(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	cfg.Embedded.ConfigFile = rig.WriteFile(t, "nats.conf", "jetstream: {key: secret}")
	runAndCrash(t, cfg, func(js jetstream.JetStream) error {
		_, err := js.Publish(t.Context(), "S", []byte("kept"))
		return err
	})
	must(t, os.WriteFile(filepath.Join(streamDir(cfg, "S"), "msgs", "2.blk"), nil, 0o600))
	b := startBroker(t, cfg)
	defer stopBroker(t, b, nil)
	s, err := b.JS.Stream(t.Context(), "S")
	must(t, err)
	_, err = s.GetMsg(t.Context(), 1)
	must(t, err)
}

// TestGapInEncryptedStore starts a store that has lost the end of its first block, but not the second block. The
// recovery of transactions needs to know that.
func TestGapInEncryptedStore(t *testing.T) {
	t.Parallel()
	for _, cipher := range []string{"chacha", "aes"} {
		cfg := testConfig(t)
		cfg.Embedded.ConfigFile = rig.WriteFile(t, "nats.conf", "jetstream: {key: secret, cipher: "+cipher+"}")
		blocks := filepath.Join(streamDir(cfg, "S"), "msgs")
		var firstOfSecondBlock uint64
		runAndCrash(t, cfg, func(js jetstream.JetStream) error {
			for {
				ack, err := js.Publish(t.Context(), "S", make([]byte, 500_000))
				if err != nil {
					return err
				}
				if _, err := os.Stat(filepath.Join(blocks, "2.blk")); err == nil {
					firstOfSecondBlock = ack.Sequence
					return nil
				}
			}
		})
		must(t, os.Truncate(filepath.Join(blocks, "1.blk"), 600_000))
		b := startBroker(t, cfg)
		if got := b.StoreGaps["S"]; !slices.Equal(got, []uint64{firstOfSecondBlock}) {
			t.Errorf("%s: got gaps before %v, want one before %d", cipher, got, firstOfSecondBlock)
		}
		stopBroker(t, b, nil)
	}
}

// TestWriteTornWithinZeros tears the last write to an encrypted stream whose index was saved while it was empty. The
// earlier messages must survive, and so must later ones at the next crash.
func TestWriteTornWithinZeros(t *testing.T) {
	t.Parallel()
	for _, confirmedCount := range []int{0, 2} {
		t.Run(fmt.Sprint(confirmedCount), bubble.Wrap(func(t *testing.T) {
			s := startCrashingStore(t, "jetstream: {key: secret}")
			s.stop()
			s.start()
			for range confirmedCount + 1 {
				s.publish("s.a", 6000)
			}
			s.kill()
			block := filepath.Join(streamDir(s.cfg, "S"), "msgs", "1.blk")
			info, err := os.Stat(block)
			must(t, err)
			must(t, os.Truncate(block, info.Size()/4096*4096))
			s.start()
			s.publish("s.a", 1)
			s.kill()
			s.start()
			if got := s.sequences(); len(got) != confirmedCount+1 {
				t.Errorf("got the messages %v, want %d", got, confirmedCount+1)
			}
		}))
	}
}

// TestFailedCreationOfBlockIsNoticed empties a stream whose next block cannot be created. The server stops the stream
// with an error that hides the cause.
func TestFailedCreationOfBlockIsNoticed(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		cfg := testConfig(t)
		b := startWithStream(t, cfg)
		s, err := b.JS.Stream(t.Context(), "S")
		must(t, err, publish(b, "s", nil), os.Mkdir(filepath.Join(streamDir(cfg, "S"), "msgs", "2.blk"), 0o700))
		if err := s.DeleteMsg(t.Context(), 1); err == nil {
			t.Fatal("the deletion succeeded")
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := b.AwaitFailure(ctx); err == nil || !strings.Contains(err.Error(), "restart the node") {
			t.Errorf("got %v, want a failure", err)
		}
	})
}

// TestHealthCheckOfNATS checks that no file of natstomp looks like an account to the server.
func TestHealthCheckOfNATS(t *testing.T) {
	t.Parallel()
	cfg, address := diskConfig(t, config.DurabilityFsync), testnet.FreeAddresses(t, 1)[0]
	cfg.Embedded.ConfigFile = rig.WriteFile(t, "nats.conf", fmt.Sprintf("http: %q", address))
	stopBroker(t, startBroker(t, cfg), nil)
	// A crash of an earlier build has left these.
	dir := filepath.Join(cfg.Embedded.StoreDir, "jetstream")
	must(t, os.WriteFile(filepath.Join(dir, "natstomp-files.json.new"), nil, 0o600),
		os.MkdirAll(filepath.Join(dir, ".natstomp"), 0o700), os.WriteFile(filepath.Join(dir, ".natstomp", "journal.new"), nil, 0o600))
	startWithStream(t, cfg)
	if got := rig.HTTPGet(t, "http://"+address+"/healthz"); !strings.Contains(got, `"ok"`) {
		t.Errorf("got %s", got)
	}
}

// TestLostPositionOfSubscription checks that a subscription without its position delivers its backlog, and no message
// from before its start.
func TestLostPositionOfSubscription(t *testing.T) {
	t.Parallel()
	for _, serverConfig := range []string{"jetstream: {}", "jetstream: {key: secret}"} {
		cfg := testConfig(t)
		cfg.Embedded.ConfigFile = rig.WriteFile(t, "nats.conf", serverConfig)
		wantByConsumer := map[string]uint64{"d_missing": 1, "d_empty": 1, "d_restored": 2}
		runAndCrash(t, cfg, func(js jetstream.JetStream) error {
			_, err := js.Publish(t.Context(), "S", []byte("before"))
			for name := range wantByConsumer {
				_, createErr := js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: name, DeliverPolicy: jetstream.DeliverNewPolicy})
				err = errors.Join(err, createErr)
			}
			_, publishErr := js.Publish(t.Context(), "S", []byte("backlog"))
			return errors.Join(err, publishErr)
		})
		dir := filepath.Join(streamDir(cfg, "S"), "obs")
		must(t, os.Remove(filepath.Join(cfg.Embedded.StoreDir, "jetstream", "natstomp-files.json")),
			os.Remove(dir+"/d_missing/o.dat"), os.Remove(dir+"/d_empty/o.dat"), os.WriteFile(dir+"/d_empty/o.dat", nil, 0o600),
			os.Remove(dir+"/d_restored/o.dat"), os.RemoveAll(dir+"/d_restored/natstomp-first-position"))
		runAndCrash(t, cfg, func(js jetstream.JetStream) error {
			for name, want := range wantByConsumer {
				c, err := js.Consumer(t.Context(), "S", name)
				if err != nil {
					return err
				}
				if got := c.CachedInfo().NumPending; got != want {
					t.Errorf("%s, %s: got %d messages, want %d", serverConfig, name, got, want)
				}
			}
			return nil
		})
	}
}
