package operate_test

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestTransactionsCommands checks that the CLI and the metrics show a waiting transaction, and that the CLI drops it.
func TestTransactionsCommands(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t), t}
	expectWaitingCount := func(want string) {
		t.Helper()
		if got := rig.Metric(t, n.AdminAddr, "natstomp_transactions_waiting"); got != want {
			t.Errorf("natstomp_transactions_waiting is %s, want %s", got, want)
		}
		if want != "0" {
			n.expectUnhealthy("natstomp transactions")
		} else if out, _ := n.tryRun("status"); strings.Contains(out, "natstomp transactions") {
			t.Errorf("without waiting transactions, the status is\n%s", out)
		}
	}
	expectWaitingCount("0")
	if out := n.run("transactions", "ls", "--output", "json"); out != `{"transactions":[]}`+"\n" {
		t.Errorf("got %s, want an empty list", out)
	}

	c := rig.Connect(t, n.TCPAddr)
	c.SendFrameWithReceipt(rig.Send("/queue/orders/eu", "filler"))
	_, js := natstest.Connect(t, n.NATSURL)
	rig.LimitMessages(t, js, "orders.eu", 1)
	c.SendCommand("BEGIN", "transaction", "t")
	for _, queue := range []string{"/queue/orders/eu", "/queue/orders/eu", "/queue/emails"} {
		c.Publish(queue, "x", "transaction", "t")
	}
	c.SendWithReceipt("COMMIT", "transaction", "t")
	expectWaitingCount("1")
	out := n.run("transactions", "ls")
	row := regexp.MustCompile(`^ID +AGE +DESTINATION +MESSAGES +SIZE +REASON\n(\S+) +\d+s +/queue/orders.eu +2 +2 B +queue full\n$`).FindStringSubmatch(out)
	if row == nil {
		t.Fatalf("got\n%swant one row for the full queue", out)
	}
	id := row[1]

	n.expectFailure(`no waiting transaction has the ID "nope"`, "transactions", "drop", "nope")
	n.expectFailure("Discard 2 messages for /queue/orders.eu? [y/N] natstomp: canceled", "transactions", "drop", id)
	expectWaitingCount("1")
	if out := n.run("transactions", "drop", id, "--yes"); out != "Discarded 2 messages of transaction "+id+".\n" {
		t.Errorf("got %s", out)
	}
	expectWaitingCount("0")
	if line := n.WaitForLog(t, "transaction.dropped"); !strings.Contains(line, id) {
		t.Errorf("the audit event does not name the transaction: %s", line)
	}
	if status := n.fetchHTTPStatus(http.MethodDelete, "/api/v1/transactions/"+id); status != http.StatusNotFound {
		t.Errorf("dropping the transaction again: got status %d, want 404", status)
	}
}
