package messaging_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// isRefusedAsFull reads a response, and returns false for a RECEIPT and true for the ERROR "queue full". It returns an
// error for any other response.
func isRefusedAsFull(c *stompclient.Conn) (bool, error) {
	f, err := c.Read(poll.Timeout)
	if err == nil && f.Command != "RECEIPT" && !strings.Contains(f.Get("message"), "queue full") {
		err = fmt.Errorf("got %s, want a RECEIPT or the ERROR for a full queue", f)
	}
	return f.Command != "RECEIPT", err
}

// TestConcurrentCommitsReserveRoom sends twenty COMMITs at once to a queue that has room for one. Only one may get a
// RECEIPT, and the others must have no effect.
func TestConcurrentCommitsReserveRoom(t *testing.T) {
	t.Parallel()
	runOnBothServers(t, realClock, func(t *testing.T, n *node) {
		n.expectQueue("/queue/small/a") // This creates the queues.
		n.expectQueue("/queue/other")
		body := strings.Repeat("x", smallQueueBytes*3/5)
		clients := make([]*rig.Client, 20)
		for i := range clients {
			clients[i] = n.connect()
			clients[i].SendCommand("BEGIN", "transaction", "t")
			clients[i].Publish("/queue/other", fmt.Sprint(i), "transaction", "t")
			clients[i].SendFrameWithReceipt(rig.Send("/queue/small/a", body, "transaction", "t"))
		}
		for _, c := range clients {
			c.SendCommand("COMMIT", "transaction", "t", "receipt", "commit")
		}
		var committed []string
		for i, c := range clients {
			isRefused, err := isRefusedAsFull(c.Conn)
			if err != nil {
				t.Fatal(err)
			}
			if !isRefused {
				committed = append(committed, fmt.Sprint(i))
			}
		}
		if len(committed) != 1 {
			t.Fatalf("%d COMMITs got a RECEIPT, want 1", len(committed))
		}
		n.expectQueue("/queue/other", committed...)
		n.expectQueue("/queue/small/a", body)
	})
}

// TestSendsRespectReservedRoom fills small queues with SENDs and COMMITs at the same time. A SEND must not take the
// room that a COMMIT has reserved, so every message with a RECEIPT must be in the queue, and no transaction may wait.
func TestSendsRespectReservedRoom(t *testing.T) {
	t.Parallel()
	runOnBothServers(t, realClock, func(t *testing.T, n *node) {
		body := strings.Repeat("x", smallQueueBytes/40)
		for round := range tier.Pick(5, 100) {
			queue := fmt.Sprint("/queue/small/", round)
			send := rig.Send(queue, body, "receipt", "send").Encode("1.2")
			transaction := []byte(encodeTransaction(sends(queue, body, body, body), sends("/queue/other", "x")))
			var receiptedCount atomic.Uint64
			var clients errgroup.Group
			for i := range 8 {
				c, request, messageCount := n.connect(), send, uint64(1)
				if i%2 == 0 {
					request, messageCount = transaction, 3
				}
				clients.Go(func() error {
					defer c.Close()
					for ; ; receiptedCount.Add(messageCount) {
						if err := c.Write(request); err != nil {
							return err
						}
						if isRefused, err := isRefusedAsFull(c.Conn); isRefused || err != nil {
							return err
						}
					}
				})
			}
			if err := clients.Wait(); err != nil {
				t.Fatal(err)
			}
			if got := rig.QueueLength(t, n.js, fmt.Sprint("small.", round)); got != receiptedCount.Load() {
				t.Fatalf("%s holds %d messages, but %d have a RECEIPT", queue, got, receiptedCount.Load())
			}
		}
		if waiting := n.waitingTransactions(); len(waiting) > 0 {
			t.Errorf("these transactions are waiting: %v", waiting)
		}
	})
}

// TestRefusedCompositeSendDeliversNothing checks that no destination gets the message of a composite SEND if one of
// the queues is full.
func TestRefusedCompositeSendDeliversNothing(t *testing.T) {
	t.Parallel()
	runOnBothServers(t, realClock, func(_ *testing.T, n *node) {
		body := strings.Repeat("x", smallQueueBytes*3/5)
		n.send("/queue/small/a", body)
		subscriber := n.connect()
		subscriber.Subscribe("s", "/topic/t")
		for _, destination := range []string{"/queue/small/a,/topic/t", "/topic/t,/queue/small/a", "/topic/t,/queue/other,/queue/small/a"} {
			for _, headerPairs := range [][]string{{"receipt", "r"}, nil} {
				c := n.connect()
				c.Publish(destination, body, headerPairs...)
				c.ExpectError("queue full")
				n.send("/topic/t", "next")
				subscriber.ExpectMessage("next")
			}
		}
		n.expectQueue("/queue/other")
		n.expectQueue("/queue/small/a", body)
	})
}
