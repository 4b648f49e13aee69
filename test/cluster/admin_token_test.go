package cluster_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
	"github.com/natstomp/natstomp/test/tier"
)

// TestClusterAcceptsGeneratedTokenOfAnyNode checks that one node's token works on the other nodes until its owner
// replaces it. The token must work even while its owner is down.
func TestClusterAcceptsGeneratedTokenOfAnyNode(t *testing.T) {
	tier.Long(t)
	t.Setenv("HOME", t.TempDir())
	// natstomp treats every host name except "localhost" as reachable from other machines.
	nodes := testserver.StartCluster(t, "--allow-insecure", "--listeners-admin-address", "LOCALHOST:0")
	owner, others := nodes[0], nodes[1:]
	storedFile := filepath.Join(owner.StoreDir(), "admin-token")
	token, err := os.ReadFile(storedFile)
	if err != nil {
		t.Fatal(err)
	}
	tokenFile := rig.WriteFile(t, "token", string(token))
	useToken := func(node *testserver.Server) error {
		out, err := node.Command("log-level", "info", "--admin-url", "http://"+node.AdminAddr, "--admin-token-file", tokenFile)
		if err != nil {
			return errors.New(out)
		}
		return nil
	}
	for _, node := range others {
		poll.Until(t, func() error { return useToken(node) })
	}

	owner.Kill()
	for _, node := range others {
		if err := useToken(node); err != nil {
			t.Errorf("while the token's node is down: %v", err)
		}
	}

	if err := errors.Join(os.Remove(storedFile), owner.Restart()); err != nil {
		t.Fatal(err)
	}
	for _, node := range nodes {
		poll.True(t, "the old token is rejected", func() bool {
			err := useToken(node)
			return err != nil && strings.Contains(err.Error(), "invalid admin token")
		})
	}
}
