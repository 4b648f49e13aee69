package soak_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// deliveryHistory records what producers and consumers observe across server restarts. It detects three errors: a
// message that was lost after its RECEIPT, a redelivery without redelivered:true, and a transaction that was only
// partly stored. It is safe for concurrent use.
type deliveryHistory struct {
	mu sync.Mutex
	// receiptedBodies holds the bodies of the messages whose RECEIPT has arrived. It is guarded by mu.
	receiptedBodies        map[string]bool
	deliveryCounts         map[string]int // guarded by mu; number of deliveries by body
	receiptCountSinceReset int            // guarded by mu; number of receipts since the last reset
	unflaggedRedeliveries  []string       // guarded by mu; redeliveries without redelivered:true
	bodiesByTransaction    [][]string     // guarded by mu; the bodies of each transaction
}

func newDeliveryHistory() *deliveryHistory {
	return &deliveryHistory{receiptedBodies: map[string]bool{}, deliveryCounts: map[string]int{}}
}

// recordReceipt records that a producer received the RECEIPT for a message.
func (h *deliveryHistory) recordReceipt(body string) {
	h.mu.Lock()
	h.receiptedBodies[body] = true
	h.receiptCountSinceReset++
	h.mu.Unlock()
}

// recordDelivery records a MESSAGE that a consumer received.
func (h *deliveryHistory) recordDelivery(f stompclient.Frame) {
	h.mu.Lock()
	defer h.mu.Unlock()
	body := string(f.Body)
	h.deliveryCounts[body]++
	if n := h.deliveryCounts[body]; n > 1 && f.Get("redelivered") != "true" {
		h.unflaggedRedeliveries = append(h.unflaggedRedeliveries, fmt.Sprintf("delivery %d without redelivered:true: %s", n, f))
	}
}

// receiptCount returns the number of receipts since the last reset. If reset is true, it also resets the count.
func (h *deliveryHistory) receiptCount(reset bool) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := h.receiptCountSinceReset
	if reset {
		h.receiptCountSinceReset = 0
	}
	return n
}

// recordCommit records the bodies of a transaction that is about to be committed.
func (h *deliveryHistory) recordCommit(bodies []string) {
	h.mu.Lock()
	h.bodiesByTransaction = append(h.bodiesByTransaction, bodies)
	h.mu.Unlock()
}

// check fails the test if a delivery guarantee was violated. The caller must drain the queues first. check also fails
// if no message was redelivered, because the test has then not exercised the recovery of unacked messages.
func (h *deliveryHistory) check(t *testing.T) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	redeliveredCount := 0
	for _, n := range h.deliveryCounts {
		if n > 1 {
			redeliveredCount++
		}
	}
	t.Logf("%d messages receipted, %d delivered, %d of them more than once", len(h.receiptedBodies), len(h.deliveryCounts), redeliveredCount)
	if redeliveredCount == 0 {
		t.Error("no message was delivered twice, so the test proves nothing")
	}
	var lostBodies []string
	for body := range h.receiptedBodies {
		if h.deliveryCounts[body] == 0 {
			lostBodies = append(lostBodies, body)
		}
	}
	if len(lostBodies) > 0 {
		t.Errorf("%d of %d receipted messages are lost, such as %q", len(lostBodies), len(h.receiptedBodies), lostBodies[0])
	}
	if len(h.unflaggedRedeliveries) > 0 {
		t.Errorf("%d second deliveries lack their flag, such as %s", len(h.unflaggedRedeliveries), h.unflaggedRedeliveries[0])
	}
	for _, bodies := range h.bodiesByTransaction {
		deliveredCount := 0
		for _, body := range bodies {
			deliveredCount += min(h.deliveryCounts[body], 1)
		}
		if deliveredCount != 0 && deliveredCount != len(bodies) {
			t.Errorf("of the transaction of %q %d parts of %d were stored", bodies[0], deliveredCount, len(bodies))
		}
	}
}
