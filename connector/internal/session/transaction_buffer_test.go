package session

import (
	"testing"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/socket"
)

func TestRefusedReceiptIsNotKept(t *testing.T) {
	b := newTransactionBuffer(&config.Limits{TransactionBytes: 10}, &socket.Memory{})
	if err := b.begin("t"); err != nil {
		t.Fatal(err)
	}
	if err := b.delayReceipt("t", "longer than the limit"); err == nil || len(b.open["t"].receiptIDs) > 0 {
		t.Errorf("got the error %v and the receipts %q, want only an error", err, b.open["t"].receiptIDs)
	}
}
