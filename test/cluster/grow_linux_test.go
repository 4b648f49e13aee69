package cluster_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	// maxMoveDuration limits one rebalance or removal.
	maxMoveDuration = 5 * time.Minute
	// The backlog of TestGrowWithBacklog has 1 GiB.
	backlogQueueCount, backlogMessageCount, backlogMessageBytes = 4, 4096, 64 << 10
)

// TestFaultsFiveNodes runs the mixed load on five nodes with three replicas. Its partitions leave the redo log working
// on one side, and a queue of the transactions on the other.
func TestFaultsFiveNodes(t *testing.T) {
	tier.Long(t)
	s := &scenario{t: t, deployment: embeddedCluster, sizes: []int{5}}
	s.start()
	for range 3 {
		s.runFault(fault{name: "split-transaction", run: (*scenario).splitTransaction})
	}
	s.finish()
}

// TestFaultsGrow takes a cluster with TLS from three nodes to seven and back to three, none of which is one of the
// first nodes. Faults hit while replicas move. With -faults none, it shows the pauses that the changes alone cause.
func TestFaultsGrow(t *testing.T) {
	tier.Long(t)
	s, issuer := &scenario{t: t, deployment: embeddedCluster, sizes: []int{3, 5, 7}}, rig.NewIssuer()
	cert, key := issuer.ServerCertFiles(t)
	s.extraArgs = []string{
		"--cluster-tls-ca-file", rig.WriteFile(t, "ca.pem", string(issuer.PEM())), "--cluster-tls-cert-file", cert, "--cluster-tls-key-file", key,
	}
	s.start()
	s.growAndShrink()
	s.finish()
}

// TestGrowWithBacklog is like TestFaultsGrow without TLS, but the moves must copy a large backlog. Its stores
// take about 5 GiB.
func TestGrowWithBacklog(t *testing.T) {
	tier.Long(t)
	s := &scenario{t: t, deployment: embeddedCluster, sizes: []int{3, 5, 7}}
	s.start()
	body := func(queue, number int) string {
		return strings.Repeat(fmt.Sprintf("%d %13d ", queue, number), backlogMessageBytes/16)
	}
	for queue := range backlogQueueCount {
		c := rig.Connect(t, s.nodes[0].TCPAddr)
		for number := range backlogMessageCount {
			if f := rig.Send(fmt.Sprint("/queue/large-", queue), body(queue, number)); number%64 < 63 {
				c.SendFrame(f)
			} else {
				c.SendFrameWithReceipt(f)
			}
		}
		must(t, c.Close())
	}
	s.growAndShrink()
	for queue := range backlogQueueCount {
		c := rig.Connect(t, s.nodes[0].TCPAddr)
		c.Subscribe("s", fmt.Sprint("/queue/large-", queue), "ack", "client-individual", "prefetch-count", "50")
		for number := range backlogMessageCount {
			f := c.ExpectFrame("MESSAGE")
			if string(f.Body) != body(queue, number) {
				t.Fatalf("queue %d: got the message %.16q, want number %d", queue, f.Body, number)
			}
			c.SendFrame(rig.Frame("ACK", "id", f.Get("ack")))
		}
		c.SendWithReceipt("DISCONNECT")
	}
	s.finish()
}

// growAndShrink adds the nodes of s.sizes, and then removes the four oldest ones.
func (s *scenario) growAndShrink() {
	disturbances := []fault{
		{name: "kill", run: (*scenario).killDuringMove},
		{name: "partition", run: (*scenario).partitionDuringMove},
		{name: "kill", run: (*scenario).killDuringMove},
		{name: "split-transaction", run: (*scenario).splitTransaction},
	}
	if s.disks != nil {
		disturbances[0] = fault{name: "power-cut", run: (*scenario).powerCutDuringMove}
	}
	s.random.Shuffle(len(disturbances), func(i, j int) { disturbances[i], disturbances[j] = disturbances[j], disturbances[i] })
	nextDisturbance := func() fault {
		if *faultsFlag == "none" {
			return fault{}
		}
		return disturbances[len(s.pauses)%len(disturbances)]
	}
	for _, size := range s.sizes[1:] {
		s.runFault(fault{name: fmt.Sprint("grow-to-", size), run: func(s *scenario, _ int) {
			s.growTo(size)
			s.moveReplicas(nextDisturbance(), "rebalance")
			s.checkBalance()
		}})
	}
	for len(s.nodes) > 3 {
		s.runFault(fault{name: "remove-" + s.nodeName(0), run: func(s *scenario, _ int) { s.removeOldestNode(nextDisturbance()) }})
	}
}

