package connector_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
)

// TestReceiptsWaitForTheFramesBefore: a SEND to a queue that is not confirmed yet holds back every later RECEIPT, and its
// fault is told before any of these.
func TestReceiptsWaitForTheFramesBefore(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name  string
		fault error
	}{{"confirmed", nil}, {"refused", stream.ErrQueueFull}} {
		t.Run(tt.name, func(t *testing.T) {
			inMemory(t, nil, func(t *testing.T, g *node) {
				var confirm []func(error)
				g.memory.Confirm = func(_ string, done func(error)) { confirm = append(confirm, done) }
				c, d := g.dial(), g.dial()
				d.subscribe("/topic/a", "auto")
				c.send("/queue/a", nil, "receipt", "first")
				c.send("/queue/b", nil, "receipt", "second")
				c.send("/topic/a", []byte("0"), "receipt", "third")
				c.SendCommand("BEGIN", "transaction", "t", "receipt", "fourth")
				d.inOrder(0, 0) // The topic's SEND has taken effect.
				confirm[1](nil)
				if f, err := c.Read(time.Second); !errors.Is(err, os.ErrDeadlineExceeded) {
					t.Fatalf("got %s, %v while the first SEND is not confirmed, want nothing", f, err)
				}
				confirm[0](tt.fault)
				if tt.fault != nil {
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
