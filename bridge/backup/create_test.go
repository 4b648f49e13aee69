package backup_test

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// TestBackupFailsWithUnloadedStream checks that a backup does not leave out a stream whose settings NATS cannot read.
// The start must not replace such a stream either.
func TestBackupFailsWithUnloadedStream(t *testing.T) {
	t.Run("queue", func(t *testing.T) { testUnloadedStream(t, "/queue/a", rig.QueueStream("a")) })
	t.Run("store", func(t *testing.T) { testUnloadedStream(t, "/topic-store/a", "STORE") })
}

func testUnloadedStream(t *testing.T, destination, stream string) {
	bubble.Run(t, func(t *testing.T) {
		dir := natstest.StoreDir(t)
		inDir := func(c *connector.Config) { c.NATS.Embedded.StoreDir, c.Listeners.Admin.Address = dir, "127.0.0.1:0" }
		s := rig.Start(t, inDir)
		rig.Connect(t, s.ListenerAddr("tcp")).PublishWithReceipt(destination, "x")
		s.Stop()
		if err := os.Truncate(filepath.Join(natstest.StreamDir(dir, stream), "meta.inf"), 10); err != nil {
			t.Fatal(err)
		}
		response, err := testnet.HTTPClient().Post("http://"+rig.Start(t, inDir).ListenerAddr("admin")+"/api/v1/backup", "", nil)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if body, _ := io.ReadAll(response.Body); !strings.Contains(string(body), stream+": NATS could not load") {
			t.Errorf("got %s, %q", response.Status, body)
		}
	})
}