// moveReplicas runs a cluster command until it succeeds, and causes the fault, if any, at a node that takes part in a
// move.
func (s *scenario) moveReplicas(f fault, args ...string) (output string) {
	s.waitUntilHealthy()
	operator, done := s.nodes[len(s.nodes)-1], make(chan error, 1)
	run := func() {
		var err error
		output, err = runAdminCommand(operator, append([]string{"cluster"}, args...)...)
		done <- err
	}
	go run()
	if f.run != nil {
		node := s.waitForMove(done)
		s.logf("%s during a move, %s", f.name, s.nodeName(node))
		f.run(s, node)
	} else if *faultsFlag == "none" { // Otherwise this is the rebalance of checkBalance, which a new queue would undo.
		s.createDuringFault()
	}
	for timeout := time.After(maxMoveDuration); ; {
		select {
		case err := <-done:
			if err == nil || f.run != nil && strings.Contains(output, "not found") {
				return output
			}
			s.logf("cluster %s: %v", args[0], err)
			if f.run == nil {
				s.t.FailNow()
			}
			time.Sleep(2 * time.Second)
			go run()
		case <-timeout:
			s.t.Fatalf("cluster %s has not succeeded after %v", args[0], maxMoveDuration)
		}
	}
}

// waitForMove returns the old or the new node of a replica that is moving, or any node once done has a result.
func (s *scenario) waitForMove(done chan error) int {
	for deadline := time.Now().Add(maxStall); len(done) == 0 && time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		var names []string
		for _, group := range s.listGroups() {
			if group.Desired != nil {
				names = append(names, group.Leader)
				for _, replica := range group.Desired.Replicas {
					names = append(names, replica.Name)
				}
			}
		}
		if names = slices.DeleteFunc(names, func(name string) bool { return name == "" }); len(names) > 0 {
			return s.nodeNamed(names[s.random.IntN(len(names))])
		}
	}
	s.logf("no move was seen")
	return s.random.IntN(len(s.nodes))
}

// listGroups returns the Raft groups of the streams that respond, by the name of the stream.
func (c *cluster) listGroups() map[string]*jetstream.ClusterInfo {
	groups := map[string]*jetstream.ClusterInfo{}
	_ = c.withJetStream(len(c.nodes)-1, func(js jetstream.JetStream) error {
		for info := range js.ListStreams(context.Background()).Info() {
			groups[info.Config.Name] = cmp.Or(info.Cluster, &jetstream.ClusterInfo{})
		}
		return nil
	})
	return groups
}

func (c *cluster) nodeNamed(name string) int {
	return slices.IndexFunc(c.args, func(args []string) bool { return slices.Contains(args, name) })
}

// areReplicas reports whether all the nodes belong to a group, which may be nil.
func (c *cluster) areReplicas(nodes []int, group *jetstream.ClusterInfo) bool {
	return group != nil && !slices.ContainsFunc(nodes, func(node int) bool {
		name := c.nodeName(node)
		return group.Leader != name && !slices.ContainsFunc(group.Replicas, func(p *jetstream.PeerInfo) bool { return p.Name == name })
	})
}

// The faults during a move do not wait for their node, because it may have been removed meanwhile.

func (s *scenario) killDuringMove(node int) {
	s.nodes[node].Kill()
	s.continueWithoutNode()
	s.startAgain(node)
}

func (s *scenario) powerCutDuringMove(node int) {
	s.cutPower(node)
	s.continueWithoutNode()
	s.restorePower(node)
	s.startAgain(node)
}

