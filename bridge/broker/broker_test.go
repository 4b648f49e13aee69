package broker_test

import (
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/goleak"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

func TestMain(m *testing.M) {
	if rig.IsSubprocess() { // TestFailedJournalStopsNode leaves servers that cannot stop.
		m.Run()
		return
	}
	goleak.VerifyTestMain(m, natstest.KnownLeaks...)
}

func testConfig(t *testing.T) broker.Config {
	t.Helper()
	cfg := config.DefaultNATS()
	cfg.Embedded.StoreDir = natstest.StoreDir(t)
	cfg.Embedded.Listen = "off"
	cfg.Embedded.Durability = config.DurabilityOS
	return cfg
}

// diskConfig returns a configuration with the given durability. Its store is in t.TempDir, which is normally on a real
// disk rather than in RAM.
func diskConfig(t *testing.T, durability string) broker.Config {
	t.Helper()
	cfg := testConfig(t)
	cfg.Embedded.StoreDir, cfg.Embedded.Durability = t.TempDir(), durability
	return cfg
}

func testOptions() broker.Options {
	return broker.Options{Logger: slog.New(slog.DiscardHandler), MaxPayload: 5 << 20}
}

func startBroker(t *testing.T, cfg broker.Config) *broker.Broker {
	t.Helper()
	b, err := broker.Start(t.Context(), cfg, testOptions())
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func stopBroker(t *testing.T, b *broker.Broker, watermarks map[string]uint64) {
	t.Helper()
	if err := b.Stop(time.Minute, broker.DeliveryWatermarks{WasCleanShutdown: true, MaxDeliveredSeqByStream: watermarks}); err != nil {
		t.Error(err)
	}
}

func TestStoreSurvivesRestart(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	b := startBroker(t, cfg)
	if err := b.CheckReady(); err != nil {
		t.Error(err)
	}
	if _, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, MaxBytes: 1 << 50}); err != nil {
		t.Fatalf("creating a stream whose limit exceeds the disk: %v", err)
	}
	if _, err := b.JS.Publish(t.Context(), "s", []byte("kept")); err != nil {
		t.Fatal(err)
	}
	stopBroker(t, b, nil)
	if err := b.CheckReady(); err == nil {
		t.Error("ready after Stop")
	}

	b = startBroker(t, cfg)
	defer stopBroker(t, b, nil)
	s, err := b.JS.Stream(t.Context(), "S")
	if err != nil {
		t.Fatal(err)
	}
	if got := s.CachedInfo().State.Msgs; got != 1 {
		t.Errorf("%d messages after the restart, want 1", got)
	}
}

func TestWatermarksRecordCleanStop(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	loadWatermarks := func(b *broker.Broker) broker.DeliveryWatermarks {
		t.Helper()
		m, err := b.LoadWatermarks()
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	b := startBroker(t, cfg)
	if m := loadWatermarks(b); m.WasCleanShutdown {
		t.Error("a new store counts as cleanly stopped")
	}
	stopBroker(t, b, map[string]uint64{"Q_a": 7})

	b = startBroker(t, cfg)
	if m := loadWatermarks(b); !m.WasCleanShutdown || m.MaxDeliveredSeqByStream["Q_a"] != 7 {
		t.Errorf("after a clean stop: %+v", m)
	}
	// Read the watermarks file while the broker is running. Its current contents are what the next start would find if
	// the process were killed now.
	contents, err := os.ReadFile(filepath.Join(cfg.Embedded.StoreDir, "natstomp-marks.json"))
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(contents), `"clean":false`) {
		t.Errorf("watermarks file while running: %s", contents)
	}
	stopBroker(t, b, nil)

	if err := os.WriteFile(filepath.Join(cfg.Embedded.StoreDir, "natstomp-marks.json"), []byte(`{"clean":tr`), 0o600); err != nil {
		t.Fatal(err)
	}
	b = startBroker(t, cfg)
	defer stopBroker(t, b, nil)
	if m := loadWatermarks(b); m.WasCleanShutdown {
		t.Error("a truncated file counts as a clean stop")
	}
}

