package cluster_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	usedNameError     = "is already used by a running node"
	copyError         = "this data directory is a copy of the running node"
	oldAddressError   = "this data directory may be a copy of the node"
	otherClusterError = "belongs to another cluster"
)

// waitForClusterID waits until the nodes have saved the same cluster ID and the addresses of the members.
func waitForClusterID(t *testing.T, dirs ...string) {
	t.Helper()
	poll.Until(t, func() error {
		var ids []string
		for _, dir := range dirs {
			var saved struct{ Cluster string }
			data, err := os.ReadFile(filepath.Join(dir, "natstomp-cluster"))
			_, statErr := os.Stat(filepath.Join(dir, "natstomp-members"))
			if err := errors.Join(err, statErr, json.Unmarshal(data, &saved)); err != nil {
				return err
			}
			ids = append(ids, saved.Cluster)
		}
		if ids[0] == "" || len(slices.Compact(ids)) > 1 {
			return fmt.Errorf("the nodes have the cluster IDs %q", ids)
		}
		return nil
	})
}

// startIdentifiedCluster starts a node at each address, and waits until all have saved the cluster's ID.
func startIdentifiedCluster(t *testing.T, addresses []string, args ...string) []*testserver.Server {
	t.Helper()
	nodes := testserver.StartClusterAt(t, addresses, args...)
	for _, node := range nodes {
		waitForClusterID(t, nodes[0].StoreDir(), node.StoreDir())
	}
	return nodes
}

// copyDataDir returns a copy of a stopped node's data directory.
func copyDataDir(t *testing.T, node *testserver.Server) string {
	t.Helper()
	dir := natstest.StoreDir(t)
	must(t, os.CopyFS(dir, os.DirFS(node.StoreDir())))
	return dir
}

// expectRefusedStart starts a node at a new address, which must exit with the given error before it opens a port.
func expectRefusedStart(t *testing.T, want, dir, name string, routes []string, args ...string) {
	t.Helper()
	config := rig.WriteFile(t, "natstomp.yaml", "cluster: {token: "+testserver.ClusterToken+"}")
	node, err := testserver.Launch(dir, slices.Concat([]string{
		"--config", config, "--cluster-name", name, "--cluster-listen", testnet.FreeAddresses(t, 1)[0], "--cluster-routes", strings.Join(routes, ","),
	}, args)...)
	node.Kill()
	if err == nil || !strings.Contains(node.LogTail(3), want) {
		t.Errorf("starting %s returns %v, want an exit with %q", name, err, want)
	}
}

// expectQueue reads all messages of /queue/a through node.
func expectQueue(t *testing.T, node *testserver.Server, want ...string) {
	t.Helper()
	c := rig.Connect(t, node.TCPAddr)
	c.PublishWithReceipt("/queue/a", "end")
	c.Subscribe("s", "/queue/a")
	if got := readUntilEnd(c); !slices.Equal(got, want) {
		t.Errorf("the queue has %q, want %q", got, want)
	}
}

