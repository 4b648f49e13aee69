package cluster_test

import (
	"fmt"
	"slices"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// startClusterWithCleanups returns a cluster whose nodes are committing transactions, and have yet to delete their
// records. The first node also has unacked messages.
func startClusterWithCleanups(t *testing.T) []*testserver.Server {
	t.Helper()
	nodes := testserver.StartCluster(t)
	consumer := rig.Connect(t, nodes[0].TCPAddr)
	consumer.Subscribe("plain", "/queue/a", "ack", "client-individual")
	consumer.Subscribe("dispatched", "/queue/b", "ack", "client-individual", "selector", "JMSPriority >= 0")
	for _, node := range nodes {
		c := rig.Connect(t, node.TCPAddr)
		for i := range 2_000 {
			c.SendFrame(rig.Frame("BEGIN", "transaction", "t"))
			c.SendFrame(rig.Send("/queue/a", fmt.Sprint(i), "transaction", "t"))
			c.SendFrame(rig.Send("/queue/b", fmt.Sprint(i), "transaction", "t"))
			if commit := rig.Frame("COMMIT", "transaction", "t"); i == 100 {
				c.SendFrameWithReceipt(commit)
			} else {
				c.SendFrame(commit)
			}
		}
	}
	return nodes
}

// TestFaultsStopAllNodes sends SIGTERM to all nodes at once. No request of their shutdowns gets a response.
func TestFaultsStopAllNodes(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := startClusterWithCleanups(t)
	for _, node := range nodes {
		must(t, node.Terminate())
	}
	poll.True(t, "a node still runs", func() bool {
		return !slices.ContainsFunc(nodes, func(node *testserver.Server) bool { return !node.HasExited() })
	})
}

// TestFaultsStopBesideSilentNodes stops a node that has not noticed yet that the others do not respond.
func TestFaultsStopBesideSilentNodes(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := startClusterWithCleanups(t)
	for _, node := range nodes[1:] {
		must(t, syscall.Kill(node.PID(), syscall.SIGSTOP))
		defer node.Kill()
	}
	must(t, nodes[0].Terminate())
	poll.True(t, "the node still runs", nodes[0].HasExited)
}
