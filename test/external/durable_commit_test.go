package external_test

import (
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestCommitOfRedeliveredDurableMessage acks redelivered messages in transactions, the newer one first. Each node must
// learn from the subscription's leader that they are still unacked.
func TestCommitOfRedeliveredDurableMessage(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, node := range testserver.StartCluster(t) {
		headers := []string{"durable-subscription-name", "d", "ack", "client-individual"}
		c := rig.Connect(t, node.TCPAddr)
		c.Subscribe("s", "/topic/in", headers...)
		for _, body := range []string{"1", "2"} {
			c.Publish("/topic/in", body)
			c.ExpectMessage(body)
		}
		c.SendWithReceipt("DISCONNECT")
		c = rig.Connect(t, node.TCPAddr)
		c.SendFrame(rig.Subscribe("s", "/topic/in", headers...))
		ackIDs := []string{c.ExpectMessage("1").Get("ack"), c.ExpectMessage("2").Get("ack")}
		for _, id := range []string{ackIDs[1], ackIDs[0]} {
			c.SendWithReceipt("BEGIN", "transaction", "t")
			c.SendFrame(rig.Frame("ACK", "id", id, "transaction", "t"))
			c.SendFrame(rig.Send("/queue/out", "out", "transaction", "t"))
			c.SendWithReceipt("COMMIT", "transaction", "t")
		}
		c.SendWithReceipt("DISCONNECT")
	}
}