// TestCopyOfCluster starts copies of all data directories beside the original, with the same token. Some copies lack
// the saved cluster.routes, like those of format 2.
func TestCopyOfCluster(t *testing.T) {
	t.Parallel()
	addresses, copyAddresses := testnet.FreeAddresses(t, 3), testnet.FreeAddresses(t, 3)
	nodes := startIdentifiedCluster(t, addresses)
	rig.Connect(t, nodes[0].TCPAddr).PublishWithReceipt("/queue/a", "kept")
	var dirs []string
	for _, node := range nodes {
		node.Kill()
		dirs = append(dirs, copyDataDir(t, node))
	}
	olderCopy := copyDataDir(t, nodes[1])
	must(t, errors.Join(os.Remove(filepath.Join(olderCopy, "natstomp-cluster")), os.Remove(filepath.Join(dirs[2], "natstomp-cluster"))))
	(&cluster{nodes: nodes}).restart(t, 1, 2)
	expectRefusedStart(t, oldAddressError, dirs[0], "node-1", addresses)
	nodes[0] = testserver.StartClusterNodeInDir(t, nodes[0].StoreDir(), "node-1", addresses[0], addresses[:2]) // The original may shorten its list.
	testserver.WaitUntilReady(t, nodes[0])
	expectRefusedStart(t, copyError, olderCopy, "node-2", addresses)

	var copies []*testserver.Server
	for i, dir := range dirs {
		copies = append(copies, testserver.StartClusterNodeInDir(t, dir, fmt.Sprint("node-", i+1), copyAddresses[i], copyAddresses))
	}
	testserver.WaitUntilReady(t, copies...)
	rig.Connect(t, copies[0].TCPAddr).PublishWithReceipt("/queue/a", "only in the copy")
	expectQueue(t, copies[1], "kept", "only in the copy")
	expectQueue(t, nodes[1], "kept")
	for _, node := range slices.Concat(nodes, copies) {
		node.Kill()
	}
}

// TestUsedName starts a second node-3 in a cluster with TLS. It may join only when the first is gone.
func TestUsedName(t *testing.T) {
	t.Parallel()
	addresses, issuer := testnet.FreeAddresses(t, 5), rig.NewIssuer()
	cert, key := issuer.ServerCertFiles(t)
	args := []string{"--cluster-tls-ca-file", rig.WriteFile(t, "ca.pem", string(issuer.PEM())), "--cluster-tls-cert-file", cert, "--cluster-tls-key-file", key}
	nodes := startIdentifiedCluster(t, addresses[:3], args...)
	rig.Connect(t, nodes[0].TCPAddr).PublishWithReceipt("/queue/a", "kept")
	expectRefusedStart(t, usedNameError, natstest.StoreDir(t), "node-3", addresses[:3], args...)
	waitForOutput(t, nodes[2], "status", true, "3 of 3")

	nodes[2].Kill()
	emptied := testserver.StartClusterNode(t, "node-3", addresses[3], addresses[:1], args...)
	waitForOutput(t, emptied, "status", true, "3 of 3")
	waitForClusterID(t, nodes[0].StoreDir(), emptied.StoreDir())
	emptied.Kill()
	moved := testserver.StartClusterNodeInDir(t, emptied.StoreDir(), "node-3", addresses[4], addresses[1:2], args...)
	waitForOutput(t, moved, "status", true, "3 of 3")
	expectQueue(t, moved, "kept")
}

// TestTwoClusters lets nodes of two clusters with the same token and the same node names reach each other.
func TestTwoClusters(t *testing.T) {
	t.Parallel()
	first, second := testnet.FreeAddresses(t, 3), testnet.FreeAddresses(t, 3)
	firstNodes, secondNodes := startIdentifiedCluster(t, first), startIdentifiedCluster(t, second)
	rig.Connect(t, firstNodes[0].TCPAddr).PublishWithReceipt("/queue/a", "first")
	rig.Connect(t, secondNodes[0].TCPAddr).PublishWithReceipt("/queue/a", "second")
	expectRefusedStart(t, "cluster.routes leads to two different clusters", natstest.StoreDir(t), "node-4", []string{first[0], second[0]})

	// A member keeps working, whether it reaches the other cluster at its start or later.
	proxy := faultproxy.Start(t, first[2])
	proxy.Disconnect()
	secondNodes[0].Kill()
	routes := append([]string{first[1], proxy.Addr()}, second...)
	member := testserver.StartClusterNodeInDir(t, secondNodes[0].StoreDir(), "node-1", second[0], routes)
	member.WaitForLog(t, "the node node-2 "+otherClusterError)
	firstNodes[1].WaitForLog(t, "the node node-1 "+otherClusterError)
	proxy.Restore()
	member.WaitForLog(t, "the node node-3 "+otherClusterError)
	firstNodes[2].WaitForLog(t, "authentication error")
	waitForOutput(t, member, "status", true, "3 of 3")
	waitForOutput(t, firstNodes[0], "status", true, "3 of 3")
	expectQueue(t, firstNodes[2], "first")
	expectQueue(t, member, "second")
	if strings.Contains(member.Log(), first[1]+" - rid") {
		t.Error("the member has dialed a node that it knew to be of another cluster")
	}
}

