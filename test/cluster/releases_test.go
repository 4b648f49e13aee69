package cluster_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/release"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// formatOf returns the content of a node's format file.
func formatOf(node *testserver.Server) string {
	format, _ := os.ReadFile(filepath.Join(node.StoreDir(), "natstomp-format")) // Old data has no such file.
	return strings.TrimSpace(string(format))
}

// waitForMigration waits until all nodes have the current format and are ready.
func waitForMigration(t *testing.T, nodes []*testserver.Server) {
	t.Helper()
	for _, node := range nodes {
		poll.UntilCleanedUp(t, time.Minute, func() error { // A killed node keeps its lease for a while.
			if format := formatOf(node); format != "3" {
				return fmt.Errorf("%s has the format %q", node.StoreDir(), format)
			}
			return nil
		})
	}
	testserver.WaitUntilReady(t, nodes...)
}

// TestReleases starts this build on the data directories of a stopped cluster of each release. The test with this name
// in bridge/backup checks the other data.
func TestReleases(t *testing.T) {
	t.Parallel()
	for _, commit := range release.Commits(t, release.Cluster) {
		t.Run(commit, func(t *testing.T) {
			t.Parallel()
			d := release.Load(t, commit, release.Cluster)
			start := d.UnpackCluster(t)
			nodes := []*testserver.Server{start(0), start(1), start(2)}
			waitForMigration(t, nodes)
			d.EndAckWait(t, nodes[0].NATSURL)
			d.Check(t, nodes[0].TCPAddr, nodes[0].AdminAddr)
		})
	}
}

// TestCrashDuringMigration leaves one member down at first, because that could still have the old version. Once the
// migration runs, it kills one node or all nodes at random times.
func TestCrashDuringMigration(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, killCount := range map[string]int{"one": 1, "all": 3} {
		t.Run(name, func(t *testing.T) {
			d := release.Load(t, "a2345aeb", release.Cluster)
			start := d.UnpackCluster(t)
			nodes := []*testserver.Server{start(0), start(1)}
			testserver.WaitUntilReady(t, nodes...)
			nodes[0].WaitForLog(t, "pending_migration")
			c := rig.Connect(t, nodes[0].TCPAddr)
			c.PublishWithReceipt("/topic-store/meanwhile", "plain")
			c.ExpectRefusal(rig.Send("/queue/orders/a%2Fb", "early"), "until all nodes have been upgraded")
			release.AddBulk(t, nodes[0].NATSURL)
			if format := formatOf(nodes[0]); format != "1" {
				t.Fatalf("got the format %q while a member is down", format)
			}

			nodes = append(nodes, start(2))
			poll.True(t, "the migration begins", func() bool { return formatOf(nodes[0]) != "1" })
			for kills := 0; kills < 2 && formatOf(nodes[0]) != "3"; kills++ {
				killDuringMigration(t, nodes, killCount)
			}
			waitForMigration(t, nodes)
			d.EndAckWait(t, nodes[0].NATSURL)
			d.Check(t, nodes[0].TCPAddr, nodes[0].AdminAddr)
			release.CheckBulk(t, nodes[1].TCPAddr)
			c = rig.Connect(t, nodes[2].TCPAddr)
			c.Subscribe("s", "/topic-store/meanwhile", "x-start", "first")
			c.ExpectMessage("plain")
		})
	}
}

// killDuringMigration waits until streams are being rewritten. A random time later, it kills and restarts count nodes.
func killDuringMigration(t *testing.T, nodes []*testserver.Server, count int) {
	poll.UntilCleanedUp(t, time.Minute, func() error {
		copies, _ := filepath.Glob(filepath.Join(nodes[0].StoreDir(), "jetstream", "*", "streams", "natstomp_migration_*"))
		if len(copies) == 0 && formatOf(nodes[0]) != "3" {
			return errors.New("the migration does not continue")
		}
		return nil
	})
	time.Sleep(rand.N(6 * time.Second))
	victims := rand.Perm(len(nodes))[:count]
	for _, i := range victims {
		nodes[i].Kill()
	}
	t.Logf("killed the nodes %v in the format %q", victims, formatOf(nodes[0]))
	for _, i := range victims {
		if err := nodes[i].Restart(); err != nil {
			t.Fatal(err)
		}
	}
}
