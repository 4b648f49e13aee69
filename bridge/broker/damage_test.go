package broker_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// TestDamagedClusterNode checks that a cluster node starts with a damaged file only if the configuration allows it.
func TestDamagedClusterNode(t *testing.T) {
	t.Parallel()
	cfg, options, routes := testConfig(t), testOptions(), testnet.FreeAddresses(t, 3)
	options.Cluster = config.Cluster{Listen: routes[0], Routes: routes}
	b, err := broker.Start(t.Context(), cfg, options)
	if err != nil {
		t.Fatal(err)
	}
	stopBroker(t, b, nil)
	snapshot := filepath.Join(cfg.Embedded.StoreDir, "jetstream", "$SYS", "_js_", "S-1", "snapshots", "snap.1.1")
	if err := errors.Join(os.MkdirAll(filepath.Dir(snapshot), 0o700), os.WriteFile(snapshot, make([]byte, 50), 0o600),
		os.WriteFile(filepath.Join(snapshot, "..", "..", "meta.inf"), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := broker.Start(t.Context(), cfg, options); err == nil || !strings.Contains(err.Error(), "is damaged") {
		t.Fatalf("got %v, want a refusal", err)
	}
	options.Cluster.AllowDamagedData = true
	if b, err = broker.Start(t.Context(), cfg, options); err != nil {
		t.Fatal(err)
	}
	defer stopBroker(t, b, nil)
	if len(b.DamagedFiles) != 1 || b.DamagedFiles[0].Path != snapshot {
		t.Errorf("got the damaged files %v", b.DamagedFiles)
	}
}

// TestAwaitFailure checks that a single node notices when its server disables JetStream.
func TestAwaitFailure(t *testing.T) {
	t.Parallel()
	b, err := broker.Start(t.Context(), testConfig(t), testOptions())
	if err != nil {
		t.Fatal(err)
	}
	defer stopBroker(t, b, nil)
	if err := b.EmbeddedServer().ShutdownJetStream(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	if err := b.AwaitFailure(ctx); err == nil || !strings.Contains(err.Error(), "has disabled JetStream") {
		t.Errorf("got %v", err)
	}
}

// TestWriteErrorIsNoticed lets the server fail to remove a block. It reports only in its log that it has given up the
// stream.
func TestWriteErrorIsNoticed(t *testing.T) {
	t.Parallel()
	cfg := diskConfig(t, config.DurabilityOS)
	b, block := startWithStream(t, cfg), filepath.Join(streamDir(cfg, "S"), "msgs", "1.blk")
	s, err := b.JS.Stream(t.Context(), "S")
	if err := errors.Join(err, publish(b, "s", nil), os.Remove(block), os.MkdirAll(filepath.Join(block, "x"), 0o700)); err != nil {
		t.Fatal(err)
	}
	if err := s.DeleteMsg(t.Context(), 1); err == nil || !broker.HasLoggedDiskFailure(b) {
		t.Errorf("got %v, want an error that is also recognized in the log", err)
	}
}

// TestInterruptedStreamUpdate restarts a single node that has written the new configurations of a stream and a
// consumer, but not their checksums. The stream must keep its messages and its consumer.
func TestInterruptedStreamUpdate(t *testing.T) {
	t.Parallel()
	for name, serverConfig := range map[string]string{"plain": "jetstream: {}", "encrypted": "jetstream: {key: secret}"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg, ctx := testConfig(t), t.Context()
			cfg.Embedded.ConfigFile = rig.WriteFile(t, "nats.conf", serverConfig)
			b := startBroker(t, cfg)
			_, streamErr := b.JS.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}})
			_, consumerErr := b.JS.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: "c"})
			if err := errors.Join(streamErr, consumerErr, publish(b, "s", nil)); err != nil {
				t.Error(err)
			}
			unblock := natstest.BlockWrites(t, filepath.Join(streamDir(cfg, "S"), "meta.sum"))
			if _, err := b.JS.UpdateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s", "t"}}); err == nil {
				t.Error("the update succeeded")
			}
			unblock()
			unblock = natstest.BlockWrites(t, filepath.Join(streamDir(cfg, "S"), "obs", "c", "meta.sum"))
			if _, err := b.JS.UpdateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: "c", Description: "new"}); err == nil {
				t.Error("the update of the consumer succeeded")
			}
			unblock()
			stopBroker(t, b, nil)

			b = startBroker(t, cfg)
			defer stopBroker(t, b, nil)
			c, err := b.JS.Consumer(ctx, "S", "c")
			if err != nil {
				t.Fatal(err)
			}
			if got := c.CachedInfo().NumPending; got != 1 {
				t.Errorf("got %d messages, want 1", got)
			}
		})
	}
}

// TestStagedStreamUpdate starts a store that crashed after the checksum of an update was written, and before the staged
// settings were in place. A power cut can also lose their content, which undoes the update.
func TestStagedStreamUpdate(t *testing.T) {
	t.Parallel()
	for _, serverConfig := range []string{"jetstream: {}", "jetstream: {key: secret}"} {
		for want, isStagedFileLost := range map[string]bool{"new": false, "old": true} {
			t.Run(serverConfig+" "+want, bubble.Wrap(func(t *testing.T) {
				cfg, ctx := testConfig(t), t.Context()
				cfg.Embedded.ConfigFile = rig.WriteFile(t, "nats.conf", serverConfig)
				b, path := startBroker(t, cfg), filepath.Join(streamDir(cfg, "S"), "meta.inf")
				_, err := b.JS.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Description: "old"})
				must(t, err, publish(b, "s", nil), os.Link(path, path+".old"))
				_, err = b.JS.UpdateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Description: "new"})
				stopBroker(t, b, nil)
				must(t, err, os.Rename(path, path+".new"), os.Rename(path+".old", path))
				if isStagedFileLost {
					must(t, os.Truncate(path+".new", 0))
				}

				b = startBroker(t, cfg)
				defer stopBroker(t, b, nil)
				s, err := b.JS.Stream(ctx, "S")
				must(t, err)
				if info := s.CachedInfo(); info.Config.Description != want || info.State.Msgs != 1 {
					t.Errorf("got the %s settings and %d messages, want the %s ones and 1", info.Config.Description, info.State.Msgs, want)
				}
			}))
		}
	}
}