// TestFaultsLateSecondNode starts a second node-3 that reaches the cluster only later, and never the first node-3.
func TestFaultsLateSecondNode(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	addresses := testnet.FreeAddresses(t, 4)
	nodes, proxy := startIdentifiedCluster(t, addresses[:3]), faultproxy.Start(t, addresses[0])
	expectRefusedStart(t, usedNameError, natstest.StoreDir(t), "node-3", addresses[:1])
	proxy.Disconnect()
	second := testserver.StartClusterNode(t, "node-3", addresses[3], []string{proxy.Addr()})
	proxy.Restore()
	waitForReadiness(t, second, "would connect two nodes named node-3")
	second.WaitForLog(t, usedNameError)
	poll.True(t, "the second node-3 still runs", second.HasExited)
	second.Kill()
	if strings.Contains(second.Log(), "in contact with a majority") {
		t.Error("the second node-3 has joined the cluster")
	}
	waitForOutput(t, nodes[2], "status", true, "3 of 3")
}

// TestFaultsRestartBeforeRoutesBreak moves a node to another address while the others still have routes to its silent
// process, as after a power cut. It must wait for those routes to break, and not exit.
func TestFaultsRestartBeforeRoutesBreak(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	addresses := testnet.FreeAddresses(t, 4)
	nodes := startIdentifiedCluster(t, addresses[:3])
	must(t, syscall.Kill(nodes[2].PID(), syscall.SIGSTOP))
	defer nodes[2].Kill()
	moved := testserver.StartClusterNode(t, "node-3", addresses[3], addresses[:3])
	waitForOutput(t, moved, "status", true, "3 of 3")

	// The replaced process must not get its place back.
	must(t, syscall.Kill(nodes[2].PID(), syscall.SIGCONT))
	nodes[2].WaitForLog(t, "or that node has replaced it")
	waitForOutput(t, moved, "status", true, "3 of 3")
}

// TestFaultsUsedNameBehindBrokenLink starts a second node-3 that knows only a node which is cut off from the first.
func TestFaultsUsedNameBehindBrokenLink(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	c := startPartitionableCluster(t)
	waitForClusterID(t, c.dataDir(0), c.dataDir(1), c.dataDir(2))
	c.changeLink(0, 2, (*faultproxy.Proxy).Disconnect)
	waitForOutput(t, c.nodes[0], "status", false, "node-3")
	expectRefusedStart(t, usedNameError, natstest.StoreDir(t), "node-3", []string{c.flag(0, "--cluster-listen")})
	c.changeLink(0, 2, (*faultproxy.Proxy).Restore)
	waitForOutput(t, c.nodes[0], "status", true, "3 of 3")
}

// TestListenAddressIsAdvertised adds two nodes whose connections have another source address than they listen on.
func TestListenAddressIsAdvertised(t *testing.T) {
	t.Parallel()
	addresses := testnet.FreeAddresses(t, 5)
	nodes := testserver.StartClusterAt(t, addresses[:3])
	for i := 3; i < 5; i++ {
		address := strings.Replace(addresses[i], "127.0.0.1:", fmt.Sprintf("127.0.0.%d:", 11+i), 1)
		nodes = append(nodes, testserver.StartClusterNode(t, fmt.Sprint("node-", i+1), address, addresses[:1]))
	}
	waitForOutput(t, nodes[3], "status", true, "5 of 5")
	waitForOutput(t, nodes[4], "status", true, "5 of 5")
}
