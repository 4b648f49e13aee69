package connector_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestNamedQueueEndsWithLastSubscriber also checks that the queue then no longer counts toward limits.durables.
func TestNamedQueueEndsWithLastSubscriber(t *testing.T) {
	t.Parallel()
	runInBubble(t, func(c *connector.Config) { c.Limits.Durables = 1 }, func(_ *testing.T, srv *node) {
		c := srv.dial()
		for _, name := range []string{"a", "a", "b"} {
			c.Subscribe("1", "/topic/jobs", "x-queue-name", name, "ack", "client")
			c.Publish("/topic/jobs", name)
			c.ExpectMessage(name)
			c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
			c.PublishWithReceipt("/topic/jobs", "not stored")
		}
		c.Subscribe("1", "/topic/other", "durable", "true")
		c.Subscribe("2", "/topic/jobs", "x-queue-name", "a")
		c.Publish("/topic/jobs", "live")
		c.ExpectMessage("live")
		c.ExpectRefusal(rig.Subscribe("3", "/topic/jobs", "x-queue-name", "b", "ack", "client"), "limits.durables")
	})
}
