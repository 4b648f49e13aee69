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
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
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
	t.Parallel()
	move := func(t *testing.T, limit time.Duration, wantCount int) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		node.MustSend("/queue/x", bridgetest.NumberedBodies(0, 2)...)
		log, selection := node.NewRedoLog(&bridgetest.LogBuffer{}), selectMessages(t, node.Node, 2)
		selection.TimeLimit = limit
		node.Proxy.Pause()
		time.AfterFunc(2*limit, node.Proxy.Restore)
		result, err := log.Move(t.Context(), "x", node.Route("/queue/y", router.Send), selection)
		if err != nil || result.MovedCount != wantCount || wantCount == 0 && !result.HasMoreMessages {
			t.Errorf("got %+v, %v, want %d moved", result, err, wantCount)
		}
	}
	t.Run("no time", func(t *testing.T) { move(t, time.Nanosecond, 0) }) // On the fake clock, a move takes no time.
	t.Run("slow lookups", bubble.Wrap(func(t *testing.T) { move(t, time.Second, 1) }))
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
