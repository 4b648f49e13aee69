package external_test

import (
	"path/filepath"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestClusterAcceptsGeneratedTokenOfAnyNode checks that one node's token works on all nodes.
func TestClusterAcceptsGeneratedTokenOfAnyNode(t *testing.T) {
	tier.Long(t)
	t.Setenv("HOME", t.TempDir())
	// natstomp treats every host name except "localhost" as reachable from other machines.
	nodes := testserver.StartCluster(t, "--allow-insecure", "--listeners-admin-address", "LOCALHOST:0")
	tokenFile := filepath.Join(nodes[0].StoreDir(), "admin-token")
	for _, node := range nodes {
		if out, err := node.Command("log-level", "info", "--admin-url", "http://"+node.AdminAddr, "--admin-token-file", tokenFile); err != nil {
			t.Errorf("%s: %v: %s", node.AdminAddr, err, out)
		}
	}
}
