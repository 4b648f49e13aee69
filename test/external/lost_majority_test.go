package external_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestCrashOfMajority makes a backup from the data directory of a cluster's last node, and restores it into a new
// cluster.
func TestCrashOfMajority(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, history := range []string{"stop", "kill interrupted-start", "kill start kill", "kill lose-unsynced"} {
		t.Run(history, func(t *testing.T) {
			nodes := testserver.StartCluster(t)
			survivor := nodes[0]
			c := rig.Connect(t, survivor.TCPAddr)
			for _, id := range []string{"early", "late"} {
				subscriber := rig.Connect(t, survivor.TCPAddr)
				subscriber.Subscribe(id, "/topic/news", "durable", "true")
				subscriber.SendWithReceipt("DISCONNECT")
				for _, destination := range []string{"/topic/news", "/queue/a", "/queue/b"} {
					c.PublishWithReceipt(destination, "after "+id)
				}
			}
			poll.True(t, "the survivor lacks messages", func() bool {
				blocks, _ := filepath.Glob(filepath.Join(natstest.StreamDir(survivor.StoreDir(), "*"), "msgs", "*.blk"))
				return len(slices.DeleteFunc(blocks, func(path string) bool {
					data, _ := os.ReadFile(path)
					return !strings.Contains(string(data), "after late")
				})) == 3
			})
			nodes[1].Kill()
			nodes[2].Kill()
			for step := range strings.FieldsSeq(history) {
				switch step {
				case "kill":
					survivor.Kill()
				case "start":
					restartNodes(t, survivor)
					waitForCommand(t, survivor, "status", false, "warning +the cluster has no quorum")
				case "interrupted-start": // A starting node first discards the states of its consumers.
					paths, _ := filepath.Glob(filepath.Join(natstest.StreamDir(survivor.StoreDir(), "*"), "obs", "*", "o.dat"))
					for _, path := range paths {
						if err := os.Remove(path); err != nil {
							t.Fatal(err)
						}
					}
				case "lose-unsynced": // After a power cut, only the Raft logs may have the recent messages.
					paths, _ := filepath.Glob(filepath.Join(natstest.StreamDir(survivor.StoreDir(), "*"), "msgs", "*.blk"))
					for _, path := range paths {
						if data, _ := os.ReadFile(path); strings.Contains(string(data), "after late") {
							if err := os.Truncate(path, 0); err != nil {
								t.Fatal(err)
							}
						}
					}
				default:
					if err := survivor.Stop(); err != nil {
						t.Fatal(err)
					}
				}
			}
			file := filepath.Join(t.TempDir(), "backup.zip")
			if out, err := survivor.Command("backup", file, "--data-dir", survivor.StoreDir()); err != nil ||
				!strings.Contains(out, "6 messages, 2 queues, 2 durable subscriptions") {
				t.Fatalf("got %v, %s", err, out)
			}

			target := testserver.StartCluster(t)[0]
			waitForCommand(t, target, "cluster status", true)
			if out, err := runAdminCommand(target, "restore", file); err != nil {
				t.Fatalf("got %v, %s", err, out)
			}
			testserver.WaitUntilReady(t, target)
			for id, destination := range map[string]string{"early": "/topic/news", "late": "/topic/news", "a": "/queue/a", "b": "/queue/b"} {
				c := rig.Connect(t, target.TCPAddr)
				c.SendFrame(rig.Subscribe(id, destination, "durable", "true"))
				if id != "late" {
					c.ExpectMessage("after early")
				}
				c.ExpectMessage("after late")
			}
		})
	}
}
