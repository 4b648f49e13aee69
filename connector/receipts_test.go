package connector_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/internal/backend"
)

// heldSends is a backend that leaves it to the test to complete each SEND to a queue.
type heldSends struct {
	backend.Backend
	confirmFuncs chan func(error)
}

func (b heldSends) SendQueue(_ bridge.Send, done func(error)) { b.confirmFuncs <- done }

// TestReceiptsWaitForEarlierFrames checks that an unconfirmed SEND to a queue delays all later receipts. If that SEND
// fails, the client receives the ERROR instead of those receipts.
func TestReceiptsWaitForEarlierFrames(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name     string
		storeErr error
	}{{"confirmed", nil}, {"refused", stream.ErrQueueFull}} {
		t.Run(tt.name, func(t *testing.T) {
			runInBubble(t, nil, func(t *testing.T, srv *node) {
				confirmFuncs := make(chan func(error), 2)
				srv.WrapBackend(func(b backend.Backend) backend.Backend { return heldSends{b, confirmFuncs} })
				c, subscriber := srv.dial(), srv.dial()
				subscriber.subscribe("/topic/a", "auto")
				c.send("/queue/a", nil, "receipt", "first")
				c.send("/queue/b", nil, "receipt", "second")
				c.send("/topic/a", []byte("0"), "receipt", "third")
				c.SendCommand("BEGIN", "transaction", "t", "receipt", "fourth")
				// The arrival of the topic message proves that the server has processed the SEND to the topic.
				subscriber.expectSequence(0, 0)
				confirmFirst, confirmSecond := <-confirmFuncs, <-confirmFuncs
				confirmSecond(nil)
				if f, err := c.Read(time.Second); !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Fatalf("got %s, %v while the first SEND is not confirmed, want no frame", f, err)
				}
				confirmFirst(tt.storeErr)
				if tt.storeErr != nil {
					if got := c.ExpectError("queue full").Get("receipt-id"); got != "first" {
						t.Errorf("the ERROR has receipt-id %q, want first", got)
					}
					return
				}
				for _, id := range []string{"first", "second", "third", "fourth"} {
					c.ExpectReceipt(id)
				}
			})
		})
	}
}
