package broker_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestDeletedFilesGetNoReceipt deletes the files of a queue under a running server, which goes on writing to the file
// that it has open. No further SEND to that queue may get a RECEIPT, even if other files take their place.
func TestDeletedFilesGetNoReceipt(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(dir, backup string) error{
		"directory deleted": func(dir, _ string) error { return os.RemoveAll(dir) },
		"directory deleted and restored from a copy": func(dir, backup string) error {
			return errors.Join(os.RemoveAll(dir), os.Rename(backup, dir))
		},
		"only an older block remains": func(dir, _ string) error {
			return errors.Join(os.WriteFile(filepath.Join(dir, "msgs", "0.blk"), nil, 0o600), os.Remove(filepath.Join(dir, "msgs", "1.blk")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := fsyncConfig(t)
			s := rig.Start(t, func(c *connector.Config) {
				c.NATS.Embedded.StoreDir, c.NATS.Embedded.Durability = cfg.Embedded.StoreDir, config.DurabilityFsync
			})
			otherClient := rig.Connect(t, s.ListenerAddr("tcp"))
			otherClient.SendFrameWithReceipt(rig.Send("/queue/orders", "first"))
			dir, backup := streamDir(cfg, rig.QueueStream("orders")), filepath.Join(t.TempDir(), "backup")
			if err := errors.Join(os.CopyFS(backup, os.DirFS(dir)), damage(dir, backup)); err != nil {
				t.Fatal(err)
			}
			for range 3 {
				client := rig.Connect(t, s.ListenerAddr("tcp"))
				client.SendFrame(rig.Send("/queue/orders", "lost", "receipt", "r"))
				client.ExpectError("messages cannot be stored right now")
			}
			otherClient.SendFrameWithReceipt(rig.Send("/queue/other", "stored"))
		})
	}
}

// TestFilesRestoredLaterAreNotTrusted checks that a stream's deletion is remembered while its directory is absent, and
// that the stream works again once it has been deleted and created through the JetStream API.
func TestFilesRestoredLaterAreNotTrusted(t *testing.T) {
	t.Parallel()
	cfg := fsyncConfig(t)
	b := startWithStream(t, cfg)
	dir, backup := streamDir(cfg, "S"), filepath.Join(t.TempDir(), "backup")
	// Sync lists the store, and forgets the streams that have been deleted properly.
	if err := errors.Join(publish(b, "s", nil), os.CopyFS(backup, os.DirFS(dir)), os.RemoveAll(dir), b.Sync(), os.Rename(backup, dir)); err != nil {
		t.Fatal(err)
	}
	if err := publish(b, "s", nil); !errors.Is(err, broker.ErrStoreUnavailable) {
		t.Fatalf("publish: got %v, want %v", err, broker.ErrStoreUnavailable)
	}
	if err := b.JS.DeleteStream(t.Context(), "S"); err != nil {
		t.Fatal(err)
	}
	_, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}})
	if err := errors.Join(err, publish(b, "s", nil)); err != nil {
		t.Errorf("after recreating the stream: %v", err)
	}
}