func (s *scenario) startAgain(node int) {
	if err := s.nodes[node].Restart(); err != nil && !strings.Contains(s.nodes[node].LogTail(3), "was removed") {
		s.t.Fatal(err)
	}
}

func (s *scenario) partitionDuringMove(node int) {
	s.changeLinks(node, s.chooseCut())
	s.continueWithoutNode()
	s.changeLinks(node, (*faultproxy.Proxy).Restore)
}

func (s *scenario) chooseCut() func(*faultproxy.Proxy) {
	return []func(*faultproxy.Proxy){(*faultproxy.Proxy).Pause, (*faultproxy.Proxy).DisconnectAndPause}[s.random.IntN(2)]
}

// splitTransaction cuts off two nodes that have the majority of the redo log or of a forwarder's queue, but not of
// both. If there are no such nodes, it cuts off the given node and the next.
func (s *scenario) splitTransaction(node int) {
	groups := s.listGroups()
	hasMajority := func(pair []int, stream string) bool { return s.areReplicas(pair, groups[stream]) }
	var pairs [][]int
	for _, queue := range []string{"@shop.inbox", "@shop.inbox", "@shop.outbox", "@shop.archive"} {
		for a := range s.nodes {
			for b := range a {
				if pair := []int{a, b}; hasMajority(pair, "natstomp_redo") != hasMajority(pair, rig.QueueStream(queue)) {
					pairs = append(pairs, pair)
				}
			}
		}
	}
	pair := []int{node, s.after(node, 1)}
	if len(pairs) > 0 {
		pair = pairs[s.random.IntN(len(pairs))]
	}
	s.logf("cutting off %s and %s: redo log %t, inbox %t", s.nodeName(pair[0]), s.nodeName(pair[1]),
		hasMajority(pair, "natstomp_redo"), hasMajority(pair, rig.QueueStream("@shop.inbox")))
	s.changeLinksOfGroup(pair, s.chooseCut())
	s.createDuringFault()
	s.sleep(3*time.Second, 25*time.Second)
	s.changeLinksOfGroup(pair, (*faultproxy.Proxy).Restore)
}

// removeOldestNode removes the first node from the cluster and from s.
func (s *scenario) removeOldestNode(f fault) {
	output := s.moveReplicas(f, "remove", s.nodeName(0), "--yes")
	if f.run == nil {
		s.waitUntil(func() error {
			if !s.nodes[0].HasExited() {
				return errors.New("the removed node still runs")
			}
			return nil
		})
	}
	s.logf("%d lines of progress", strings.Count(output, "\n"))
	s.nodes[0].Kill()
	s.nodes, s.args, s.proxies = s.nodes[1:], s.args[1:], s.proxies[1:]
	if s.disks != nil {
		s.disks = s.disks[1:]
	}
	if f.run == nil {
		s.checkBalance()
	}
}

// checkBalance checks that the nodes have about the same numbers of replicas and of leaders. It rebalances once more,
// because a fault may have ended after the last rebalance, and the load may have created a queue since.
func (s *scenario) checkBalance() {
	s.waitForCreators()
	if *faultsFlag != "none" {
		s.moveReplicas(fault{}, "rebalance")
	}
	s.waitUntil(func() error { return checkBalance(s.nodes[0]) })
}

// checkBalance returns an error unless the cluster is healthy, and its nodes differ by at most 2 replicas and 2
// leaders.
func checkBalance(node *testserver.Server) error {
	out, err := runAdminCommand(node, "cluster", "status", "--output", "json")
	var list adminapi.NodeList
	if err != nil || json.Unmarshal([]byte(out), &list) != nil {
		return cmp.Or(err, errors.New(out))
	}
	var replicas, leaders []int
	for _, n := range list.Nodes {
		replicas, leaders = append(replicas, n.Replicas.StreamCount), append(leaders, n.Replicas.LeadingCount)
	}
	if slices.Max(replicas)-slices.Min(replicas) > 2 || slices.Max(leaders)-slices.Min(leaders) > 2 || list.IsUneven {
		return fmt.Errorf("the nodes have %v replicas and %v leaders", replicas, leaders)
	}
	return nil
}
