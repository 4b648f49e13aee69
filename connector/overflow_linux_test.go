package connector_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestOverflowYieldsDiskToQueues fills a small disk with queue messages, with and without a stalled subscriber. The
// clock stands still meanwhile, so no periodic check can make the room.
func TestOverflowYieldsDiskToQueues(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		var storedCounts [2]int
		for i, topicMessageCount := range []int{0, 50} {
			dir := rig.MountSmallDisk(t, "24m")
			srv := startOverflowNode(t, func(c *connector.Config) { c.NATS.Embedded.StoreDir = dir })
			srv.dialUnbuffered().subscribe("/topic/news", "auto")
			producer := srv.dial()
			producer.sendConfirmed("/topic/news", numberedBodies(topicMessageCount, 60_000)...)
			bubble.Settle()
			if _, size := srv.files(); size < topicMessageCount*30_000 {
				t.Fatalf("only %d bytes are in files", size)
			}
			for producer.Confirm(rig.Send("/queue/jobs", make([]byte, 60_000)), poll.Timeout) == nil {
				storedCounts[i]++
			}
			srv.Stop()
		}
		if storedCounts[0] < 200 || storedCounts[1] < storedCounts[0]-1 {
			t.Errorf("the queue took %d messages beside the overflow, and %d alone", storedCounts[1], storedCounts[0])
		}
	})
}
