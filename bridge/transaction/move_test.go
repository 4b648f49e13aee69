package transaction_test

import (
	"context"
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

// expiringContext ends after a number of calls of Err. A move calls Err before each batch.
type expiringContext struct {
	context.Context
	remainingCalls int
}

func (c *expiringContext) Err() error {
	if c.remainingCalls--; c.remainingCalls < 0 {
		return context.Canceled
	}
	return nil
}

// TestInterruptedMoveKeepsOrder ends a move amid the messages that an earlier move has requeued.
func TestInterruptedMoveKeepsOrder(t *testing.T) {
	const count = 350
	node := bridgetest.NewNode(t, nil)
	node.MustSend("/queue/x", bridgetest.NumberedBodies(0, count+2)...)
	move := func(ctx context.Context, sequence uint64) transaction.MoveResult {
		m, err := node.Broker.GetFromLeader(t.Context(), queue.StreamName("x"), map[string]any{"seq": sequence})
		if err != nil {
			t.Fatal(err)
		}
		selection := transaction.Selection{IDs: []stream.MessageID{stream.NewMessageID("x", sequence, m.Time.UnixMilli())}}
		result, err := node.NewRedoLog(&bridgetest.LogBuffer{}).Move(ctx, "x", node.Route("/queue/y", router.Send), selection)
		if err != nil {
			t.Fatal(err)
		}
		return result
	}
	first, second := move(t.Context(), count+1), move(&expiringContext{t.Context(), 1}, count+2)
	if first.MovedCount != 1 || second.MovedCount != 0 || !second.HasMoreMessages {
		t.Fatalf("got the results %+v and %+v", first, second)
	}
	c := bridgetest.NewConsumer(2 * count)
	defer node.AckAllAndStop(node.Subscribe("/queue/x", c), c)
	c.ExpectBodies(t, append(bridgetest.NumberedBodies(0, count), strconv.Itoa(count+1))...)
}
