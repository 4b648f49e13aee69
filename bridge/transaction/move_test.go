package transaction_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/tier"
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

// selectMessage returns a selection of one message of the queue x.
func selectMessage(t *testing.T, node *bridgetest.Node, sequence uint64) transaction.Selection {
	t.Helper()
	m, err := node.Broker.GetFromLeader(t.Context(), queue.StreamName("x"), map[string]any{"seq": sequence})
	if err != nil {
		t.Fatal(err)
	}
	return transaction.Selection{IDs: []stream.MessageID{stream.NewMessageID("x", sequence, m.Time.UnixMilli())}}
}

// TestMoveTimeLimit checks that the time limit ends a move, but that slow lookups do not use it up.
func TestMoveTimeLimit(t *testing.T) {
	tier.Long(t)
	node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
	node.MustSend("/queue/x", bridgetest.NumberedBodies(0, 2)...)
	log, target := node.NewRedoLog(&bridgetest.LogBuffer{}), node.Route("/queue/y", router.Send)
	selection := selectMessage(t, node.Node, 2)
	selection.TimeLimit = time.Nanosecond
	if result, err := log.Move(t.Context(), "x", target, selection); err != nil || result.MovedCount != 0 || !result.HasMoreMessages {
		t.Fatalf("without time: got %+v, %v", result, err)
	}
	selection.TimeLimit = time.Second
	node.Proxy.Pause()
	defer time.AfterFunc(2*selection.TimeLimit, node.Proxy.Restore).Stop()
	if result, err := log.Move(t.Context(), "x", target, selection); err != nil || result.MovedCount != 1 {
		t.Fatalf("after slow lookups: got %+v, %v", result, err)
	}
}

// TestInterruptedMoveKeepsOrder ends a move amid the messages that an earlier move has requeued.
func TestInterruptedMoveKeepsOrder(t *testing.T) {
	const count = 350
	node := bridgetest.NewNode(t, nil)
	node.MustSend("/queue/x", bridgetest.NumberedBodies(0, count+2)...)
	move := func(ctx context.Context, sequence uint64) transaction.MoveResult {
		selection := selectMessage(t, node, sequence)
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
