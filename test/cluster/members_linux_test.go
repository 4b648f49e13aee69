package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// waitForOutput waits until a cluster command succeeds or fails as wanted, and its output contains the text.
func waitForOutput(t *testing.T, node *testserver.Server, command string, wantSuccess bool, text string) {
	t.Helper()
	poll.Until(t, func() error {
		if out, err := runAdminCommand(node, strings.Fields("cluster "+command)...); wantSuccess != (err == nil) || !strings.Contains(out, text) {
			return fmt.Errorf("cluster %s: got success %t, want %t and %q:\n%s", command, err == nil, wantSuccess, text, out)
		}
		return nil
	})
}

// removeNode removes a running node through the admin API of operator, and waits until the node has exited.
func removeNode(t *testing.T, operator, node *testserver.Server, name string) {
	t.Helper()
	_, err := runAdminCommand(operator, "cluster", "remove", name, "--yes")
	must(t, err)
	poll.True(t, "the removed node still runs", node.HasExited)
	node.Kill()
}

// TestJoinAndLeave replaces all three nodes with nodes that know only one address. The new nodes must find each other
// after a restart, and the removed ones must not start again.
func TestJoinAndLeave(t *testing.T) {
	t.Parallel()
	addresses := testnet.FreeAddresses(t, 6)
	nodes := testserver.StartClusterAt(t, addresses[:3])
	c := rig.Connect(t, nodes[0].TCPAddr)
	for i := range 4 {
		c.PublishWithReceipt(fmt.Sprint("/queue/q", i), "kept")
	}
	for i := 3; i < 6; i++ {
		nodes = append(nodes, testserver.StartClusterNode(t, fmt.Sprint("node-", i+1), addresses[i], addresses[:1]))
	}
	waitForOutput(t, nodes[0], "status", true, "6 of 6 nodes up, 4 needed")
	waitForOutput(t, nodes[0], "status", true, `Run "natstomp cluster rebalance"`)
	waitForOutput(t, nodes[5], "rebalance", true, "The cluster is balanced.")
	poll.Until(t, func() error { return checkBalance(nodes[0]) })

	for i, operator := range []int{0, 5, 3} {
		removeNode(t, nodes[operator], nodes[i], fmt.Sprint("node-", i+1))
	}
	waitForOutput(t, nodes[3], "remove node-4 --yes", false, "fewer than 3 nodes would be left")
	if err := nodes[0].Restart(); err == nil || !strings.Contains(nodes[0].LogTail(3), "was removed from its cluster") {
		t.Errorf("starting a removed node returns %v, and it logs %s", err, nodes[0].LogTail(3))
	}
	nodes = nodes[3:]
	for _, node := range nodes {
		node.Kill()
	}
	(&cluster{nodes: nodes}).restart(t, 0, 1, 2)
	c = rig.Connect(t, nodes[0].TCPAddr)
	for i := range 4 {
		c.Subscribe(fmt.Sprint(i), fmt.Sprint("/queue/q", i))
		c.ExpectMessage("kept")
	}
}

// TestJoiningNodesWait starts empty nodes that reach each other, but no member. They must not found a cluster.
func TestJoiningNodesWait(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	members, joiners := testnet.FreeAddresses(t, 3), testnet.FreeAddresses(t, 4)
	var nodes []*testserver.Server
	for i, address := range joiners {
		// Two of the nodes list as many addresses as a new cluster needs.
		routes := []string{joiners[(i+1)%len(joiners)], members[0], members[1]}[:2+i%2]
		nodes = append(nodes, testserver.StartClusterNode(t, fmt.Sprint("joiner-", i), address, routes))
	}
	const waiting = "in contact with 3 nodes, but has not heard from the leader of a cluster to join"
	waitForReadiness(t, nodes[0], waiting)
	time.Sleep(broker.MaxElectionDuration)
	for _, node := range nodes {
		must(t, checkReadiness(node, waiting))
	}
	for _, node := range nodes[1:] {
		node.Kill()
	}
	testserver.StartClusterAt(t, members)
	waitForOutput(t, nodes[0], "status", true, "4 of 4")
}

// TestFaultsLearnedRoute breaks the link between two nodes that know each other only from the other nodes.
func TestFaultsLearnedRoute(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	addresses := testnet.FreeAddresses(t, 4)
	nodes, proxy := testserver.StartClusterAt(t, addresses[:3]), faultproxy.Start(t, addresses[3])
	joiner := testserver.StartClusterNode(t, "node-4", addresses[3], addresses[:1], "--cluster-advertise", proxy.Addr())
	waitForOutput(t, joiner, "status", true, "4 of 4")
	proxy.Disconnect()
	waitForOutput(t, nodes[1], "status", false, "nodes node-2 and node-4 are running, but do not reach each other")
	proxy.Restore()
	waitForOutput(t, joiner, "status", true, "4 of 4")
}

