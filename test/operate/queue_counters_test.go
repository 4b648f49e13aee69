package operate_test

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// expectQueueCounters checks how many messages a queue has stored and removed according to /metrics/per-object.
func (n *node) expectQueueCounters(queue string, storedCount, removedCount int) {
	n.t.Helper()
	poll.Until(n.t, func() error {
		text := rig.HTTPGet(n.t, "http://"+n.AdminAddr+"/metrics/per-object")
		for name, want := range map[string]int{"stored": storedCount, "removed": removedCount} {
			line := fmt.Sprintf(`natstomp_queue_%s_total{counted_by="[^"]+",host="",queue=%q} %d\n`, name, queue, want)
			if !regexp.MustCompile(line).MatchString(text) {
				return fmt.Errorf("%q is missing from\n%s", line, text)
			}
		}
		return nil
	})
}

// TestCountersExcludeMarkers checks the counters and message numbers of queues that receive their messages through
// transactions, each of which also stores a marker.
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
	n.expectQueueCounters("work", 22, 12)
	n.expectQueueCounters("copies", 12, 0)
	n.expectQueueCounters("dlq.work", 12, 12)
	n.expectQueueCounters("parked", 2, 0)

	// A recreated queue starts at zero.
	n.run("queues", "delete", "copies", "--yes")
	n.sendNumbers("copies", 3)
	n.run("queues", "purge", "copies", "--yes")
	n.expectQueueCounters("copies", 3, 3)
}

func TestQueueRates(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := &node{testserver.Start(t), t}
		hasRates := regexp.MustCompile(`"in_per_second":[\d.]*[1-9][\d.]*,"out_per_second":[\d.]*[1-9]`)
		c := rig.Connect(t, n.TCPAddr)
		c.Subscribe("s", "/queue/busy", "ack", "client-individual")
		poll.True(t, "both rates are positive", func() bool {
			c.Publish("/queue/busy", "x")
			c.SendWithReceipt("ACK", "id", c.ExpectMessage("x").Get("ack"))
			return hasRates.MatchString(rig.HTTPGet(t, "http://"+n.AdminAddr+"/api/v1/queues"))
		})
	})
}
