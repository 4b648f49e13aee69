package messaging_test

import (
	"fmt"
	"sort"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// sendWithLargeHeaders returns a SEND whose headers take about 60,000 bytes plus padding when they are stored. The
// frame itself is much smaller, because natstomp percent-encodes a header whose name contains a space.
func sendWithLargeHeaders(queue string, padding int, headerPairs ...string) stompclient.Frame {
	return rig.Send(queue, "large", append(headerPairs, "a b", strings.Repeat("%", 20_000), "padding", strings.Repeat("x", padding))...)
}

// findMaxPadding returns the largest padding for which the node accepts the SEND that newSend returns. The SEND may
// belong to the transaction t.
func findMaxPadding(n *node, newSend func(padding int) stompclient.Frame) int {
	n.t.Helper()
	const limit = 1 << 13
	firstRefused := sort.Search(limit, func(padding int) bool {
		c := n.connect()
		c.SendCommand("BEGIN", "transaction", "t")
		send := newSend(padding)
		send.Headers = append(send.Headers, stompclient.Header{Name: "receipt", Value: "r"})
		c.SendFrame(send)
		return isRefusedForHeaders(n.t, c.ReadAny())
	})
	if firstRefused == 0 || firstRefused == limit {
		n.t.Fatalf("the limit on stored headers is not between the paddings 0 and %d", limit)
	}
	return firstRefused - 1
}

// isRefusedForHeaders returns false for a RECEIPT and true for the ERROR "headers too large". Any other response fails
// the test.
func isRefusedForHeaders(t *testing.T, response stompclient.Frame) bool {
	t.Helper()
	if response.Command != "RECEIPT" && !strings.Contains(response.Get("message"), "headers too large") {
		t.Fatalf("got %s, want a RECEIPT or the ERROR for large headers", response)
	}
	return response.Command != "RECEIPT"
}

// findMaxPaddingInTransaction is findMaxPadding for a SEND in a transaction that has an x-dedup-id.
func findMaxPaddingInTransaction(n *node) int {
	n.t.Helper()
	return findMaxPadding(n, func(padding int) stompclient.Frame {
		return sendWithLargeHeaders("/queue/large", padding, "x-dedup-id", "00", "transaction", "t")
	})
}

// TestCommitAtHeaderLimit commits a message whose headers may leave no room for the headers that natstomp adds. The
// transaction must be stored completely or not at all.
func TestCommitAtHeaderLimit(t *testing.T) {
	t.Parallel()
	runOnBothServers(t, realClock, func(t *testing.T, n *node) {
		maxPadding := findMaxPaddingInTransaction(n)
		var stored []string
		for i, spareBytes := range []int{0, 1, 25, 50, 100, 200, 1_000} {
			c := n.connect()
			c.SendRaw(encodeTransaction(sends("/queue/other", "large"), []stompclient.Frame{
				sendWithLargeHeaders("/queue/large", maxPadding-spareBytes, "x-dedup-id", fmt.Sprintf("%02d", i)),
			}))
			if !isRefusedForHeaders(t, c.ReadAny()) {
				stored = append(stored, "large")
			}
		}
		if len(stored) == 0 {
			t.Fatal("every COMMIT was refused")
		}
		n.expectQueue("/queue/other", stored...)
		n.expectQueue("/queue/large", stored...)
	})
}

// TestCommitAtHeaderLimitLeavesNoRecord checks that a transaction at the header limit does not leave its redo record
// behind. A client could otherwise fill the redo stream, which all transactions and dead letters need.
func TestCommitAtHeaderLimitLeavesNoRecord(t *testing.T) {
	t.Parallel()
	runOnBothServers(t, fakeClock, func(t *testing.T, n *node) {
		n.commit(sends("/queue/a", "x"), sends("/queue/b", "x")) // This creates the redo stream.
		c := n.connect()
		c.SendRaw(encodeTransaction(sends("/queue/other", "large"), []stompclient.Frame{
			sendWithLargeHeaders("/queue/large", findMaxPaddingInTransaction(n), "x-dedup-id", "00"),
		}))
		isRefusedForHeaders(t, c.ReadAny()) // A RECEIPT is correct too.
		rig.WaitForRedo(t, n.js)
	})
}

// TestDeadLetterAtHeaderLimit checks that a message with the largest possible headers can be dead-lettered, although
// the dead letter has additional headers. One of them holds the name of the queue, so the test uses a long name.
func TestDeadLetterAtHeaderLimit(t *testing.T) {
	t.Parallel()
	runOnBothServers(t, realClock, func(t *testing.T, n *node) {
		maxPadding := findMaxPadding(n, func(padding int) stompclient.Frame { return sendWithLargeHeaders("/queue/probe", padding) })
		name := strings.Repeat("q", 490)
		consumer, deadLetterConsumer := n.connect(), n.connect()
		consumer.SendFrameWithReceipt(sendWithLargeHeaders("/queue/"+name, maxPadding))
		consumer.Subscribe("s", "/queue/"+name, "ack", "client-individual")
		consumer.SendWithReceipt("NACK", "id", consumer.ExpectMessage("large").Get("ack"), "requeue", "false")
		deadLetterConsumer.Subscribe("s", "/queue/dlq/"+name)
		if got := len(deadLetterConsumer.ExpectMessage("large").Get("padding")); got != maxPadding {
			t.Errorf("the dead letter has %d bytes of padding, want %d", got, maxPadding)
		}
		consumer.SendWithReceipt("DISCONNECT")
		n.expectQueue("/queue/" + name)
	})
}
