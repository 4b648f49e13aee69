package connector_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
)

// TestReceiptsWaitForEarlierFrames checks that an unconfirmed SEND to a queue delays all later receipts. If that SEND
// fails, the client receives the ERROR instead of those receipts.
func TestReceiptsWaitForEarlierFrames(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name     string
		storeErr error
	}{{"confirmed", nil}, {"refused", stream.ErrQueueFull}} {
		t.Run(tt.name, func(t *testing.T) {
			runInMemory(t, nil, func(t *testing.T, srv *node) {
				var confirmFuncs []func(error)
				srv.memoryBackend.OnQueueSend = func(_ string, done func(error)) { confirmFuncs = append(confirmFuncs, done) }
				c, subscriber := srv.dial(), srv.dial()
				subscriber.subscribe("/topic/a", "auto")
				c.send("/queue/a", nil, "receipt", "first")
				c.send("/queue/b", nil, "receipt", "second")
				c.send("/topic/a", []byte("0"), "receipt", "third")
				c.SendCommand("BEGIN", "transaction", "t", "receipt", "fourth")
				// The arrival of the topic message proves that the server has processed the SEND to the topic.
				subscriber.expectSequence(0, 0)
				confirmFuncs[1](nil)
				if f, err := c.Read(time.Second); !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Fatalf("got %s, %v while the first SEND is not confirmed, want no frame", f, err)
				}
				confirmFuncs[0](tt.storeErr)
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
