package backup_test

import (
	"net/http"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestRecentTransactionIsRestoredOnce begins a backup while a finished transaction still has its record and markers.
func TestRecentTransactionIsRestoredOnce(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		source, target := startNode(t), startNode(t)
		dedupID := []string{"x-dedup-id", "payment-1"}
		commit(source.connect(), dedupID, rig.Send("/queue/a", "1"), rig.Send("/queue/b", "1"))
		target.expectResponse("restore", source.backup(), http.StatusOK, `"messages":2,`)
		rig.WaitForRedo(t, target.js)
		// The restored server recognizes a repeated COMMIT.
		commit(target.connect(), dedupID, rig.Send("/queue/a", "repeated"), rig.Send("/queue/b", "repeated"))
		target.expectRestored("/queue/a", []string{"1"})
		target.expectRestored("/queue/b", []string{"1"})
	})
}

// TestLaterTransactionIsForgotten returns to a backup that predates the first transaction, and so lacks the redo
// stream. If the record of a later transaction survived, it would remove that transaction's input from the restored
// queue. The transaction's ID would also make the server ignore the client's second attempt.
func TestLaterTransactionIsForgotten(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := startNode(t)
		n.send("/queue/in", "input")
		n.send("/queue/out", "old")
		file := n.backup()
		process := func(output string) {
			c := n.connect()
			c.Subscribe("s", "/queue/in", "ack", "client-individual")
			ack := rig.Frame("ACK", "id", c.ExpectMessage("input").Get("ack"))
			commit(c, []string{"x-dedup-id", "input"}, ack, rig.Send("/queue/out", output))
		}
		process("first output")
		bubble.Settle()
		n.expectResponse("restore?replace=true", file, http.StatusOK, `"messages":2,`)
		process("second output")
		n.send("/queue/out", "end")
		c := n.connect()
		c.Subscribe("s", "/queue/out")
		for _, body := range []string{"old", "second output", "end"} {
			c.ExpectMessage(body)
		}
		n.expectNoWarnings()
	})
}

// TestWaitingTransactionIsCompletedAfterRestore backs up a receipted transaction that has acked its input and stored
// one of its two outputs.
func TestWaitingTransactionIsCompletedAfterRestore(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		source, target := startNode(t), startNode(t)
		source.send("/queue/in", "input", "next input")
		source.send("/queue/full", "first", "second")
		rig.LimitMessages(t, source.js, "full", 2)
		c := source.connect()
		c.Subscribe("s", "/queue/in", "ack", "client-individual")
		ack := rig.Frame("ACK", "id", c.ExpectMessage("input").Get("ack"))
		c.ExpectMessage("next input")
		commit(c, nil, ack, rig.Send("/queue/full", "output"), rig.Send("/queue/free", "output"))

		target.expectResponse("restore", source.backup(), http.StatusOK, `"transactions":1`)
		c = target.connect()
		c.Subscribe("s", "/queue/full")
		for _, body := range []string{"first", "second", "output"} {
			if f := c.ExpectMessage(body); f.Get("redelivered") != "true" {
				t.Errorf("not flagged as redelivered: %s", f)
			}
		}
		rig.WaitForRedo(t, target.js)
		c.ExpectIdle()
		target.expectRestored("/queue/free", []string{"output"})
		target.expectRestored("/queue/in", []string{"next input"})
	})
}