func TestStoreDirIsLocked(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	b := startBroker(t, cfg)
	_, err := broker.Start(t.Context(), cfg, testOptions())
	if err == nil || !strings.Contains(err.Error(), "in use by another process") {
		t.Errorf("second start on one store: %v", err)
	}
	stopBroker(t, b, nil)
	b = startBroker(t, cfg)
	stopBroker(t, b, nil)
}

func TestClientPort(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	cfg.Embedded.Listen = "127.0.0.1:0"
	b := startBroker(t, cfg)
	defer stopBroker(t, b, nil)
	nc, err := nats.Connect("nats://"+b.NativeClientAddress(), nats.Timeout(poll.Timeout))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if got, want := nc.MaxPayload(), int64(5<<20); got != want {
		t.Errorf("max_payload is %d, want %d", got, want)
	}
}

func TestClientPortTaken(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	cfg := testConfig(t)
	cfg.Embedded.Listen = l.Addr().String()
	_, err = broker.Start(t.Context(), cfg, testOptions())
	if err == nil {
		t.Fatal("started on a port that is in use")
	}
	for _, want := range []string{"--nats-url nats://" + cfg.Embedded.Listen, "--nats-embedded-listen off"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%q does not name %q", err, want)
		}
	}
	cfg.Embedded.Listen = "off"
	// A new start only succeeds if the failed start has released the lock on the store directory.
	stopBroker(t, startBroker(t, cfg), nil)
}

func TestUsersProtectTheClientPort(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	cfg.Embedded.Listen = "127.0.0.1:0"
	cfg.Embedded.Users = []string{"app:secret:with:colons"}
	b := startBroker(t, cfg)
	defer stopBroker(t, b, nil)
	url := "nats://" + b.NativeClientAddress()
	if nc, err := nats.Connect(url, nats.Timeout(poll.Timeout)); err == nil {
		nc.Close()
		t.Error("connected without a login")
	}
	nc, err := nats.Connect(url, nats.UserInfo("app", "secret:with:colons"), nats.Timeout(poll.Timeout))
	if err != nil {
		t.Fatal(err)
	}
	nc.Close()
}

func TestConfigFile(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	cfg.Embedded.Listen = "127.0.0.1:0"
	cfg.Embedded.ConfigFile = filepath.Join(t.TempDir(), "nats.conf")
	if err := os.WriteFile(cfg.Embedded.ConfigFile, []byte("server_name: mine\nauthorization { user: u, password: p }\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	b := startBroker(t, cfg)
	defer stopBroker(t, b, nil)
	nc, err := nats.Connect("nats://"+b.NativeClientAddress(), nats.UserInfo("u", "p"), nats.Timeout(poll.Timeout))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if got := nc.ConnectedServerName(); got != "mine" {
		t.Errorf("server name %q, want mine", got)
	}
	cfg.Embedded.StoreDir = t.TempDir()
	cfg.Embedded.ConfigFile = filepath.Join(t.TempDir(), "missing.conf")
	if _, err := broker.Start(t.Context(), cfg, testOptions()); err == nil || !strings.Contains(err.Error(), "config_file") {
		t.Errorf("missing config_file: %v", err)
	}
}

func TestDurability(t *testing.T) {
	t.Parallel()
	for durability, want := range map[string]jetstream.StorageType{
		config.DurabilityFsync:  jetstream.FileStorage,
		config.DurabilityOS:     jetstream.FileStorage,
		config.DurabilityMemory: jetstream.MemoryStorage,
	} {
		cfg := diskConfig(t, durability)
		b := startBroker(t, cfg)
		if got := b.Storage(); got != want {
			t.Errorf("%s: storage %s, want %s", durability, got, want)
		}
		if isInMemory, _ := fsync.IsOnRAMFileSystem(cfg.Embedded.StoreDir); isInMemory {
			durability = config.DurabilityMemory
		}
		if got := b.Durability(); got != durability {
			t.Errorf("durability %q, want %q", got, durability)
		}
		stopBroker(t, b, nil)
	}
}
