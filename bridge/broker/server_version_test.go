package broker

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/dataformat"
	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// TestServerVersionIsVerified fails when go.mod selects a new version of nats-server. See docs/nats-server.md.
func TestServerVersionIsVerified(t *testing.T) {
	t.Parallel()
	if !slices.Contains(verifiedServerVersions, server.VERSION) {
		t.Errorf("nats-server is %s, but verifiedServerVersions has %v", server.VERSION, verifiedServerVersions)
	}
}

func TestClusterNodeChecksServerVersion(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]string{"2.15.4": "start", "2.15.99": "warn", "2.99.0": "refuse", "2.150.3": "refuse"} {
		cfg, routes := config.DefaultNATS(), testnet.FreeAddresses(t, 3)
		cfg.Embedded.StoreDir, cfg.Embedded.Listen = filepath.Join(natstest.StoreDir(t), "data"), "off"
		var log bytes.Buffer
		b, err := Start(t.Context(), cfg, Options{
			Logger: slog.New(slog.NewTextHandler(&log, nil)), MaxPayload: 1 << 20, serverVersion: version,
			Cluster: config.Cluster{Listen: routes[0], Routes: routes, Token: "token"},
		})
		if want == "refuse" {
			if _, dirErr := os.Stat(cfg.Embedded.StoreDir); dirErr == nil || err == nil || !strings.Contains(err.Error(), "nats-server "+version) {
				t.Errorf("%s: got %v, want a refusal before the directory is used", version, err)
			}
		} else if err != nil || b.Stop(time.Minute, DeliveryWatermarks{}) != nil {
			t.Errorf("%s: %v", version, err)
		} else if strings.Contains(log.String(), "version is not verified") != (want == "warn") {
			t.Errorf("%s: want the node to %s; log:\n%s", version, want, &log)
		}
	}
}

func TestOtherPatchVersionRefusesWrongKey(t *testing.T) {
	t.Parallel()
	cfg := config.DefaultNATS()
	cfg.Embedded.StoreDir, cfg.Embedded.Listen, cfg.Embedded.ConfigFile = natstest.StoreDir(t), "off", filepath.Join(t.TempDir(), "nats.conf")
	start := func(key string) (*Broker, error) {
		if err := os.WriteFile(cfg.Embedded.ConfigFile, []byte("jetstream { key: "+key+" }"), 0o600); err != nil {
			t.Fatal(err)
		}
		return Start(t.Context(), cfg, Options{Logger: slog.New(slog.DiscardHandler), MaxPayload: 1 << 20, serverVersion: "2.15.99"})
	}
	b, err := start("first")
	if err != nil {
		t.Fatal(err)
	}
	_, err = b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"})
	if err = errors.Join(err, b.Stop(time.Minute, DeliveryWatermarks{WasCleanShutdown: true})); err != nil {
		t.Fatal(err)
	}
	if _, err := start("second"); err == nil || !strings.Contains(err.Error(), changeKeyAdvice) {
		t.Errorf("got %v, want an error about the key", err)
	}
}

// TestUnverifiedServerSyncsItself runs natstomp with a version of nats-server that is not verified. natstomp must log a
// warning and let the server sync every write (SyncAlways). Messages must still be stored.
func TestUnverifiedServerSyncsItself(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		version, durability         string
		wantWarning, wantSyncAlways bool
	}{
		{"2.15.4", config.DurabilityFsync, false, !fsync.SupportedOnThisOS},
		{"2.15.399", config.DurabilityFsync, true, true},
		{"3.0.0", config.DurabilityOS, true, true},
		{"3.0.0", config.DurabilityMemory, true, false},
	} {
		t.Run(tt.version+" "+tt.durability, func(t *testing.T) {
			t.Parallel()
			cfg := config.DefaultNATS()
			cfg.Embedded.StoreDir, cfg.Embedded.Listen, cfg.Embedded.Durability = t.TempDir(), "off", tt.durability
			var log bytes.Buffer
			logger := slog.New(slog.NewTextHandler(&log, nil))
			b, err := Start(t.Context(), cfg, Options{Logger: logger, MaxPayload: 1 << 20, serverVersion: tt.version})
			if err != nil {
				t.Fatal(err)
			}
			if got := b.srv.JetStreamConfig().SyncAlways; got != tt.wantSyncAlways {
				t.Errorf("SyncAlways: got %v, want %v", got, tt.wantSyncAlways)
			}
			if tt.wantWarning && (b.syncer != nil || b.DataConn.holdResponseUntilSynced != nil) {
				t.Error("natstomp syncs the files of an unverified server")
			}
			if _, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Storage: b.Storage()}); err != nil {
				t.Error(err)
			}
			result := make(chan error, 1)
			b.DataConn.StoreAsync("S", &nats.Msg{Subject: "S"}, Deferral{}, func(_ *nats.Msg, err error) { result <- err })
			if err := <-result; err != nil {
				t.Errorf("publish: %v", err)
			}
			if err := b.Sync(); err != nil {
				t.Errorf("Sync: %v", err)
			}
			if err := b.Stop(time.Minute, DeliveryWatermarks{WasCleanShutdown: true}); err != nil {
				t.Fatal(err)
			}
			if got := strings.Contains(log.String(), "version is not verified"); got != tt.wantWarning {
				t.Errorf("warning logged: got %v, want %v; log:\n%s", got, tt.wantWarning, &log)
			}
		})
	}
}

func TestServerSyncsItselfWithoutSyncAttribute(t *testing.T) {
	t.Parallel()
	cfg := config.DefaultNATS()
	cfg.Embedded.StoreDir, cfg.Embedded.Listen = t.TempDir(), "off"
	// tmpfs has no sync attribute. Only the file on which natstomp tries the attribute is there.
	ramDir := natstest.StoreDir(t)
	hasRAMDir, _ := fsync.IsOnRAMFileSystem(ramDir)
	if isStoreInRAM, _ := fsync.IsOnRAMFileSystem(cfg.Embedded.StoreDir); isStoreInRAM || !hasRAMDir {
		t.Skip("needs one temporary directory in memory and one on disk")
	}
	link := filepath.Join(cfg.Embedded.StoreDir, dataformat.FileName)
	if err := errors.Join(dataformat.SaveDirectory(ramDir, dataformat.State{Format: dataformat.Current}), os.Symlink(filepath.Join(ramDir, dataformat.FileName), link)); err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	b, err := Start(t.Context(), cfg, Options{Logger: slog.New(slog.NewTextHandler(&log, nil)), MaxPayload: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	if !b.srv.JetStreamConfig().SyncAlways || b.syncer != nil {
		t.Error("natstomp syncs the files itself")
	}
	if err := b.Stop(time.Minute, DeliveryWatermarks{WasCleanShutdown: true}); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(log.String(), "chattr +S") {
		t.Errorf("no warning; log:\n%s", &log)
	}
}
