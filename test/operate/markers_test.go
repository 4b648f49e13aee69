package operate_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
)

// expectQueueCounters checks how many messages a queue has stored and removed according to /metrics/per-object.
func (n *node) expectQueueCounters(queue string, storedCount, removedCount int) {
	n.t.Helper()
	poll.Until(n.t, func() error {
		text := rig.HTTPGet(n.t, "http://"+n.AdminAddr+"/metrics/per-object")
		for name, want := range map[string]int{"stored": storedCount, "removed": removedCount} {
			if line := fmt.Sprintf("natstomp_queue_%s_total{queue=%q} %d\n", name, queue, want); !strings.Contains(text, line) {
				return fmt.Errorf("%q is missing from\n%s", line, text)
			}
		}
		return nil
	})
}

// TestCountersExcludeMarkers checks the counters and message numbers of queues that receive their messages through
// transactions, each of which also stores a marker. A clean stop deletes the markers.
func TestCountersExcludeMarkers(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t), t}
	c := rig.Connect(t, n.TCPAddr)
	c.Subscribe("s", "/queue/work", "ack", "client-individual")
	for i := range 12 {
		c.SendCommand("BEGIN", "transaction", "t")
		c.SendFrame(rig.Send("/queue/work", strconv.Itoa(i), "transaction", "t"))
		c.SendFrame(rig.Send("/queue/copies", strconv.Itoa(i), "transaction", "t"))
		c.SendCommand("COMMIT", "transaction", "t")
		c.SendWithReceipt("NACK", "id", c.ExpectMessage(strconv.Itoa(i)).Get("ack"), "requeue", "false")
	}
	c.SendWithReceipt("DISCONNECT")
	n.expectQueueCounters("dlq.work", 12, 0)
	if last := n.peekMessages("dlq.work")[11]; last.Position != 12 {
		t.Errorf("the last dead letter has the position %d", last.Position)
	}
	n.run("queues", "move", "dlq.work", "parked", "--count", "2")
	n.run("queues", "redrive", "work")
	expectCounters := func() {
		t.Helper()
		n.expectQueueCounters("work", 22, 12)
		n.expectQueueCounters("copies", 12, 0)
		n.expectQueueCounters("dlq.work", 12, 12)
		n.expectQueueCounters("parked", 2, 0)
	}
	expectCounters()
	if err := errors.Join(n.Stop(), n.Restart()); err != nil {
		t.Fatal(err)
	}
	expectCounters()

	// A recreated queue starts at zero, whatever was deleted from its predecessor.
	n.run("queues", "delete", "copies", "--yes")
	n.sendNumbers("copies", 3)
	n.run("queues", "purge", "copies", "--yes")
	n.expectQueueCounters("copies", 3, 3)
}
