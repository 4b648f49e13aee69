package security_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

func TestCommitToMoreQueuesThanTheShare(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(cfg *connector.Config) { cfg.Limits.Queues = 2 })
	n.refuse("eve", "limits.user_share", rig.Frame("BEGIN", "transaction", "t"),
		rig.Send("/queue/a", "x", "transaction", "t"), rig.Send("/queue/b", "x", "transaction", "t"), rig.Frame("COMMIT", "transaction", "t"))
}
