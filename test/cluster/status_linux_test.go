package cluster_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// waitForStatus waits until check accepts the status of each of the nodes.
func waitForStatus(t *testing.T, nodes []*testserver.Server, check func(adminapi.NodeList) bool) {
	t.Helper()
	for _, node := range nodes {
		poll.Until(t, func() error {
			out, _ := runAdminCommand(node, "cluster", "status", "--output", "json") // It fails if there is a problem.
			var list adminapi.NodeList
			if err := json.NewDecoder(strings.NewReader(out)).Decode(&list); err != nil || !check(list) {
				return fmt.Errorf("got the status %s", out)
			}
			return nil
		})
	}
}

func countNodes(list adminapi.NodeList, state string) (count int) {
	for _, n := range list.Nodes {
		if n.State == state {
			count++
		}
	}
	return count
}

// TestMissingLink breaks the link between two of three nodes. All three must say so, and refuse a rebalance.
func TestMissingLink(t *testing.T) {
	t.Parallel()
	const problem = "nodes node-2 and node-3 are running, but do not reach each other"
	c := newPartitionableCluster(t, 3)
	c.startNodes(t, 3)
	waitForOutput(t, c.nodes[0], "status", true, "3 of 3")
	c.changeLink(1, 2, (*faultproxy.Proxy).Disconnect)
	waitForStatus(t, c.nodes, func(list adminapi.NodeList) bool {
		return list.Quorum.UpCount == 3 && slices.ContainsFunc(list.Problems, func(p string) bool { return strings.HasPrefix(p, problem) })
	})
	for _, node := range c.nodes {
		waitForOutput(t, node, "rebalance", false, problem)
	}
	c.changeLink(1, 2, (*faultproxy.Proxy).Restore)
	waitForStatus(t, c.nodes, func(list adminapi.NodeList) bool { return !strings.Contains(fmt.Sprint(list.Problems), problem) })
}

// TestStoppedStreams kills two of five nodes, which hold two replicas of the redo log and of some queues.
func TestStoppedStreams(t *testing.T) {
	t.Parallel()
	nodes := testserver.StartClusterAt(t, testnet.FreeAddresses(t, 5))
	client := rig.Connect(t, nodes[0].TCPAddr)
	streamByName := map[string]string{"COMMITs": "natstomp_redo"}
	client.SendFrame(rig.Frame("BEGIN", "transaction", "t"))
	for i := range 8 {
		client.SendFrame(rig.Send(fmt.Sprint("/queue/q", i), "x", "transaction", "t"))
		streamByName[fmt.Sprint("queue q", i)] = rig.QueueStream(fmt.Sprint("q", i))
	}
	client.SendFrameWithReceipt(rig.Frame("COMMIT", "transaction", "t"))
	waitForOutput(t, nodes[0], "status", true, "5 of 5")

	_, js := natstest.Connect(t, nodes[0].NATSURL)
	victims := listReplicas(t, js, "natstomp_redo")[:2]
	mustStop := map[string]bool{}
	for name, stream := range streamByName {
		replicas := listReplicas(t, js, stream)
		mustStop[name] = slices.Contains(replicas, victims[0]) && slices.Contains(replicas, victims[1])
	}
	var survivors, killed []*testserver.Server
	for i, node := range nodes {
		if slices.Contains(victims, fmt.Sprint("node-", i+1)) {
			node.Kill()
			killed = append(killed, node)
		} else {
			survivors = append(survivors, node)
		}
	}
	waitForStatus(t, survivors, func(list adminapi.NodeList) bool {
		for name, want := range mustStop {
			if slices.Contains(list.Quorum.Stopped, name) != want {
				return false
			}
		}
		return list.Quorum.State == "ok" && countNodes(list, "up") == 3 && countNodes(list, "down") == 2
	})
	out, _ := runAdminCommand(survivors[0], "cluster", "status")
	if !strings.Contains(out, "COMMITs") || strings.Contains(out, "survives") || strings.Contains(out, "remove") {
		t.Errorf("got the status:\n%s", out)
	}
	waitForOutput(t, survivors[0], "remove --yes "+victims[0], false, "start those nodes again with their data")

	must(t, killed[0].Restart())
	waitForStatus(t, survivors, func(list adminapi.NodeList) bool { return len(list.Quorum.Stopped) == 0 && countNodes(list, "up") == 4 })
}

// listReplicas returns the names of the nodes that hold a stream.
func listReplicas(t *testing.T, js jetstream.JetStream, name string) []string {
	t.Helper()
	stream, err := js.Stream(t.Context(), name)
	must(t, err)
	group := stream.CachedInfo().Cluster
	names := []string{group.Leader}
	for _, replica := range group.Replicas {
		names = append(names, replica.Name)
	}
	return names
}

// TestFaultsDiscardedNode replaces a dead node with one that is discarded after it has joined. The test then follows
// the advice of the status and of the cluster reference.
func TestFaultsDiscardedNode(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const advice = "start an empty node under the name of each of them"
	addresses := testnet.FreeAddresses(t, 7)
	nodes := testserver.StartClusterAt(t, addresses[:3])
	startEmpty := func(name string, address int) *testserver.Server {
		return testserver.StartClusterNode(t, name, addresses[address], addresses[:1])
	}
	rig.Connect(t, nodes[0].TCPAddr).PublishWithReceipt("/queue/a", "before")
	nodes[2].Kill()
	waitForOutput(t, nodes[0], "status", false, "cluster remove node-3")
	discarded := startEmpty("node-4", 3)
	testserver.WaitUntilReady(t, discarded)
	waitForOutput(t, nodes[0], "status", false, "3 of 4")
	discarded.Kill()
	startEmpty("node-5", 4)
	for _, text := range []string{"NO QUORUM: 2 of 4", advice, "node node-5 is running, but cannot join until the cluster has a leader"} {
		waitForOutput(t, nodes[0], "status", false, text)
	}

	emptyThird := startEmpty("node-3", 5)
	waitForStatus(t, nodes[:2], func(list adminapi.NodeList) bool {
		return list.Quorum.State == "electing" && strings.Contains(fmt.Sprint(list.Problems), advice)
	})
	emptyFourth := startEmpty("node-4", 6)
	waitForOutput(t, nodes[0], "status", true, "5 of 5")
	removeNode(t, nodes[0], emptyThird, "node-3")
	removeNode(t, nodes[0], emptyFourth, "node-4")
	waitForOutput(t, nodes[0], "status", true, "3 of 3")

	client := rig.Connect(t, nodes[1].TCPAddr)
	client.SendFrame(rig.Frame("BEGIN", "transaction", "t"))
	client.SendFrame(rig.Send("/queue/a", "after", "transaction", "t"))
	client.SendFrameWithReceipt(rig.Frame("COMMIT", "transaction", "t"))
	client.Subscribe("s", "/queue/a")
	client.ExpectMessage("before")
	client.ExpectMessage("after")
}
