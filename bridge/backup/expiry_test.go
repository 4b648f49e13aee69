package backup_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestExpiredMessageWaitsForBackup checks that a backup on one node keeps another node from moving an expired message,
// and that the message moves after a restore.
func TestExpiredMessageWaitsForBackup(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		external := externalNATS(t)
		sender, other, restored := startNode(t, external), startNode(t, external), startNode(t)
		poll.Until(t, other.Ready)
		c := sender.connect()
		other.backup() // The nodes suspend their sweeps for several seconds after each request of a backup.
		c.PublishWithReceipt("/queue/retry", "job", "expires", strconv.FormatInt(time.Now().UnixMilli(), 10),
			"x-dead-letter-exchange", "", "x-dead-letter-routing-key", "jobs")
		time.Sleep(time.Second)
		file := other.backup()
		if got := rig.QueueLength(t, sender.js, "retry"); got != 1 {
			t.Errorf("the retry queue has %d messages, want 1", got)
		}
		restored.restore(file)
		for _, n := range []*node{sender, restored} {
			c := n.connect()
			c.Subscribe("1", "/queue/jobs")
			c.ExpectMessage("job")
		}
	})
}
