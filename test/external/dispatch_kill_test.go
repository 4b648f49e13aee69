package external_test

import (
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

var dispatchKillCount = flag.Int("kills", 50, "number of kills in TestDispatchKills")

// killsPerCatchUp is the number of kills after which TestDispatchKills waits until all queues have caught up. That
// takes the ack wait of 30 s, which is too long to repeat after every kill. The number is odd, so that both kinds of
// kill also hit queues that have caught up.
const killsPerCatchUp = 7

// TestDispatchKills runs three nodes on three NATS servers under a groupLoad. It alternately kills the node that
// dispatches a queue and the server that leads the queue's stream or consumer, and restarts them. No receipted message
// may be lost, no group may be with two live consumers at once, and the first deliveries of each group must be in
// order. New messages must be delivered after every kill.
func TestDispatchKills(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	natsServers := startNATSCluster(t)
	var nodes []*testserver.Server
	for _, n := range natsServers {
		nodes = append(nodes, startDispatchNode(t, n.url(), "--nats-replicas", "3"))
	}
	_, js := connectNative(t, joinURLs(natsServers))
	load := startGroupLoad(t, nodes)
	load.waitForDeliveries(t)
	for i := range *dispatchKillCount {
		queue := load.queues[i%len(load.queues)].name
		if i%2 == 0 {
			node := dispatchingNode(t, queue, nodes...)
			t.Logf("%s kill %d: node %d, which dispatches %s", time.Now().Format("15:04:05.000"), i+1, slices.Index(nodes, node)+1, queue)
			load.nodes[node].markDown()
			node.Kill()
			if err := node.Restart(); err != nil {
				t.Fatal(err)
			}
			load.nodes[node].markUp(t.Context(), node.TCPAddr)
			load.waitForDeliveries(t)
		} else {
			poll.Until(t, func() error { return checkFullyReplicated(t, js) })
			findLeader, role := streamLeader, "stream"
			if i%4 == 3 {
				findLeader, role = consumerLeader, "consumer"
			}
			leader := findLeader(t, js, natsServers, rig.QueueStream(queue))
			t.Logf("%s kill %d: server %s, which leads the %s of %s", time.Now().Format("15:04:05.000"), i+1, leader.name, role, queue)
			leader.kill()
			load.waitForDeliveries(t)
			discardConsumerStates(t, leader)
			leader.start(t)
		}
		if (i+1)%killsPerCatchUp == 0 {
			load.waitForCatchUp(t)
		}
	}
	load.finish(t, js)
}

// discardConsumerStates runs the documented workaround for a defect of nats-server on a stopped server.
func discardConsumerStates(t *testing.T, n *natsServer) {
	t.Helper()
	guide, err := os.ReadFile(filepath.Join("..", "..", "docs", "guides", "external-nats.md"))
	if err != nil {
		t.Fatal(err)
	}
	command := regexp.MustCompile(`(?m)^find /var/lib/nats(/.*)$`).FindSubmatch(guide)
	if command == nil {
		t.Fatal("the guide has no find command")
	}
	output, err := exec.Command("sh", "-c", `find "$0"`+string(command[1])+" -print", filepath.Join(n.dir, "store")).CombinedOutput()
	if err != nil || len(output) == 0 {
		t.Fatalf("the command deleted no file: %v: %s", err, output)
	}
}

// TestFrozenDispatcher suspends the dispatching node under a groupLoad, first for longer than its lease and then for
// longer than the ack wait. Another node must take over. When the suspended node continues, it must not deliver the
// messages that it still has in memory.
func TestFrozenDispatcher(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := startSingleNATS(t, "")
	nodes := []*testserver.Server{startDispatchNode(t, n.url()), startDispatchNode(t, n.url())}
	_, js := connectNative(t, n.url())
	load := startGroupLoad(t, nodes)
	load.waitForDeliveries(t)

	// The consumers of the suspended node keep their messages and groups.
	node := dispatchingNode(t, "priorities", nodes...)
	resume := suspend(t, node)
	other := nodes[1-slices.Index(nodes, node)]
	dispatchingNode(t, "priorities", other)
	resume()
	load.waitForDeliveries(t)
	load.waitForCatchUp(t)

	// After the ack wait, JetStream redelivers the messages of those consumers, so they do not count as live.
	load.nodes[other].markDown()
	resume = suspend(t, other)
	load.waitForDeliveries(t)
	load.waitForCatchUp(t)
	resume()
	load.nodes[other].markUp(t.Context(), other.TCPAddr)
	load.waitForDeliveries(t)
	load.finish(t, js)
}

// suspend sends SIGSTOP to the node. The returned function sends SIGCONT, and is also called when the test ends.
func suspend(t *testing.T, node *testserver.Server) (resume func()) {
	t.Helper()
	pid := node.PID()
	if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	resume = sync.OnceFunc(func() {
		if err := syscall.Kill(pid, syscall.SIGCONT); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(resume)
	return resume
}

// consumerLeader waits until the consumer of a queue's stream has a leader and returns that server.
func consumerLeader(t *testing.T, js jetstream.JetStream, servers []*natsServer, stream string) *natsServer {
	t.Helper()
	var found *natsServer
	poll.Until(t, func() error {
		consumer, err := js.Consumer(t.Context(), stream, "stomp")
		if err != nil {
			return err
		}
		for _, n := range servers {
			if c := consumer.CachedInfo().Cluster; c != nil && c.Leader == n.name {
				found = n
				return nil
			}
		}
		return errors.New("no leader")
	})
	return found
}
