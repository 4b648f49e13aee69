package cluster_test

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/test/conformance"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	// maxScriptsPerCluster keeps the number of Raft groups on a cluster low enough for a small machine.
	maxScriptsPerCluster = 100
	// maxConcurrentScripts limits the scripts that run at once on each cluster.
	maxConcurrentScripts = 4
	// maxConcurrentClusters can be high, because most clusters mainly wait for their first election.
	maxConcurrentClusters = 6
)

// oneNodeScripts run on a single node, because they expect behavior that holds only among the clients of one node. The
// high-availability guide lists these differences.
var oneNodeScripts = []string{
	// Each node counts the failures of a message separately.
	"deadletter/lost-connections", "session-queue/discard-max-returns",
	// Strict round-robin applies to the subscribers of one node.
	"queue/round-robin", "durable/round-robin",
	// A message that is in flight between two nodes when its consumer changes is flagged as redelivered.
	"dispatch/single-active-consumer", "dispatch/switch-on-idle",
	// Other nodes learn a moment later that a member has left a subscriber group.
	"disconnect/subscriptions-end",
	// A new subscription can receive a topic message that was sent earlier and is still on its way from another node.
	"limits/prefetch-backlog-close",
	// A topic message from another node is not dropped if an ack makes room for it while it is in flight.
	"limits/prefetch-backlog-drop",
}

// excludedScripts describe a single node. The other tests of this package cover kills of a cluster node.
var excludedScripts = []string{
	// A cluster has other durability levels.
	"connect/connected-headers", "lifecycle/memory",
	// The unacknowledged messages of a killed node return after the ack wait, and thus after newer messages.
	"lifecycle/kill", "lifecycle/kill-transaction", "topic-durable/restart",
	// A session queue flags all messages that were stored before the SUBSCRIBE.
	"session-queue/redelivered",
	// The replicas of a queue do not remove an expired message at exactly the same moment.
	"settings/max-age",
	// A message that was requeued just before its consumer lost its leader returns after the ack wait.
	"binding/survives",
	// The scripts know how long a single node takes to restart. See TestRetryDelaysInCluster in test/external.
	"delay/retry-restart-queue", "delay/retry-restart-dispatched", "delay/retry-restart-durable", "delay/retry-restart-session",
}

// TestConformance runs the conformance scripts on clusters, one for each configuration that the scripts need. The
// connections of a script go to different nodes.
func TestConformance(t *testing.T) {
	tier.Long(t)
	scripts, err := conformance.Load(os.DirFS(filepath.Join("..", "conformance", "testdata")))
	if err != nil {
		t.Fatal(err)
	}
	var groups [][]*conformance.Script
	for _, s := range scripts {
		i := slices.IndexFunc(groups, func(group []*conformance.Script) bool {
			return len(group) < maxScriptsPerCluster && canShareServer(group[0], s)
		})
		switch {
		case slices.Contains(excludedScripts, s.Name):
		case i < 0:
			groups = append(groups, []*conformance.Script{s})
		default:
			groups[i] = append(groups[i], s)
		}
	}
	slices.SortStableFunc(groups, func(a, b []*conformance.Script) int { return len(b) - len(a) })
	t.Logf("%d scripts on %d clusters", len(scripts)-len(excludedScripts), len(groups))
	forEachConcurrently(groups, maxConcurrentClusters, func(group []*conformance.Script) {
		t.Run("like "+group[0].Name, func(t *testing.T) {
			nodes := startClusterFor(t, group[0])
			forEachConcurrently(group, maxConcurrentScripts, func(s *conformance.Script) {
				t.Run(s.Name, func(t *testing.T) { runScript(t, s, nodes) })
			})
		})
	})
}

// TestDispatcherRequeuesInOrder repeats the script in which a dispatcher stops and requeues its messages. The order is
// lost if the queue's leader has not yet learned that the dispatcher's pull is closed. A single run rarely hits that
// race.
func TestDispatcherRequeuesInOrder(t *testing.T) {
	tier.Long(t)
	text, err := os.ReadFile(filepath.Join("..", "conformance", "testdata", "dispatch", "switch-off.txt"))
	if err != nil {
		t.Fatal(err)
	}
	scripts := make([]*conformance.Script, 90)
	for i := range scripts { // The name of a script determines the name of its queue.
		if scripts[i], err = conformance.Parse("switch-off-"+strconv.Itoa(i), string(text)); err != nil {
			t.Fatal(err)
		}
	}
	nodes := startClusterFor(t, scripts[0])
	forEachConcurrently(scripts, 30, func(s *conformance.Script) { runScript(t, s, nodes) })
}

func canShareServer(a, b *conformance.Script) bool {
	return !a.NeedsOwnServer && !b.NeedsOwnServer && slices.Equal(a.Flags, b.Flags) && a.ConfigFileText == b.ConfigFileText
}

func forEachConcurrently[T any](items []T, limit int, f func(T)) {
	var wg sync.WaitGroup
	semaphore := make(chan struct{}, limit)
	for _, item := range items {
		semaphore <- struct{}{}
		wg.Go(func() {
			defer func() { <-semaphore }()
			f(item)
		})
	}
	wg.Wait()
}

func startClusterFor(t *testing.T, s *conformance.Script) (nodes []*testserver.Server) {
	t.Helper()
	routes := testnet.FreeAddresses(t, 3)
	for i, address := range routes {
		dir := natstest.StoreDir(t)
		if err := s.WriteConfig(dir); err != nil {
			t.Fatal(err)
		}
		args := append([]string{"--limits-queues", "10000"}, s.Flags...)
		nodes = append(nodes, testserver.StartClusterNodeInDir(t, dir, "node-"+strconv.Itoa(i+1), address, routes, args...))
	}
	testserver.WaitUntilReady(t, nodes...)
	return nodes
}

func runScript(t *testing.T, s *conformance.Script, nodes []*testserver.Server) {
	env := conformance.Env{Server: nodes[0], OtherNodes: nodes[1:]}
	if s.NeedsOwnServer || slices.Contains(oneNodeScripts, s.Name) {
		env.OtherNodes = nil
	}
	if err := conformance.Run(env, s, slices.Max(s.Versions)); err != nil {
		t.Error(err)
	}
}
