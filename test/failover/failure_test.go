package failover_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
	"github.com/natstomp/natstomp/test/tier"
)

var killCount = flag.Int("kills", 30, "number of kills in TestRandomKills")

// These are the normal limits on the time for which a producer gets no receipt, from the high-availability guide.
// maxPauseAfterKill allows for one election round. A tied vote is rare, but adds 4 to 9 s and can exceed it.
const (
	maxPauseAfterKill = 10 * time.Second
	maxPauseAfterStop = 2 * time.Second
)

// noMajorityText is the ERROR of a node that has lost contact with the other nodes.
const noMajorityText = "this node cannot reach a majority of the cluster, try another node"

// TestRandomKills kills a random node, and starts it again either at once or after the others have taken over. The next
// kill follows as soon as the node is ready.
func TestRandomKills(t *testing.T) {
	tier.Long(t)
	c := startCluster(t, loadArgs...)
	l := startLoad(t, c)
	for kill := 1; kill <= *killCount; kill++ {
		node := rand.IntN(len(c.nodes))
		c.nodes[node].Kill()
		if rand.IntN(3) > 0 {
			l.waitForReceipts(t)
		}
		c.restart(t, node)
		l.expectResumed(t, fmt.Sprintf("kill %d of node %d", kill, node+1), maxPauseAfterKill)
	}
	l.finish(t)
}

// TestRollingRestart stops and starts every node twice.
func TestRollingRestart(t *testing.T) {
	tier.Long(t)
	c := startCluster(t, loadArgs...)
	l := startLoad(t, c)
	for i := range 2 * len(c.nodes) {
		node := i % len(c.nodes)
		if err := c.nodes[node].Stop(); err != nil {
			t.Fatal(err)
		}
		c.restart(t, node)
		l.expectResumed(t, fmt.Sprintf("restart of node %d", node+1), maxPauseAfterStop)
	}
	l.finish(t)
}

// TestPartition cuts each node off from the others in turn, without closing a connection. The node must disconnect its
// clients, and must rejoin when the network returns.
func TestPartition(t *testing.T) {
	tier.Long(t)
	c := startPartitionableCluster(t, loadArgs...)
	l := startLoad(t, c)
	for node, server := range c.nodes {
		idleClient := rig.Connect(t, server.TCPAddr)
		for _, proxy := range c.proxies[node] {
			proxy.Pause()
		}
		expectNoMajority(t, server, idleClient)
		l.waitForReceipts(t)
		for _, proxy := range c.proxies[node] {
			proxy.Restore()
		}
		testserver.WaitUntilReady(t, server)
		l.expectResumed(t, fmt.Sprintf("partition of node %d", node+1), 2*maxPauseAfterKill)
		waitUntilHealthy(t, server)
	}
	l.finish(t)
}

// expectNoMajority checks that a node closes an existing connection, refuses a new one, and is not ready.
func expectNoMajority(t *testing.T, node *testserver.Server, existing *rig.Client) {
	t.Helper()
	if f := existing.ReadAny(); f.Command != "ERROR" || f.Get("message") != noMajorityText {
		t.Errorf("a connected client got %s, want the ERROR %q", f, noMajorityText)
	}
	if conn, err := rig.Open(node.TCPAddr); err == nil {
		_ = conn.Close()
		t.Error("a new client could connect")
	} else if !strings.Contains(err.Error(), noMajorityText) {
		t.Errorf("a new client got %v, want the ERROR %q", err, noMajorityText)
	}
	if err := checkReadiness(node, "waiting for a majority of the cluster"); err != nil {
		t.Error(err)
	}
}

// TestEmptyDisk replaces every node in turn by one with an empty disk, so that no message remains where it was first
// stored.
func TestEmptyDisk(t *testing.T) {
	tier.Long(t)
	c := startCluster(t, loadArgs...)
	l := startLoad(t, c)
	for node, server := range c.nodes {
		server.Kill()
		c.eraseDisk(t, node)
		c.restart(t, node)
		l.expectResumed(t, fmt.Sprintf("replacement of node %d", node+1), maxPauseAfterKill)
		waitUntilHealthy(t, server)
	}
	l.finish(t)
}

// waitUntilHealthy waits until all replicas are current, as the guide asks before another node is taken out.
func waitUntilHealthy(t *testing.T, server *testserver.Server) {
	t.Helper()
	poll.Until(t, func() error {
		if out, err := server.Command("cluster", "status", "--admin-url", "http://"+server.AdminAddr); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// TestMajorityLost kills two nodes, and later all three. The cluster must recover as soon as two nodes are running.
func TestMajorityLost(t *testing.T) {
	tier.Long(t)
	c := startCluster(t, loadArgs...)
	l := startLoad(t, c)
	idleClient := rig.Connect(t, c.nodes[0].TCPAddr)
	c.nodes[1].Kill()
	c.nodes[2].Kill()
	expectNoMajority(t, c.nodes[0], idleClient)
	time.Sleep(20 * time.Second) // Stay down until all pending requests have timed out.
	c.restart(t, 1)
	l.waitForReceipts(t)
	c.restart(t, 2)
	l.waitForReceipts(t)

	for _, node := range c.nodes {
		node.Kill()
	}
	c.restart(t, 2, 1)
	l.waitForReceipts(t)
	c.restart(t, 0)
	l.finish(t)
}
