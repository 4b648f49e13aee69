package external_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestLimitsChangeUnderLoad changes a reject-publish limit from all nodes of an embedded cluster while clients send to
// the queue. No receipted message may be lost, and the last limit must hold on all nodes after they have restarted.
func TestLimitsChangeUnderLoad(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t)
	run := func(n *testserver.Server, args ...string) string {
		t.Helper()
		out, err := n.Command(append(args, "--listeners-admin-address", n.AdminAddr)...)
		if err != nil || strings.Contains(out, "did not respond") {
			t.Errorf("natstomp %v: %v\n%s", args, err, out)
		}
		return out
	}
	run(nodes[0], "queues", "create", "q", "--max-length", "1000000", "--overflow", "reject-publish")
	var receiptedCount atomic.Int64
	var isDone atomic.Bool
	var wg sync.WaitGroup
	for _, n := range nodes {
		wg.Go(func() {
			for !isDone.Load() {
				if err := sendUntilRefused(n.TCPAddr, &receiptedCount, &isDone); err != nil && !strings.Contains(err.Error(), "queue full") {
					t.Error(err)
					return
				}
			}
		})
	}
	for i := range 12 {
		run(nodes[i%3], "queues", "set", "q", "--max-length", fmt.Sprint([]int64{1000000, receiptedCount.Load() + 20}[i%2]))
	}
	run(nodes[0], "queues", "set", "q", "--max-length", "5")
	isDone.Store(true)
	wg.Wait()
	for _, n := range nodes {
		n.Kill()
		if err := n.Restart(); err != nil {
			t.Fatal(err)
		}
		testserver.WaitUntilReady(t, nodes...)
	}
	for _, n := range nodes {
		if out, err := n.Command("pub", "--url", "tcp://"+n.TCPAddr, "/queue/q"); err == nil || !strings.Contains(out, "queue full") {
			t.Errorf("got %v, %s; want a full queue", err, out)
		}
	}
	var q struct{ Messages int64 }
	if err := json.Unmarshal([]byte(run(nodes[1], "queues", "show", "q", "--output", "json")), &q); err != nil || q.Messages != receiptedCount.Load() {
		t.Errorf("got %d messages, %v; want the %d that were receipted", q.Messages, err, receiptedCount.Load())
	}
}

// sendUntilRefused sends to /queue/q over one connection, and counts the receipts.
func sendUntilRefused(addr string, receiptedCount *atomic.Int64, isDone *atomic.Bool) error {
	c, err := rig.Open(addr)
	if err != nil {
		return err
	}
	defer c.Close()
	for !isDone.Load() {
		if err := c.Confirm(rig.Send("/queue/q", "x", "x-max-length", "1"), poll.Timeout); err != nil {
			return err
		}
		receiptedCount.Add(1)
	}
	return nil
}
