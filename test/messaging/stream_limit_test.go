package messaging_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestAckMakesRoomBelowMaxMsgs uses a queue whose stream an operator has limited to one message.
func TestAckMakesRoomBelowMaxMsgs(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := deploy(t, single).nodes[0]
		n.connect().PublishWithReceipt("/queue/small", "job")
		rig.UpdateStream(t, n.js, rig.QueueStream("small"), func(cfg *jetstream.StreamConfig) { cfg.MaxMsgs = 1 })
		n.restart()
		publisher, worker := n.connect(), n.connect()
		worker.Subscribe("s", "/queue/small", "ack", "client-individual")
		for range 5 {
			worker.SendCommand("ACK", "id", worker.ExpectMessage("job").Get("ack"))
			time.Sleep(10 * time.Millisecond)
			publisher.PublishWithReceipt("/queue/small", "job")
		}
	})
}
