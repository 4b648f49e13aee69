package shares_test

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
)

// transaction returns the frames of a transaction that sends to the destinations. id is its x-dedup-id, if not empty.
func transaction(id string, destinations ...string) []stompclient.Frame {
	frames := []stompclient.Frame{rig.Frame("BEGIN", "transaction", "t")}
	for _, destination := range destinations {
		frames = append(frames, rig.Send(destination, "x", "transaction", "t"))
	}
	return append(frames, rig.Frame("COMMIT", "transaction", "t", "x-dedup-id", id))
}

func TestShareOfCommitIDs(t *testing.T) {
	t.Parallel()
	const idLimit, idShare, idBytes = 100, 3, 256
	storeDir := natstest.StoreDir(t)
	configure := func(cfg *connector.Config) {
		cfg.NATS.Embedded.StoreDir, cfg.Limits.UserShare = storeDir, float64(idShare)/idLimit
	}
	n := startNode(t, configure)
	commit := func(user, id string) {
		t.Helper()
		c := n.login(user)
		for _, f := range transaction(id, "/topic/t") {
			c.SendFrameWithReceipt(f)
		}
	}
	for i := range idShare {
		commit("eve", fmt.Sprint(i))
	}
	js := n.jetStream()
	rig.UpdateStream(t, js, "natstomp_redo", func(cfg *jetstream.StreamConfig) { cfg.MaxBytes = 2 * idLimit * idBytes })
	js.Conn().Close()
	n.Stop()
	n = startNode(t, configure) // A node counts the IDs at startup, and then every few seconds.

	n.refuse("eve", "limits.user_share", transaction("new", "/topic/t")...)
	commit("eve", "0") // A retry stores no ID.
	commit("eve", "")
	commit("alice", "new")
}

func TestCommitToMoreQueuesThanTheShare(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(cfg *connector.Config) { cfg.Limits.Queues = 2 })
	n.refuse("eve", "limits.user_share", transaction("", "/queue/a", "/queue/b")...)
}
