package external_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// killCluster kills all nodes, calls change for each of them, and starts them again.
func killCluster(t *testing.T, nodes []*testserver.Server, change func(*testserver.Server)) {
	t.Helper()
	for _, n := range nodes {
		n.Kill()
	}
	for _, n := range nodes {
		change(n)
	}
	restartNodes(t, nodes...)
	testserver.WaitUntilReady(t, nodes...)
	waitForCommand(t, nodes[0], "cluster status", true)
}

// countOrdersOfReplicas makes each node the leader of the queue "orders", and returns the numbers of their messages.
func countOrdersOfReplicas(t *testing.T, nodes []*testserver.Server) (counts []uint64) {
	t.Helper()
	nc, js := connectNative(t, nodes[0].NATSURL)
	defer nc.Close()
	for i := range nodes {
		name, stream := fmt.Sprint("node-", i+1), rig.QueueStream("orders")
		poll.Until(t, func() error {
			s, err := js.Stream(t.Context(), stream)
			if err != nil {
				return err
			}
			if leader := s.CachedInfo().Cluster.Leader; leader != name {
				_, err := nc.Request("$JS.API.STREAM.LEADER.STEPDOWN."+stream, fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, name), nats.DefaultTimeout)
				return fmt.Errorf("the leader is %q; stepping down: %w", leader, err)
			}
			counts = append(counts, s.CachedInfo().State.Msgs)
			return nil
		})
	}
	return counts
}

// TestCrashAfterOperatorRemovedMessages deletes and moves the messages behind an old one, and kills a cluster.
func TestCrashAfterOperatorRemovedMessages(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t)
	rig.Connect(t, nodes[0].TCPAddr).PublishWithReceipt("/queue/orders", "old")
	for _, command := range []string{"queues delete-messages orders --yes", "queues move orders other"} {
		c := rig.Connect(t, nodes[0].TCPAddr)
		for range 3 {
			for range 10 { // These fill a little more than one block.
				c.PublishWithReceipt("/queue/orders", strings.Repeat("x", 900<<10))
			}
			var peeked struct{ Messages []struct{ ID string } }
			if err := json.Unmarshal([]byte(rig.HTTPGet(t, "http://"+nodes[0].AdminAddr+"/api/v1/queues/orders/messages?limit=20")), &peeked); err != nil {
				t.Fatal(err)
			}
			args := strings.Fields(command)
			for _, m := range peeked.Messages[1:] {
				args = append(args, "--id", m.ID)
			}
			if out, err := runAdminCommand(nodes[0], args...); err != nil {
				t.Fatal(out, err)
			}
		}
		killCluster(t, nodes, func(*testserver.Server) {})
		if got := countOrdersOfReplicas(t, nodes); !slices.Equal(got, []uint64{1, 1, 1}) {
			t.Fatalf("%s: the replicas have %d messages, want 1", command, got)
		}
	}
}

// TestCrashDuringChangeOfSettings leaves all nodes with checksums that do not match their settings. A cluster node
// writes both files synchronously, so a power cut can leave nothing worse.
func TestCrashDuringChangeOfSettings(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t)
	c := rig.Connect(t, nodes[0].TCPAddr)
	c.Subscribe("s", "/topic/news", "durable", "true")
	c.SendWithReceipt("UNSUBSCRIBE", "id", "s")
	c.PublishWithReceipt("/topic/news", "kept")
	c.PublishWithReceipt("/queue/orders", "kept")
	waitForCommand(t, nodes[0], "cluster status", true)
	for _, pattern := range []string{"meta.sum", "obs/*/meta.sum"} {
		killCluster(t, nodes, func(n *testserver.Server) {
			paths, _ := filepath.Glob(filepath.Join(natstest.StreamDir(n.StoreDir(), "*"), pattern))
			for _, path := range paths {
				if err := os.WriteFile(path, []byte("0123456789abcdef"), 0o600); err != nil {
					t.Fatal(err)
				}
			}
		})
		if got := countOrdersOfReplicas(t, nodes); !slices.Equal(got, []uint64{1, 1, 1}) {
			t.Fatalf("%s: the replicas have %d messages, want 1", pattern, got)
		}
	}
	c = rig.Connect(t, nodes[0].TCPAddr)
	c.SendFrame(rig.Subscribe("s", "/topic/news", "durable", "true"))
	c.ExpectMessage("kept")
}
