package security_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestShareOfSessionQueues checks that one user cannot fill queues.session_max_bytes, even with a transaction. The user
// must get the room back when the messages have been acked.
func TestShareOfSessionQueues(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(cfg *connector.Config) {
		cfg.Queues.Sessions, cfg.Queues.SessionMaxBytes, cfg.Limits.UserShare = []string{"*-user*"}, 1<<20, 0.5
	})
	const shareError = "limits.user_share of queues.session_max_bytes"
	body := strings.Repeat("x", 200_000) // Two fit into the share.
	n.accept("eve", rig.Send("/queue/a-user1", body))
	n.accept("eve", rig.Send("/queue/a-user2", body))
	n.refuse("eve", shareError, rig.Send("/queue/a-user3", body))
	n.refuse("eve", shareError, rig.Frame("BEGIN", "transaction", "t"), rig.Send("/queue/a-user3", body, "transaction", "t"),
		rig.Frame("COMMIT", "transaction", "t"))
	n.refuse("eve", shareError, rig.Send("/queue/a-user3,/queue/ordinary", body))
	n.accept("alice", rig.Send("/queue/a-user3", body))

	c := n.login("bob")
	c.Subscribe("s", "/queue/a-user1", "ack", "client")
	c.SendWithReceipt("ACK", "id", c.ExpectMessage(body).Get("ack"))
	n.accept("eve", rig.Send("/queue/a-user3", body))
}

// TestShareOfSessionQueuesCountsEncodedSizes uses a header that grows when it is encoded for NATS.
func TestShareOfSessionQueuesCountsEncodedSizes(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(cfg *connector.Config) {
		cfg.Queues.Sessions, cfg.Queues.SessionMaxBytes, cfg.Limits.UserShare = []string{"*-user*"}, 1<<20, 0.125
	})
	const shareError = "limits.user_share of queues.session_max_bytes"
	send := rig.Send("/queue/a-user1", "", "name with spaces", strings.Repeat("<", 8_000)) // It is stored in 24 KB.
	for range 5 {
		n.accept("eve", send)
	}
	n.refuse("eve", shareError, send)
}

func TestSessionQueueNamesAreLimited(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(cfg *connector.Config) { cfg.Queues.Sessions = []string{"*-user*"} })
	const nameError = "the name of a session queue is limited to 256 bytes"
	n.accept("eve", rig.Send("/queue/"+strings.Repeat("a", 251)+"-user", ""))
	n.refuse("eve", nameError, rig.Send("/queue/"+strings.Repeat("a", 252)+"-user", ""))
	n.refuse("eve", nameError, rig.Send("/queue/"+strings.Repeat("<", 42)+"-user", "")) // JSON needs 6 bytes for each "<".
}

// TestSessionQueuesAreSuggestedWithinTheShare checks that the warning comes at half of the user's share of
// limits.queues, and that the ERROR at the end of the share names the setting too.
func TestSessionQueuesAreSuggestedWithinTheShare(t *testing.T) {
	t.Parallel()
	const shareOfQueues = 4
	n := startNode(t, func(cfg *connector.Config) { cfg.Limits.Queues, cfg.Limits.UserShare = 100*shareOfQueues, 0.01 })
	for count := 1; count <= shareOfQueues; count++ {
		n.accept("spring", rig.Send(fmt.Sprint("/queue/replies-user", count), "x"))
		if got, want := strings.Contains(n.Log.String(), "/queue/replies-user*"), count >= shareOfQueues/2; got != want {
			t.Errorf("warning after %d queues: got %v, want %v", count, got, want)
		}
	}
	n.refuse("spring", "see queues.sessions", rig.Send("/queue/replies-user5", "x"))
}
