package external_test

import (
	"fmt"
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

// TestManyBacklogsGetSmallBlocks checks the queues and Raft logs of all nodes, one of which has restarted.
func TestManyBacklogsGetSmallBlocks(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	// With this many queues, even one that holds twice as much as the others gets the smallest blocks.
	const queueCount, smallBlockBytes = 32, 256 << 10
	nodes := testserver.StartCluster(t, "--memory-limit", "256MiB")
	c := rig.Connect(t, nodes[0].TCPAddr)
	for round := range 4 {
		for i := range queueCount {
			c.PublishWithReceipt(fmt.Sprint("/queue/q", i), strings.Repeat("x", 70_000))
			c.PublishWithReceipt(fmt.Sprint("/queue/q", i), strings.Repeat("x", 70_000))
		}
		if round == 0 {
			saveSnapshot(t, nodes[2])
		}
	}
	for _, n := range nodes {
		for _, dir := range []string{natstest.StreamDir(n.StoreDir(), "Q_*"), filepath.Join(n.StoreDir(), "jetstream", "$SYS", "_js_", "S-*")} {
			poll.Until(t, func() error {
				if sizes := natstest.BlockSizes(dir); len(sizes) < queueCount || slices.Max(sizes) > smallBlockBytes {
					return fmt.Errorf("%s has blocks of %v bytes", dir, sizes)
				}
				return nil
			})
		}
	}
}
