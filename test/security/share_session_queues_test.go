package security_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestTotalSizeOfSessionQueues checks that no kind of SEND exceeds queues.session_max_bytes, and that the room returns
// when messages have been acked.
func TestTotalSizeOfSessionQueues(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(cfg *connector.Config) {
		cfg.Queues.Sessions, cfg.Queues.SessionMaxBytes = []string{"*-user*"}, 1<<20
	})
	const fullError = "queues.session_max_bytes"
	body := strings.Repeat("x", 400_000) // Two fit.
	n.accept("eve", rig.Send("/queue/a-user1", body))
	n.accept("eve", rig.Send("/queue/a-user2", body))
	n.refuse("eve", fullError, rig.Send("/queue/a-user3", body))
	n.refuse("eve", fullError, rig.Frame("BEGIN", "transaction", "t"), rig.Send("/queue/a-user3", body, "transaction", "t"),
		rig.Frame("COMMIT", "transaction", "t"))
	n.refuse("eve", fullError, rig.Send("/queue/a-user3,/queue/ordinary", body))

	c := n.login("bob")
	c.Subscribe("s", "/queue/a-user1", "ack", "client")
	c.SendWithReceipt("ACK", "id", c.ExpectMessage(body).Get("ack"))
	n.accept("eve", rig.Send("/queue/a-user3", body))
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
