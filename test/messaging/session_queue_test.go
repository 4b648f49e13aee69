package messaging_test

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// TestSessionQueueWaitsForReadyNode checks that a session queue keeps its messages while NATS responds and the node
// refuses clients, as a cluster node also does for some time after its start.
func TestSessionQueueWaitsForReadyNode(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := deploy(t, single, configureCommits).nodes[0]
		c := n.connect()
		c.PublishWithReceipt("/queue/inbox.a", "kept")
		c.SendWithReceipt("DISCONNECT")
		n.callAdminAPI("POST", "drain", new(any))
		time.Sleep(2 * time.Minute)
		n.restart()
		n.expectQueue("/queue/inbox.a", "kept")
	})
}
