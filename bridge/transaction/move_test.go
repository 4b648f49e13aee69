package transaction_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/poll"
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

// selectMessages returns a selection of messages of the queue x.
func selectMessages(t *testing.T, node *bridgetest.Node, sequences ...uint64) (selection transaction.Selection) {
	t.Helper()
	for _, sequence := range sequences {
		m, err := node.Broker.GetFromLeader(t.Context(), queue.StreamName("x"), map[string]any{"seq": sequence})
		if err != nil {
			t.Fatal(err)
		}
		selection.IDs = append(selection.IDs, stream.NewMessageID("x", sequence, m.Time.UnixMilli()))
	}
	return selection
}

// TestMoveDepth moves a message at the greatest depth, and checks that a deeper one is refused.
func TestMoveDepth(t *testing.T) {
	const depth = 5
	node := bridgetest.NewNode(t, nil)
	node.MustSend("/queue/x", bridgetest.NumberedBodies(0, depth+3)...)
	log, target := node.NewRedoLog(&bridgetest.LogBuffer{}), node.Route("/queue/y", router.Send)
	remainingCount := depth + 3
	for _, step := range []struct {
		name      string
		sequences []uint64
		wantCount int
		wantErr   error
	}{
		{"one message too deep", []uint64{depth + 2}, 0, transaction.ErrTooDeep},
		{"the first message and one too deep", []uint64{1, depth + 3}, 0, transaction.ErrTooDeep},
		{"chosen messages do not count", []uint64{2, depth + 2}, 2, nil},
		{"gaps do not count", []uint64{depth + 3}, 1, nil},
	} {
		// A move takes the depth from the consumer's counts, which JetStream updates asynchronously.
		poll.Equal(t, "the consumer's message count", func() (got, want any) {
			info, err := node.Streams.ConsumerInfo(queue.StreamName("x"), stream.DurableName)
			if err != nil {
				t.Fatal(err)
			}
			return int(info.NumPending) + info.NumAckPending, remainingCount
		})
		selection := selectMessages(t, node, step.sequences...)
		selection.MaxDepth = depth
		if result, err := log.Move(t.Context(), "x", target, selection); !errors.Is(err, step.wantErr) || result.MovedCount != step.wantCount {
			t.Fatalf("%s: got %+v, %v, want %d moved, %v", step.name, result, err, step.wantCount, step.wantErr)
		}
		remainingCount -= step.wantCount
	}
}

// TestMoveTimeLimit checks that the time limit ends a move, but that slow lookups do not use it up.
func TestMoveTimeLimit(t *testing.T) {
	tier.Long(t)
	node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
	node.MustSend("/queue/x", bridgetest.NumberedBodies(0, 2)...)
	log, target := node.NewRedoLog(&bridgetest.LogBuffer{}), node.Route("/queue/y", router.Send)
	selection := selectMessages(t, node.Node, 2)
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
		selection := selectMessages(t, node, sequence)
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
