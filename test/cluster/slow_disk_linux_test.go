package cluster_test

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// slowDiskCluster has the nodes a, b and c, and six queues. The disk of a is the one that becomes slow.
type slowDiskCluster struct {
	nodes  []*testserver.Server
	js     jetstream.JetStream // connected to c
	client *rig.Client         // connected to a
}

// startSlowDiskCluster starts a cluster in which a leads all streams and consumers, and has its data in dir.
func startSlowDiskCluster(t *testing.T, dir string) *slowDiskCluster {
	t.Helper()
	routes := testnet.FreeAddresses(t, 3)
	c := &slowDiskCluster{nodes: []*testserver.Server{
		testserver.StartClusterNodeInDir(t, dir, "a", routes[0], routes),
		testserver.StartClusterNode(t, "b", routes[1], routes), testserver.StartClusterNode(t, "c", routes[2], routes),
	}}
	testserver.WaitUntilReady(t, c.nodes...)
	nc, _ := natstest.Connect(t, c.nodes[2].NATSURL)
	var err error
	c.js, err = jetstream.New(nc, jetstream.WithDefaultTimeout(natsTimeout)) // A request during an election is lost.
	must(t, err)
	c.client = rig.Connect(t, c.nodes[0].TCPAddr)
	c.sendToQueues("old")
	c.moveLeadersToA(t)
	return c
}

func (c *slowDiskCluster) sendToQueues(prefix string) {
	for i := range 6 {
		c.client.PublishWithReceipt(fmt.Sprint("/queue/", prefix, i), "x")
	}
}

func (c *slowDiskCluster) moveLeadersToA(t *testing.T) {
	t.Helper()
	poll.Until(t, func() error { return moveLeaders(c.js, func() string { return "a" }) })
}

// waitUntilAYields waits until all nodes name the disk of a, and other nodes lead all Raft groups.
func (c *slowDiskCluster) waitUntilAYields(t *testing.T) {
	t.Helper()
	waitForStatus(t, c.nodes, func(list adminapi.NodeList) bool {
		return strings.Contains(fmt.Sprint(list.Problems), "the disk of node a is slow") && list.Quorum.State == "ok" && !list.Nodes[0].IsLeader
	})
	poll.Until(t, c.checkOthersLead)
}

func (c *slowDiskCluster) checkOthersLead() error {
	return forEachStream(c.js, func(stream jetstream.Stream, consumers []*jetstream.ConsumerInfo) error {
		groups := []*jetstream.ClusterInfo{stream.CachedInfo().Cluster}
		for _, consumer := range consumers {
			groups = append(groups, consumer.Cluster)
		}
		for _, group := range groups {
			if group.Leader == "a" || group.Leader == "" {
				return fmt.Errorf("a group of %s has the leader %q", stream.CachedInfo().Config.Name, group.Leader)
			}
		}
		return nil
	})
}

// repeatFault calls fault after each gap, until stop is called or the test ends.
func repeatFault(t *testing.T, gap time.Duration, fault func()) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-time.After(gap):
				fault()
			case <-ctx.Done():
				return
			}
		}
	})
	stop = func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(stop)
	return stop
}

// slowDownProbe makes a node take its disk for slow, without root. It replaces the file that the node keeps writing
// with a named pipe, which the node can open only when the test does.
func slowDownProbe(t *testing.T, node *testserver.Server) {
	t.Helper()
	path := filepath.Join(node.StoreDir(), "natstomp-probe")
	must(t, syscall.Mkfifo(path+".new", 0o600))
	must(t, os.Rename(path+".new", path))
	openPipe := func() io.Closer {
		pipe, _ := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // After an error, the test fails for lack of probes.
		return pipe
	}
	t.Cleanup(func() {
		defer openPipe().Close()
		must(t, os.Remove(path))
	})
	repeatFault(t, 600*time.Millisecond, func() { _ = openPipe().Close() })
}

// TestSlowDisk checks that a node with a slow disk gives up its leaders, and gets none from new queues, a rebalance or
// the failure of another node.
func TestSlowDisk(t *testing.T) {
	t.Parallel()
	c := startSlowDiskCluster(t, natstest.StoreDir(t))
	slowDownProbe(t, c.nodes[0])
	c.waitUntilAYields(t)
	c.sendToQueues("new")
	c.waitUntilAYields(t)
	waitForOutput(t, c.nodes[1], "rebalance", true, "The cluster is balanced.")
	poll.Until(t, c.checkOthersLead)
	c.nodes[1].Kill()
	c.sendToQueues("old")
	waitForOutput(t, c.nodes[2], "status", false, "the disk of node a is slow")
}

// TestFrozenDiskAgainAndAgain stalls a real disk. Its node must give up its leaders, must lead while it alone has the
// newest messages, and must accept leaders again when the disk has recovered.
func TestFrozenDiskAgainAndAgain(t *testing.T) {
	if !*disksFlag {
		t.Skip("make powercut runs this")
	}
	d := newDisk(t)
	c := startSlowDiskCluster(t, d.dir)
	stop := repeatFault(t, time.Second, func() {
		thaw := d.freeze(t)
		time.Sleep(300 * time.Millisecond)
		thaw()
	})
	c.waitUntilAYields(t)

	must(t, c.nodes[1].Stop())
	c.sendToQueues("old")
	must(t, c.nodes[2].Stop())
	must(t, c.nodes[1].Restart())
	testserver.WaitUntilReady(t, c.nodes[:2]...)
	c.client = rig.Connect(t, c.nodes[1].TCPAddr)
	c.sendToQueues("old")
	must(t, c.nodes[2].Restart())
	testserver.WaitUntilReady(t, c.nodes...)
	_, c.js = natstest.Connect(t, c.nodes[2].NATSURL)
	c.waitUntilAYields(t)

	stop()
	poll.UntilCleanedUp(t, time.Minute, func() error {
		_, err := runAdminCommand(c.nodes[0], "cluster", "status")
		return err
	})
	c.moveLeadersToA(t)
}
