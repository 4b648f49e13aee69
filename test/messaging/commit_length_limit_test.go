package messaging_test

import (
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestCommitRespectsLengthLimit uses a queue that rejects overflow. A COMMIT must be able to fill the queue exactly,
// although the queue also holds markers. A COMMIT beyond the limit must have no effect.
func TestCommitRespectsLengthLimit(t *testing.T) {
	t.Parallel()
	runOnBothServers(t, realClock, func(t *testing.T, n *node) {
		for header, limit := range map[string]string{"x-max-length": "4", "x-max-length-bytes": "8"} {
			limited, other := "/queue/"+header, "/queue/other."+header
			n.connect().SendFrameWithReceipt(rig.Send(limited, "m1", header, limit, "x-overflow", "reject-publish"))
			n.commit(sends(limited, "m2"), sends(other, "a"))
			n.expectRefusedCommit("queue full", sends(limited, "no", "no", "no"), sends(other, "no"))
			n.expectRefusedCommit("queue full", sends(limited, "no", "no", "no"))
			n.commit(sends(limited, "m3", "m4"), sends(other, "b"))
			c := n.connect()
			c.SendFrame(rig.Send(limited, "no"))
			c.ExpectError("queue full")
			c = n.connect()
			c.Subscribe("s", limited)
			for _, body := range []string{"m1", "m2", "m3", "m4"} {
				c.ExpectMessage(body)
			}
			n.expectQueue(other, "a", "b")
		}
	})
}
