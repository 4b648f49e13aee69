package messaging_test

import (
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestUnackedMessagesAreCountedOnce drops messages that a client has received but not acked. JetStream can keep
// reporting them as unacked after they are deleted.
func TestUnackedMessagesAreCountedOnce(t *testing.T) {
	t.Parallel()
	for name, destination := range map[string]string{
		"one topic":                   "/topic/shared/eve",
		"wildcard with another topic": "/topic/shared/>",
		"two subject filters":         "/topic/shared/eve/#",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const count, size = 75, 8 << 10
			d := deployDurableStore(t, single, nil)
			d.leaveSubscriptions("alice", "/topic/shared/alice")
			d.send("alice", 1, 1, "/topic/shared/alice")
			c := d.connect("eve")
			subscribeDurably(c, "0", destination, "ack", "client-individual", "prefetch-count", "1000", "receipt", "r")
			c.ExpectReceipt("r")
			for i := range count {
				c.Publish("/topic/shared/eve", paddedNumber(i, size))
				c.ExpectMessage(paddedNumber(i, size))
			}
			d.awaitSize(storeBytes)
			// The stream is within its limit before the last deletion, so read its size again for each comparison.
			poll.Equal(t, "drops", func() (got, want any) {
				keptCount := int(d.streamInfo().State.Msgs) - 1
				return rig.Metric(t, d.nodes[0].ListenerAddr("admin"), "natstomp_durable_drops_total"), strconv.Itoa(count - keptCount)
			})
			d.expectAll("alice", "0", "/topic/shared/alice", 1, 1)
		})
	}
}
