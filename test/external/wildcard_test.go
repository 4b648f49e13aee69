package external_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestWildcardMatchesQueuesOfOtherNodes checks that a wildcard finds the queues that another node creates, before and
// after the SUBSCRIBE, without waiting for the next listing of the queues.
func TestWildcardMatchesQueuesOfOtherNodes(t *testing.T) {
	t.Parallel()
	first := rig.Start(t, func(cfg *connector.Config) { cfg.NATS.Embedded.Listen = "127.0.0.1:0" })
	useFirst := func(cfg *connector.Config) {
		cfg.NATS.URL = "nats://" + first.Status().NATS.ClientAddress
	}
	producer := rig.Connect(t, rig.Start(t, useFirst).ListenerAddr("tcp"))
	consumer := rig.Connect(t, rig.Start(t, useFirst).ListenerAddr("tcp"))
	producer.PublishWithReceipt("/queue/jobs.a", "before")
	consumer.Subscribe("s", "/queue/jobs.*")
	consumer.ExpectMessage("before")
	producer.PublishWithReceipt("/queue/jobs.b", "after")
	consumer.ExpectMessage("after")
}