// TestFaultsPartitionAfterJoin adds two nodes to three whose cluster.routes still list three, and cuts off two of the
// first nodes. They must not confirm messages that a new durable subscription on the other side does not get.
func TestFaultsPartitionAfterJoin(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c, minority := newPartitionableCluster(t, 3, 5), []int{0, 1}
	c.startNodes(t, 3)
	c.startNodes(t, 5)
	waitForOutput(t, c.nodes[0], "status", true, "5 of 5")
	sender := rig.Connect(t, c.nodes[0].TCPAddr)
	sender.PublishWithReceipt("/topic/new", "not stored")
	c.changeLinksOfGroup(minority, (*faultproxy.Proxy).DisconnectAndPause)
	subscribe := rig.Subscribe("new", "/topic/new", "durable", "true")
	must(t, rig.Connect(t, c.nodes[4].TCPAddr, "client-id", "c").Confirm(subscribe, publishTimeout))
	confirmedCount := 0
	for confirmedCount < 20 && sender.Confirm(rig.Send("/topic/new", "lost"), poll.Timeout) == nil {
		confirmedCount++
	}
	if confirmedCount > 0 {
		t.Fatalf("the two nodes have confirmed %d messages that cannot reach the subscription", confirmedCount)
	}
	waitForReadiness(t, c.nodes[1], "in contact with 1 of the other 4 nodes, and needs 2")
	c.changeLinksOfGroup(minority, (*faultproxy.Proxy).Restore)
	testserver.WaitUntilReady(t, c.nodes...)
	rig.Connect(t, c.nodes[0].TCPAddr).PublishWithReceipt("/topic/new", "back")
}

// TestFaultsRemovedNodesStillRun removes two nodes while they are cut off, so that they do not hear of it. They then
// reach one member, with which they would be a majority of the members that they know. They must exit.
func TestFaultsRemovedNodesStillRun(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c, removed := newPartitionableCluster(t, 5), []int{0, 1}
	c.startNodes(t, 5)
	for _, node := range removed {
		c.changeLinks(node, (*faultproxy.Proxy).DisconnectAndPause)
		waitForOutput(t, c.nodes[4], "status", false, "node "+c.nodeName(node)+" is down")
		waitForOutput(t, c.nodes[4], "remove --yes "+c.nodeName(node), true, "Removed")
		waitForOutput(t, c.nodes[4], "status", true, "has a quorum")
	}
	member := rig.Connect(t, c.nodes[2].TCPAddr)
	c.changeLinks(2, (*faultproxy.Proxy).DisconnectAndPause)
	for _, link := range [][2]int{{0, 1}, {0, 2}, {1, 2}} {
		c.changeLink(link[0], link[1], (*faultproxy.Proxy).Restore)
	}
	expectNoMajority(t, c.nodes[2], member)
	for _, node := range removed {
		c.nodes[node].WaitForLog(t, "this node was removed from its cluster")
		c.nodes[node].Kill()
	}
	rig.Connect(t, c.nodes[4].TCPAddr).PublishWithReceipt("/topic/news", "confirmed")
}

// TestCrashAndRemoveNode starts a node that was removed while it was down. It must exit, and not wait to join again.
func TestCrashAndRemoveNode(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartClusterAt(t, testnet.FreeAddresses(t, 4))
	poll.Until(t, func() error {
		_, err := os.Stat(filepath.Join(nodes[3].StoreDir(), "natstomp-members"))
		return err
	})
	nodes[3].Kill()
	waitForOutput(t, nodes[0], "status", false, "node node-4 is down")
	waitForOutput(t, nodes[0], "remove node-4 --yes", true, "Removed")
	must(t, nodes[3].Restart())
	nodes[3].WaitForLog(t, "this node was removed from its cluster")
	nodes[3].Kill()
	waitForOutput(t, nodes[0], "status", true, "3 of 3")
}

// TestRebalanceNeedsRoom adds a node whose disk is too small for any queue.
func TestRebalanceNeedsRoom(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	addresses, smallDisk := testnet.FreeAddresses(t, 4), rig.MountSmallDisk(t, "96m")
	nodes := testserver.StartClusterAt(t, addresses[:3])
	c := rig.Connect(t, nodes[0].TCPAddr)
	for i := range 12 * 40 {
		c.PublishWithReceipt(fmt.Sprint("/queue/q", i%12), strings.Repeat("x", 256<<10))
	}
	ballast := filepath.Join(smallDisk, "ballast")
	must(t, os.WriteFile(ballast, make([]byte, 56<<20), 0o600))
	nodes = append(nodes, testserver.StartClusterNodeInDir(t, smallDisk, "small", addresses[3], addresses[:1]))
	waitForOutput(t, nodes[0], "status", true, "4 of 4")
	for _, command := range []string{"remove node-1 --yes", "rebalance"} {
		waitForOutput(t, nodes[1], command, false, "node small has no room for queue q")
	}
	c.PublishWithReceipt("/queue/q0", "The node has kept its clients, and no disk is full.")
	nodes[0].Kill()
	waitForOutput(t, nodes[1], "status", false, "node node-1 is down")
	waitForOutput(t, nodes[1], "remove node-1 --yes", false, "node small has no room for queue q")
}
