package external_test

import (
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestNamedQueueOnTwoNodes checks that the last worker of a node leaves its messages to the workers of other nodes.
func TestNamedQueueOnTwoNodes(t *testing.T) {
	t.Parallel()
	n := startSingleNATS(t, "")
	var workers []*rig.Client
	for range 2 {
		srv := testserver.Start(t, "--nats-url", n.url(), "--destinations-durable-topics", "/topic/jobs")
		workers = append(workers, rig.Connect(t, srv.TCPAddr))
	}
	headers := []string{"x-queue-name", "q", "ack", "client", "prefetch-count", "1"}
	var ackID string
	for i, body := range []string{"first", "second"} {
		workers[i].Subscribe("1", "/topic/jobs", headers...)
		workers[i].Publish("/topic/jobs", body)
		ackID = workers[i].ExpectMessage(body).Get("ack")
	}
	workers[0].SendWithReceipt("UNSUBSCRIBE", "id", "1")
	workers[1].SendCommand("ACK", "id", ackID)
	workers[1].ExpectMessage("first")
	workers[0].ExpectRefusal(rig.Subscribe("2", "/topic/other", headers...), "destinations.durable_topics")
}
