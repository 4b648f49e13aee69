package broker

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/natstest"
)

// TestGoModHasVerifiedServerVersion fails when nats-server is upgraded to another minor version. The comment on
// verifiedServerVersion says what to check before changing that constant.
func TestGoModHasVerifiedServerVersion(t *testing.T) {
	t.Parallel()
	goMod, err := os.ReadFile("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile(`github\.com/nats-io/nats-server/v2 v(\S+)`).FindSubmatch(goMod)
	if match == nil {
		t.Fatal("go.mod does not require nats-server")
	}
	for source, version := range map[string]string{"go.mod": string(match[1]), "server.VERSION": server.VERSION} {
		if !isVerifiedVersion(version) {
			t.Errorf("%s has nats-server %s, but verifiedServerVersion is %s", source, version, verifiedServerVersion)
		}
	}
}

// TestUnverifiedServerSyncsItself runs natstomp with a nats-server version other than verifiedServerVersion. natstomp
// must log a warning and let the server sync every write (SyncAlways). Messages must still be stored.
func TestUnverifiedServerSyncsItself(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		version, durability         string
		wantWarning, wantSyncAlways bool
	}{
		{verifiedServerVersion + ".99", config.DurabilityFsync, false, !fsync.SupportedOnThisOS},
		{verifiedServerVersion + "0.0", config.DurabilityFsync, true, true},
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
	link := filepath.Join(cfg.Embedded.StoreDir, storeFormatFile)
	if err := errors.Join(saveStoreFormat(ramDir), os.Symlink(filepath.Join(ramDir, storeFormatFile), link)); err != nil {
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
