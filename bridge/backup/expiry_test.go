package backup_test

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestRetryQueueWorksDuringBackup checks that another node moves expired messages while a backup runs, and that the
// backup has each message once.
func TestRetryQueueWorksDuringBackup(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		external := externalNATS(t)
		sender, other, restored := startNode(t, external), startNode(t, external), startNode(t)
		c := sender.connect()
		for _, job := range [][2]string{{"early job", "500"}, {"late job", "60000"}} {
			c.PublishWithReceipt("/queue/retry", job[0], "expiration", job[1],
				"x-dead-letter-exchange", "", "x-dead-letter-routing-key", "jobs")
		}
		restored.restore(other.backupAround(func() {
			time.Sleep(2 * time.Second)
			if got := rig.QueueLength(t, sender.js, "retry"); got != 1 {
				t.Errorf("the retry queue has %d messages, want 1", got)
			}
		}))
		c = restored.connect()
		c.Subscribe("1", "/queue/jobs")
		c.ExpectMessage("early job")
		c.ExpectIdle()
		time.Sleep(time.Minute)
		c.ExpectMessage("late job")
	})
}
