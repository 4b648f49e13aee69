package messaging_test

import (
	"fmt"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestConcurrentCommitsToSessionQueue sends COMMITs and SENDs at once to a session queue that has room for one message.
// Only one may get a RECEIPT, and the other COMMITs must have no effect.
func TestConcurrentCommitsToSessionQueue(t *testing.T) {
	t.Parallel()
	for _, sendCount := range []int{0, 3} {
		t.Run(fmt.Sprint(sendCount, " SENDs"), func(t *testing.T) {
			t.Parallel()
			runOnBothServers(t, realClock, func(t *testing.T, n *node) { testSessionQueueRoom(t, n, sendCount) })
		})
	}
}

func testSessionQueueRoom(t *testing.T, n *node, sendCount int) {
	const commitCount = 3
	n.send("/queue/inbox/stalled", numbered("unacked", sessionMaxLength-1)...)
	n.expectQueue("/queue/other")
	clients := make([]*rig.Client, commitCount+sendCount)
	for i := range clients {
		clients[i] = n.connect()
	}
	for i, c := range clients {
		if body := fmt.Sprint(i); i < commitCount {
			c.SendRaw(encodeTransaction(sends("/queue/inbox/stalled", body), sends("/queue/inbox/healthy", body), sends("/queue/other", body)))
		} else {
			c.Publish("/queue/inbox/stalled", body, "receipt", "commit")
		}
	}
	var committed []string
	acceptedCount := 0
	for i, c := range clients {
		if isRefused, err := isRefusedAsFull(c.Conn); err != nil {
			t.Fatal(err)
		} else if !isRefused {
			if acceptedCount++; i < commitCount {
				committed = append(committed, fmt.Sprint(i))
			}
		}
	}
	if waiting := n.waitingTransactions(); acceptedCount != 1 || len(waiting) > 0 {
		t.Fatalf("got %d RECEIPTs and the waiting transactions %v, want 1 and none", acceptedCount, waiting)
	}
	n.expectQueue("/queue/other", committed...)
	n.expectQueue("/queue/inbox/healthy", committed...)
}
