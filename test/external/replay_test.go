package external_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestCrashWithCurrentIndex crashes a node whose queue has a current index, an older Raft snapshot, and a block that
// was emptied after that snapshot. The index hides that block from the server. If the block stayed, the next crash
// would load it out of order, and the replica could no longer read the messages after it.
func TestCrashWithCurrentIndex(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t, "--queues-max-bytes", "120000B", "--limits-body", "16KiB") // 3 orders per block
	victim := nodes[2]
	fillOrders(t, nodes[0], 1)
	saveSnapshot(t, victim)
	_, js := connectNative(t, nodes[0].NATSURL)
	s, err := js.Stream(t.Context(), rig.QueueStream("orders"))
	if err != nil {
		t.Fatal(err)
	}
	remove := func(seqs ...uint64) {
		for _, seq := range seqs {
			if err := s.DeleteMsg(t.Context(), seq); err != nil {
				t.Fatal(err)
			}
		}
	}
	fillOrders(t, nodes[0], 1)
	remove(1)
	fillOrders(t, nodes[0], 5)
	remove(2, 5, 7) // The third block remains without a message, because it notes the deletions in the other two.
	expectOrders(t, victim, "node-3", 3, 4)

	// The server saves the index every two minutes. Here a stop saves it, and the snapshot of that stop is undone.
	jetStreamDir, saved := filepath.Join(victim.StoreDir(), "jetstream"), t.TempDir()
	groupDir := filepath.Join(jetStreamDir, "$SYS", "_js_", s.CachedInfo().Cluster.RaftGroup)
	if err := errors.Join(os.CopyFS(saved, os.DirFS(groupDir)), victim.Stop(), os.RemoveAll(groupDir),
		os.CopyFS(groupDir, os.DirFS(saved)), os.Remove(filepath.Join(jetStreamDir, "natstomp-files.json"))); err != nil {
		t.Fatal(err)
	}
	restartNodes(t, victim)

	saveSnapshot(t, victim)
	fillOrders(t, nodes[0], 1)
	expectOrders(t, victim, "node-3", 8, 8)
	victim.Kill()
	restartNodes(t, victim)
	expectOrders(t, victim, "node-3", 3, 4)
}
